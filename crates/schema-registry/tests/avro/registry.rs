//! Pairs data with any schema, through the fake registry. The fuzz targets use this file too.

#[path = "../support/fake_registry.rs"]
mod fake_registry;

use std::cell::RefCell;
use std::sync::LazyLock;
use std::time::Duration;

use schema_registry::{Client, Error, Payload};
use serde_json::json;
use tokio::runtime::Runtime;

/// Schema ids as a header has them. The client caches one schema, so it requests each id again at
/// its next turn.
static HEADERS: LazyLock<[[u8; 5]; 256]> =
    LazyLock::new(|| std::array::from_fn(|id| [0, 0, 0, 1, id as u8]));

struct Registry {
    runtime: Runtime,
    client: Client,
    server: fake_registry::Registry,
    lookups: usize,
}

pub(crate) fn lookup<'a>(
    schema: &str,
    references: &[&str],
    data: &'a [u8],
) -> Result<Payload<'a>, Error> {
    lookup_as("AVRO", schema, references, data)
}

pub(crate) fn lookup_as<'a>(
    format: &str,
    schema: &str,
    references: &[&str],
    data: &'a [u8],
) -> Result<Payload<'a>, Error> {
    thread_local!(static REGISTRY: RefCell<Registry> = RefCell::new(start()));
    REGISTRY.with_borrow_mut(|registry| {
        registry.lookups += 1;
        let subject = registry.lookups.to_string();
        let names = (1..=references.len())
            .map(|version| json!({"name": format!("r{version}"), "subject": subject, "version": version}));
        let root = json!({"schemaType": format, "schema": schema, "references": Vec::from_iter(names)});
        let header = &HEADERS[registry.lookups % HEADERS.len()];
        let id = u16::from_be_bytes([header[3], header[4]]);
        let mut state = fake_registry::State::default();
        state.routes.insert(format!("/schemas/ids/{id}"), root);
        for (version, text) in (1..).zip(references) {
            let path = format!("/subjects/{subject}/versions/{version}");
            state.routes.insert(path, json!({"schema": text}));
        }
        *registry.server.state() = state;
        let payload = registry.client.payload(data, Some(header));
        registry.runtime.block_on(payload)
    })
}

fn start() -> Registry {
    let server = fake_registry::Registry::empty();
    // The timeout is long enough that a busy machine is not an outage.
    let client = Client::builder(&server.url).timeout(Duration::from_secs(120));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    Registry {
        runtime: runtime.enable_all().build().unwrap(),
        client: client
            .cache_capacity(1)
            .validate_json(true)
            .build()
            .unwrap(),
        server,
        lookups: 0,
    }
}
