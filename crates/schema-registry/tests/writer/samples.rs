//! A schema with a reference in each format, and their Rust types. The tests of `consumer-app`
//! include this file, to write the same values for Python.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(crate) const MONEY_AVRO: &str = r#"{"type": "record", "name": "Money", "namespace": "pay", "fields": [
    {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 45, "scale": 2}},
    {"name": "currency", "type": {"type": "enum", "name": "Currency", "symbols": ["EUR", "CHF"]}}]}"#;

pub(crate) const PAYMENT_AVRO: &str = r#"{"type": "record", "name": "Payment", "namespace": "pay", "fields": [
    {"name": "id", "type": "long"},
    {"name": "total", "type": "pay.Money"},
    {"name": "fee", "type": ["null", {"type": "fixed", "name": "Fee", "size": 8,
        "logicalType": "decimal", "precision": 12, "scale": 4}], "default": null},
    {"name": "event", "type": ["null", "string",
        {"type": "record", "name": "Charge", "fields": [{"name": "id", "type": "long"}]},
        {"type": "record", "name": "Refund", "fields": [{"name": "id", "type": "long"}]}]},
    {"name": "trace", "type": {"type": "string", "logicalType": "uuid"}},
    {"name": "raw", "type": "bytes"},
    {"name": "tags", "type": {"type": "map", "values": {"type": "array", "items": "int"}}}]}"#;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Payment {
    id: Id,
    total: Money,
    fee: Option<String>,
    event: Option<Event>,
    trace: String,
    raw: Vec<u8>,
    tags: BTreeMap<String, Vec<i32>>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Id(u64);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Money {
    // The fields and the symbols are not in the schema's order.
    currency: Currency,
    amount: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Currency {
    Chf,
    Eur,
}

/// No variant has the position of its branch, and both records have the same fields.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Event {
    Refund(Operation),
    Charge { id: i64 },
    String(String),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Operation {
    id: i64,
}

pub(crate) fn payments() -> [Payment; 4] {
    let payment = |amount: &str, fee: Option<&str>, event| Payment {
        id: Id(7),
        total: Money {
            currency: Currency::Chf,
            amount: amount.to_owned(),
        },
        fee: fee.map(str::to_owned),
        event,
        trace: "123e4567-e89b-12d3-a456-426614174000".to_owned(),
        raw: vec![0, 255],
        tags: BTreeMap::from([("a".to_owned(), vec![]), ("é".to_owned(), vec![1, -2])]),
    };
    let beyond_128_bits = "1234567890123456789012345678901234567890123.45";
    [
        payment(beyond_128_bits, None, None),
        payment("-0.05", Some("-1.2500"), Some(Event::Charge { id: 1 })),
        payment(
            "0.00",
            Some("0.0128"),
            Some(Event::Refund(Operation { id: 2 })),
        ),
        payment("1.28", None, Some(Event::String("é\n".to_owned()))),
    ]
}

pub(crate) const MONEY_PROTO: &str = r#"syntax = "proto3"; package pay;
    message Amount { int64 cents = 1; }"#;

pub(crate) const INVOICE_PROTO: &str = r#"syntax = "proto3"; package pay; import "money.proto";
    message Receipt { int64 id = 1; }
    message Invoice {
        message Header { string title = 1; }
        message Line { string sku = 1; pay.Amount price = 2; }
        repeated Line lines = 1;
    }"#;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Amount {
    #[prost(int64, tag = "1")]
    cents: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Receipt {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Invoice {
    #[prost(message, repeated, tag = "1")]
    pub(crate) lines: Vec<Line>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Line {
    #[prost(string, tag = "1")]
    sku: String,
    #[prost(message, optional, tag = "2")]
    price: Option<Amount>,
}

macro_rules! names {
    ($($message:ident $name:literal)*) => {$(
        impl prost::Name for $message {
            const NAME: &str = $name;
            const PACKAGE: &str = "pay";
        }
    )*};
}

names!(Amount "Amount" Receipt "Receipt" Invoice "Invoice" Line "Invoice.Line");

pub(crate) fn line() -> Line {
    Line {
        sku: "chair".to_owned(),
        price: Some(Amount { cents: -250 }),
    }
}

pub(crate) const CUSTOMER_JSON: &str = r#"{"$schema": "http://json-schema.org/draft-07/schema#",
    "type": "object", "properties": {"name": {"type": "string", "maxLength": 5}}, "required": ["name"]}"#;

pub(crate) const ORDER_JSON: &str = r#"{"$schema": "http://json-schema.org/draft-07/schema#",
    "title": "Order", "type": "object", "properties": {"customer": {"$ref": "customer.json"}}}"#;
