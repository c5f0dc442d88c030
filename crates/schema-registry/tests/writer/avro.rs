//! The mapping of Rust types to Avro.

use std::collections::BTreeMap;
use std::fmt::Debug;

use schema_registry::{Client, Error, ErrorKind, avro};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::in_memory;
use crate::samples::{MONEY_AVRO, Money, PAYMENT_AVRO, Payment, payments};

async fn encode<T: Serialize>(
    client: &Client,
    schema: &Value,
    value: &T,
) -> Result<Vec<u8>, Error> {
    let writer = client.writer("s").register();
    let writer = writer.avro::<T>(&schema.to_string()).await.unwrap();
    writer.encode(value).map(Vec::from)
}

/// The encoded value without its frame.
async fn datum(schema: &Value, value: impl Serialize) -> Vec<u8> {
    let mut framed = encode(&in_memory(), schema, &value).await.unwrap();
    framed.split_off(5)
}

async fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(schema: &Value, value: T) {
    let client = in_memory();
    let bytes = encode(&client, schema, &value).await.unwrap();
    let payload = client.payload(&bytes, None).await.unwrap();
    assert_eq!(payload.deserialize::<T>().unwrap(), value, "{schema}");
}

async fn assert_rejected(schema: &Value, value: impl Serialize, reason: &str) {
    let error = encode(&in_memory(), schema, &value).await.unwrap_err();
    let message = error.to_string();
    assert_eq!(error.kind(), ErrorKind::Malformed);
    assert!(message.contains(reason), "{message}");
    assert!(message.contains("for subject \"s\""), "{message}");
    assert!(!message.contains("secret"), "{message}");
}

fn record(name: &str, fields: Value) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

fn decimal(precision: u32, scale: u32) -> Value {
    json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
}

#[tokio::test]
async fn one_type_makes_the_round_trip_with_references_unions_and_decimals() {
    let client = in_memory();
    let money = client.writer("money").register();
    money.avro::<Money>(MONEY_AVRO).await.unwrap();
    let writer = client.writer("s").reference("pay.Money", "money", 1);
    let writer = writer.register().avro(PAYMENT_AVRO).await.unwrap();
    for payment in payments() {
        let bytes = writer.encode(&payment).unwrap();
        assert_eq!(bytes[..5], [0, 0, 0, 0, 2]);
        let payload = client.payload(&bytes, None).await.unwrap();
        assert_eq!(payload.deserialize::<Payment>().unwrap(), payment);
    }
}

#[tokio::test]
async fn a_schema_may_use_a_type_nested_in_a_reference_or_repeat_its_definitions() {
    let client = in_memory();
    let money = client.writer("money").register();
    money.avro::<Money>(MONEY_AVRO).await.unwrap();
    let writer = || client.writer("s").reference("pay.Money", "money", 1);
    let nested = writer().register().avro(r#"["null", "pay.Currency"]"#);
    let null = nested.await.unwrap().encode(&()).unwrap();
    assert_eq!(null[5..], [0]);
    let repeated = writer().register().avro::<Money>(MONEY_AVRO);
    repeated.await.unwrap();
}

#[tokio::test]
async fn a_schema_that_redefines_a_reference_is_never_written_with_the_references_type() {
    #[derive(Serialize)]
    enum Status {
        Open,
    }
    let status = |symbols: [&str; 2]| json!({"type": "enum", "name": "Status", "symbols": symbols});
    let client = in_memory();
    let referenced = status(["Open", "Paid"]).to_string();
    let writer = client.writer("status").register();
    writer.avro::<Status>(&referenced).await.unwrap();

    let fields = json!([
        {"name": "a", "type": status(["Paid", "Open"])},
        {"name": "b", "type": "Status"}
    ]);
    let mut inner = record("Inner", fields);
    inner["namespace"] = json!("");
    let schema = record("pay.Outer", json!([{"name": "inner", "type": inner}])).to_string();
    let writer = client.writer("s").reference("Status", "status", 1);
    let writer = writer.register().avro(&schema).await.unwrap();
    let both = BTreeMap::from([("a", Status::Open), ("b", Status::Open)]);
    let error = writer.encode(&BTreeMap::from([("inner", both)]));
    assert_eq!(error.unwrap_err().kind(), ErrorKind::Malformed);

    // This schema also needs a type that only a reference defines.
    let money = client.writer("money").register();
    money.avro::<Money>(MONEY_AVRO).await.unwrap();
    let fields = json!([{"name": "inner", "type": inner}, {"name": "fee", "type": "pay.Money"}]);
    let schema = record("pay.Outer", fields).to_string();
    let writer = client.writer("s").reference("Status", "status", 1);
    let writer = writer.reference("pay.Money", "money", 1).register();
    let error = writer.avro::<Value>(&schema).await.unwrap_err();
    assert!(error.to_string().contains("defined twice"), "{error}");
}

#[tokio::test]
async fn a_variant_selects_its_branch_by_name_and_never_by_position() {
    #[derive(Serialize)]
    enum Event {
        Refund(Value),
        #[serde(rename = "old.Charge")]
        OldCharge(Value),
        Charge(Value),
        Payout(Value),
        Ping,
        Null,
    }
    let event = |name| record(name, json!([{"name": "id", "type": "int"}]));
    let schema = json!([
        event("new.Charge"),
        event("old.Charge"),
        event("new.Refund"),
        "null",
        record("Ping", json!([]))
    ]);
    let id = || json!({"id": 1});
    assert_eq!(datum(&schema, Event::Refund(id())).await, [4, 2]);
    assert_eq!(datum(&schema, Event::OldCharge(id())).await, [2, 2]);
    assert_eq!(datum(&schema, Event::Null).await, [6]);
    assert_eq!(datum(&schema, Event::Ping).await, [8]);
    assert_rejected(&schema, Event::Charge(id()), "several branches").await;
    assert_rejected(&schema, Event::Payout(id()), "no branch Payout").await;
}

#[tokio::test]
async fn a_symbol_at_the_position_of_null_is_not_written_as_null() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Status {
        Open,
    }
    let schema = json!(["null", {"type": "enum", "name": "Status", "symbols": ["Paid", "Open"]}]);
    assert_eq!(datum(&schema, Status::Open).await, [2, 2]);
    round_trip(&schema, Some(Status::Open)).await;
    round_trip(&json!("string"), Status::Open).await;
}

#[tokio::test]
async fn an_untagged_enum_selects_its_branch_by_type() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Card {
        digits: String,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Any {
        Number(i64),
        Text(String),
        List(Vec<bool>),
        Card(Card),
    }
    let card = record("pay.Card", json!([{"name": "digits", "type": "string"}]));
    let list = json!({"type": "array", "items": "boolean"});
    let schema = json!([card, {"type": "map", "values": "int"}, list, "string", "int"]);
    let digits = "42".to_owned();
    round_trip(&schema, Any::Number(-1)).await;
    round_trip(&schema, Any::Text(digits.clone())).await;
    round_trip(&schema, Any::List(vec![true])).await;
    round_trip(&schema, Any::Card(Card { digits })).await;
}

/// Presents its value as bytes, as the crate `serde_bytes` does.
struct RawBytes(&'static [u8]);

impl Serialize for RawBytes {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

#[tokio::test]
async fn a_value_that_fits_several_branches_is_rejected() {
    const AMBIGUOUS: &str = "cannot tell which branch";
    let date = json!({"type": "int", "logicalType": "date"});
    let instant = json!({"type": "long", "logicalType": "timestamp-millis"});
    assert_rejected(&json!([date, instant]), 20_000, AMBIGUOUS).await;
    assert_rejected(&json!(["string", decimal(5, 2)]), "1.5", AMBIGUOUS).await;

    let map = json!({"type": "map", "values": "string"});
    let tagged = json!({"string": "x"});
    assert_rejected(&json!(["null", "string", map]), tagged, AMBIGUOUS).await;

    let fixed = json!({"type": "fixed", "name": "F", "size": 1});
    assert_rejected(&json!(["bytes", fixed]), RawBytes(b"a"), AMBIGUOUS).await;
    let numbers = json!({"type": "array", "items": "int"});
    assert_rejected(&json!(["bytes", numbers]), [1_u8], AMBIGUOUS).await;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Kind {
        #[serde(rename = "NULL")]
        Null,
        #[serde(rename = "REFUND")]
        Refund,
    }
    let kind = json!({"type": "enum", "name": "Kind", "symbols": ["NULL", "REFUND"]});
    assert_rejected(&json!(["null", kind]), Kind::Null, AMBIGUOUS).await;
    round_trip(&json!(["null", kind]), Some(Kind::Null)).await;
    let refund = record("Refund", json!([{"name": "id", "type": "int"}]));
    assert_rejected(&json!([refund, kind]), Kind::Refund, AMBIGUOUS).await;
    assert_eq!(datum(&json!(["long", kind]), Kind::Refund).await, [2, 2]);
}

#[tokio::test]
async fn the_name_of_a_struct_never_selects_among_records() {
    #[derive(Serialize)]
    #[serde(untagged)]
    enum Order {
        Cancel { id: i32 },
    }
    #[derive(Serialize)]
    struct Ping;
    let fields = json!([{"name": "id", "type": "int"}]);
    let orders = json!([record("Order", fields.clone()), record("Cancel", fields)]);
    assert_rejected(&orders, Order::Cancel { id: 7 }, "cannot tell").await;
    let ping = |name| record(name, json!([]));
    let pings = json!([ping("v1.Ping"), ping("v2.Ping")]);
    assert_rejected(&pings, Ping, "cannot tell").await;
    assert_eq!(datum(&json!(["null", ping("v1.Ping")]), Ping).await, [2]);
}

#[tokio::test]
async fn a_nullable_union_takes_a_value_without_an_option() {
    let map = json!({"type": "map", "values": "int"});
    let entries = BTreeMap::from([("id".to_owned(), 1)]);
    round_trip(&json!(["null", map]), entries).await;
    let fields = json!([
        {"name": "note", "type": ["null", "string"], "default": null},
        {"name": "id", "type": "int"}
    ]);
    let nullable = json!(["null", record("R", fields)]);
    assert_eq!(datum(&nullable, json!({"id": 1})).await, [2, 0, 2]);
    round_trip(&json!(["null", "bytes"]), vec![1_u8, 255]).await;
    round_trip(&json!(["null", "int"]), 7_u64).await;
}

#[tokio::test]
async fn a_decimal_and_a_uuid_are_checked_inside_a_union() {
    let nullable = json!(["null", decimal(5, 2)]);
    assert_rejected(&nullable, RawBytes(b"12.50"), "instead of its text").await;
    let uuid = json!({"type": "string", "logicalType": "uuid"});
    assert_rejected(&json!(["null", uuid, "long"]), "secret", "UUID").await;
    let amount_or_id = json!(["long", decimal(5, 2)]);
    assert_eq!(datum(&amount_or_id, "0.01").await, [2, 2, 1]);
}

#[tokio::test]
async fn a_decimal_is_scaled_and_never_rounded() {
    let schema = decimal(5, 2);
    for (text, unscaled) in [
        ("1.27", vec![0x7f]),
        ("1.28", vec![0, 0x80]),
        ("-1.28", vec![0x80]),
        ("-1.29", vec![0xff, 0x7f]),
        ("0", vec![0]),
        ("1", vec![100]),
        ("0.500", vec![50]),
        ("-0.0", vec![0]),
        ("0000.05", vec![5]),
        ("999.99", vec![0x01, 0x86, 0x9f]),
    ] {
        assert_eq!(datum(&schema, text).await, unscaled, "{text}");
    }
    for (text, reason) in [
        ("0.001", "more than 2 decimal places"),
        ("1000", "exceeds 5 digits"),
        ("-1000.00", "exceeds 5 digits"),
        ("1e999999999", "expected a decimal number"),
        (".-5", "expected a decimal number"),
        ("1.", "expected a decimal number"),
        ("secret", "expected a decimal number"),
        ("", "expected a decimal number"),
    ] {
        assert_rejected(&schema, text, reason).await;
    }
    assert_rejected(&schema, 125, "found an integer").await;
    assert_rejected(&schema, vec![125_u8], "found a sequence").await;
    assert_rejected(&schema, 1.25, "found an f64").await;
}

#[tokio::test]
async fn random_decimals_have_the_twos_complement_of_their_integers() {
    let client = in_memory();
    let mut schema = json!({"type": "fixed", "name": "F", "size": 16});
    schema["logicalType"] = json!("decimal");
    schema["precision"] = json!(38);
    let writer = client.writer("s").register();
    let writer = writer.avro::<str>(&schema.to_string()).await.unwrap();
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..2000 {
        let number = random.i128(..) >> random.u32(1..128);
        let bytes = writer.encode(&number.to_string()).unwrap();
        assert_eq!(bytes[5..], number.to_be_bytes(), "{number}");
    }
}

#[tokio::test]
async fn the_longest_decimals_make_the_round_trip() {
    for digits in [1, 2, 3, 38, 39, 999, 1000] {
        for sign in ["", "-"] {
            round_trip(&decimal(2000, 0), format!("{sign}{}", "9".repeat(digits))).await;
        }
    }
    assert_rejected(&decimal(2000, 0), "9".repeat(1001), "1000 digits").await;
    assert_rejected(&decimal(2000, 2000), "0", "1000 digits").await;
}

#[tokio::test]
async fn a_reader_may_have_another_precision() {
    let client = in_memory();
    let bytes = encode(&client, &decimal(5, 2), &"1.50").await.unwrap();
    let reader = avro::Schema::parse(&decimal(9, 2).to_string()).unwrap();
    let payload = client.payload(&bytes, None).await.unwrap();
    assert_eq!(payload.avro::<String>(&reader).unwrap(), "1.50");
}

#[tokio::test]
async fn top_level_bytes_have_no_length() {
    for length in [0, 1, 63, 64, 9000] {
        let bytes = vec![0x80_u8; length];
        assert_eq!(datum(&json!("bytes"), &bytes).await, bytes);
        round_trip(&json!("bytes"), bytes).await;
    }
}

#[tokio::test]
async fn a_fixed_takes_an_array_and_a_uuid_takes_text() {
    let fixed = json!({"type": "fixed", "name": "F", "size": 2});
    round_trip(&fixed, [1_u8, 255]).await;
    assert_rejected(&fixed, [1_u8, 2, 3], "Fixed size (2)").await;
    assert_rejected(&fixed, [1, 256], "a sequence of bytes").await;

    let uuid = "123e4567-e89b-12d3-a456-426614174000";
    let as_fixed = json!({"type": "fixed", "name": "F", "size": 16, "logicalType": "uuid"});
    for schema in [as_fixed, json!({"type": "string", "logicalType": "uuid"})] {
        round_trip(&schema, uuid.to_owned()).await;
        assert_rejected(&schema, "secret", "UUID").await;
        assert_rejected(&schema, uuid.replace('-', ""), "UUID").await;
    }
}

#[tokio::test]
async fn an_integer_of_any_type_must_fit() {
    round_trip(&json!("long"), 7_u8).await;
    round_trip(&json!("int"), i64::from(i32::MIN)).await;
    assert_rejected(&json!("int"), 1_u32 << 31, "outside its range").await;
    assert_rejected(&json!("long"), u64::MAX, "outside its range").await;
}

#[tokio::test]
async fn flattened_and_recursive_structs_make_the_round_trip() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Node {
        #[serde(skip_serializing_if = "Option::is_none")]
        next: Option<Box<Self>>,
        #[serde(flatten)]
        price: Price,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Price {
        amount: String,
    }
    let node = |amount: &str, next| {
        let amount = amount.to_owned();
        let price = Price { amount };
        Node { next, price }
    };
    let fields = json!([
        {"name": "amount", "type": decimal(5, 2)},
        {"name": "next", "type": ["null", "Node"], "default": null}
    ]);
    let last = Box::new(node("2.00", None));
    round_trip(&record("Node", fields), node("1.00", Some(last))).await;
}

#[tokio::test]
async fn an_alias_never_takes_the_value_of_another_field() {
    let text = json!(["null", "string"]);
    let fields = json!([
        {"name": "title", "type": text, "default": null},
        {"name": "name", "type": text, "default": null, "aliases": ["title"]}
    ]);
    let written = datum(&record("R", fields), json!({"title": "T"})).await;
    assert_eq!(written, [2, 2, b'T', 0]);
}

#[tokio::test]
async fn a_doc_may_be_null() {
    let mut schema = record("R", json!([{"name": "id", "type": "int", "doc": null}]));
    schema["doc"] = Value::Null;
    assert_eq!(datum(&schema, json!({"id": 1})).await, [2]);
}

#[tokio::test]
async fn a_default_of_null_applies_only_to_a_nullable_field() {
    let schema = |of: Value| record("R", json!([{"name": "id", "type": of, "default": null}]));
    assert_eq!(datum(&schema(json!("int")), json!({"id": 1})).await, [2]);
    assert_rejected(&schema(json!("int")), json!({}), "lacks the field").await;
    assert_eq!(datum(&schema(json!(["int", "null"])), json!({})).await, [2]);
}

#[tokio::test]
async fn a_mismatch_names_the_field_and_quotes_no_data() {
    #[derive(Serialize)]
    struct Extra {
        pin: i32,
    }
    let card = record("Card", json!([{"name": "digits", "type": "long"}]));
    let fee = json!({"name": "fee", "type": decimal(5, 2), "default": "\u{ff}"});
    let schema = record("R", json!([{"name": "card", "type": card}, fee]));
    let text = json!({"card": {"digits": "secret"}, "fee": "1"});
    assert_rejected(&schema, &text, "field \"card\"").await;
    assert_rejected(&schema, &text, "'digits'").await;
    assert_rejected(&schema, &text, "expected long, found a string").await;
    assert_rejected(&schema, json!({"card": null}), "field \"card\"").await;
    assert_rejected(
        &json!("string"),
        None::<&str>,
        "expected string, found null",
    )
    .await;
    assert_rejected(&schema, json!({"secret": 1}), "no field of record R").await;
    assert_rejected(&schema, Extra { pin: 1 }, "no field \"pin\"").await;
    let without_fee = json!({"card": {"digits": 1}});
    assert_rejected(&schema, without_fee, "lacks the field \"fee\"").await;
}
