//! The cost of decoding a JSON order of 12 fields and three lines, beside `serde_json`. The target
//! for `struct` is at most 1.15 times the time of that crate. Run it with `cargo bench -p
//! stage-bench --features schemas --bench json_schema`.
//!
//! | stage | work |
//! |---|---|
//! | struct | `Payload::deserialize`, with validation off, into a struct that owns its strings |
//! | struct, serde_json | the same bytes into the same struct |

mod support;

use std::hint::black_box;

use stage_bench::{Per, Stages};

use self::support::order::{Order, order};

/// Enough records that reading the clock is a small part of a measurement.
const RECORDS: u64 = 100;

/// Without validation, the schema does not affect the work per record.
const SCHEMA: &str = r#"{"title": "Order", "type": "object"}"#;

/// Each result is dropped within the measurement, as a handler would drop it.
fn add<T>(stages: &mut Stages, name: &str, decode: impl Fn() -> T) {
    let work = |(): &mut ()| (0..RECORDS).for_each(|_| drop(black_box(decode())));
    stages.add(name, Per::record(RECORDS), || (), work);
}

fn main() {
    let mut framed = vec![0, 0, 0, 0, 1];
    serde_json::to_writer(&mut framed, &order()).expect("JSON");
    let payload = support::payload("JSON", SCHEMA, &framed);

    let ours = || {
        black_box(&payload)
            .deserialize::<Order>()
            .expect("an order")
    };
    let theirs = || serde_json::from_slice::<Order>(black_box(payload.data())).expect("an order");
    assert_eq!([ours(), theirs()], [order(), order()]);

    stage_bench::run("json-schema", |stages| {
        add(stages, "struct", ours);
        add(stages, "struct, serde_json", theirs);
    });
}
