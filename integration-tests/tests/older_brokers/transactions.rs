//! Transactions whose Produce requests are late or lost. Before Kafka 3.6, a leader accepts such a
//! request after the end of its transaction. Java's `read_committed` consumer shows what has
//! committed.
#![expect(
    clippy::disallowed_methods,
    reason = "faults last by the wall clock, and each producer has its own thread"
)]

use std::net::Ipv4Addr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use consumer_app::producer::{FatalError, Output, Producer, Transaction, TransactionError};
use integration_tests::kafka::{Builder, Cluster, ConsumeSpec, Isolation, Offset, OlderRelease};
use integration_tests::{Line, Writes};

use super::LIMIT;
use super::pipeline::{FREEZE, PROMPT_ABORTS, Pipeline};

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(8);
/// The time that a broker gets to append a released request.
const ARRIVAL: Duration = Duration::from_millis(500);

#[tokio::test]
async fn aborted_records_stay_aborted_on_kafka_2_5() -> Result<()> {
    aborted_records_stay_aborted(Cluster::builder().older(OlderRelease::V2_5)).await
}

#[tokio::test]
async fn aborted_records_stay_aborted_on_kafka_2_8() -> Result<()> {
    aborted_records_stay_aborted(Cluster::builder().older(OlderRelease::V2_8)).await
}

#[tokio::test]
async fn aborted_records_stay_aborted_on_kafka_3_5() -> Result<()> {
    aborted_records_stay_aborted(Cluster::builder().older(OlderRelease::V3_5)).await
}

#[tokio::test]
async fn aborted_records_stay_aborted_on_kafka_4_4() -> Result<()> {
    aborted_records_stay_aborted(Cluster::builder()).await
}

#[test]
fn pipeline_is_exactly_once_on_kafka_2_8() -> Result<()> {
    pipeline_is_exactly_once(OlderRelease::V2_8)
}

#[test]
fn pipeline_is_exactly_once_on_kafka_3_5() -> Result<()> {
    pipeline_is_exactly_once(OlderRelease::V3_5)
}

#[test]
fn pipeline_is_exactly_once_on_kafka_3_9() -> Result<()> {
    pipeline_is_exactly_once(OlderRelease::V3_9)
}

/// One broker, which our clients reach through a line.
struct Relayed {
    kafka: Cluster,
    line: Line,
}

/// What ends a transaction while its write has no response.
#[derive(Debug, Clone, Copy)]
enum Ending {
    Abort,
    Timeout,
    /// The producer closes, and a new one takes its id.
    Restart,
    /// The same, but the first producer has no time for an abort.
    Crash,
}

fn wait_until(what: &str, is_reached: impl Fn() -> Result<bool>) -> Result<()> {
    let begin = Instant::now();
    while !is_reached()? {
        ensure!(begin.elapsed() < LIMIT, "timed out waiting until {what}");
        sleep(Duration::from_millis(20));
    }
    Ok(())
}

async fn with_record(producer: &Producer, topic: &str, key: &'static str) -> Result<Transaction> {
    let transaction = producer.begin().await?;
    transaction
        .enqueue(Output::to(topic).key(key).value(""))
        .await?;
    Ok(transaction)
}

impl Relayed {
    fn start(builder: Builder) -> Result<Self> {
        let line = Line::open(Ipv4Addr::LOCALHOST.into())?;
        line.set_writes(Writes::Forwarded);
        let kafka = builder
            .property(PROMPT_ABORTS.0, PROMPT_ABORTS.1)
            .listener("LINE", "PLAINTEXT")
            .advertised(1, "LINE", &line.address().to_string())
            .start()?;
        line.connect_to(kafka.listener_address(1, "LINE")?.context("no listener")?);
        Ok(Self { kafka, line })
    }

    async fn producer(&self, id: &str, timeout: Duration) -> Result<Producer> {
        let builder = Producer::builder()
            .bootstrap_servers(&self.line.address().to_string())
            .set("transactional.id", id)
            .set("transaction.timeout.ms", &timeout.as_millis().to_string())
            .set("request.timeout.ms", "3000");
        Ok(builder.build().await?)
    }

    /// Disturbs all writes from now on. The returned function waits for the first.
    fn disturb(&self, writes: Writes) -> impl FnOnce() -> Result<()> {
        let before = self.line.disturbed_writes();
        self.line.set_writes(writes);
        move || {
            wait_until("a write is sent", || {
                Ok(self.line.disturbed_writes() > before)
            })
        }
    }

    fn release(&self) {
        self.line.set_writes(Writes::Forwarded);
        self.line.release_writes();
        sleep(ARRIVAL);
    }

    /// Requires that no transaction hangs in the topic, and that it has only `kept` committed
    /// records.
    fn check(&self, topic: &str, kept: usize) -> Result<()> {
        wait_until(&format!("{topic} has no open transaction"), || {
            let stable = self.kafka.list_offsets(topic, Offset::LatestStable)?[&0];
            Ok(stable == Some(self.kafka.end_offsets(topic)?[&0]))
        })?;
        let read = self.kafka.java_texts(ConsumeSpec {
            isolation: Isolation::ReadCommitted,
            ..ConsumeSpec::new(topic)
        })?;
        let aborted = read.iter().filter(|record| record.key != "kept").count();
        assert_eq!((aborted, read.len()), (0, kept), "{topic}");
        Ok(())
    }

    async fn abort_bursts(&self) -> Result<()> {
        let (topic, rounds) = ("bursts", 20);
        self.kafka.create_topic(topic, 1, 1, &[])?;
        let producer = self.producer(topic, LIMIT).await?;
        let output = Output::to(topic).key("aborted").value(" ".repeat(10_000));
        for _ in 0..rounds {
            let transaction = producer.begin().await?;
            transaction.enqueue(output.clone()).await?;
            let first = producer.flush();
            for _ in 1..600 {
                transaction.enqueue(output.clone()).await?;
            }
            first.await?;
            transaction.abort().await?;
            with_record(&producer, topic, "kept")
                .await?
                .commit()
                .await?;
        }
        self.check(topic, rounds)
    }

    async fn end_during_a_write(&self, writes: Writes, ending: Ending) -> Result<()> {
        let topic = &format!("{writes:?}-{ending:?}");
        self.kafka.create_topic(topic, 1, 1, &[])?;
        let mut producer = self.producer(topic, TRANSACTION_TIMEOUT).await?;
        let await_write = self.disturb(writes);
        let transaction = with_record(&producer, topic, "aborted").await?;
        await_write()?;
        match ending {
            Ending::Abort => transaction.abort().await?,
            Ending::Timeout => {
                let result = transaction.commit().await;
                ensure!(
                    matches!(result, Err(TransactionError::Aborted(_))),
                    "{topic}: {result:?}"
                );
            }
            Ending::Restart | Ending::Crash => {
                drop(transaction);
                let time = LIMIT * u32::from(matches!(ending, Ending::Restart));
                producer.close(time).await?;
                producer = self.producer(topic, TRANSACTION_TIMEOUT).await?;
                producer.begin().await?.abort().await?;
            }
        }
        self.release();
        self.check(topic, 0)?;
        with_record(&producer, topic, "kept")
            .await?
            .commit()
            .await?;
        self.check(topic, 1)
    }

    /// The first producer reaches its timeout while its successor's transaction is open.
    async fn replace_during_a_transaction(&self) -> Result<()> {
        let topic = "replaced";
        self.kafka.create_topic(topic, 1, 1, &[])?;
        let producer = self.producer(topic, TRANSACTION_TIMEOUT).await?;
        let old = with_record(&producer, topic, "aborted").await?;
        producer.flush().await?;
        let new = with_record(&self.producer(topic, LIMIT).await?, topic, "kept").await?;
        sleep(TRANSACTION_TIMEOUT);
        let result = old.commit().await;
        ensure!(
            matches!(result, Err(TransactionError::Fatal(FatalError::Fenced))),
            "{result:?}"
        );
        new.commit().await?;
        self.check(topic, 1)
    }
}

async fn aborted_records_stay_aborted(builder: Builder) -> Result<()> {
    let relayed = Relayed::start(builder)?;
    relayed.abort_bursts().await?;
    for writes in [Writes::Held, Writes::Lost] {
        for ending in [
            Ending::Abort,
            Ending::Timeout,
            Ending::Restart,
            Ending::Crash,
        ] {
            let outcome = relayed.end_during_a_write(writes, ending).await;
            outcome.with_context(|| format!("{writes:?}, {ending:?}"))?;
        }
    }
    relayed.replace_during_a_transaction().await
}

/// These brokers report a timed-out transaction like a takeover of its id, so the frozen member
/// must not stop as fenced.
fn pipeline_is_exactly_once(release: OlderRelease) -> Result<()> {
    let relayed = Relayed::start(Cluster::builder().older(release))?;
    let folder = tempfile::tempdir()?;
    let pipeline = Pipeline {
        kafka: &relayed.kafka,
        bootstrap_servers: &relayed.line.address().to_string(),
        replicas: 1,
        protocol: "classic",
        folder: folder.path(),
    };
    let outcome = pipeline.run(|members| {
        // The open transaction can only be that of the first member, whose partitions the second
        // then takes over.
        members.start(1)?;
        members.await_commit(&[1])?;
        members.freeze_in_transaction(1)?;
        members.start(2)?;
        sleep(FREEZE);
        members.await_commit(&[2])?;
        members.thaw(1)?;
        for writes in [Writes::Held, Writes::Lost] {
            for killed in [None, Some(1), Some(2)] {
                relayed.disturb(writes)()?;
                killed.map_or(Ok(()), |slot| members.start(slot))?;
                // The members' transactions time out after 3 s.
                sleep(Duration::from_secs(4));
                relayed.release();
                members.await_commit(&[1])?;
                members.await_commit(&[2])?;
            }
        }
        for slot in [1, 2, 1, 1] {
            members.await_commit(&[slot])?;
            members.start(slot)?;
        }
        members.await_commit(&[1]).map(drop)
    });
    outcome.with_context(|| format!("logs in {}", folder.keep().display()))
}
