//! The cost of decoding an Avro order of 12 fields and three lines, beside `serde_avro_fast`. The
//! target for `struct` is at most 1.25 times the time of that crate. Run it with `cargo bench -p
//! stage-bench --features schemas --bench avro`.
//!
//! | stage | work |
//! |---|---|
//! | struct | `Payload::deserialize` into a struct that owns its strings |
//! | struct, serde_avro_fast | the same bytes into the same struct |
//! | struct, reader schema | `Payload::avro` with a reader schema that equals the writer's |
//! | json | `Payload::to_json` |

mod support;

use std::hint::black_box;

use schema_registry::avro;
use serde_avro_fast::ser::SerializerConfig;
use stage_bench::{Per, Stages};

use self::support::order::{AVRO_SCHEMA, Order, order};

/// Enough records that reading the clock is a small part of a measurement.
const RECORDS: u64 = 100;

/// Each result is dropped within the measurement, as a handler would drop it.
fn add<T>(stages: &mut Stages, name: &str, decode: impl Fn() -> T) {
    let work = |(): &mut ()| (0..RECORDS).for_each(|_| drop(black_box(decode())));
    stages.add(name, Per::record(RECORDS), || (), work);
}

fn main() {
    let peer: serde_avro_fast::Schema = AVRO_SCHEMA.parse().expect("a valid schema");
    let id = vec![0, 0, 0, 0, 1];
    let framed = serde_avro_fast::to_datum(&order(), id, &mut SerializerConfig::new(&peer));
    let framed = framed.expect("an order that matches the schema");
    let payload = support::payload("AVRO", AVRO_SCHEMA, &framed);
    let reader = avro::Schema::parse(AVRO_SCHEMA).expect("a valid schema");

    let ours = || {
        black_box(&payload)
            .deserialize::<Order>()
            .expect("an order")
    };
    let resolved = || {
        black_box(&payload)
            .avro::<Order>(&reader)
            .expect("an order")
    };
    let theirs = || {
        serde_avro_fast::from_datum_slice::<Order>(black_box(payload.data()), &peer)
            .expect("an order")
    };
    assert_eq!([ours(), resolved(), theirs()], [order(), order(), order()]);

    stage_bench::run("avro", |stages| {
        add(stages, "struct", ours);
        add(stages, "struct, serde_avro_fast", theirs);
        add(stages, "struct, reader schema", resolved);
        add(stages, "json", || {
            black_box(&payload).to_json().expect("JSON")
        });
    });
}
