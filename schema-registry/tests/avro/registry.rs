//! A loopback registry that pairs data with any schema. The fuzz target uses it too.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use schema_registry::{Client, Error, Payload};
use serde_json::json;
use tokio::runtime::Runtime;

/// Schema ids as a header has them. The client caches one schema, so it requests each id again at its next turn.
static HEADERS: LazyLock<[[u8; 5]; 256]> =
    LazyLock::new(|| std::array::from_fn(|id| [0, 0, 0, 1, id as u8]));

/// The responses: for each reference by its version, and last for the schema.
type Documents = Arc<Mutex<Vec<String>>>;

struct Registry {
    runtime: Runtime,
    client: Client,
    documents: Documents,
    lookups: usize,
}

pub(crate) fn lookup<'a>(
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
        let root = json!({"schema": schema, "references": Vec::from_iter(names)});
        let documents = references.iter().map(|text| json!({"schema": text}));
        let documents = documents.chain([root]).map(|body| body.to_string());
        *registry.documents.lock().unwrap() = documents.collect();
        let header = &HEADERS[registry.lookups % HEADERS.len()];
        let payload = registry.client.payload(data, Some(header));
        registry.runtime.block_on(payload)
    })
}

fn start() -> Registry {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let documents = Documents::default();
    let served = Arc::clone(&documents);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let served = Arc::clone(&served);
            std::thread::spawn(move || serve(&stream.unwrap(), &served));
        }
    });
    // The timeout is long enough that a busy machine is not an outage.
    let client = Client::builder(&url).timeout(Duration::from_secs(120));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    Registry {
        runtime: runtime.enable_all().build().unwrap(),
        client: client.cache_capacity(1).build().unwrap(),
        documents,
        lookups: 0,
    }
}

fn serve(mut stream: &TcpStream, documents: &Documents) {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    while let Some(request) = lines.next() {
        lines.find(String::is_empty);
        let documents = documents.lock().unwrap();
        let version = request.split_once("/versions/").map(|(_, rest)| {
            let digits = rest.split([' ', '?']).next().unwrap();
            digits.parse().unwrap()
        });
        let body = &documents[version.unwrap_or(documents.len()) - 1];
        let response = format!(
            "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(response.as_bytes()).unwrap();
    }
}
