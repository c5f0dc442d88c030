//! A job with routes reads transactional topics to their end, and a redrive then handles its dead
//! letters.

use std::collections::BTreeSet;
use std::sync::mpsc::{Sender, channel};

use anyhow::Result;
use consumer_app::ConsumerBuilder;
use consumer_app::processor::{Delivery, Permanent, Route};
use integration_tests::kafka::{
    Codec, ConsumeSpec, ExplicitRecord, Isolation, Outcome, Partitioning, ProduceSpec, Transactions,
};
use tokio::time::{sleep, timeout};

use super::member::{LIMIT, builder};
use super::shared::KAFKA;

const PARTITIONS: i32 = 2;

/// A record's topic, partition, offset and timestamp.
type Place = (String, i32, i64, i64);

#[tokio::test]
async fn until_end_and_redrive_pass_markers_with_the_classic_protocol() -> Result<()> {
    replay("classic").await
}

#[tokio::test]
async fn until_end_and_redrive_pass_markers_with_the_consumer_protocol() -> Result<()> {
    replay("consumer").await
}

#[tokio::test]
async fn a_job_with_a_breaker_passes_undecodable_records_without_keys() -> Result<()> {
    let (topic, letters) = ("undecodable", "undecodable.dlq");
    KAFKA.create_topic(topic, 1, 1, &[])?;
    KAFKA.create_topic(letters, 1, 1, &[])?;
    let records = (0..23).map(|offset| ExplicitRecord {
        value: Some(vec![if (10..13).contains(&offset) {
            0xff
        } else {
            b'1'
        }]),
        ..ExplicitRecord::default()
    });
    KAFKA.produce_records(topic, Codec::Lz4, &Vec::from_iter(records))?;
    let job = builder(&KAFKA, topic, &[])
        .processor([topic])
        .circuit_breaker()
        .dead_letter_topic(letters)
        .until_end();
    timeout(
        LIMIT,
        job.run(async |record: Delivery| record.value_str().map(drop)),
    )
    .await??;
    assert_eq!(KAFKA.java_records(letters)?.len(), 3);
    assert_committed_to_end(topic, &[topic])
}

async fn replay(protocol: &str) -> Result<()> {
    let name = |suffix: &str| format!("replay-{protocol}.{suffix}");
    let member = |group: &str| -> ConsumerBuilder {
        builder(&KAFKA, &name(group), &[("group.protocol", protocol)])
            .set("isolation.level", "read_committed")
    };
    let (orders, clicks, empty) = (name("orders"), name("clicks-eu"), name("clicks-us"));
    let (order_letters, click_letters) = (name("dlq-orders"), name("dlq-clicks"));
    for topic in [&orders, &clicks, &empty, &order_letters, &click_letters] {
        KAFKA.create_topic(topic, PARTITIONS, 1, &[])?;
    }
    // One log ends with a commit marker, and the other with an aborted transaction.
    let mut records = sorted([produce(&orders, 100).await?, produce(&clicks, 80).await?].concat());
    assert_eq!(records.len(), 60 + 40);

    let (sender, delivered) = channel();
    let is_bad = |offset| offset % 3 == 0;
    let job = member("job")
        .router()
        .route(Route::topic(&orders, handler(&sender, is_bad)).dead_letter_topic(&order_letters))
        .route(Route::pattern(&name("clicks-.*"), handler(&sender, is_bad)))
        .dead_letter_topic(&click_letters)
        .until_end();
    timeout(LIMIT, job.run_routes()).await??;
    assert_eq!(sorted(delivered.try_iter()), records);
    assert_committed_to_end(&name("job"), &[&orders, &clicks, &empty])?;

    records.retain(|record| is_bad(record.2));
    let letters = |topic: &str| KAFKA.java_records(topic);
    let bad_orders = records.iter().filter(|record| record.0 == orders).count();
    assert_eq!(letters(&order_letters)?.len(), bad_orders);
    assert_eq!(letters(&click_letters)?.len(), records.len() - bad_orders);

    // The letters that fail again return to a topic that the redrive reads, and wait for its next
    // run.
    let runs: [fn(i64) -> bool; 2] = [|offset| offset % 2 == 0, |_| false];
    for is_bad in runs {
        assert!(!records.is_empty());
        let redrive = member("redrive")
            .processor_matching(&name("dlq-.*"))
            .redrive()
            .dead_letter_topic(&order_letters);
        timeout(LIMIT, redrive.run(handler(&sender, is_bad))).await??;
        assert_eq!(sorted(delivered.try_iter()), records);
        records.retain(|record| is_bad(record.2));
    }
    assert_committed_to_end(&name("redrive"), &[&order_letters, &click_letters])?;
    let headers = letters(&order_letters)?.into_iter();
    let headers: BTreeSet<_> = headers.map(|letter| letter.headers.len()).collect();
    assert_eq!(headers, [7].into(), "a letter has grown");
    Ok(())
}

/// Produces transactions of 20 records, and aborts every second. Returns the records that Java
/// reads under `read_committed`.
async fn produce(topic: &str, records: u64) -> Result<Vec<Place>> {
    KAFKA.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        transactions: Some(Transactions {
            id: topic.to_owned(),
            records_each: 20,
            outcomes: vec![Outcome::Commit, Outcome::Abort],
            leave_open: false,
        }),
        ..ProduceSpec::new(topic, records)
    })?;
    // The coordinator writes the last markers after it has responded to the producer.
    let end = i64::try_from(records + records / 20 * PARTITIONS as u64)?;
    let markers = async {
        while KAFKA.end_offsets(topic)?.values().sum::<i64>() < end {
            sleep(std::time::Duration::from_millis(20)).await;
        }
        anyhow::Ok(())
    };
    timeout(LIMIT, markers).await??;
    let java = KAFKA.java_records(ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(topic)
    })?;
    let places = java.iter();
    Ok(places
        .map(|at| (topic.to_owned(), at.partition, at.offset, at.timestamp))
        .collect())
}

fn handler(
    delivered: &Sender<Place>,
    is_bad: fn(i64) -> bool,
) -> impl Fn(Delivery) -> std::future::Ready<Result<(), Permanent>> + use<> {
    let delivered = delivered.clone();
    move |record| {
        let (topic, offset) = (record.topic().to_owned(), record.offset());
        let place = (topic, record.partition(), offset, record.timestamp());
        delivered.send(place).expect("the test is waiting");
        std::future::ready(match is_bad(offset) {
            true => Err(Permanent::new("declined")),
            false => Ok(()),
        })
    }
}

fn sorted(places: impl IntoIterator<Item = Place>) -> Vec<Place> {
    let mut places = Vec::from_iter(places);
    places.sort_unstable();
    places
}

fn assert_committed_to_end(group: &str, topics: &[&str]) -> Result<()> {
    let committed = KAFKA.committed(group)?;
    for topic in topics {
        let of_topic = committed.iter().filter(|next| next.topic == *topic);
        let offsets = of_topic.map(|next| (next.partition, next.offset));
        assert_eq!(KAFKA.end_offsets(topic)?, offsets.collect(), "{topic}");
    }
    Ok(())
}
