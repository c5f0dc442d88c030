//! Decoding keys and values as text, as JSON and with custom functions.

use consumer_app::{Field, NotDecodable, Record};
use test_broker::ProducerRecord;

use crate::support::{broker, poll, reader_of, run, tp};

/// Appends five records: a valid one, one with an invalid value, a tombstone, one with an invalid
/// key, and a valid one.
fn produce(broker: &test_broker::TestBroker) {
    let records = [
        ProducerRecord::new("1").key("a"),
        ProducerRecord::new(vec![0xff, 0xfe]).key("b"),
        ProducerRecord::tombstone("c"),
        ProducerRecord::new("4").key(vec![0xff]),
        ProducerRecord::new("5"),
    ];
    broker.produce("t", 0, records).unwrap();
}

fn place(error: &NotDecodable) -> (i64, Field) {
    (error.offset, error.field)
}

/// Unlike in Java, a record that cannot be decoded is delivered like any other, and the position
/// moves past it.
#[test]
fn a_decode_error_names_the_record_and_keeps_its_bytes() {
    run(async {
        let broker = broker(1);
        produce(&broker);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let records = poll(&mut consumer).await;
        let values: Vec<_> = records.iter().map(|record| record.value_str()).collect();
        assert_eq!(values[0].as_ref().unwrap(), &Some("1"));
        let error = values[1].as_ref().unwrap_err();
        assert_eq!(place(error), (1, Field::Value));
        assert!(error.source.is::<std::str::Utf8Error>());
        assert!(
            error
                .to_string()
                .starts_with("t-0 at offset 1: cannot decode the value"),
            "{error}"
        );
        assert_eq!(values[2].as_ref().unwrap(), &None);
        assert_eq!(values[4].as_ref().unwrap(), &Some("5"));
        let keys: Vec<_> = records.iter().map(|record| record.key_str()).collect();
        assert_eq!(place(keys[3].as_ref().unwrap_err()), (3, Field::Key));
        assert_eq!(keys[4].as_ref().unwrap(), &None);
        let bad: Vec<Record<'_>> = records
            .iter()
            .filter(|record| record.value_str().is_err())
            .collect();
        assert_eq!(bad[0].value(), Some(&[0xff, 0xfe][..]));
        assert_eq!(consumer.position(&tp(0)), Some(5));
    });
}

#[test]
fn values_are_decoded_by_serde_and_by_custom_decoders() {
    #[derive(serde::Deserialize)]
    struct Order<'a> {
        customer: &'a str,
        cents: u64,
    }
    run(async {
        let broker = broker(1);
        let records = [
            r#"{"customer":"ada","cents":1250}"#,
            r#"{"customer":"bob"}"#,
            "17",
        ];
        broker.produce("t", 0, records).unwrap();
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let records = poll(&mut consumer).await;
        let mut records = records.iter();
        let record = records.next().unwrap();
        let order: Order<'_> = record.value_json().unwrap().unwrap();
        assert_eq!((order.customer, order.cents), ("ada", 1250));
        let error = records
            .next()
            .unwrap()
            .value_json::<Order<'_>>()
            .err()
            .unwrap();
        assert_eq!(place(&error), (1, Field::Value));
        assert!(error.to_string().contains("cents"), "{error}");
        let number = |bytes: &[u8]| String::from_utf8_lossy(bytes).parse::<u8>();
        let record = records.next().unwrap();
        assert_eq!(record.decode(Field::Value, number).unwrap(), Some(17));
        assert_eq!(record.key_json::<u8>().unwrap(), None);
    });
}

#[test]
fn the_source_of_a_decoding_error_is_the_decoders_own_error() {
    let error = NotDecodable {
        partition: consumer_app::TopicPartition::new("t", 0),
        offset: 0,
        field: Field::Value,
        source: "x".parse::<u8>().unwrap_err().into(),
    };
    let source = std::error::Error::source(&error).unwrap();
    assert!(source.is::<std::num::ParseIntError>());
}

const CARD: &str = "4111 1111";

#[test]
fn a_json_error_names_the_place_and_the_expected_type_but_no_data() {
    #[derive(Debug, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    #[expect(dead_code, reason = "no record matches the type")]
    struct Payment {
        card: Option<u8>,
        state: Option<State>,
        extra: Option<Empty>,
        address: Option<Address>,
    }
    #[derive(Debug, serde::Deserialize)]
    enum State {
        Paid,
    }
    #[derive(Debug, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Empty {}
    #[derive(Debug, serde::Deserialize)]
    #[serde(try_from = "String")]
    struct Address;
    impl TryFrom<String> for Address {
        type Error = String;
        fn try_from(text: String) -> Result<Self, String> {
            Err(format!(
                "invalid value for an address, expected a street but got {text}"
            ))
        }
    }
    for (json, expected) in [
        (r#"{"card":"4111"}"#, "invalid type, expected u8"),
        (
            r#"{"card":"x, expected 4111"}"#,
            "invalid type, expected u8",
        ),
        (r#"{"card":4111}"#, "invalid value, expected u8"),
        (r#"{"state":"4111"}"#, "unknown variant, expected `Paid`"),
        (r#"{"4111":1}"#, "unknown field, expected one of `card`"),
        (r#"{"extra":{"x, expected 4111":1}}"#, "unknown field"),
        (r#"{"address":"4111"}"#, "the type rejected a value"),
        (r#"{"card":1,"card":2}"#, "duplicate field `card`"),
        (r#"{"address":"4111"#, "EOF while parsing a string"),
    ] {
        run(async {
            let broker = broker(1);
            let record = || ProducerRecord::new(json).key(json);
            broker.produce("t", 0, [record(), record()]).unwrap();
            let mut consumer = reader_of(&broker, 1, &[]).await;
            let message = consumer.recv().await.unwrap();
            let records = poll(&mut consumer).await;
            let record = records.iter().next().unwrap();
            let owned = record.to_owned();
            let errors: [Box<dyn std::error::Error>; 6] = [
                record.key_json::<Payment>().unwrap_err().into(),
                record.value_json::<Payment>().unwrap_err().into(),
                message.key_json::<Payment>().unwrap_err().into(),
                message.value_json::<Payment>().unwrap_err().into(),
                owned.key_json::<Payment>().unwrap_err().into(),
                owned.value_json::<Payment>().unwrap_err().into(),
            ];
            for error in errors {
                let text = format!("{error} {error:?} {:?}", error.source());
                assert!(!text.contains("4111"), "{text}");
                assert!(text.contains(expected), "{text}");
                assert!(text.contains("at line 1 column"), "{text}");
            }
        });
    }
}

#[test]
fn no_debug_form_of_a_poll_has_record_data() {
    run(async {
        let broker = broker(1);
        let record = || ProducerRecord::new(CARD).key(CARD).header("card", CARD);
        // A poll keeps one batch in another form than several.
        for batches in [1, 3] {
            for _ in 0..batches {
                broker.produce("t", 0, [record(), record()]).unwrap();
            }
            let mut consumer = reader_of(&broker, 1, &[]).await;
            let records = poll(&mut consumer).await;
            let mut rest = records.iter();
            let record = rest.next().unwrap();
            let (owned, headers) = (record.to_owned(), record.headers());
            let mut text = format!("{records:?} {rest:?} {record:?} {owned:?} {headers:?}");
            text += &format!("{:?}", owned.as_record());
            text += &format!("{:?}", Vec::from_iter(records.clone().by_partition()));
            // A slice of bytes prints as a list of numbers.
            let numbers = format!("{:?}", CARD.as_bytes());
            assert!(!text.contains(CARD), "{text}");
            assert!(!text.contains(numbers.trim_matches(['[', ']'])), "{text}");
        }
    });
}
