//! Dead letters as the Java consumer reads them. The suites `older_brokers` and `other_brokers` run
//! this check too.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use consumer_app::processor::{Delivery, Order, Permanent, ProcessorError};
use consumer_app::{Consumer, OffsetReset};
use integration_tests::kafka::{Cluster, Codec, ExplicitRecord};
use tokio::time::timeout;

const RECORDS: usize = 60;

fn original(offset: usize, timestamp: i64) -> ExplicitRecord {
    let shapes = [None, Some(Vec::new()), Some((0..=255).collect())];
    ExplicitRecord {
        partition: Some(3),
        key: shapes[offset % 3].clone(),
        value: shapes[offset / 3 % 3].clone(),
        headers: ["z", "é", "z"]
            .map(String::from)
            .into_iter()
            .zip(shapes)
            .collect(),
        timestamp: Some(timestamp),
    }
}

/// Every record fails. The last is too large for the dead-letter topic, which must stop the
/// processor at its offset.
pub(crate) async fn check(kafka: &Cluster) -> Result<()> {
    kafka.create_topic("poison", 4, 1, &[])?;
    kafka.create_topic("letters", 2, 1, &[("max.message.bytes", "5000")])?;
    let produced = i64::try_from(UNIX_EPOCH.elapsed()?.as_millis())? - 60_000;
    let mut records: Vec<_> = (0..=RECORDS)
        .map(|offset| original(offset, produced))
        .collect();
    records[RECORDS].value = Some(vec![0; 5_000]);
    kafka.produce_records("poison", Codec::Lz4, &records)?;
    let processor = Consumer::builder()
        .bootstrap_servers(kafka.bootstrap_servers())
        .group_id("billing")
        .auto_offset_reset(OffsetReset::Earliest)
        .processor(["poison"])
        .order(Order::Unordered)
        .concurrency(100)
        .dead_letter_topic("letters")
        .run(|_: Delivery| async { Err(Permanent::new("declined")) });
    let error = timeout(Duration::from_secs(60), processor)
        .await?
        .unwrap_err();
    assert!(
        matches!(error, ProcessorError::DeadLetterFailed { .. }),
        "{error}"
    );
    assert!(error.to_string().contains("MESSAGE_TOO_LARGE"), "{error}");
    let committed = kafka
        .committed("billing")?
        .into_iter()
        .find(|committed| committed.partition == 3);
    assert_eq!(
        committed.map(|committed| committed.offset),
        Some(RECORDS as i64)
    );

    let letters = kafka.java_records("letters")?;
    assert_eq!(letters.len(), RECORDS);
    for (offset, mut record) in records.into_iter().take(RECORDS).enumerate() {
        let added = [
            ("topic", "poison"),
            ("partition", "3"),
            ("offset", &offset.to_string()),
            ("group", "billing"),
            ("delivery.count", "1"),
            ("message", "declined"),
            ("timestamp", &produced.to_string()),
        ];
        record.headers.extend(
            added.map(|(name, value)| (format!("__dlq.errors.{name}"), Some(value.into()))),
        );
        let letter = letters
            .iter()
            .find(|letter| letter.headers == record.headers);
        let found = letter.map(|letter| (letter.partition, &letter.key, &letter.value));
        assert_eq!(
            found,
            Some((1, &record.key, &record.value)),
            "offset {offset}"
        );
    }
    Ok(())
}
