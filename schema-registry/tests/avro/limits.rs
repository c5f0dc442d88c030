//! The limits on memory and nesting.

use std::process::Command;

use schema_registry::{Error, avro};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::registry::lookup;
use crate::support::{array, assert_fails, decimal, long, map, payload, prefixed, record};

const MIB: usize = 1 << 20;

/// The most memory that `decode` held at once, and its result.
fn peak<T>(decode: impl FnOnce() -> Result<T, Error>) -> (usize, Result<(), Error>) {
    let mut result = Ok(());
    let counted = allocation_counter::measure(|| result = decode().map(drop));
    (counted.bytes_max as usize, result)
}

fn repeated(item: &[u8], count: usize) -> Vec<u8> {
    [long(count as i64), item.repeat(count), vec![0]].concat()
}

fn list() -> Value {
    record("L", &[("v", json!("int")), ("next", json!(["null", "L"]))])
}

fn nodes(count: usize) -> Vec<u8> {
    [vec![2; 2 * count - 1], vec![0]].concat()
}

#[test]
fn a_declared_size_allocates_nothing() {
    let huge = |rest: &[u8]| [&long(500 << 20), rest].concat();
    for (schema, data) in [
        (json!("string"), huge(b"x")),
        (json!(["bytes"]), [vec![0], huge(b"x")].concat()),
        (
            json!({"type": "fixed", "name": "F", "size": 500 << 20}),
            vec![0],
        ),
        (array(json!("null")), [long(9_000_000), vec![0]].concat()),
        (array(json!("long")), [long(1_000_000), vec![0]].concat()),
        (
            array(record("Empty", &[])),
            [long(i64::MIN), vec![0, 0]].concat(),
        ),
        (map(json!("null")), huge(b"\0")),
    ] {
        let payload = payload(&schema, &data);
        for (bytes, result) in [
            peak(|| payload.to_json()),
            peak(|| payload.deserialize::<Value>()),
            peak(|| payload.deserialize::<IgnoredAny>()),
        ] {
            assert!(result.is_err() && bytes < 4096, "{schema}: {bytes}");
        }
    }
}

#[test]
fn data_that_expands_is_rejected_within_the_stated_memory() {
    let name = "N".repeat(2000);
    // Each level doubles the number of nulls.
    let doubling = (0..30).fold(record("T0", &[("a", json!("null"))]), |inner, level| {
        record(
            &format!("T{}", level + 1),
            &[("a", inner), ("b", json!(format!("T{level}")))],
        )
    });
    for (schema, data) in [
        (
            array(json!([record(&name, &[]), "int"])),
            repeated(b"\0", 1_000_000),
        ),
        (
            array(record("R", &[(&name, json!("int"))])),
            repeated(b"\0", 10_000),
        ),
        (
            array(json!({"type": "enum", "name": "E", "symbols": [name]})),
            repeated(b"\0", 10_000),
        ),
        (array(decimal(1000)), repeated(b"\0", 20_000)),
        (
            array(array(json!("null"))),
            repeated(&repeated(b"", 50_000), 1000),
        ),
        (doubling, Vec::new()),
    ] {
        let (payload, limit) = (payload(&schema, &data), 8 * MIB + 64 * data.len());
        let (bytes, result) = peak(|| payload.deserialize::<Value>());
        assert_fails(result, "max_allocation_bytes");
        let total = (8 * MIB + 4096 * data.len()).min(128 * MIB);
        assert!(bytes <= total, "{bytes} of {total}");
        // The counter's allocator copies a growing buffer, and so holds it twice for a moment.
        let (bytes, result) = peak(|| payload.to_json());
        assert_fails(result, "max_allocation_bytes");
        assert!(bytes <= 2 * limit, "{bytes} of {limit}");
    }
}

#[test]
fn dense_records_and_long_bytes_decode_into_a_value() {
    let point = record("P", &[("x", json!("int"))]);
    let nested = record("N", &[("p", point.clone())]);
    for (schema, data, count) in [
        (array(point.clone()), repeated(b"\0", 20_000), 20_000),
        (array(point), repeated(b"\0", 170_000), 170_000),
        (array(nested), repeated(b"\0", 50_000), 50_000),
        (json!("bytes"), prefixed(&vec![7; 2 * MIB]), 2 * MIB),
    ] {
        let payload = payload(&record("R", &[("a", schema)]), &data);
        let value: Value = payload.deserialize().unwrap();
        assert_eq!(value["a"].as_array().unwrap().len(), count);
    }
}

#[test]
fn the_largest_payload_stays_within_128_mib() {
    let count = 8 * MIB - 10;
    let (schema, data) = (
        array(record("R", &[("a", json!("int"))])),
        repeated(b"\0", count),
    );
    let records = payload(&schema, &data);
    let (bytes, result) = peak(|| records.deserialize::<Value>());
    assert_fails(result, "134217728 bytes");
    assert!(bytes <= 128 * MIB, "{bytes}");

    let data = prefixed(&vec![b'x'; count]);
    let text = payload(&json!("string"), &data);
    let (bytes, result) = peak(|| text.deserialize::<String>());
    assert_eq!((bytes, result.is_ok()), (count, true));
}

#[test]
fn a_list_of_256_nodes_decodes_and_a_longer_one_is_rejected() {
    #[derive(Deserialize)]
    struct Node {
        next: Option<Box<Self>>,
    }
    let data = nodes(256);
    let longest = payload(&list(), &data);
    assert_eq!(longest.to_json().unwrap().matches("next").count(), 256);
    assert_eq!(
        longest
            .deserialize::<Value>()
            .unwrap()
            .to_string()
            .matches("next")
            .count(),
        256
    );
    let first: Node = longest.deserialize().unwrap();
    assert_eq!(
        std::iter::successors(Some(&first), |node| node.next.as_deref()).count(),
        256
    );

    let endless = record("L", &[("next", json!("L"))]);
    for (schema, data) in [
        (list(), nodes(257)),
        (list(), nodes(100_000)),
        (endless, Vec::new()),
    ] {
        let payload = payload(&schema, &data);
        assert_fails(payload.to_json(), "recursion");
        assert_fails(payload.deserialize::<Value>(), "recursion");
        assert_fails(payload.deserialize::<Node>(), "recursion");
        assert_fails(payload.deserialize::<IgnoredAny>(), "recursion");
    }
}

#[test]
fn a_large_recursive_type_does_not_overflow_the_stack() {
    #[derive(Deserialize)]
    struct Large {
        #[serde(skip)]
        _padding: [[u64; 32]; 32],
        #[serde(rename = "next")]
        _next: Option<Box<Self>>,
    }
    let data = nodes(256);
    assert_fails(payload(&list(), &data).deserialize::<Large>(), "recursion");
}

#[test]
fn a_long_chain_of_types_does_not_overflow_the_stack() {
    let link = |index: usize| {
        record(
            &format!("T{index}"),
            &[("a", json!(format!("T{}", (index + 1) % 10_000)))],
        )
    };
    let schema = Value::from_iter((0..10_000).map(link));
    assert_fails(payload(&schema, b"\0").to_json(), "recursion");
}

#[test]
fn a_long_namespace_cannot_multiply_the_size_of_a_schema() {
    let uses = Value::from_iter(std::iter::repeat_n("R", 1000));
    let schema = record(&format!("{}.R", "n".repeat(100_000)), &[("a", uses)]);
    assert_fails(lookup(&schema.to_string(), &[], b""), "full names");
}

/// The limits apply to the whole process, so this test runs itself in another one.
#[test]
fn both_limits_can_be_set_before_the_first_datum() {
    const CHILD: &str = "AVRO_LIMITS_CHILD";
    if std::env::var_os(CHILD).is_none() {
        let output = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "limits::both_limits_can_be_set_before_the_first_datum",
            ])
            .env(CHILD, "1")
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains("ok. 1 passed"), "{report}");
        return;
    }
    assert_eq!(avro::max_decode_recursion_depth(300), 300);
    assert_eq!(avro::max_allocation_bytes(20_000), 20_000);
    assert_eq!(avro::max_decode_recursion_depth(1), 300);
    assert_eq!(avro::max_allocation_bytes(1), 20_000);
    assert!(payload(&list(), &nodes(300)).to_json().is_ok());
    assert_fails(payload(&list(), &nodes(301)).to_json(), "recursion");
    let text =
        |length| payload(&json!("string"), &prefixed(&vec![b'x'; length])).deserialize::<String>();
    assert!(text(20_000).is_ok());
    assert_fails(text(20_001), "20000 bytes");
}
