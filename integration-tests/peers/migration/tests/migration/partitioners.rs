//! Writes the same keys with librdkafka's producer and with a processor. Null and empty keys are
//! where the partitioners differ (librdkafka's issue 4510).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use consumer_app::processor::{Delivery, Order, Output};
use consumer_app::{Consumer, ConsumerConfig, OffsetReset};
use integration_tests::kafka::{Cluster, ProduceSpec};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::PATIENCE;

/// How often each key is written. A key that is spread then reaches several partitions.
const ROUNDS: usize = 12;
/// Our producer spreads records by moving to the next partition after this many bytes.
const TURN_BYTES: usize = 16 << 10;

type Key = Option<Vec<u8>>;

fn keys() -> impl Iterator<Item = Key> {
    (0..200_u8)
        .map(|length| {
            Some(
                (0..length)
                    .map(|index| index.wrapping_mul(length) ^ 0xa5)
                    .collect(),
            )
        })
        .chain([None])
}

/// Each key's partition, or `None` if it has several.
async fn placement(kafka: &Cluster, topic: &str) -> Result<BTreeMap<Key, Option<i32>>> {
    let mut consumer = Consumer::builder()
        .bootstrap_servers(kafka.bootstrap_servers())
        .auto_offset_reset(OffsetReset::Earliest)
        .build()
        .await?;
    consumer
        .assign(consumer.partitions_for(topic).await?)
        .await?;
    let (mut found, mut left) = (BTreeMap::<_, BTreeSet<_>>::new(), ROUNDS * keys().count());
    while left > 0 {
        let records = consumer.poll(PATIENCE).await?;
        ensure!(!records.is_empty(), "{topic} lacks {left} records");
        left -= records.len();
        for record in &records {
            found
                .entry(record.key().map(Vec::from))
                .or_default()
                .insert(record.partition());
        }
    }
    Ok(found
        .into_iter()
        .map(|(key, all)| (key, all.first().copied().filter(|_| all.len() == 1)))
        .collect())
}

#[tokio::test]
async fn each_partitioner_places_keys_as_librdkafka_does() -> Result<()> {
    let kafka = Cluster::builder().start()?;
    kafka.create_topic("rounds", 1, 1, &[])?;
    kafka.produce(ProduceSpec::new("rounds", ROUNDS as u64))?;
    for name in [
        "default",
        "random",
        "consistent",
        "consistent_random",
        "murmur2",
        "murmur2_random",
        "fnv1a",
        "fnv1a_random",
    ] {
        let [theirs, ours] = ["theirs", "ours"].map(|client| format!("{name}-{client}"));
        for topic in [&theirs, &ours] {
            kafka.create_topic(topic, 7, 1, &[])?;
        }
        let mut settings = vec![
            ("bootstrap.servers", kafka.bootstrap_servers()),
            ("sticky.partitioning.linger.ms", "0"),
        ];
        settings.extend((name != "default").then_some(("partitioner", name)));

        let producer: BaseProducer = ClientConfig::from_iter(
            settings
                .iter()
                .map(|&(key, value)| (key.to_owned(), value.to_owned())),
        )
        .create()?;
        for key in (0..ROUNDS).flat_map(|_| keys()) {
            let mut record = BaseRecord::<[u8], str>::to(&theirs);
            record.key = key.as_deref();
            producer.send(record).map_err(|(error, _)| error)?;
        }
        producer.flush(PATIENCE)?;

        let output = Output::to(&ours);
        Consumer::builder()
            .config(&ConsumerConfig::librdkafka().with_pairs(settings)?)
            .group_id(name)
            .auto_offset_reset(OffsetReset::Earliest)
            .processor(["rounds"])
            .order(Order::Partition)
            .until_end()
            .run_transform(move |_: Delivery| {
                let outputs = Vec::from_iter(keys().map(|key| match key {
                    Some(key) if !key.is_empty() => output.clone().key(key),
                    Some(key) => output.clone().key(key).value(vec![0; TURN_BYTES]),
                    None => output.clone().value(vec![0; TURN_BYTES]),
                }));
                async { anyhow::Ok(outputs) }
            })
            .await?;
        assert_eq!(
            placement(&kafka, &ours).await?,
            placement(&kafka, &theirs).await?,
            "{name}"
        );
    }
    Ok(())
}
