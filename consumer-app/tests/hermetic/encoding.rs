//! Typed keys, values and headers, from an `Output` to the record that a test reads back.

use std::collections::BTreeMap;

use consumer_app::Field;
use consumer_app::processor::{BoxError, Delivery, Failure, Outage, Output};
use serde::{Deserialize, Serialize};
use test_broker::ProducerRecord;

use crate::support::{broker, builder, run};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Invoice {
    cents: u64,
}

const NOT_UTF_8: &[u8] = b"\xff";

/// JSON has no form for a map whose keys are pairs.
fn unencodable() -> BTreeMap<(u8, u8), u8> {
    BTreeMap::from([((1, 2), 3)])
}

#[test]
fn typed_records_and_headers_make_the_round_trip() -> Result<(), BoxError> {
    run(async {
        let broker = broker(1);
        broker.create_topic("invoices", 1)?;
        let producer = builder(&broker).spawn_producer_local()?;
        let record = ProducerRecord::new("an order").header("id", "r-7");
        let record = Delivery::builder("t", record).build();
        let header = record.headers().last("id").unwrap();

        let id = 41;
        let invoice = Invoice { cents: 250 };
        let output = Output::to("invoices").key_json(&id)?.value_json(&invoice)?;
        let id: &str = header.value_str()?.unwrap_or_default();
        let output = output
            .header_copied("request-id", id)
            .headers_from(record.headers());
        producer.send(output).await?;
        producer.send(Output::to("invoices")).await?;

        let invoice: Option<Invoice> = broker.records("invoices")?[0].value_json()?;
        assert_eq!(invoice, Some(Invoice { cents: 250 }));
        let [written, tombstone] = &broker.records("invoices")?[..] else {
            panic!("expected two records")
        };
        assert_eq!(written.key_json()?, Some(41));
        assert_eq!(written.key_str()?, Some("41"));
        assert_eq!(written.value_str()?, Some(r#"{"cents":250}"#));
        for name in ["request-id", "id"] {
            let header = written.headers().last(name).unwrap();
            assert_eq!(header.value_str()?, Some("r-7"));
        }
        assert_eq!(tombstone.key_str()?, None);
        assert_eq!(tombstone.value_json::<Invoice>()?, None);
        Ok(())
    })
}

#[test]
fn forwarded_headers_keep_their_bytes_and_order_but_omit_schema_ids() {
    run(async {
        let broker = broker(1);
        let input = ProducerRecord::new("v")
            .header("a", "1")
            .header("__value_schema_id", "7")
            .null_header("a")
            .header("__key_schema_id", "8")
            .header(NOT_UTF_8, "");
        let input = Delivery::builder("t", input).build();
        let output = Output::to("t").headers_from(input.headers());
        let producer = builder(&broker).spawn_producer_local().unwrap();
        producer.send(output).await.unwrap();

        let records = broker.records("t").unwrap();
        let headers = records[0].headers().iter();
        let headers = Vec::from_iter(headers.map(|header| (header.key(), header.value())));
        let expected: [(&[u8], Option<&[u8]>); 3] =
            [(b"a", Some(b"1")), (b"a", None), (NOT_UTF_8, Some(b""))];
        assert_eq!(headers, expected);
    });
}

/// Checks that a report of the whole chain has the cause once, and that no processor retries
/// `error` in a wrapper that hides its type.
#[track_caller]
fn assert_permanent(error: impl std::error::Error + Send + Sync + 'static, message: &str) {
    let error = anyhow::Error::new(error);
    assert_eq!(format!("{error:#}"), message);
    assert!(Failure::Error(error.into()).is_permanent());
}

#[test]
fn an_encoding_error_names_its_field_and_is_permanent_unless_it_is_marked() {
    let error = Output::to("t").key_json(&unencodable()).unwrap_err();
    assert_eq!(error.field, Field::Key);
    assert!(!Failure::Error(Outage::new(error).into()).is_permanent());

    assert_permanent(
        Output::to("t\n").value_json(&unencodable()).unwrap_err(),
        r"cannot encode the value of a record for t\n as JSON: key must be a string",
    );
}

#[test]
fn a_decoding_error_of_an_owned_record_or_a_header_names_its_place_and_is_permanent() {
    const CAUSE: &str = "invalid utf-8 sequence of 1 bytes from index 0";
    let record = ProducerRecord::new("{}")
        .key(NOT_UTF_8)
        .header("id\n", NOT_UTF_8);
    let record = Delivery::builder("t", record).offset(7).build().to_owned();
    assert_permanent(
        record.key_str().unwrap_err(),
        &format!("cannot decode the key at offset 7: {CAUSE}"),
    );
    assert_permanent(
        record.value_json::<Invoice>().unwrap_err(),
        "cannot decode the value at offset 7: missing field `cents` at line 1 column 2",
    );
    let header = record.headers().last("id\n").unwrap();
    assert_permanent(
        header.value_str().unwrap_err(),
        &format!(r#"cannot decode the value of the header "id\n": {CAUSE}"#),
    );
}
