//! Benchmarks the processor on one partition of Apache Kafka, in key order. Each measurement has
//! its own process and group. Prints Markdown tables, and fails if a target is missed.

#[cfg(feature = "avro-lab")]
mod avro;
mod throughput;
mod timed;

use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use consumer_app::processor::ProcessorError;
use consumer_app::{Consumer, ConsumerBuilder, OffsetReset};
use integration_tests::Program;
use integration_tests::kafka::{Cluster, Key, ProduceSpec, Value};
use integration_tests::lab::{FULL_JIT, outcome_cell};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Child;

/// Measures the processor's throughput and CPU time, beside parallel-consumer 0.5.3.3.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The parts to run.
    #[arg(value_enum, default_values_t = Part::value_variants().to_vec())]
    parts: Vec<Part>,
    /// The records in each topic.
    #[arg(long, default_value_t = 3_000_000)]
    records: u64,
    /// The unmeasured start of a run; at most a fifth of the records, or half of them for Avro
    /// orders.
    #[arg(long, default_value_t = 8_000)]
    warmup_ms: u64,
    /// The measured part of a run, unless the records end earlier.
    #[arg(long, default_value_t = 4_000)]
    window_ms: u64,
    /// parallel-consumer's messageBufferSize; 0 is its adaptive default.
    #[arg(long, default_value_t = 10_000)]
    peer_buffer: u32,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// 10 ms handlers and 10,000 keys.
    Waiting,
    /// An empty handler.
    Empty,
    /// Avro orders, beside the Java consumer with Java Avro.
    #[cfg(feature = "avro-lab")]
    Avro,
}

/// One measurement of our processor.
#[derive(Serialize, Deserialize)]
pub(crate) enum Run {
    Timed(timed::Task),
    #[cfg(feature = "avro-lab")]
    Avro(timed::Task),
}

impl Run {
    #[tokio::main]
    pub(crate) async fn run(self) -> Result<()> {
        let measured = match self {
            Self::Timed(task) => json!(task.run().await?),
            #[cfg(feature = "avro-lab")]
            Self::Avro(task) => json!(avro::run(task).await?),
        };
        println!("{measured}");
        Ok(())
    }

    fn measure<T: DeserializeOwned>(self) -> Result<T> {
        Program::measure(
            &Child::Processor(self).command()?,
            "processor",
            Duration::MAX,
        )
    }
}

fn builder(servers: &str) -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(servers)
        .group_id(&format!("lab-{}", fastrand::u64(..)))
        .auto_offset_reset(OffsetReset::Earliest)
}

/// Runs a processor until the measurement is complete.
async fn observe<T>(
    processor: impl Future<Output = Result<(), ProcessorError>>,
    measurement: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        result = processor => bail!("the processor stopped: {result:?}"),
        result = measurement => result,
    }
}

struct Lab {
    arguments: Arguments,
    kafka: Cluster,
    topics: Vec<String>,
    all_met: bool,
}

impl Lab {
    /// Creates and fills a topic, unless an earlier part has.
    fn fill(&mut self, topic: &str, records: u64, keys: Vec<Key>, value: Vec<u8>) -> Result<()> {
        if !self.topics.iter().any(|known| known == topic) {
            self.topics.push(topic.to_owned());
            self.kafka.create_topic(topic, 1, 1, &[])?;
            self.kafka.produce(ProduceSpec {
                keys,
                values: vec![Value::Bytes(value)],
                batch_size: 256 * 1024,
                linger_ms: 20,
                ..ProduceSpec::new(topic, records)
            })?;
        }
        Ok(())
    }

    fn verdict(&mut self, target: &str, is_met: bool) -> String {
        self.all_met &= is_met;
        format!("{target}: {}", outcome_cell(is_met))
    }
}

fn print_heading(title: &str, columns: &str) {
    let rule = "---|".repeat(columns.split('|').count());
    println!("\n### {title}\n\n| {columns} |\n|{rule}");
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let kafka = Cluster::builder()
        .jvm_option(FULL_JIT)
        .jvm_option("-Xmx1g")
        .start()?;
    let mut lab = Lab {
        arguments,
        kafka,
        topics: Vec::new(),
        all_met: true,
    };
    for part in lab.arguments.parts.clone() {
        match part {
            Part::Waiting => throughput::waiting(&mut lab)?,
            Part::Empty => throughput::empty(&mut lab)?,
            #[cfg(feature = "avro-lab")]
            Part::Avro => avro::report(&mut lab)?,
        }
    }
    Ok(lab.all_met)
}
