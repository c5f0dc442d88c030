//! Framing, type mappings and malformed data.

use consumer_app::schema::prost::encoding::bytes::encode;
use consumer_app::schema::{ErrorKind, avro};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::support::{Refund, Registry, SEVEN, framed, to_json, with_guid};

async fn registry() -> Registry {
    let registry = Registry::start();
    registry.add(
        2,
        "JSON",
        r#"{"properties":{"id":{"type":"integer"}}}"#,
        &[],
    );
    let file = r#"syntax = "proto3"; package pay; import "google/protobuf/any.proto"; import "google/type/money.proto"; import "a/b.proto";
        message Charge { int64 id = 1; google.protobuf.Any any = 2; Charge next = 3; google.type.Money money = 4; B b = 5; }
        message Refund { int64 id = 1; }"#;
    registry.add(3, "PROTOBUF", file, &[("a/b.proto", 30)]);
    registry.add(30, "PROTOBUF", "message B {}", &[]);
    registry.add(
        4,
        "AVRO",
        r#"{"type":"record","name":"L","fields":[{"name":"next","type":["null","L"]}]}"#,
        &[],
    );
    registry.add(5, "AVRO", r#"{"type":"array","items":"null"}"#, &[]);
    registry.add(
        6,
        "AVRO",
        r#"{"type":"bytes","logicalType":"big-decimal"}"#,
        &[],
    );
    registry
}

/// The layouts are those of confluent-kafka 2.16.1 for Python.
#[tokio::test]
async fn the_id_is_read_from_the_prefix_or_the_header() {
    let client = registry().await.client();
    for (value, header, name) in [
        (SEVEN.to_vec(), None, Some("R")),
        (framed(2, br#"{"id":7}"#), None, None),
        (framed(3, b"\0\x08\x07"), None, Some("pay.Charge")),
        (framed(3, b"\x02\x02\x08\x07"), None, Some("pay.Refund")),
        (vec![0x0e], Some(with_guid(1, b"")), Some("R")),
        (
            vec![8, 7],
            Some(with_guid(3, b"\x02\x02")),
            Some("pay.Refund"),
        ),
    ] {
        let payload = client.payload(&value, header.as_deref()).await.unwrap();
        assert_eq!(payload.type_name().as_deref(), name);
        assert_eq!(payload.deserialize::<Refund>().unwrap().id, 7);
        assert_eq!(
            payload.protobuf().ok(),
            (name == Some("pay.Refund")).then_some(Refund { id: 7 })
        );
    }
}

#[tokio::test]
async fn malformed_oversized_and_deeply_nested_data_is_rejected() {
    let client = registry().await.client();
    let nested = |prefix: &[u8], tag, depth, inner| {
        (0..depth).fold(inner, |inner: Vec<u8>, _| {
            let mut outer = prefix.to_vec();
            encode(tag, &inner, &mut outer);
            outer
        })
    };
    let anys = nested(
        b"\x0a\x27type.googleapis.com/google.protobuf.Any",
        2,
        2000,
        Vec::new(),
    );
    for (bytes, message) in [
        (Vec::new(), "too short"),
        (vec![0, 0, 1], "too short"),
        (b"{}".to_vec(), "magic byte 0x7b"),
        (framed(u32::MAX, b""), "negative"),
        (framed(1, b""), "schema 1"),
        (framed(1, b"\x0e\0\0"), "2 bytes follow"),
        (framed(1, &vec![0; 8 << 20]), "limit"),
        (framed(2, br#"{"id":"x"}"#), "/id"),
        (framed(2, &[b'['; 10_000]), "recursion"),
        (framed(3, b"\x02\x04"), "indexes"),
        (framed(3, b"\xfe\xff\xff\xff\x0f\0"), "indexes"),
        (
            framed(3, &nested(b"\0", 3, 1, nested(b"", 3, 2000, Vec::new()))),
            "recursion",
        ),
        (framed(3, &nested(b"\0", 2, 1, anys)), "recursion"),
        (framed(4, &[2; 10_000]), "recursion"),
        (framed(5, b"\xfe\xff\xff\xff\x0f"), "allocate"),
        (framed(6, b"\x02\x01\xfe\xff\xff\xff\x0f"), "digits"),
    ] {
        let error = to_json(&client, &bytes).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Malformed, "{error}");
        assert!(error.to_string().contains(message), "{message}: {error}");
    }
}

#[tokio::test]
async fn random_data_is_json_or_malformed() {
    let (client, mut random) = (registry().await.client(), fastrand::Rng::with_seed(1));
    for _ in 0..20_000 {
        let data = Vec::from_iter((0..random.u8(..12)).map(|_| random.u8(..) >> random.u8(..8)));
        match to_json(
            &client,
            &framed(random.choice([1, 2, 3, 4, 6]).unwrap(), &data),
        )
        .await
        {
            Ok(json) => assert!(
                json.parse::<Value>().is_ok() && !json.contains('\n'),
                "{json}"
            ),
            Err(error) => assert_eq!(error.kind(), ErrorKind::Malformed, "{error}"),
        }
    }
}

#[tokio::test]
async fn union_branches_of_the_same_shape_are_resolved_by_name() {
    #[derive(Debug, PartialEq, Deserialize)]
    enum Event {
        Charge { id: i64 },
        Refund { id: i64 },
    }
    let record =
        |name| json!({"type": "record", "name": name, "fields": [{"name": "id", "type": "long"}]});
    let registry = Registry::start();
    registry.add(
        2,
        "AVRO",
        &json!([record("pay.Refund"), record("pay.Charge")]).to_string(),
        &[],
    );
    let reader = avro::Schema::parse(
        &json!(["null", record("pay.Charge"), record("pay.Refund")]).to_string(),
    )
    .unwrap();
    let bytes = framed(2, b"\0\x0e");
    let payload = registry.client().payload(&bytes, None).await.unwrap();
    assert_eq!(
        payload.avro::<Option<Event>>(&reader).unwrap(),
        Some(Event::Refund { id: 7 })
    );
    assert_eq!(payload.to_json().unwrap(), r#"{"pay.Refund":{"id":7}}"#);
}

#[tokio::test]
async fn a_reader_schema_never_changes_the_meaning_of_a_number() {
    let registry = Registry::start();
    let decimal =
        |scale| json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale});
    let time = |unit| json!({"type": "long", "logicalType": unit});
    for (writer, reader, data) in [
        (decimal(2), decimal(3), b"\x02\x07".as_slice()),
        (time("timestamp-millis"), time("timestamp-micros"), b"\x0e"),
        (json!("long"), json!("int"), b"\x0e"),
    ] {
        registry.add(2, "AVRO", &writer.to_string(), &[]);
        let (bytes, reader) = (
            framed(2, data),
            avro::Schema::parse(&reader.to_string()).unwrap(),
        );
        let payload = registry.client().payload(&bytes, None).await.unwrap();
        assert!(
            payload
                .avro::<Value>(&reader)
                .unwrap_err()
                .to_string()
                .contains("the reader schema has")
        );
    }
}

#[tokio::test]
async fn json_numbers_keep_their_digits() {
    let bytes = framed(2, b"{\n\"amount\":12345678901234567890.10}");
    assert_eq!(
        to_json(&registry().await.client(), &bytes).await.unwrap(),
        r#"{"amount":12345678901234567890.10}"#
    );
}

#[tokio::test]
async fn a_type_mismatch_does_not_quote_the_record() {
    let client = registry().await.client();
    for bytes in [
        framed(1, b"\x9e\x40"),
        framed(2, br#"{"id":4111}"#),
        framed(3, b"\0\x08\x8f\x20"),
    ] {
        let payload = client.payload(&bytes, None).await.unwrap();
        assert_eq!(payload.deserialize::<Refund>().unwrap().id, 4111);
        let error = payload
            .deserialize::<std::collections::BTreeMap<String, u8>>()
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("expected u8") && !error.contains("4111"),
            "{error}"
        );
    }
}
