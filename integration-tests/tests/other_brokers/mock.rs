//! librdkafka's mock cluster with its default settings, and librdkafka as the oracle.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::processor::{Delivery, Order, Output, Permanent};
use consumer_app::share::AcknowledgeType::{Accept, Reject, Release};
use consumer_app::{Consumer, ConsumerBuilder, OffsetReset, OffsetSpec, Record, TopicPartition};
use integration_tests::kafka::{Codec, MockCluster, MockRecord};
use integration_tests::read_to;
use tokio::time::{Instant, sleep, timeout};

/// The versions of `confluent-kafka` whose mocks are tested.
const CURRENT: &str = MockCluster::CURRENT;
/// The librdkafka in the crate `rdkafka` 0.39.
const OF_RDKAFKA_0_39: &str = "2.12.1";
/// The librdkafka in the crate `rdkafka` 0.36. It has no KIP-848.
const OF_RDKAFKA_0_36: &str = "2.3.0";

const LIMIT: Duration = Duration::from_secs(60);
const STEP: Duration = Duration::from_millis(100);
const PARTITIONS: i32 = MockCluster::PARTITIONS;

#[tokio::test]
async fn classic_groups_on_2_16() -> Result<()> {
    groups(CURRENT, "classic").await
}

#[tokio::test]
async fn classic_groups_on_2_12() -> Result<()> {
    groups(OF_RDKAFKA_0_39, "classic").await
}

#[tokio::test]
async fn classic_groups_on_2_3() -> Result<()> {
    groups(OF_RDKAFKA_0_36, "classic").await
}

#[tokio::test]
async fn consumer_protocol_groups_on_2_16() -> Result<()> {
    groups(CURRENT, "consumer").await
}

#[tokio::test]
async fn consumer_protocol_groups_on_2_12() -> Result<()> {
    groups(OF_RDKAFKA_0_39, "consumer").await
}

async fn groups(version: &str, protocol: &str) -> Result<()> {
    let mock = MockCluster::start(version)?;
    members_share_and_resume(&mock, protocol).await?;
    processor_writes_dead_letters_and_resumes(&mock, protocol).await
}

fn reader(mock: &MockCluster) -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(mock.bootstrap_servers())
        .auto_offset_reset(OffsetReset::Earliest)
}

fn member(mock: &MockCluster, group: &str, protocol: &str) -> ConsumerBuilder {
    let builder = reader(mock).group_id(group).set("group.protocol", protocol);
    if protocol != "classic" {
        return builder;
    }
    // After the first rebalance, the mock makes each last for the session timeout less one second.
    builder
        .set("session.timeout.ms", "6000")
        .set("heartbeat.interval.ms", "500")
}

fn at_offset(offset: i64) -> BTreeMap<i32, i64> {
    (0..PARTITIONS).map(|index| (index, offset)).collect()
}

fn as_text(record: Record<'_>) -> MockRecord {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let headers = record.headers();
    let headers = headers
        .iter()
        .map(|header| (text(header.key()), header.value().map(text)));
    MockRecord {
        partition: record.partition(),
        offset: record.offset(),
        key: record.key().map(text),
        value: record.value().map(text),
        headers: headers.collect(),
    }
}

#[tokio::test]
async fn every_codec_is_read_as_librdkafka_reads_it() -> Result<()> {
    for version in [CURRENT, OF_RDKAFKA_0_39, OF_RDKAFKA_0_36] {
        let mock = MockCluster::start(version)?;
        for codec in Codec::ALL {
            mock.produce("t", codec, 100)?;
        }
        let (mut consumer, mut ours) = (reader(&mock).build().await?, Vec::new());
        read_to(&mut consumer, "t", &at_offset(500), |_, records| {
            ours.extend(records.iter().map(as_text));
        })
        .await?;
        ours.sort();
        assert_eq!(ours.len(), 2_000, "{version}");
        assert_eq!(ours, mock.records("t")?, "{version}");

        // The mock does not implement lookups by time.
        let partition = TopicPartition::new("t", 0);
        let by_time = [(partition.clone(), OffsetSpec::Timestamp(0))];
        assert!(consumer.list_offsets(by_time).await?[&partition].is_none());
        assert_eq!(consumer.end_offsets([&partition]).await?[&partition], 500);
    }
    Ok(())
}

/// Polls until the members own equal shares and `read` has `count` records, and commits.
async fn settle(members: &mut [Consumer], read: &mut Vec<MockRecord>, count: usize) -> Result<()> {
    let (share, deadline) = (PARTITIONS as usize / members.len(), Instant::now() + LIMIT);
    while read.len() < count || members.iter().any(|one| one.assignment().len() != share) {
        ensure!(
            Instant::now() < deadline,
            "{} of {count} records",
            read.len()
        );
        for member in &mut *members {
            read.extend(member.poll(STEP).await?.iter().map(as_text));
        }
    }
    for member in members {
        member.commit().await?;
    }
    Ok(())
}

/// A second member joins, and then the first leaves.
async fn members_share_and_resume(mock: &MockCluster, protocol: &str) -> Result<()> {
    let (mut members, mut read) = (Vec::new(), Vec::new());
    mock.produce("t", Codec::None, 0)?;
    for round in 1..=3 {
        if round < 3 {
            let builder = member(mock, "g", protocol).set("enable.auto.commit", "false");
            let consumer = builder.build().await?;
            consumer.subscribe(["t"]).await?;
            members.push(consumer);
        } else {
            members.remove(0).close(LIMIT).await?;
        }
        settle(&mut members, &mut read, 0).await?;
        mock.produce("t", Codec::Lz4, 10)?;
        settle(&mut members, &mut read, 40 * round).await?;
        assert_eq!(mock.committed("t", "g")?, at_offset(10 * round as i64));
    }
    read.sort();
    assert_eq!(read, mock.records("t")?);
    Ok(members.remove(0).close(LIMIT).await?)
}

/// In each partition, offset 3 is poison, and offset 5 does not finish in the first run.
async fn processor_writes_dead_letters_and_resumes(
    mock: &MockCluster,
    protocol: &str,
) -> Result<()> {
    mock.produce("orders", Codec::Zstd, 10)?;
    mock.produce("letters", Codec::None, 0)?;
    for (is_first, finished, calls, committed) in [(true, 36, 40, 5), (false, 4, 4, 10)] {
        let processor = member(mock, "billing", protocol)
            .processor(["orders"])
            .order(Order::Unordered)
            .concurrency(40)
            .dead_letter_topic("letters")
            .drain_timeout(Duration::ZERO);
        let (handle, (sender, called)) = (processor.handle(), mpsc::channel());
        let done = async {
            while handle.metrics().succeeded + handle.metrics().dead_letters < finished {
                sleep(STEP).await;
            }
        };
        let handler = move |record: Delivery| {
            sender.send(record.offset()).unwrap();
            async move {
                match record.offset() {
                    3 => Err(Permanent::new("declined")),
                    5 if is_first => std::future::pending().await,
                    _ => Ok(()),
                }
            }
        };
        timeout(LIMIT, processor.shutdown_on(done).run(handler)).await??;
        assert_eq!(called.try_iter().count(), calls);
        assert_eq!(mock.committed("orders", "billing")?, at_offset(committed));
    }
    let letters = mock.records("letters")?.into_iter();
    let mut keys: Vec<_> = letters.filter_map(|letter| letter.key).collect();
    keys.sort();
    assert_eq!(keys, ["0-3", "1-3", "2-3", "3-3"]);
    Ok(())
}

#[tokio::test]
async fn a_share_group_redelivers_only_released_records() -> Result<()> {
    let mock = MockCluster::start(CURRENT)?;
    mock.produce("t", Codec::None, 0)?;
    let mut consumer = Consumer::builder()
        .bootstrap_servers(mock.bootstrap_servers())
        .group_id("g")
        .set("share.acknowledgement.mode", "explicit")
        .build_share()
        .await?;
    consumer.subscribe(["t"]).await?;
    // The group starts at the log end of its first fetch, so records are produced until one has
    // been redelivered.
    let (mut counts, deadline) = (BTreeMap::<_, Vec<u16>>::new(), Instant::now() + LIMIT);
    let is_released = |offset: i64| offset % 3 == 0;
    loop {
        ensure!(Instant::now() < deadline, "{counts:?}");
        let records = consumer.poll(10 * STEP).await?;
        for record in &records {
            let (offset, count) = (record.offset(), record.delivery_count());
            counts
                .entry((record.partition(), offset))
                .or_default()
                .push(count);
            let kind = match offset % 3 {
                0 if count == 1 => Release,
                1 => Reject,
                _ => Accept,
            };
            consumer.acknowledge(&record, kind)?;
        }
        consumer.commit().await?.into_result()?;
        let is_pending = |(&(_, offset), counts): (&(i32, i64), &Vec<u16>)| {
            is_released(offset) && counts.len() < 2
        };
        if counts.is_empty() {
            mock.produce("t", Codec::None, 3)?;
        } else if records.is_empty() && !counts.iter().any(is_pending) {
            break;
        }
    }
    assert!(counts.len() >= 3, "{counts:?}");
    for ((_, offset), counts) in counts {
        let expected: &[u16] = if is_released(offset) { &[1, 2] } else { &[1] };
        assert_eq!(counts, expected, "offset {offset}");
    }
    Ok(consumer.close(LIMIT).await?)
}

/// The mock acknowledges TxnOffsetCommit without storing the offsets, so it cannot show that a
/// pipeline is exactly-once.
#[tokio::test]
async fn a_pipeline_writes_its_outputs_but_the_mock_drops_its_offsets() -> Result<()> {
    let mock = MockCluster::start(CURRENT)?;
    mock.produce("in", Codec::None, 10)?;
    mock.produce("out", Codec::None, 0)?;
    let processor = member(&mock, "g", "classic")
        .processor(["in"])
        .exactly_once();
    let handle = processor.handle();
    let done = async {
        while handle.metrics().succeeded < 40 {
            sleep(STEP).await;
        }
    };
    let copy = |record: Delivery| async move {
        let key = record.key().unwrap_or_default().to_vec();
        Ok::<_, Infallible>(vec![Output::to("out").key(key)])
    };
    timeout(LIMIT, processor.shutdown_on(done).run_transform(copy)).await??;
    let keys = |topic| -> Result<Vec<_>> {
        let mut keys = Vec::from_iter(mock.records(topic)?.into_iter().map(|record| record.key));
        keys.sort();
        Ok(keys)
    };
    assert_eq!(keys("out")?, keys("in")?);
    assert_eq!(mock.committed("in", "g")?, BTreeMap::new());
    Ok(())
}
