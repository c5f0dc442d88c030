//! Measures whether decoding scales with threads. It fetches a zstd topic from the embedded broker with `poll_batches`,
//! and then times only the decoding, on one thread and on two. It prints a Markdown table, and fails unless two threads
//! are nearly twice as fast as one.

use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use consumer_app::{Consumer, OffsetReset, PartitionBatches};
use integration_tests::lab::{Embedded, Target, median_by, partitions, print_targets};
use record_batch::Compression;
use test_broker::{ProducerRecord, TestBroker};

const TOPIC: &str = "t";
const PARTITIONS: i32 = 8;
const BATCHES: u64 = 600;
const RECORDS: u64 = 64;
const VALUE_BYTES: usize = 1_024;
const ALL: u64 = PARTITIONS as u64 * BATCHES * RECORDS;
const THREADS: [usize; 2] = [1, 2];
/// The minimum speedup of two threads over one.
const MIN_SPEEDUP: f64 = 1.8;

/// Compares decoding on one thread and on two.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The number of runs per thread count; their medians are compared.
    #[arg(long, default_value_t = 9)]
    rounds: usize,
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let broker = Embedded::start(TestBroker::builder().topic(TOPIC, PARTITIONS))?;
    produce(&broker)?;
    let mut times = THREADS.map(|_| Vec::new());
    for _ in 0..arguments.rounds {
        for (threads, times) in THREADS.into_iter().zip(&mut times) {
            let batches = broker.runtime.block_on(fetch(&broker))?;
            times.push(decode(batches, threads)?);
        }
    }
    let [one, two] = times.map(|times| median_by(times, Duration::cmp));
    println!("| threads | ms | MB/s of values | times one thread |\n|--:|--:|--:|--:|");
    for (threads, time) in THREADS.into_iter().zip([one, two]) {
        println!(
            "| {threads} | {:.1} | {:.0} | {:.2} |",
            time.as_secs_f64() * 1e3,
            ALL as f64 * VALUE_BYTES as f64 / time.as_secs_f64() / 1e6,
            one.as_secs_f64() / time.as_secs_f64(),
        );
    }
    let gain = one.as_secs_f64() / two.as_secs_f64();
    let target = Target {
        description: format!("two threads, times one: {gain:.2}, at least {MIN_SPEEDUP}"),
        is_met: gain >= MIN_SPEEDUP,
    };
    println!();
    Ok(print_targets(&[target]))
}

/// Produces values that compress about four to one, like typical JSON.
fn produce(broker: &TestBroker) -> Result<()> {
    let mut state = 1_u64;
    let mut number = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        state >> 40
    };
    for partition in 0..PARTITIONS {
        for _ in 0..BATCHES {
            let records = (0..RECORDS).map(|_| {
                let mut value = String::new();
                while value.len() < VALUE_BYTES {
                    value += &format!(
                        "{{\"user\":{},\"amount\":{},\"currency\":\"EUR\"}},",
                        number(),
                        number() % 1_000
                    );
                }
                value.truncate(VALUE_BYTES);
                ProducerRecord::new(value)
            });
            broker.produce_compressed(
                TOPIC,
                partition,
                Compression::Zstd,
                records.collect::<Vec<_>>(),
            )?;
        }
    }
    Ok(())
}

/// Fetches all batches of the topic without decoding them.
async fn fetch(broker: &TestBroker) -> Result<Vec<PartitionBatches>> {
    let mut consumer = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .auto_offset_reset(OffsetReset::Earliest)
        .build()
        .await?;
    consumer.assign(partitions(TOPIC, PARTITIONS)).await?;
    let mut all = Vec::new();
    let mut ended = 0;
    while ended < PARTITIONS {
        let batches = consumer.poll_batches(Duration::from_secs(10)).await?;
        ensure!(!batches.is_empty(), "nothing came for 10 s");
        for partition in batches.into_partitions() {
            ended += i32::from(partition.next_offset() as u64 == BATCHES * RECORDS);
            all.push(partition);
        }
    }
    consumer.close(Duration::from_secs(1)).await?;
    Ok(all)
}

/// Decodes all batches, checks each record's length, and returns the elapsed time.
fn decode(batches: Vec<PartitionBatches>, threads: usize) -> Result<Duration> {
    let waiting = Mutex::new(batches);
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let begun = Instant::now();
    let counts: Vec<Result<u64>> = thread::scope(|scope| {
        let decode = || {
            let mut count = 0;
            while let Some(batches) = next() {
                let records = batches.decode()?;
                let whole = records
                    .iter()
                    .filter(|record| record.value().map(<[u8]>::len) == Some(VALUE_BYTES));
                count += whole.count() as u64;
            }
            Ok(count)
        };
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(decode)).collect();
        workers
            .into_iter()
            .map(|worker| {
                worker
                    .join()
                    .map_err(|_| anyhow::anyhow!("a thread panicked"))?
            })
            .collect()
    });
    let time = begun.elapsed();
    let count: u64 = counts
        .into_iter()
        .sum::<Result<u64>>()
        .context("decoding")?;
    ensure!(count == ALL, "{count} of {ALL} records");
    Ok(time)
}
