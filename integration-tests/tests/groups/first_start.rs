//! `latest` chooses only a group's first start. Other clients skip records here: KAFKA-12478,
//! KAFKA-20539, Sarama's issue 1739 and Spring Kafka's issue 1493.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::Consumer;
use integration_tests::kafka::{Partitioning, ProduceSpec};

use super::member::{PROTOCOLS, builder, poll_until};

fn is_at_end_of(consumer: &Consumer, partitions: usize) -> bool {
    let assigned = consumer.assignment();
    assigned.len() == partitions
        && assigned
            .iter()
            .all(|name| consumer.is_at_end(name) == Some(true))
}

#[tokio::test]
async fn only_the_records_before_the_groups_start_are_skipped() -> Result<()> {
    let kafka = crate::cluster().start()?;
    for protocol in PROTOCOLS {
        let topic = protocol;
        let ten_each = |partitions: u64| {
            kafka.produce(ProduceSpec {
                partitioning: Partitioning::RoundRobin,
                ..ProduceSpec::new(topic, 10 * partitions)
            })
        };
        let join = async || {
            let settings = [
                ("group.protocol", protocol),
                ("auto.offset.reset", "latest"),
                ("enable.auto.commit", "true"),
                ("metadata.max.age.ms", "1000"),
            ];
            let consumer = builder(&kafka, protocol, &settings).build().await?;
            consumer.subscribe([topic]).await?;
            anyhow::Ok(consumer)
        };
        let delivered = RefCell::new(BTreeSet::new());
        let note = |partition, offset| delivered.borrow_mut().extend([(partition, offset)]);

        kafka.create_topic(topic, 2, 1, &[])?;
        ten_each(2)?;
        let mut first = join().await?;
        poll_until(&mut first, note, |member| is_at_end_of(member, 2)).await?;
        first.commit().await?;
        first.close(Duration::from_secs(5)).await?;
        ensure!(delivered.borrow().is_empty(), "{delivered:?}");

        ten_each(2)?;
        kafka.delete_records(topic, 0, 15)?;
        let mut second = join().await?;
        poll_until(&mut second, note, |member| is_at_end_of(member, 2)).await?;
        second.commit().await?;

        // No member polls while the new partitions get their records, and the third never sees the
        // smaller topic.
        kafka.create_partitions(topic, 6)?;
        for partition in 2..6 {
            kafka.produce(ProduceSpec {
                partitioning: Partitioning::Fixed(partition),
                ..ProduceSpec::new(topic, 10)
            })?;
        }
        let mut third = join().await?;
        tokio::try_join!(
            poll_until(&mut second, note, |member| is_at_end_of(member, 3)),
            poll_until(&mut third, note, |member| is_at_end_of(member, 3)),
        )?;
        let ranges = (0..).zip([15..20, 10..20, 0..10, 0..10, 0..10, 0..10]);
        let expected =
            ranges.flat_map(|(partition, range)| range.map(move |offset| (partition, offset)));
        ensure!(
            *delivered.borrow() == expected.collect(),
            "{protocol}: {delivered:?}"
        );
    }
    Ok(())
}
