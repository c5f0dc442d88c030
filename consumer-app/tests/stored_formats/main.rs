//! A processor resumes from the commit metadata that a release wrote. The lines of `metadata.txt`
//! are such commits.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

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
        // Every second record was finished, and the metadata lists as many as fit into 4,096
        // characters.
        "long" => {
            let listed_until = if metadata.starts_with("done.v1:") {
                3_260
            } else {
                3_252
            };
            let unfinished = (200..listed_until).step_by(2).chain(listed_until..4_000);
            (4_000, unfinished.collect())
        }
        "key" | "failing-key" => (4_000, (10..4_000).step_by(2).chain([701]).collect()),
        "waiting" => (5, (0..5).collect()),
        "due" => (5, [1].into()),
        _ => panic!("unknown fixture {name}"),
    }
}

/// Each record has its own key, apart from those of a stuck key. None has a timestamp, so a delay
/// counts from its sighting.
fn record(name: &str, offset: i64) -> ProducerRecord {
    let key = match name.ends_with("key") && offset >= 10 && offset % 2 == 0 {
        true => "stuck".to_owned(),
        false => offset.to_string(),
    };
    ProducerRecord::new("order").key(key).timestamp(-1)
}

/// Returns a broker that has the records and the commit, and a processor for them.
async fn resume(name: &str, offset: i64, metadata: &str) -> (TestBroker, Processor) {
    let broker = TestBroker::builder().topic("orders", 1).topic("letters", 1);
    let broker = broker.start_in_memory().unwrap();
    let (end, _) = expected(name, metadata);
    let records = (0..end).map(|offset| record(name, offset));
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

/// Runs the processor for a minute, and returns the offsets that it has handled.
async fn handled_by(processor: Processor) -> BTreeSet<i64> {
    let handled = Arc::new(Mutex::new(BTreeSet::new()));
    let offsets = Arc::clone(&handled);
    let run = processor
        .shutdown_on(sleep(MINUTE))
        .run(move |record: Delivery| {
            offsets.lock().unwrap().insert(record.offset());
            async { Ok::<_, BoxError>(()) }
        });
    run.await.unwrap();
    handled.lock().unwrap().clone()
}

#[test]
fn released_metadata_leaves_exactly_its_unfinished_records() {
    assert_eq!(fixtures().count(), 9);
    for (name, offset, metadata) in fixtures() {
        testing::run(async {
            let (_, unfinished) = expected(name, metadata);
            let (_broker, processor) = resume(name, offset, metadata).await;
            assert_eq!(handled_by(processor).await, unfinished, "{metadata}");
        });
    }
}

/// The successor starts an hour after the release has seen the records.
#[test]
fn released_metadata_keeps_the_time_for_which_delayed_records_have_waited() {
    const SEEN: Duration = Duration::from_secs(1_736_000_000);
    let sightings = Vec::from_iter(fixtures().filter(|(.., text)| text.contains("seen.v1:")));
    assert_eq!(sightings.len(), 2);
    for (name, offset, metadata) in sightings {
        let (_, unfinished) = expected(name, metadata);
        for (minutes, due) in [(59, unfinished), (62, BTreeSet::new())] {
            testing::run(async {
                let (_broker, processor) = resume(name, offset, metadata).await;
                let processor = processor.wall_clock(|| UNIX_EPOCH + SEEN + MINUTE * 60);
                let handled = handled_by(processor.delay(MINUTE * minutes)).await;
                assert_eq!(handled, due, "{metadata}, {minutes} minutes");
            });
        }
    }
}

/// The fixtures of version 2 and `failing-key` date the first failure to January 2025. The others
/// have no such time, so their deadline starts again.
#[test]
fn released_metadata_keeps_the_time_of_the_first_failure() {
    for (name, offset, metadata) in fixtures() {
        testing::run(async {
            let (broker, processor) = resume(name, offset, metadata).await;
            let processor = processor
                .retry_for(MINUTE * 60)
                .dead_letter_topic("letters");
            let run =
                processor
                    .shutdown_on(sleep(MINUTE * 2))
                    .run(move |record: Delivery| async move {
                        match record.offset() == offset {
                            true => Err(BoxError::from("declined")),
                            false => Ok(()),
                        }
                    });
            run.await.unwrap();
            let is_overdue = metadata.starts_with("done.v2:") || name == "failing-key";
            assert_eq!(
                broker.records("letters").unwrap().len(),
                usize::from(is_overdue),
                "{metadata}"
            );
        });
    }
}
