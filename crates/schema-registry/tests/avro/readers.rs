//! Reader schemas. The comparison with Java covers the rules of resolution more widely.

use schema_registry::avro;
use serde_json::{Value, json};

use crate::support::{array, assert_fails, decimal, map, payload, record, resolve};

fn with_default(of: &Value, default: &Value) -> Value {
    json!({"type": "record", "name": "R", "fields": [{"name": "a", "type": of, "default": default}]})
}

#[test]
fn a_default_has_one_character_per_byte_at_any_depth() {
    let (bytes, fixed) = (
        json!("bytes"),
        json!({"type": "fixed", "name": "F", "size": 1}),
    );
    for (of, default, expected) in [
        (json!(["bytes", "null"]), json!("ÿ"), json!([255])),
        (json!(["null", fixed]), json!("ÿ"), json!([255])),
        (array(bytes.clone()), json!(["ÿ"]), json!([[255]])),
        (map(fixed), json!({"k": "ÿ"}), json!({"k": [255]})),
        (
            record("Inner", &[("b", bytes)]),
            json!({"b": "ÿ"}),
            json!({"b": [255]}),
        ),
        (decimal(2), json!("ÿ"), json!("-0.01")),
        (json!("double"), json!("NaN"), json!("NaN")),
        (
            json!({"type": "string", "logicalType": "uuid"}),
            json!(""),
            json!(""),
        ),
    ] {
        let writer = record("R", &[("x", json!("int"))]);
        let value: Value = resolve(&writer, &with_default(&of, &default), b"\x02").unwrap();
        assert_eq!(value, json!({"a": expected}));
    }
}

#[test]
fn an_invalid_or_endless_default_is_rejected_when_the_reader_is_parsed() {
    for (of, default, message) in [
        (json!("string"), json!(null), "R.a is not a valid string"),
        (json!("bytes"), json!("€"), "R.a is not a valid bytes"),
        (json!("int"), json!(1_i64 << 31), "R.a is not a valid int"),
        (json!("R"), json!({}), "contains itself"),
        (
            json!({"type": "fixed", "name": "F", "size": 1_u64 << 40}),
            json!(""),
            "too large",
        ),
    ] {
        assert_fails(
            avro::Schema::parse(&with_default(&of, &default).to_string()),
            message,
        );
    }
}

#[test]
fn two_fields_can_read_the_same_data_through_an_alias() {
    let writer = record("R", &[("a", json!("int")), ("z", json!("int"))]);
    let mut reader = record(
        "R",
        &[
            ("z", json!("int")),
            ("b", json!("double")),
            ("a", json!("long")),
        ],
    );
    reader["fields"][1]["aliases"] = json!(["a"]);
    let value: Value = resolve(&writer, &reader, b"\x02\x04").unwrap();
    assert_eq!(value, json!({"a": 1, "b": 1.0, "z": 2}));
}

#[test]
fn a_mismatch_fails_only_the_records_that_reach_it() {
    let (writer, reader) = (
        record("R", &[("a", json!(["int", "string"]))]),
        record("R", &[("a", json!("long"))]),
    );
    assert_eq!(
        resolve::<Value>(&writer, &reader, b"\0\x02").unwrap(),
        json!({"a": 1})
    );
    let message = "field `a`: the reader schema has long where the writer has string";
    assert_fails(resolve::<Value>(&writer, &reader, b"\x02\0"), message);
}

#[test]
fn a_reader_never_changes_the_meaning_of_the_data() {
    let time = |unit| json!({"type": "long", "logicalType": unit});
    for (writer, reader) in [
        (decimal(2), decimal(3)),
        (decimal(2), json!("string")),
        (time("timestamp-millis"), time("timestamp-micros")),
        (json!("long"), json!("int")),
        (
            record("Refund", &[("n", json!("int"))]),
            record("Payment", &[("n", json!("int"))]),
        ),
    ] {
        assert_fails(
            resolve::<Value>(&writer, &reader, b"\x02"),
            "the reader schema has",
        );
    }
}

#[test]
fn each_reader_has_its_own_plan_which_is_compiled_once() {
    #[derive(serde::Deserialize)]
    struct One {
        a: i64,
    }
    let payload = payload(&record("R", &[]), b"");
    // There are more readers than a writer caches, and each is dropped before the next is parsed.
    for default in 0..40 {
        let reader = with_default(&json!("long"), &json!(default));
        let reader = avro::Schema::parse(&reader.to_string()).unwrap();
        let decode = || assert_eq!(payload.avro::<One>(&reader).unwrap().a, default);
        decode();
        assert_eq!(allocation_counter::measure(decode).count_total, 0);
    }
}

#[test]
fn an_unknown_symbol_is_not_quoted() {
    let of = |symbol| json!({"type": "enum", "name": "E", "symbols": [symbol]});
    let error = resolve::<Value>(&of("FRAUD"), &of("PAID"), b"\0")
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("no default") && !error.contains("FRAUD"),
        "{error}"
    );
}
