//! A topic is deleted and recreated under the same name.

use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::{Consumer, OffsetReset, TopicPartition};
use integration_tests::kafka::{Cluster, ProduceSpec};

/// A new topic id means a new topic, so the consumer starts where the reset policy says, and not at
/// its old position.
#[tokio::test]
async fn a_recreated_topic_is_read_from_its_beginning() -> Result<()> {
    let kafka = Cluster::builder().start()?;
    for later in [500, 2_000] {
        let topic = format!("again-{later}");
        kafka.create_topic(&topic, 1, 1, &[])?;
        let spec = |records| ProduceSpec {
            topic: topic.clone(),
            records,
            ..ProduceSpec::default()
        };
        kafka.produce(spec(1_000))?;
        let mut consumer = Consumer::builder()
            .bootstrap_servers(kafka.bootstrap_servers())
            .auto_offset_reset(OffsetReset::Earliest)
            .build()
            .await?;
        let partition = TopicPartition::new(topic.as_str(), 0);
        consumer.assign([partition.clone()]).await?;
        let mut read = 0;
        while read < 1_000 {
            read += consumer.poll(Duration::from_secs(10)).await?.len();
        }
        kafka.delete_topic(&topic)?;
        kafka.create_topic(&topic, 1, 1, &[])?;
        kafka.produce(spec(later))?;
        let (mut offsets, mut empty_polls) = (Vec::new(), 0);
        while offsets.len() < later as usize && empty_polls < 10 {
            empty_polls += 1;
            match consumer.poll(Duration::from_secs(2)).await {
                Ok(records) if records.is_empty() => {}
                Ok(records) => {
                    empty_polls = 0;
                    offsets.extend(records.iter().map(|record| record.offset()));
                }
                // The consumer may report that the topic is unknown for a while.
                Err(error) => println!("{topic}: {error}"),
            }
        }
        println!(
            "{topic}: {} of {later} records of the new topic, from {:?} on, position {:?}",
            offsets.len(),
            offsets.first(),
            consumer.position(&partition)
        );
        ensure!(offsets == (0..later as i64).collect::<Vec<_>>());
    }
    Ok(())
}
