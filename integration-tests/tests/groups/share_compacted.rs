//! A share group crosses a range that compaction has removed, unless Kafka reloads its state there.
//! See `docs/compatibility.md`.

use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::Consumer;
use consumer_app::share::ShareConsumer;
use integration_tests::kafka::{Cluster, Key, ProduceSpec};

use super::member::LIMIT;

const TOPIC: &str = "compacted";
/// The first offset after the removed range, which starts at 10.
const RESUMES: i64 = 1_000;
/// The offset of the last record.
const LAST: i64 = 4_999;
/// The offsets of one acquisition, so that the first one ends inside the removed range.
const ACQUIRED: i64 = 500;
/// The default of `group.share.partition.max.record.locks`.
const WINDOW: i64 = 2_000;

#[tokio::test]
async fn a_removed_range_stalls_a_share_group_only_after_a_reload_and_until_a_reset() -> Result<()>
{
    let kafka = Cluster::builder()
        .short_share_timeouts()
        .property("log.cleaner.backoff.ms", "500")
        .start()?;
    write(&kafka)?;

    let [mut first, mut second] = accept_both_sides(&kafka, "loaded").await?;
    read(&mut second, RESUMES + ACQUIRED, LAST).await?;
    first.close(LIMIT).await?;
    second.close(LIMIT).await?;

    let group = "reloaded";
    for mut member in accept_both_sides(&kafka, group).await? {
        member.close(LIMIT).await?;
    }
    kafka.restart(1)?;
    let mut member = join(&kafka, group).await?;
    read(&mut member, RESUMES + ACQUIRED, ACQUIRED + WINDOW - 1).await?;
    let beyond = member.poll(Duration::from_secs(5)).await?;
    ensure!(
        beyond.is_empty(),
        "Kafka no longer stalls; update the limits"
    );
    member.close(LIMIT).await?;

    let servers = kafka.bootstrap_servers();
    let reset = format!(
        "--bootstrap-server {servers} --group {group} --topic {TOPIC}:0 --reset-offsets --to-current --execute"
    );
    kafka.tool(
        "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
        &Vec::from_iter(reset.split(' ')),
    )?;
    let mut member = join(&kafka, group).await?;
    read(&mut member, RESUMES, LAST).await?;
    Ok(member.close(LIMIT).await?)
}

fn write(kafka: &Cluster) -> Result<()> {
    kafka.create_topic(TOPIC, 1, 1, &Cluster::COMPACTED)?;
    // The third run starts with the only key of the second.
    for (records, distinct, size) in [(10, 10, 4), (990, 1, 8), (4_000, 4_000, 8)] {
        kafka.produce(ProduceSpec {
            keys: vec![Key::Numbered { distinct, size }],
            records_per_batch: Some(10),
            // Compaction would keep an idempotent producer's last batch.
            properties: [("enable.idempotence".into(), "false".into())].into(),
            ..ProduceSpec::new(TOPIC, records)
        })?;
    }
    kafka.compact(TOPIC)?;
    Ok(())
}

async fn join(kafka: &Cluster, group: &str) -> Result<ShareConsumer> {
    let mut member = Consumer::builder()
        .bootstrap_servers(kafka.bootstrap_servers())
        .group_id(group)
        .set("max.poll.records", &ACQUIRED.to_string())
        .build_share()
        .await?;
    member.subscribe([TOPIC]).await?;
    Ok(member)
}

/// Two members each acquire one side of the removed range. The later records are accepted first.
async fn accept_both_sides(kafka: &Cluster, group: &str) -> Result<[ShareConsumer; 2]> {
    kafka.alter_group_configs(group, &[("share.auto.offset.reset", Some("earliest"))])?;
    let mut first = join(kafka, group).await?;
    assert_eq!(poll(&mut first).await?, Vec::from_iter(0..10));
    let mut second = join(kafka, group).await?;
    read(&mut second, RESUMES, RESUMES + ACQUIRED - 1).await?;
    first.commit().await?.into_result()?;
    Ok([first, second])
}

async fn poll(member: &mut ShareConsumer) -> Result<Vec<i64>> {
    let records = member.poll(LIMIT).await?;
    ensure!(!records.is_empty(), "no record was delivered");
    Ok(records.iter().map(|record| record.offset()).collect())
}

/// Accepts exactly the offsets from `first` to `last`, apart from the record that the compaction
/// has appended.
async fn read(member: &mut ShareConsumer, first: i64, last: i64) -> Result<()> {
    let mut offsets = Vec::new();
    while offsets.last() < Some(&last) {
        offsets.extend(poll(member).await?);
    }
    offsets.retain(|offset| *offset <= LAST);
    assert_eq!(offsets, Vec::from_iter(first..=last));
    member.commit().await?.into_result()?;
    Ok(())
}
