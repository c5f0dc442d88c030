//! A classic cooperative member rejoins a group that has migrated to KIP-848, after its session has
//! ended. It has a record in hand, which must get exactly one output.
//!
//! Kafka's JoinGroup response is the same whether it has kept the member, or has removed and now
//! readmits it.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::producer::{Output, Producer, TransactionError};
use consumer_app::{Consumer, ConsumerBuilder, OffsetReset, Records};
use integration_tests::kafka::{Cluster, ConsumeSpec, Isolation, ProduceSpec};
use integration_tests::{Line, Writes};
use test_broker::ApiKey;
use tokio::time::{sleep, timeout};

const LIMIT: Duration = Duration::from_secs(60);
const SESSION: Duration = Duration::from_secs(6);
const STEP: Duration = Duration::from_millis(100);
/// The time that a member gets for SyncGroup, or for a new JoinGroup, once it is in the group.
const SETTLING: Duration = Duration::from_secs(3);

struct Migrated {
    kafka: Cluster,
    line: Line,
    /// Connects through `line`, and owns the only partition.
    classic: Consumer,
    /// The record that `classic` has in hand.
    held: Records,
    upgraded: Consumer,
}

fn member(servers: &str) -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(servers)
        .group_id("g")
        .auto_offset_reset(OffsetReset::Earliest)
        .set("enable.auto.commit", "false")
        .set("isolation.level", "read_committed")
}

async fn next_record(consumer: &mut Consumer) -> Result<Records> {
    let records = consumer.poll(LIMIT).await?;
    ensure!(records.len() == 1, "{} records", records.len());
    Ok(records)
}

async fn await_both_members(kafka: &Cluster) -> Result<()> {
    let has_both = || {
        let group = kafka.describe_group("g");
        group.is_ok_and(|group| group.protocol == "Consumer" && group.members.len() == 2)
    };
    let wait = async {
        while !has_both() {
            sleep(STEP).await;
        }
    };
    timeout(LIMIT, wait).await.context("two members")
}

/// Writes one output for the record in a transaction, which the broker may abort.
async fn copy(kafka: &Cluster, consumer: &Consumer, records: &Records) -> Result<()> {
    let builder = Producer::builder().bootstrap_servers(kafka.bootstrap_servers());
    let producer = builder.set("transactional.id", "id").build().await?;
    let mut transaction = producer.begin().await?;
    transaction
        .enqueue(Output::to("out").key("").value(""))
        .await?;
    transaction.add_offsets(consumer.group_metadata().await?, records.next_offsets());
    match transaction.commit().await {
        Ok(()) | Err(TransactionError::Aborted(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

impl Migrated {
    async fn start(instance_id: Option<&str>) -> Result<Self> {
        let line = Line::open(Ipv4Addr::LOCALHOST.into())?;
        line.set_requests(ApiKey::Heartbeat, Writes::Forwarded);
        let kafka = Cluster::builder()
            .property("group.consumer.min.heartbeat.interval.ms", "300")
            .property("group.consumer.heartbeat.interval.ms", "300")
            .listener("LINE", "PLAINTEXT")
            .advertised(1, "LINE", &line.address().to_string())
            .start()?;
        line.connect_to(kafka.listener_address(1, "LINE")?.context("no listener")?);
        kafka.create_topic("in", 1, 1, &[])?;
        kafka.create_topic("out", 1, 1, &[])?;
        kafka.produce(ProduceSpec::new("in", 1))?;

        let mut builder = member(&line.address().to_string())
            .set("partition.assignment.strategy", "cooperative-sticky")
            .set("session.timeout.ms", &SESSION.as_millis().to_string())
            .set("heartbeat.interval.ms", "300");
        if let Some(id) = instance_id {
            builder = builder.set("group.instance.id", id);
        }
        let mut classic = builder.build().await?;
        classic.subscribe(["in"]).await?;
        let held = next_record(&mut classic).await?;

        let builder = member(kafka.bootstrap_servers()).set("group.protocol", "consumer");
        let upgraded = builder.build().await?;
        upgraded.subscribe(["in"]).await?;
        await_both_members(&kafka).await?;
        sleep(SETTLING).await;
        ensure!(classic.assignment().len() == 1, "the partition has moved");
        Ok(Self {
            kafka,
            line,
            classic,
            held,
            upgraded,
        })
    }

    /// Copies the held record, and then whatever either member still receives.
    async fn finish(mut self) -> Result<()> {
        sleep(SETTLING).await;
        copy(&self.kafka, &self.classic, &self.held).await?;
        for _ in 0..SESSION.div_duration_f32(STEP) as u32 {
            for consumer in [&mut self.classic, &mut self.upgraded] {
                let records = consumer.poll(STEP).await?;
                if !records.is_empty() {
                    copy(&self.kafka, consumer, &records).await?;
                }
            }
        }
        let outputs = self.kafka.java_texts(ConsumeSpec {
            isolation: Isolation::ReadCommitted,
            ..ConsumeSpec::new("out")
        })?;
        ensure!(outputs.len() == 1, "{} outputs", outputs.len());
        Ok(())
    }
}

#[tokio::test]
async fn a_readmitted_member_cannot_commit_the_partition_that_has_moved() -> Result<()> {
    let mut group = Migrated::start(None).await?;
    group.line.refuse();
    group.classic.enforce_rebalance("a test")?;
    let records = next_record(&mut group.upgraded).await?;
    copy(&group.kafka, &group.upgraded, &records).await?;

    // A heartbeat would reveal the removal if it arrived before JoinGroup.
    group.line.set_requests(ApiKey::Heartbeat, Writes::Held);
    group.line.mend();
    await_both_members(&group.kafka).await?;
    group
        .line
        .set_requests(ApiKey::Heartbeat, Writes::Forwarded);
    group.line.release_writes();
    group.finish().await
}

/// A restarted coordinator resets all session timers. It still accepts the offsets of the member's
/// old id and epoch, so the member must not read the record again while it has that id. A dynamic
/// member reports a loss here, and a static one keeps its partition.
async fn rejoin_after_an_outage(instance_id: Option<&str>) -> Result<()> {
    let group = Migrated::start(instance_id).await?;
    group.kafka.stop(1)?;
    group.classic.enforce_rebalance("a test")?;
    sleep(SESSION).await;
    group.line.set_requests(ApiKey::Heartbeat, Writes::Held);
    group.kafka.start_node(1)?;
    await_both_members(&group.kafka).await?;
    sleep(SETTLING).await;
    group
        .line
        .set_requests(ApiKey::Heartbeat, Writes::Forwarded);
    group.line.release_writes();
    group.finish().await
}

#[tokio::test]
async fn a_dynamic_member_that_was_kept_writes_one_output() -> Result<()> {
    rejoin_after_an_outage(None).await
}

#[tokio::test]
async fn a_static_member_that_was_kept_writes_one_output() -> Result<()> {
    rejoin_after_an_outage(Some("instance")).await
}
