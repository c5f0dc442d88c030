//! The mapping to Rust types.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use crate::support::{array, assert_fails, map, payload, record};

fn decode<T: DeserializeOwned>(schema: &Value, data: &[u8]) -> T {
    payload(schema, data).deserialize().unwrap()
}

fn event(name: &str) -> Value {
    record(name, &[("n", json!("long"))])
}

#[derive(Debug, PartialEq, Deserialize)]
enum Event {
    Paid {
        n: i64,
    },
    Refund {
        n: i64,
    },
    Long(i64),
    #[serde(other)]
    Other,
}

#[test]
fn a_union_keeps_the_name_of_its_branch() {
    let schema = json!([event("Paid"), event("pay.Refund"), "long", "null"]);
    let refund = payload(&schema, b"\x02\x0a");
    assert_eq!(refund.type_name().as_deref(), Some("pay.Refund"));
    assert_eq!(refund.to_json().unwrap(), r#"{"pay.Refund":{"n":5}}"#);
    assert_eq!(
        refund.deserialize::<Value>().unwrap(),
        json!({"pay.Refund": {"n": 5}})
    );
    assert_eq!(
        refund.deserialize::<Event>().unwrap(),
        Event::Refund { n: 5 }
    );
    assert_eq!(decode::<Event>(&schema, b"\x04\x0a"), Event::Long(5));
    assert_eq!(decode::<Option<Event>>(&schema, b"\x06"), None);
    assert_fails(
        payload(&schema, b"\x06").deserialize::<Event>(),
        "invalid type",
    );
    for data in [b"\x04\x0a".as_slice(), b"\x08", b""] {
        assert_eq!(payload(&schema, data).type_name(), None);
    }
}

#[test]
fn a_union_of_one_type_selects_a_variant() {
    let paid = Event::Paid { n: 5 };
    assert_eq!(decode::<Event>(&json!([event("Paid")]), b"\0\x0a"), paid);
    let optional = json!(["null", event("Paid")]);
    assert_eq!(decode::<Value>(&optional, b"\x02\x0a"), json!({"n": 5}));
    assert_eq!(decode::<Option<Event>>(&optional, b"\x02\x0a"), Some(paid));
}

#[test]
fn an_unknown_branch_is_skipped_as_the_other_variant() {
    let events: Vec<Event> = decode(
        &array(json!([event("New"), "long"])),
        b"\x04\0\x0a\x02\x0c\0",
    );
    assert_eq!(events, [Event::Other, Event::Long(6)]);
}

#[test]
fn an_optional_symbol_or_string_selects_a_variant_by_its_text() {
    #[derive(Debug, PartialEq, Deserialize)]
    enum Currency {
        Eur,
    }
    let symbols = json!({"type": "enum", "name": "Currency", "symbols": ["Eur"]});
    assert_eq!(decode::<Currency>(&symbols, b"\0"), Currency::Eur);
    assert_eq!(
        decode::<Currency>(&json!(["null", symbols]), b"\x02\0"),
        Currency::Eur
    );
    assert_eq!(
        decode::<Currency>(&json!(["null", "string"]), b"\x02\x06Eur"),
        Currency::Eur
    );
}

#[test]
fn other_types_receive_the_bare_value_of_a_union() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum Id {
        Number(i64),
        Text(String),
    }
    let schema = json!(["long", "string", event("Paid")]);
    assert_eq!(decode::<Id>(&schema, b"\0\x0a"), Id::Number(5));
    assert_eq!(decode::<Id>(&schema, b"\x02\x02x"), Id::Text("x".into()));
    assert_eq!(decode::<u8>(&schema, b"\0\x0a"), 5);
    assert_eq!(
        decode::<BTreeMap<String, i64>>(&schema, b"\x04\x0a")["n"],
        5
    );
}

#[test]
fn a_sequence_must_fill_its_rust_type_exactly() {
    assert_eq!(decode::<Vec<u8>>(&json!("bytes"), b"\x01\xff"), [1, 255]);
    assert_eq!(decode::<[u8; 2]>(&json!("bytes"), b"\x01\xff"), [1, 255]);
    assert_fails(
        payload(&json!("bytes"), b"123").deserialize::<[u8; 2]>(),
        "invalid length",
    );
    let ints = array(json!("int"));
    assert_eq!(
        decode::<Vec<(u8, u8)>>(&array(ints.clone()), b"\x02\x04\x02\x04\0\0"),
        [(1, 2)]
    );
    assert_fails(
        payload(&ints, b"\x04\x02\x04\0").deserialize::<(u8,)>(),
        "invalid length",
    );
}

#[test]
fn unused_fields_are_not_built() {
    #[derive(Deserialize)]
    struct Last {
        id: i64,
    }
    let schema = record(
        "R",
        &[
            ("unused", map(array(json!("string")))),
            ("id", json!("long")),
        ],
    );
    let payload = payload(&schema, b"\x02\x02k\x02\x02v\0\0\x0e");
    let counted =
        allocation_counter::measure(|| assert_eq!(payload.deserialize::<Last>().unwrap().id, 7));
    assert_eq!(counted.count_total, 0);
}

#[test]
fn a_type_that_ignores_its_input_or_an_error_does_not_shift_later_fields() {
    fn ignore<'de, D: Deserializer<'de>>(_: D) -> Result<u8, D::Error> {
        Ok(0)
    }
    fn recover<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<u8>, D::Error> {
        Ok(Vec::deserialize(input).unwrap_or_default())
    }
    #[derive(Debug, PartialEq, Deserialize)]
    struct Lenient {
        #[serde(deserialize_with = "ignore")]
        a: u8,
        #[serde(deserialize_with = "recover")]
        b: Vec<u8>,
        c: u8,
    }
    let schema = record(
        "R",
        &[
            ("a", json!("int")),
            ("b", array(json!("int"))),
            ("c", json!("int")),
        ],
    );
    let expected = Lenient {
        a: 0,
        b: Vec::new(),
        c: 7,
    };
    assert_eq!(
        decode::<Lenient>(&schema, b"\x02\x04\x01\x02\0\x0e"),
        expected
    );
    let corrupt = payload(&schema, b"\x02\x02\x80\x80\x80\x80\x10\x0e");
    assert_fails(corrupt.deserialize::<Lenient>(), "32 bits");
}

#[test]
fn a_type_error_names_the_field_and_does_not_quote_the_record() {
    #[derive(Debug, Deserialize)]
    struct Line<T> {
        #[serde(rename = "n")]
        _n: T,
    }
    type Order<T> = BTreeMap<String, Vec<BTreeMap<String, Line<T>>>>;
    let schema = record("Order", &[("lines", array(map(event("Line"))))]);
    let payload = payload(&schema, b"\x04\0\x02\x0csecret\x9e\x40\0\0");
    for error in [
        payload.deserialize::<Order<u8>>().unwrap_err().to_string(),
        payload
            .deserialize::<Order<String>>()
            .unwrap_err()
            .to_string(),
    ] {
        assert!(
            error.contains("field `lines[1][*].n`") && error.contains("expected"),
            "{error}"
        );
        assert!(
            !error.contains("4111") && !error.contains("secret"),
            "{error}"
        );
    }
    assert_fails(payload.deserialize::<Line<u8>>(), "missing field `n`");
}
