//! A processor resumes from the commit metadata that a release wrote. The lines of `metadata.txt` are such commits.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Processor};
use consumer_app::testing::{self, ProducerRecord, TestBroker};
use consumer_app::{OffsetAndMetadata, TopicPartition};
use tokio::time::sleep;

const MINUTE: Duration = Duration::from_secs(60);

/// The name, committed offset and metadata of each fixture.
fn fixtures() -> impl Iterator<Item = (&'static str, i64, &'static str)> {
    let lines = include_str!("metadata.txt").lines();
    lines.filter(|line| !line.starts_with('#')).map(|line| {
        let fields: Vec<_> = line.split(' ').collect();
        (fields[0], fields[1].parse().unwrap(), fields[2])
    })
}

/// The log end of a fixture, and the offsets that its metadata leaves unfinished.
fn expected(name: &str, metadata: &str) -> (i64, BTreeSet<i64>) {
    match name {
        "few" => (1_000, [10, 700].into()),
        "last" => (5, [4].into()),
        // Every second record was finished, and the metadata lists as many as fit into 4,096 characters.
        "long" => {
            let listed_until = if metadata.starts_with("done.v1:") {
                3_260
            } else {
                3_252
            };
            let unfinished = (200..listed_until).step_by(2).chain(listed_until..4_000);
            (4_000, unfinished.collect())
        }
        _ => panic!("unknown fixture {name}"),
    }
}

/// Returns a broker that has the records and the commit, and a processor for them.
async fn resume(end: i64, offset: i64, metadata: &str) -> (TestBroker, Processor) {
    let broker = TestBroker::builder().topic("orders", 1).topic("letters", 1);
    let broker = broker.start_in_memory().unwrap();
    let records = (0..end).map(|key| ProducerRecord::new("order").key(key.to_string()));
    broker.produce("orders", 0, records).unwrap();
    let member = || testing::builder(&broker).group_id("billing");
    let commit = OffsetAndMetadata {
        metadata: metadata.to_owned(),
        ..offset.into()
    };
    let tool = member().spawn_local().unwrap();
    tool.commit_offsets([(TopicPartition::new("orders", 0), commit)])
        .await
        .unwrap();
    let processor = member().processor(["orders"]).local();
    (broker, processor)
}

#[test]
fn released_metadata_leaves_exactly_its_unfinished_records() {
    assert_eq!(fixtures().count(), 5);
    for (name, offset, metadata) in fixtures() {
        testing::run(async {
            let (end, unfinished) = expected(name, metadata);
            let (_broker, processor) = resume(end, offset, metadata).await;
            let handled = Arc::new(Mutex::new(BTreeSet::new()));
            let offsets = Arc::clone(&handled);
            let run = processor
                .shutdown_on(sleep(MINUTE))
                .run(move |record: Delivery| {
                    offsets.lock().unwrap().insert(record.offset());
                    async { Ok::<_, BoxError>(()) }
                });
            run.await.unwrap();
            assert_eq!(*handled.lock().unwrap(), unfinished, "{metadata}");
        });
    }
}

/// The fixtures of version 2 date the first failure to January 2025. Version 1 has no such time, so its deadline starts again.
#[test]
fn released_metadata_keeps_the_time_of_the_first_failure() {
    for (name, offset, metadata) in fixtures() {
        testing::run(async {
            let (broker, processor) = resume(expected(name, metadata).0, offset, metadata).await;
            let processor = processor
                .retry_for(MINUTE * 60)
                .dead_letter_topic("letters");
            let run =
                processor
                    .shutdown_on(sleep(MINUTE * 5))
                    .run(move |record: Delivery| async move {
                        match record.offset() == offset {
                            true => Err(BoxError::from("declined")),
                            false => Ok(()),
                        }
                    });
            run.await.unwrap();
            let is_overdue = metadata.starts_with("done.v2:");
            assert_eq!(
                broker.records("letters").unwrap().len(),
                usize::from(is_overdue),
                "{metadata}"
            );
        });
    }
}
