//! Measures one combination of node count and partition count.

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use integration_tests::Program;
use integration_tests::lab::Embedded;
use test_broker::{BatchBuilder, ProducerRecord, TestBroker};

use super::reader::{Cost, Phase, Task};
use crate::Child;

/// Records of the backlog, in all partitions together.
const BACKLOG: u64 = 1_000_000;

/// The records per batch. At 100 bytes each, they fit into a producer's default `batch.size` (16 KiB).
const BATCH: u64 = 100;

/// The number of records that are produced one at a time, [`PAUSE`] apart.
const SINGLES: u64 = 1_000;
const PAUSE: Duration = Duration::from_millis(3);

pub(crate) const TOPIC: &str = "scale";

pub(crate) struct Case {
    pub(crate) nodes: i32,
    pub(crate) partitions: i32,
    pub(crate) idle: Duration,
}

pub(crate) struct Measured {
    /// The cost from the start of the process until every partition has been fetched.
    pub(crate) beginning: Cost,
    pub(crate) backlog: Cost,
    pub(crate) one_at_a_time: Cost,
    pub(crate) idle: Cost,
}

impl Case {
    pub(crate) fn measure(&self) -> Result<Measured> {
        let broker = TestBroker::builder()
            .nodes(self.nodes)
            .topic(TOPIC, self.partitions)
            .request_log(1_000);
        let broker = Embedded::start(broker)?;
        let task = Task {
            servers: broker.bootstrap_servers(),
            partitions: self.partitions,
        };
        let mut consumer = Program::start(&Child::Scale(task).command()?, "consumer")?;
        let beginning = consumer.receive()?;
        let mut cost = |phase: Phase, produce: &dyn Fn() -> Result<()>| {
            consumer.send(&serde_json::to_string(&phase)?)?;
            produce()?;
            let cost: Cost = consumer.receive()?;
            if let Phase::Read(records) = phase {
                ensure!(
                    cost.records == records,
                    "{} records of {records}",
                    cost.records
                );
            }
            Ok(cost)
        };
        let idle = cost(Phase::Idle(self.idle), &|| Ok(()))?;
        let singles = || broker.runtime.block_on(self.produce_singles(&broker));
        let one_at_a_time = cost(Phase::Read(SINGLES), &singles)?;
        let backlog = cost(Phase::Read(BACKLOG), &|| self.produce_backlog(&broker))?;
        consumer.close(Duration::MAX)?;
        broker.runtime.block_on(broker.shutdown());
        Ok(Measured {
            beginning,
            backlog,
            one_at_a_time,
            idle,
        })
    }

    /// Spreads single records over the whole topic, so that different nodes and fetch connections deliver them.
    async fn produce_singles(&self, broker: &TestBroker) -> Result<()> {
        let batch = batch(1);
        let partitions = self.partitions as u64;
        for n in 0..SINGLES {
            let partition = n * 7919 % partitions;
            broker.append(TOPIC, partition as i32, &batch)?;
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    fn produce_backlog(&self, broker: &TestBroker) -> Result<()> {
        let batch = batch(BATCH);
        for n in 0..BACKLOG / BATCH {
            let partition = n % self.partitions as u64;
            broker.append(TOPIC, partition as i32, &batch)?;
        }
        Ok(())
    }
}

fn batch(records: u64) -> Bytes {
    let record = ProducerRecord::new(vec![b'x'; 100]);
    let records = (0..records).map(|_| record.clone());
    records
        .fold(BatchBuilder::new(), BatchBuilder::record)
        .build()
}
