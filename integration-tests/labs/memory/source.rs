//! Starts and fills the cluster: Apache Kafka, or the embedded test broker on real sockets.

use anyhow::Result;
use integration_tests::kafka::{Cluster, Codec, Partitioning, ProduceSpec, Value};
use integration_tests::lab::{Broker, Embedded};
use record_batch::Compression;
use test_broker::TestBroker;

use super::case::{IDLE, Load, NODES, PARTITIONS};

/// A `max.message.bytes` that admits every batch.
const LARGEST: &str = "20000000";

pub(crate) fn kafka(loads: &[Load]) -> Result<Broker> {
    let kafka = Cluster::builder()
        .nodes(NODES)
        .property("message.max.bytes", LARGEST)
        .start()?;
    kafka.create_topic(IDLE, PARTITIONS, 1, &[])?;
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        codec: Codec::Lz4,
        ..ProduceSpec::new(IDLE, PARTITIONS.unsigned_abs().into())
    })?;
    for load in loads {
        kafka.create_topic(load.topic, PARTITIONS, 1, &[("max.message.bytes", LARGEST)])?;
        // Partitions are filled one at a time, because the producer buffers a whole batch for each.
        for partition in 0..PARTITIONS {
            kafka.produce(spec(load, partition))?;
        }
    }
    Ok(Broker::Kafka(Box::new(kafka)))
}

pub(crate) fn embedded(loads: &[Load]) -> Result<Broker> {
    let nodes = i32::try_from(NODES)?;
    let broker = Embedded::start(TestBroker::builder().nodes(nodes))?;
    broker.create_topic(IDLE, PARTITIONS)?;
    for partition in 0..PARTITIONS {
        broker.produce_compressed(IDLE, partition, Compression::Lz4, [vec![0; 100]])?;
    }
    for load in loads {
        broker.create_topic_with(load.topic, PARTITIONS, [("max.message.bytes", LARGEST)])?;
        write(&broker, load)?;
    }
    Ok(Broker::Embedded(broker))
}

fn spec(load: &Load, partition: i32) -> ProduceSpec {
    let size = load.record_bytes;
    let values = match load.one_in() {
        Some(one_in) => {
            let zeros = Value::Bytes(vec![0; size as usize]);
            let mut values = vec![zeros; one_in as usize - 1];
            values.push(Value::Random(size));
            values
        }
        None if load.compressed => vec![Value::Text(size)],
        None => vec![Value::Random(size)],
    };
    ProduceSpec {
        topic: load.topic.to_owned(),
        records: u64::from(load.records_of(partition.unsigned_abs())),
        values,
        partitioning: Partitioning::Fixed(partition),
        codec: if load.compressed {
            Codec::Lz4
        } else {
            Codec::None
        },
        // A batch has exactly `per_batch` records.
        batch_size: 0,
        records_per_batch: (load.per_batch > 1).then_some(load.per_batch),
        ..ProduceSpec::default()
    }
}

/// Writes a load's records to the embedded broker.
fn write(broker: &TestBroker, load: &Load) -> Result<()> {
    let codec = if load.compressed {
        Compression::Lz4
    } else {
        Compression::None
    };
    let size = load.record_bytes as usize;
    for partition in 0..PARTITIONS {
        let records = load.records_of(partition.unsigned_abs());
        let mut from = 0;
        while from < records {
            let to = records.min(from + load.per_batch);
            let values = (from..to).map(|index| {
                let mut value = vec![0; size];
                if load.one_in().is_none_or(|one_in| index % one_in == 0) {
                    fastrand::fill(&mut value);
                }
                value
            });
            broker.produce_compressed(load.topic, partition, codec, values)?;
            from = to;
        }
    }
    Ok(())
}
