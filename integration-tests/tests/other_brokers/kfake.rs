//! Seeks, fetch sessions, leader moves, processors and exactly-once pipelines on kfake. The
//! submodules inject errors into a producer's requests.
//!
//! A test named `limit_` shows a fault of kfake with the Java client as the control. It fails once
//! kfake is corrected.

mod injection;
mod send_errors;
mod transaction_errors;

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use consumer_app::producer::FatalError;
use consumer_app::{Consumer, ConsumerBuilder, OffsetReset, TopicPartition};
use integration_tests::kafka::{
    Builder, Cluster, Codec, ConsumeSpec, Isolation, Outcome, Partitioning, ProduceSpec,
    Transactions, Value,
};
use integration_tests::pipeline::OUTPUTS;
use integration_tests::read_to;
use integration_tests::{Client, Member};

use super::cluster;
use super::groups::dead_letters;
use super::groups::group::Group;
use super::groups::shared::{COOPERATIVE, classic, consumer};
use super::pipeline::{FREEZE, Members, PROMPT_ABORTS, Pipeline};

const LIMIT: Duration = Duration::from_secs(60);
const BROKERS: i32 = 3;

fn builder(kafka: &Cluster) -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(kafka.bootstrap_servers())
        .auto_offset_reset(OffsetReset::Earliest)
}

async fn next_offset(consumer: &mut Consumer) -> Result<i64> {
    let records = consumer.poll(LIMIT).await?;
    Ok(records.iter().next().context("no record")?.offset())
}

/// kfake omits the remaining partitions from a response that has reached its byte limit, even in a
/// session's first response.
#[tokio::test]
async fn backlogs_beyond_the_first_responses_limit_are_read() -> Result<()> {
    let kafka = cluster().start()?;
    for partitions in [30, 1_000] {
        let topic = &format!("t-{partitions}");
        kafka.create_topic(topic, partitions, 1, &[])?;
        let produced = kafka.produce(ProduceSpec {
            values: vec![Value::Text(10_000)],
            partitioning: Partitioning::RoundRobin,
            ..ProduceSpec::new(topic, 6_000)
        })?;
        let mut consumer = builder(&kafka).build().await?;
        let reading = read_to(&mut consumer, topic, &kafka.end_offsets(topic)?, |_, _| ()).await?;
        assert_eq!(reading.total.records, produced.all.records);
    }
    Ok(())
}

#[tokio::test]
async fn seeks_land_inside_batches_and_at_both_ends() -> Result<()> {
    let kafka = cluster().start()?;
    kafka.create_topic("t", 1, 1, &[])?;
    let spec = ProduceSpec {
        codec: Codec::Zstd,
        partitioning: Partitioning::Fixed(0),
        records_per_batch: Some(100),
        ..ProduceSpec::new("t", 1_000)
    };
    kafka.produce(spec.clone())?;
    kafka.delete_records("t", 0, 150)?;
    let (mut consumer, partition) = (builder(&kafka).build().await?, TopicPartition::new("t", 0));
    consumer.assign([partition.clone()]).await?;
    assert_eq!(next_offset(&mut consumer).await?, 150);
    // Offset 10 is out of range, so the reset policy applies.
    for (sought, delivered) in [(999, 999), (250, 250), (700, 700), (10, 150)] {
        consumer.seek(&partition, sought).await?;
        assert_eq!(next_offset(&mut consumer).await?, delivered);
    }
    assert_eq!(consumer.seek_to_end(&partition).await?, 1_000);
    kafka.produce(spec)?;
    assert_eq!(next_offset(&mut consumer).await?, 1_000);
    assert_eq!(consumer.seek_to_beginning(&partition).await?, 150);
    assert_eq!(next_offset(&mut consumer).await?, 150);
    Ok(consumer.close(LIMIT).await?)
}

/// Produces to each partition of `t`, and requires exactly those records, in order. `next` holds
/// the positions.
async fn round(
    kafka: &Cluster,
    consumer: &mut Consumer,
    next: &mut BTreeMap<i32, i64>,
) -> Result<()> {
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        ..ProduceSpec::new("t", 600)
    })?;
    let ends = kafka.end_offsets("t")?;
    while *next != ends {
        let records = consumer.poll(LIMIT).await?;
        assert!(!records.is_empty(), "stalled at {next:?} of {ends:?}");
        for record in &records {
            let expected = next.entry(record.partition()).or_default();
            assert_eq!(record.offset(), *expected);
            *expected += 1;
        }
    }
    Ok(())
}

#[tokio::test]
async fn one_fetch_session_per_broker_lasts_through_pauses() -> Result<()> {
    let kafka = Cluster::builder().kfake(&["-log-requests=1"]).start()?;
    kafka.create_topic("t", 6, 3, &[])?;
    for partition in 0..6 {
        kafka.move_leader("t", partition, partition % BROKERS)?;
    }
    let (mut consumer, mut next) = (builder(&kafka).build().await?, BTreeMap::new());
    let partitions = (0..6).map(|partition| TopicPartition::new("t", partition));
    consumer.assign(partitions).await?;
    for partition in 0..6 {
        round(&kafka, &mut consumer, &mut next).await?;
        let partition = TopicPartition::new("t", partition);
        consumer.pause([&partition]).await?;
        assert!(consumer.poll(Duration::from_secs(1)).await?.is_empty());
        consumer.resume([&partition]).await?;
    }
    round(&kafka, &mut consumer, &mut next).await?;
    assert_eq!(consumer.metrics().await?.sessions_lost, 0);

    let log = fs::read_to_string(kafka.kfake_log().context("no log")?)?;
    let mut epochs = Vec::new();
    for fetch in log
        .lines()
        .filter_map(|line| line.strip_prefix("request Fetch "))
    {
        let fetch: serde_json::Value = serde_json::from_str(fetch)?;
        epochs.push(fetch["SessionEpoch"].as_i64().context("no epoch")?);
    }
    // Epoch 0 opens a session, and each later request has the next epoch (KIP-227).
    let count = |sought| epochs.iter().filter(|&&epoch| epoch == sought).count();
    assert_eq!([0, 1, 5].map(count), [3; 3], "{epochs:?}");
    Ok(consumer.close(LIMIT).await?)
}

/// Starts a member of the group `t` with a new topic `t` of one partition, whose leader is
/// broker 0.
fn member(kafka: &Cluster, client: Client, folder: &Path) -> Result<Member> {
    kafka.create_topic("t", 1, 3, &[])?;
    kafka.move_leader("t", 0, 0)?;
    Member::start(kafka, "t", client, &[], folder, "member")
}

/// Requires the member's next records to have exactly these offsets.
fn await_offsets(member: &mut Member, expected: Range<i64>) -> Result<()> {
    let (mut offsets, start) = (Vec::new(), Instant::now());
    while offsets.len() < expected.clone().count() && start.elapsed() < LIMIT {
        sleep(Duration::from_millis(100));
        offsets.extend(member.records()?.into_iter().map(|(_, offset)| offset));
    }
    assert_eq!(offsets, Vec::from_iter(expected), "{:?}", member.client());
    Ok(())
}

/// The member is frozen until the new leader has a record; the next test shows why.
#[test]
fn leader_moves_lose_and_repeat_nothing() -> Result<()> {
    let (kafka, folder) = (cluster().start()?, tempfile::tempdir()?);
    let mut member = member(&kafka, Client::Ours, folder.path())?;
    for round in 0..7 {
        member.freeze(Instant::now())?;
        kafka.move_leader("t", 0, round % BROKERS)?;
        kafka.produce(ProduceSpec::new("t", 100))?;
        member.thaw(Instant::now())?;
        let first = 100 * i64::from(round);
        await_offsets(&mut member, first..first + 100)?;
    }
    assert_eq!(member.faults().next(), None);
    Ok(())
}

/// Until a new leader has a record, kfake's OffsetForLeaderEpoch does not know the previous epoch.
/// Kafka returns the log end.
#[test]
fn limit_a_leader_move_without_new_records_resets_java_and_us() -> Result<()> {
    for client in [Client::Java, Client::Ours] {
        let (kafka, folder) = (cluster().start()?, tempfile::tempdir()?);
        let mut member = member(&kafka, client, folder.path())?;
        kafka.produce(ProduceSpec::new("t", 10))?;
        await_offsets(&mut member, 0..10)?;
        kafka.move_leader("t", 0, 1)?;
        await_offsets(&mut member, 0..10)?;
    }
    Ok(())
}

/// kfake omits the aborted transactions of the partition at which a response reaches the request's
/// size limit.
#[tokio::test]
async fn limit_a_full_response_shows_aborted_records_to_java_and_us() -> Result<()> {
    let kafka = cluster().start()?;
    kafka.create_topic("t", 1, 1, &[])?;
    let produced = kafka.produce(ProduceSpec {
        transactions: Some(Transactions {
            id: "t".into(),
            records_each: 50,
            outcomes: vec![Outcome::Abort, Outcome::Commit],
            leave_open: false,
        }),
        ..ProduceSpec::new("t", 2_000)
    })?;
    // The log has about 220 KB.
    for (limit, is_full) in [("1000000", false), ("50000", true)] {
        let java = kafka.java_consume(ConsumeSpec {
            isolation: Isolation::ReadCommitted,
            properties: [("fetch.max.bytes".into(), limit.into())].into(),
            ..ConsumeSpec::new("t")
        })?;
        let builder = builder(&kafka).set("isolation.level", "read_committed");
        let mut consumer = builder.set("fetch.max.bytes", limit).build().await?;
        let ours = read_to(&mut consumer, "t", &kafka.end_offsets("t")?, |_, _| ()).await?;
        for read in [java.total, ours.total] {
            if is_full {
                assert!(read.records > produced.committed.records, "{read:?}");
            } else {
                assert_eq!(read, produced.committed);
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn java_reads_dead_letters_unchanged() -> Result<()> {
    dead_letters::check(&cluster().start()?).await
}

/// Brokers that soon remove a killed member or its transaction.
fn with_short_timeouts() -> Builder {
    cluster()
        .property(PROMPT_ABORTS.0, PROMPT_ABORTS.1)
        .property("group.consumer.session.timeout.ms", "6000")
        .property("group.consumer.heartbeat.interval.ms", "700")
}

/// Members are killed only in a stable group, because kfake never expires one that dies while its
/// JoinGroup is pending.
#[test]
fn processors_lose_nothing_through_kills_and_graceful_leaves() -> Result<()> {
    static KFAKE: LazyLock<Cluster> = LazyLock::new(|| {
        let started = with_short_timeouts().start();
        started.unwrap_or_else(|error| panic!("{error}"))
    });
    let classic = [classic(COOPERATIVE), vec![("session.timeout.ms", "6000")]].concat();
    for (name, settings) in [("classic", classic), ("consumer", consumer())] {
        let mut group = Group::start(&KFAKE, name, 6)?;
        let events = group.folder().join("events");
        let mut settings = settings;
        settings.push(("processor.events", events.to_str().context("path")?));
        group.join(Client::Ours, &settings)?;
        for remove in [Group::kill, Group::leave, Group::kill] {
            group.join(Client::Ours, &settings)?;
            group.await_settled("shared", |_| true)?;
            remove(&mut group, 0)?;
            group.await_settled("taken over", |_| true)?;
        }
        group.end()?.ensure_none_failed()?;
    }
    Ok(())
}

#[test]
fn pipeline_is_exactly_once_under_the_classic_protocol() -> Result<()> {
    pipeline_is_exactly_once("classic")
}

#[test]
fn pipeline_is_exactly_once_under_the_consumer_protocol() -> Result<()> {
    pipeline_is_exactly_once("consumer")
}

/// One member freezes in a transaction beyond its timeouts, and then members are killed while the
/// leaders of outputs move.
fn pipeline_is_exactly_once(protocol: &str) -> Result<()> {
    let kafka = with_short_timeouts().start()?;
    let folder = tempfile::tempdir()?;
    let pipeline = Pipeline {
        kafka: &kafka,
        bootstrap_servers: kafka.bootstrap_servers(),
        replicas: 3,
        protocol,
        folder: folder.path(),
    };
    let outcome = pipeline.run(|members| {
        members.start(1)?;
        members.await_commit(&[1])?;
        members.freeze_in_transaction(1)?;
        members.start(2)?;
        sleep(FREEZE);
        members.await_commit(&[2])?;
        thaw_or_restart(members, 1)?;
        for (slot, leader) in [1, 2, 1, 1, 2, 1].into_iter().zip((0..BROKERS).cycle()) {
            kafka.move_leader(OUTPUTS[0], 0, leader)?;
            // Both members commit, so no JoinGroup is pending.
            members.await_commit(&[1])?;
            members.await_commit(&[2])?;
            members.start(slot)?;
        }
        members.await_commit(&[1]).map(drop)
    });
    outcome.with_context(|| format!("logs in {}", folder.keep().display()))
}

/// kfake selects all metrics with the empty prefix, where Kafka sends `*`.
#[tokio::test]
async fn telemetry_registers_and_ends_with_a_terminating_push() -> Result<()> {
    let kafka = Cluster::builder().kfake(&["-log-requests=72"]).start()?;
    kafka.create_topic("t", 1, 1, &[])?;
    let mut consumer = builder(&kafka).build().await?;
    consumer.assign([TopicPartition::new("t", 0)]).await?;
    let begin = Instant::now();
    while consumer.client_instance_id().is_none() {
        assert!(begin.elapsed() < LIMIT, "no client instance id");
        consumer.poll(Duration::from_millis(100)).await?;
    }
    consumer.close(LIMIT).await?;
    let log = kafka.kfake_log().context("no log")?;
    // The payload is logged in Base64, and a `MetricsData` that is not empty begins with the byte
    // 0x0a.
    let is_last_push =
        |line: &str| line.contains(r#""Terminating":true"#) && line.contains(r#""Metrics":"C"#);
    while !fs::read_to_string(log)?.lines().any(is_last_push) {
        assert!(begin.elapsed() < 2 * LIMIT, "no terminating push");
        sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// A member that was frozen just before a write sends it after the transaction's timeout, and kfake
/// then fences it. `limit_a_write_after_the_timeout_fences_java` shows that fault. The suites for
/// Kafka require that the member continues.
fn thaw_or_restart(members: &mut Members, slot: u8) -> Result<()> {
    let Err(error) = members.thaw(slot) else {
        return Ok(());
    };
    let log = members.take(slot)?.log()?;
    if !log.contains(&FatalError::Fenced.to_string()) {
        return Err(error);
    }
    println!("restarting the fenced member in slot {slot}");
    members.start(slot)
}
