//! The limits on memory and nesting.

use std::process::Command;

use schema_registry::{Error, avro};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::registry::lookup;
use crate::support::{array, assert_fails, decimal, long, map, payload, prefixed, record, resolve};

const MIB: usize = 1 << 20;
/// The stated size of the largest value in a `serde_json::Value`, which is an object of one member.
const VALUE_BYTES: usize = 700;

/// The stated limit for text and buffers.
fn own_limit(data: &[u8]) -> usize {
    (32 * MIB + 8 * data.len()).min(8 * MIB + 64 * data.len())
}

fn max_values(data: &[u8]) -> usize {
    16_384 + 4 * data.len()
}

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
        let (payload, limit) = (payload(&schema, &data), own_limit(&data));
        let (bytes, result) = peak(|| payload.deserialize::<Value>());
        assert_fails(result, "max_allocation_bytes");
        let total = (limit + VALUE_BYTES * max_values(&data)).min(128 * MIB);
        assert!(bytes <= total, "{bytes} of {total}");
        // The counter's allocator copies a growing buffer, and so holds it twice for a moment.
        let (bytes, result) = peak(|| payload.to_json());
        assert_fails(result, "max_allocation_bytes");
        assert!(bytes <= 2 * limit, "{bytes} of {limit}");
    }
}

#[test]
fn values_without_bytes_are_limited_by_the_size_of_the_data() {
    let nulls = |count| repeated(b"", count);
    let limit = max_values(&nulls(16_000));
    for (count, is_accepted) in [(limit, true), (limit + 1, false)] {
        let data = nulls(count);
        let payload = payload(&array(json!("null")), &data);
        assert_eq!(payload.to_json().is_ok(), is_accepted);
        assert_eq!(payload.deserialize::<Value>().is_ok(), is_accepted);
        assert_eq!(payload.deserialize::<IgnoredAny>().is_ok(), is_accepted);
    }
}

#[test]
fn a_readers_defaults_need_no_bytes_but_its_aliases_do() {
    let writer = record("R", &[("x", json!("int"))]);
    let mut reader = writer.clone();
    let added = (0..10).map(
        |index| json!({"name": format!("d{index}"), "type": array(json!("int")), "default": [1]}),
    );
    reader["fields"].as_array_mut().unwrap().extend(added);
    let items: Vec<Value> =
        resolve(&array(writer), &array(reader), &repeated(b"\0", 10_000)).unwrap();
    assert_eq!((items.len(), &items[9999]["d9"]), (10_000, &json!([1])));

    let nulls = array(json!("null"));
    let mut reader = record("R", &[("copy", nulls.clone()), ("x", nulls.clone())]);
    reader["fields"][0]["aliases"] = json!(["x"]);
    let reader = avro::Schema::parse(&reader.to_string()).unwrap();
    let data = repeated(b"", 1_000_000);
    let payload = payload(&record("R", &[("x", nulls)]), &data);
    let (bytes, result) = peak(|| payload.avro::<Value>(&reader));
    assert_fails(result, "values");
    assert!(bytes < MIB, "{bytes}");
}

/// `--nocapture` prints the figures of the guide.
#[test]
fn the_worst_records_stay_within_the_stated_memory() {
    #[derive(Deserialize)]
    struct Point {
        #[serde(rename = "x")]
        _x: Option<i64>,
    }
    let point = |name: &str| array(record("P", &[(name, json!("int"))]));
    let long_name = "n".repeat(2000);
    let zeros = |count| repeated(b"\0", count);
    for (name, schema, data, has_json) in [
        ("small records", point("x"), zeros(170_000), true),
        ("more small records", point("x"), zeros(MIB), true),
        (
            "names of 30 letters",
            point(&long_name[..30]),
            zeros(MIB),
            true,
        ),
        ("long names", point(&long_name), zeros(MIB), false),
        (
            "long names, 8 MiB",
            point(&long_name),
            zeros(8 * MIB - 10),
            false,
        ),
        ("repeated keys", map(json!("null")), zeros(MIB), false),
        (
            "empty records",
            array(record("P", &[("x", json!("null"))])),
            repeated(b"", 8000),
            true,
        ),
    ] {
        let (payload, limit) = (payload(&schema, &data), own_limit(&data));
        let mut kept = 0;
        let (json, result) = peak(|| payload.to_json().map(|json| kept = json.capacity()));
        assert_eq!(result.is_ok(), has_json, "{name}: {result:?}");
        assert!(kept <= limit && json <= 2 * limit, "{name}: {kept}, {json}");
        let (skipped, _) = peak(|| payload.deserialize::<IgnoredAny>());
        assert!(skipped < 4096, "{name}: {skipped}");
        let (value, result) = peak(|| payload.deserialize::<Value>());
        let total = (limit + VALUE_BYTES * max_values(&data)).min(128 * MIB);
        assert!(value <= total, "{name}: {value}");
        let (size, has_value) = (data.len(), result.is_ok());
        println!("{name}, {size} bytes: JSON {json} ({kept} kept), Value {value} ({has_value})");
    }
    let data = zeros(MIB);
    let points = payload(&point("x"), &data);
    let (bytes, result) = peak(|| points.deserialize::<Vec<Point>>());
    println!("small records as structs: {bytes}");
    assert!(
        result.is_ok() && bytes <= 2 * size_of::<Point>() * MIB,
        "{bytes}"
    );
}

#[test]
fn many_small_maps_are_printed() {
    let entries = [long(2), prefixed(b"b"), prefixed(b"a"), vec![0]].concat();
    let data = repeated(&entries, 400_000);
    let json = payload(&array(map(json!("null"))), &data).to_json();
    assert_eq!(
        json.unwrap().matches(r#"{"a":null,"b":null}"#).count(),
        400_000
    );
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
