//! A loop seeks back to a failed record after an unclean election, which has truncated the log
//! below its buffered records. It must receive the same records of the new leader as Java's does.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use consumer_app::{Consumer, TopicPartition};
use integration_tests::faults::{Network, World};
use integration_tests::kafka::{Cluster, JavaConsumer, ProduceSpec, Value};
use tokio::runtime::Runtime;

const TOPIC: &str = "retried";
const OLD_LEADER: i32 = 2;
const NEW_LEADER: i32 = 3;
/// The values of the records that each leader appends.
const OLD: &str = "old";
const NEW: &str = "new";

const DIVERGENCE: i64 = 300;
const FAILING: i64 = 800;
const OLD_END: i64 = 1_000;
const NEW_END: i64 = 1_300;

const SETTINGS: [(&str, &str); 2] = [
    ("auto.offset.reset", "earliest"),
    ("max.poll.records", "100"),
];
const POLL_TIMEOUT: Duration = Duration::from_millis(500);
const LIMIT: Duration = Duration::from_secs(120);

#[test]
fn a_retry_after_an_unclean_election_receives_the_same_new_records_as_java() -> Result<()> {
    let world = World::start(World::brokers(), "PLAINTEXT", Network::LOCAL)?;
    let kafka = &world.kafka;
    let unclean = [("unclean.leader.election.enable", "true")];
    kafka.create_topic_on(TOPIC, &[&[OLD_LEADER, NEW_LEADER]], &unclean)?;
    append(kafka, OLD, 0..DIVERGENCE)?;
    kafka.kill(NEW_LEADER)?;
    append(kafka, OLD, DIVERGENCE..OLD_END)?;

    // The first Fetch response has the whole log, and the first poll returns only a part of it.
    let mut java = kafka.java_consumer(TOPIC, 0, &SETTINGS)?;
    let mut ours = OurConsumer::start(&world)?;
    next_records(&mut java)?;
    next_records(&mut ours)?;

    kafka.kill(OLD_LEADER)?;
    kafka.start_node(NEW_LEADER)?;
    append(kafka, NEW, DIVERGENCE..NEW_END)?;

    let expected = read_with_one_failure(&mut java)?;
    assert_eq!(expected.new_offsets, Vec::from_iter(DIVERGENCE..NEW_END));
    let outcome = read_with_one_failure(&mut ours)?;
    // Java discards its buffer after the election, whereas our consumer delivers it first.
    assert_eq!(outcome.failed_value, OLD, "no removed record was retried");
    assert_eq!(outcome.new_offsets, expected.new_offsets);
    Ok(())
}

fn append(kafka: &Cluster, value: &str, offsets: Range<i64>) -> Result<()> {
    let count = u64::try_from(offsets.end - offsets.start)?;
    let spec = ProduceSpec {
        values: vec![Value::Bytes(value.into())],
        ..ProduceSpec::new(TOPIC, count)
    };
    let produced = kafka.produce(spec.surviving_new_leaders())?;
    assert_eq!(produced.partitions[&0].last_offset + 1, offsets.end);
    Ok(())
}

struct Outcome {
    failed_value: String,
    /// The new leader's records that the loop has handled, in that order.
    new_offsets: Vec<i64>,
}

/// Reads to the end of the new log. The first delivery of the offset [`FAILING`] fails.
fn read_with_one_failure(client: &mut impl Client) -> Result<Outcome> {
    // Only the new leader can respond, so the client knows of the election afterwards.
    assert_eq!(client.end_offset()?, NEW_END);
    let mut failed_value = None;
    let mut new_offsets = Vec::new();
    while new_offsets.last() != Some(&(NEW_END - 1)) {
        for (offset, value) in next_records(client)? {
            if offset == FAILING && failed_value.is_none() {
                failed_value = Some(value);
                client.seek(offset)?;
                break;
            }
            if value == NEW {
                new_offsets.push(offset);
            }
        }
    }
    Ok(Outcome {
        failed_value: failed_value.context("the failing offset was not delivered")?,
        new_offsets,
    })
}

fn next_records(client: &mut impl Client) -> Result<Vec<(i64, String)>> {
    let deadline = Instant::now() + LIMIT;
    loop {
        let records = client.poll()?;
        if !records.is_empty() {
            return Ok(records);
        }
        ensure!(Instant::now() < deadline, "no record has arrived");
    }
}

/// The calls that the loop makes on either consumer.
trait Client {
    /// Returns each record's offset and value.
    fn poll(&mut self) -> Result<Vec<(i64, String)>>;
    fn seek(&mut self, offset: i64) -> Result<()>;
    fn end_offset(&mut self) -> Result<i64>;
}

impl Client for JavaConsumer<'_> {
    fn poll(&mut self) -> Result<Vec<(i64, String)>> {
        Ok(JavaConsumer::poll(self, POLL_TIMEOUT)?)
    }

    fn seek(&mut self, offset: i64) -> Result<()> {
        Ok(JavaConsumer::seek(self, offset)?)
    }

    fn end_offset(&mut self) -> Result<i64> {
        Ok(JavaConsumer::end_offset(self)?)
    }
}

struct OurConsumer {
    consumer: Consumer,
    partition: TopicPartition,
    runtime: Runtime,
}

impl OurConsumer {
    fn start(world: &World) -> Result<Self> {
        let mut builder = Consumer::builder().bootstrap_servers(&world.bootstrap_servers());
        for (key, value) in SETTINGS {
            builder = builder.set(key, value);
        }
        let runtime = Runtime::new()?;
        let partition = TopicPartition::new(TOPIC, 0);
        let consumer = runtime.block_on(async {
            let consumer = builder.build().await?;
            consumer.assign([partition.clone()]).await?;
            anyhow::Ok(consumer)
        })?;
        Ok(Self {
            consumer,
            partition,
            runtime,
        })
    }
}

impl Client for OurConsumer {
    fn poll(&mut self) -> Result<Vec<(i64, String)>> {
        let records = self.runtime.block_on(self.consumer.poll(POLL_TIMEOUT))?;
        let mut texts = Vec::new();
        for record in &records {
            let value = record.value().context("a record has no value")?;
            texts.push((record.offset(), String::from_utf8(value.to_vec())?));
        }
        Ok(texts)
    }

    fn seek(&mut self, offset: i64) -> Result<()> {
        let seek = async { self.consumer.seek(&self.partition, offset).await };
        Ok(self.runtime.block_on(seek)?)
    }

    fn end_offset(&mut self) -> Result<i64> {
        let lookup = async { self.consumer.end_offsets([&self.partition]).await };
        let ends = self.runtime.block_on(lookup)?;
        Ok(ends[&self.partition])
    }
}
