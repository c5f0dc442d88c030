//! The processor and the command line.

use std::time::Duration;

use anyhow::Context;
use consumer_app::processor::{BoxError, Delivery};
use consumer_app::schema::{Client, DecodeError, SchemaRegistry};
use consumer_app::{OffsetReset, testing};
use serde_json::{Value, json};
use test_broker::{ProducerRecord, TestBroker};

use crate::support::{Refund, Registry, SEVEN, consume, framed, with_guid};

async fn process_during_an_outage(convert: fn(DecodeError) -> BoxError) {
    let (server, broker) = (Registry::start(), testing::broker("t", 1));
    broker.create_topic("dead", 1).unwrap();
    let values = [SEVEN.to_vec(), framed(1, b""), framed(9, b"")].map(ProducerRecord::new);
    broker
        .produce(
            "t",
            0,
            values.into_iter().chain([ProducerRecord::tombstone("end")]),
        )
        .unwrap();
    server.state().failures = vec![(503, ""); 2];
    let registry = SchemaRegistry::from(server.client());
    let (sender, mut calls) = tokio::sync::mpsc::unbounded_channel();
    let mut counts = [0; 3];
    let until_tombstone = async {
        while let Some(offset @ 0..3) = calls.recv().await {
            counts[offset as usize] += 1;
        }
    };
    testing::builder(&broker)
        .group_id("g")
        .auto_offset_reset(OffsetReset::Earliest)
        .processor(["t"])
        .order(consumer_app::processor::Order::Partition)
        .max_attempts(2)
        .retry_backoff(Duration::from_millis(50), Duration::from_millis(50))
        .dead_letter_topic("dead")
        .shutdown_on(until_tombstone)
        .run(move |record: Delivery| {
            let registry = registry.clone();
            sender.send(record.offset()).unwrap();
            async move {
                registry
                    .value::<Refund>(&record)
                    .await
                    .map(drop)
                    .map_err(convert)
            }
        })
        .await
        .unwrap();
    assert!(matches!(counts, [(3..), 1, 2]), "{counts:?}");
    assert_eq!(broker.offsets("dead", 0).unwrap().high_watermark, 2);
}

#[tokio::test]
async fn an_outage_uses_no_attempts_and_a_malformed_record_gets_one() {
    tokio::join!(
        process_during_an_outage(|error| error.into()),
        process_during_an_outage(|error| anyhow::Error::from(error).into()),
        process_during_an_outage(|error| Err::<(), _>(error)
            .context("charging")
            .unwrap_err()
            .into()),
    );
}

#[tokio::test]
async fn the_command_line_waits_out_an_outage_and_names_a_malformed_record() {
    let registry = Registry::start();
    let broker = TestBroker::builder()
        .topic("t", 1)
        .group_initial_rebalance_delay(Duration::ZERO)
        .start()
        .await
        .unwrap();
    let record = ProducerRecord::new(SEVEN.to_vec())
        .key(vec![2_u8])
        .header("__key_schema_id", with_guid(1, b""));
    broker
        .produce(
            "t",
            0,
            [
                record,
                ProducerRecord::tombstone(SEVEN.to_vec()),
                "plain".into(),
            ],
        )
        .unwrap();

    registry.state().failures.push((503, ""));
    let text = consume(&broker, &registry.url, "-t t -g g -e -s avro -K =").await;
    assert_eq!(
        (text.status.code(), text.stdout.as_slice()),
        (
            Some(1),
            b"{\"id\":1}={\"id\":7}\n{\"id\":7}=null\n".as_slice()
        )
    );
    assert!(
        String::from_utf8_lossy(&text.stderr).contains("t-0 at offset 2: cannot decode the value"),
        "{text:?}"
    );
    assert_eq!(
        broker.committed("g", "t", 0).map(|next| next.offset),
        Some(2)
    );

    registry.state().failures.push((503, ""));
    let envelopes = consume(
        &broker,
        &format!("{0},{0}", registry.url).replace("http://", ""),
        "-C -t t -e -J",
    )
    .await
    .stdout;
    let rows: Vec<Value> = serde_json::Deserializer::from_slice(&envelopes)
        .into_iter()
        .map(Result::unwrap)
        .collect();
    assert_eq!(
        json!([
            rows[0]["payload"],
            rows[0]["value_schema_id"],
            rows[2]["payload"]
        ]),
        json!([{"id": 7}, 1, null])
    );
    assert!(
        rows[2]["payload_error"]
            .as_str()
            .unwrap()
            .contains("magic byte")
    );

    registry.state().routes.clear();
    let unknown = consume(&broker, &registry.url, "-G other -o beginning -e -J t").await;
    assert_eq!((unknown.status.code(), unknown.stdout.len()), (Some(1), 0));
    assert!(broker.committed("other", "t", 0).is_none());
}

#[tokio::test]
async fn a_handler_timeout_during_a_lookup_fails_over_without_using_an_attempt() {
    let (server, broker) = (Registry::start(), testing::broker("t", 1));
    broker
        .produce("t", 0, [ProducerRecord::new(SEVEN.to_vec())])
        .unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let urls = format!("http://{},{}", silent.local_addr().unwrap(), server.url);
    let registry = SchemaRegistry::from(Client::builder(&urls).build().unwrap());
    let (sender, mut decoded) = tokio::sync::mpsc::unbounded_channel();
    testing::builder(&broker)
        .group_id("g")
        .auto_offset_reset(OffsetReset::Earliest)
        .processor(["t"])
        .max_attempts(1)
        .handler_timeout(Duration::from_millis(200))
        .shutdown_on(tokio::time::timeout(
            Duration::from_secs(60),
            decoded.recv(),
        ))
        .run(move |record: Delivery| {
            let (registry, sender) = (registry.clone(), sender.clone());
            async move {
                registry
                    .value::<Refund>(&record)
                    .await
                    .map(|_| sender.send(()).unwrap())
            }
        })
        .await
        .unwrap();
    assert_eq!(
        broker.committed("g", "t", 0).map(|next| next.offset),
        Some(1)
    );
}
