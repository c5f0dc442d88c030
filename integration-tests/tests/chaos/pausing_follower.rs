//! While a follower pauses, its leader appends a batch and reports REQUEST_TIMED_OUT. The batches
//! behind that one are acknowledged once the follower continues. Every committed transaction must
//! still be whole.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::processor::{BoxError, Delivery};
use consumer_app::producer::{Output, TransactionError};
use consumer_app::{Consumer, ConsumerBuilder};
use integration_tests::kafka::{Cluster, ConsumeSpec, Isolation};

use super::markers::await_markers;

const INPUTS: &str = "inputs";
const OUTPUTS: &str = "outputs";
const FOLLOWER: i32 = 2;
/// It outlasts the timeout of one request, but not that of the next too.
const PAUSE: Duration = Duration::from_millis(1500);
const BETWEEN_PAUSES: Duration = Duration::from_millis(700);
const PAUSES: usize = 15;
/// The outputs of a producer's transaction, or of a processor's input. They fill about a hundred
/// batches.
const RECORDS: usize = 1000;

#[test]
fn a_producers_transactions_are_whole() -> Result<()> {
    check(async |client, is_over| {
        let client = client().set("transactional.id", "whole");
        let producer = client.build_producer().await?;
        let mut committed = 0;
        while !is_over() {
            let transaction = producer.begin().await?;
            for output in outputs(committed) {
                if transaction.enqueue(output).await.is_err() {
                    break;
                }
            }
            match transaction.commit().await {
                Ok(()) => committed += 1,
                Err(error @ TransactionError::Aborted(_)) => println!("{error}"),
                Err(error) => return Err(error.into()),
            }
        }
        let retried = producer.metrics().await?.record_retry_total;
        ensure!(retried > 0, "no pause has met a batch");
        Ok(committed)
    })
}

#[test]
fn an_exactly_once_processors_transactions_are_whole() -> Result<()> {
    /// The inputs that wait for their commit, which keep the processor writing.
    const BACKLOG: usize = 4;
    check(async |client, is_over| {
        let source = client().build_producer().await?;
        let member = client()
            .group_id("whole")
            .set("auto.offset.reset", "earliest");
        let processor = member.processor([INPUTS]).exactly_once();
        let handle = processor.handle();
        let running = processor.run_transform(async |input: Delivery| {
            Ok::<_, BoxError>(outputs(input.offset().try_into()?))
        });
        let feeding = async {
            let mut sent = 0;
            loop {
                let waiting = sent - usize::try_from(handle.metrics().succeeded)?;
                if is_over() && waiting == 0 {
                    return Ok(sent);
                } else if is_over() || waiting >= BACKLOG {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                } else {
                    source.send(Output::to(INPUTS).key("ordered")).await?;
                    sent += 1;
                }
            }
        };
        tokio::select! {
            ended = running => anyhow::bail!("the processor has ended: {ended:?}"),
            sent = feeding => sent,
        }
    })
}

/// All outputs have one size. The batches then have equal record counts, so Kafka takes one with a
/// reused sequence for a duplicate, instead of rejecting it.
fn outputs(set: usize) -> Vec<Output> {
    let output = |number| Output::to(OUTPUTS).key(key(number)).value(" ".repeat(64));
    (set * RECORDS..(set + 1) * RECORDS).map(output).collect()
}

fn key(number: usize) -> String {
    format!("{number:09}")
}

/// Runs `write` while the follower keeps pausing. It returns how many sets of [`outputs`] it has
/// committed.
fn check(
    write: impl AsyncFnOnce(&dyn Fn() -> ConsumerBuilder, &dyn Fn() -> bool) -> Result<usize>,
) -> Result<()> {
    let kafka = Cluster::builder().nodes(2).start()?;
    kafka.create_topic_on(INPUTS, &[&[1]], &[])?;
    kafka.create_topic_on(OUTPUTS, &[&[1, FOLLOWER]], &[])?;
    let client = || {
        Consumer::builder()
            .bootstrap_servers(kafka.bootstrap_servers())
            .set("request.timeout.ms", "1000")
            // A processor ignores `batch.size`, but this key limits its batches too.
            .set("max.request.size", "1024")
    };
    let runtime = tokio::runtime::Runtime::new()?;
    let (pauses, has_ended) = (AtomicUsize::new(0), AtomicBool::new(false));
    let is_over = || pauses.load(Relaxed) == PAUSES;
    let sets = scope(|threads| {
        threads.spawn(|| {
            while !is_over() && !has_ended.load(Relaxed) {
                sleep(BETWEEN_PAUSES);
                if kafka.end_offsets(OUTPUTS).is_ok_and(|ends| ends[&0] > 0) {
                    kafka.freeze(FOLLOWER).expect("the follower is running");
                    sleep(PAUSE);
                    kafka.thaw(FOLLOWER).expect("the follower is frozen");
                    pauses.fetch_add(1, Relaxed);
                }
            }
        });
        let limit = Duration::from_secs(600);
        let sets =
            runtime.block_on(async { tokio::time::timeout(limit, write(&client, &is_over)).await });
        has_ended.store(true, Relaxed);
        sets
    })??;

    await_markers(&kafka, OUTPUTS)?;
    let committed = kafka.java_texts(ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(OUTPUTS)
    })?;
    println!("{sets} sets of outputs are committed");
    ensure!(sets > 0, "no transaction has committed");
    assert_eq!(committed.len(), sets * RECORDS);
    for (number, record) in committed.iter().enumerate() {
        assert_eq!(record.key, key(number));
    }
    Ok(())
}
