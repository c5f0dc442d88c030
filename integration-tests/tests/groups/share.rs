//! Acknowledgements, record limits and lock renewal in a share group.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use consumer_app::processor::Delivery;
use consumer_app::share::AcknowledgeType::{Accept, Reject, Release, Renew};
use consumer_app::share::ShareRecords;
use consumer_app::{Consumer, ConsumerBuilder};
use integration_tests::kafka::{Partitioning, ProduceSpec};
use tokio::time::{sleep, timeout};

use super::member::LIMIT;
use super::shared::KAFKA;

/// Creates a topic with one batch, and a group of the same name.
fn prepare(name: &str, records: u32, lock: Duration) -> Result<()> {
    KAFKA.create_topic(name, 1, 1, &[])?;
    KAFKA.produce(ProduceSpec {
        partitioning: Partitioning::Fixed(0),
        records_per_batch: Some(records),
        ..ProduceSpec::new(name, records.into())
    })?;
    let lock = lock.as_millis().to_string();
    let configs = [
        ("share.auto.offset.reset", Some("earliest")),
        ("share.record.lock.duration.ms", Some(&lock)),
    ];
    Ok(KAFKA.alter_group_configs(name, &configs)?)
}

fn builder(group: &str) -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(KAFKA.bootstrap_servers())
        .group_id(group)
}

fn deliveries(records: &ShareRecords) -> Vec<(i64, u16)> {
    records
        .iter()
        .map(|record| (record.offset(), record.delivery_count()))
        .collect()
}

fn lag(name: &str) -> Result<Option<i64>> {
    Ok(KAFKA.share_lag(name)?[&format!("{name}-0")])
}

#[tokio::test]
async fn another_member_receives_only_released_and_unacquired_records() -> Result<()> {
    let name = "share-acknowledge";
    prepare(name, 6, LIMIT)?;
    let mut first = builder(name)
        .set("share.acknowledgement.mode", "explicit")
        .set("max.poll.records", "4")
        .build_share()
        .await?;
    first.subscribe([name]).await?;
    let records = first.poll(LIMIT).await?;
    assert_eq!(deliveries(&records), [(0, 1), (1, 1), (2, 1), (3, 1)]);
    for (record, kind) in records.iter().zip([Accept, Release, Reject, Renew]) {
        first.acknowledge(&record, kind)?;
    }
    first.commit().await?.into_result()?;

    let mut second = builder(name).build_share().await?;
    second.subscribe([name]).await?;
    assert_eq!(deliveries(&second.poll_at_most(1, LIMIT).await?), [(1, 2)]);
    assert_eq!(deliveries(&second.poll(LIMIT).await?), [(4, 1), (5, 1)]);
    first.close(LIMIT).await?;
    assert_eq!(deliveries(&second.poll(LIMIT / 2).await?), [(3, 2)]);
    second.commit().await?.into_result()?;
    assert_eq!(lag(name)?, Some(0));
    Ok(second.close(LIMIT).await?)
}

#[tokio::test]
async fn a_processor_renews_the_locks_of_slow_handlers() -> Result<()> {
    const LOCK: Duration = Duration::from_secs(4);
    let name = "share-renew";
    prepare(name, 2, LOCK)?;
    // The spare handlers would receive a record whose lock expired.
    let processor = builder(name).processor([name]).share_group().concurrency(4);
    let (handle, (sender, counts)) = (processor.handle(), std::sync::mpsc::channel());
    let done = async {
        while handle.metrics().succeeded < 2 {
            sleep(Duration::from_millis(50)).await;
        }
    };
    let handler = move |record: Delivery| {
        sender.send(record.delivery_count()).unwrap();
        async {
            sleep(2 * LOCK).await;
            Ok::<_, Infallible>(())
        }
    };
    timeout(LIMIT, processor.shutdown_on(done).run(handler)).await??;
    assert_eq!(Vec::from_iter(counts.try_iter()), [Some(1); 2]);
    assert_eq!(handle.metrics().consumer_errors, 0);
    assert_eq!(lag(name)?, Some(0));
    Ok(())
}

#[tokio::test]
async fn a_draining_processor_leaves_its_partitions_to_the_others() -> Result<()> {
    super::share_stop::check(&KAFKA).await
}

/// Each batch exceeds the byte limit, so its partition is fetched alone, and the others in turns.
#[tokio::test]
async fn a_turn_acknowledges_the_partition_that_it_omits_without_acquiring_from_it() -> Result<()> {
    let name = "share-turns";
    KAFKA.create_topic(name, 6, 1, &[])?;
    for partition in 0..6 {
        KAFKA.produce(ProduceSpec {
            partitioning: Partitioning::Fixed(partition),
            records_per_batch: Some(5),
            ..ProduceSpec::new(name, 40)
        })?;
    }
    KAFKA.alter_group_configs(name, &[("share.auto.offset.reset", Some("earliest"))])?;
    let mut member = builder(name)
        .set("fetch.max.bytes", "64")
        .build_share()
        .await?;
    member.subscribe([name]).await?;
    let mut counts = Vec::new();
    while counts.len() < 6 * 40 {
        let records = member.poll(LIMIT).await?;
        assert!(!records.is_empty(), "only {} records", counts.len());
        counts.extend(records.iter().map(|record| record.delivery_count()));
        sleep(Duration::from_millis(300)).await;
    }
    member.commit().await?.into_result()?;
    assert_eq!(counts, [1; 6 * 40]);
    assert!(KAFKA.share_lag(name)?.values().all(|lag| *lag == Some(0)));
    Ok(member.close(LIMIT).await?)
}
