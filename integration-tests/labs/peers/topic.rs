//! The topics that are read, and their records.

use anyhow::{Context, Result};
use integration_tests::kafka::{Cluster, Codec, Key, Partitioning, ProduceSpec, Value};

/// The broker's metric for the size of a partition's log.
const LOG_SIZE: &str = "kafka.log:type=Log,name=Size";

/// A topic. Its records have keys of 10 bytes and values that look like JSON.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Topic {
    pub(crate) name: &'static str,
    /// Bytes of each value.
    value: u32,
    pub(crate) codec: Codec,
    records: u64,
    /// The number of records with `--short`.
    short: u64,
    pub(crate) partitions: i32,
    /// The producer's `batch.size`; 0 makes each record a batch.
    batch_size: u32,
    pub(crate) workload: Workload,
    /// The maximum CPU time per record, relative to the best other client.
    pub(crate) target: Option<f64>,
}

/// How a topic is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Workload {
    /// A backlog in large batches, read by most variants of every client. All other workloads form
    /// the production suite.
    Bulk,
    /// A backlog with one-record batches, many partitions or very large records.
    Backlog,
    /// A backlog over TLS.
    Tls,
    /// A backlog, read by a group member that commits after every poll.
    Commits,
    /// The topic is read while it is written, at 1,000 records per second.
    LogEnd,
    /// The same, with settings that trade latency for fewer fetches.
    PacedLogEnd,
    /// One record per fetch.
    Single,
}

impl Topic {
    const fn large(name: &'static str, value: u32, codec: Codec, records: u64, short: u64) -> Self {
        Self {
            name,
            value,
            codec,
            records,
            short,
            partitions: 4,
            batch_size: 65_536,
            workload: Workload::Bulk,
            target: None,
        }
    }

    const fn unbatched(name: &'static str, codec: Codec, records: u64, target: f64) -> Self {
        Self {
            partitions: 32,
            batch_size: 0,
            workload: Workload::Backlog,
            target: Some(target),
            ..Self::large(name, 200, codec, records, records / 20)
        }
    }

    /// Describes the topic for charts and tables, which are read without a legend.
    pub(crate) fn label(&self) -> String {
        let size = match self.value {
            1024 => "1 KiB".to_owned(),
            bytes @ 1000.. => format!("{} KB", bytes / 1000),
            bytes => format!("{bytes} B"),
        };
        let codec = match self.codec {
            Codec::None => "uncompressed".to_owned(),
            codec => format!("{codec:?}").to_lowercase(),
        };
        match self.workload {
            Workload::Backlog if self.batch_size == 0 => format!("one record per batch, {codec}"),
            Workload::Backlog if self.partitions > 100 => format!("{} partitions", self.partitions),
            Workload::Bulk | Workload::Backlog => format!("{size} records, {codec}"),
            Workload::Tls => format!("{size} records over TLS"),
            Workload::Commits => "a commit after every poll".to_owned(),
            Workload::LogEnd => "reading at the log end".to_owned(),
            Workload::PacedLogEnd => "the log end, with a fetch every 5 ms".to_owned(),
            Workload::Single => "one record per fetch".to_owned(),
        }
    }

    pub(crate) fn is_production(&self) -> bool {
        self.workload != Workload::Bulk
    }
}

pub(crate) const TOPICS: [Topic; 19] = [
    Topic::large("100B-none", 100, Codec::None, 6_000_000, 400_000),
    Topic::large("100B-lz4", 100, Codec::Lz4, 1_500_000, 200_000),
    Topic::large("100B-zstd", 100, Codec::Zstd, 1_500_000, 200_000),
    Topic::large("100B-gzip", 100, Codec::Gzip, 1_500_000, 200_000),
    Topic::large("100B-snappy", 100, Codec::Snappy, 1_500_000, 200_000),
    Topic::large("1KiB-none", 1024, Codec::None, 1_200_000, 80_000),
    Topic::large("1KiB-lz4", 1024, Codec::Lz4, 400_000, 80_000),
    Topic::large("1KiB-zstd", 1024, Codec::Zstd, 400_000, 80_000),
    Topic::unbatched("unbatched-lz4", Codec::Lz4, 400_000, 0.5),
    Topic::unbatched("unbatched-none", Codec::None, 400_000, 0.4),
    Topic::unbatched("unbatched-zstd", Codec::Zstd, 200_000, 0.65),
    Topic::unbatched("unbatched-gzip", Codec::Gzip, 200_000, 0.65),
    Topic {
        workload: Workload::Tls,
        target: Some(0.5),
        ..Topic::large(TLS, 1024, Codec::None, 600_000, 20_000)
    },
    Topic {
        partitions: 200,
        workload: Workload::Backlog,
        target: Some(0.5),
        ..Topic::large("200-partitions", 1024, Codec::Lz4, 600_000, 20_000)
    },
    Topic {
        workload: Workload::Backlog,
        target: Some(0.35),
        ..Topic::large("500KB", 500_000, Codec::None, 1_600, 40)
    },
    Topic {
        partitions: 12,
        workload: Workload::Commits,
        target: Some(0.4),
        ..Topic::large("commits", 200, Codec::Lz4, 400_000, 20_000)
    },
    Topic {
        partitions: 12,
        workload: Workload::LogEnd,
        ..Topic::unbatched(LOG_END, Codec::None, 3_000, 0.75)
    },
    Topic {
        partitions: 12,
        workload: Workload::PacedLogEnd,
        // The baseline takes no part, so the target has a verdict of its own.
        target: None,
        ..Topic::unbatched(PACED_LOG_END, Codec::None, 3_000, 0.0)
    },
    Topic {
        batch_size: 0,
        workload: Workload::Single,
        target: Some(0.9),
        ..Topic::large(SINGLE, 100, Codec::None, 5_000, 1_000)
    },
];
pub(crate) const TLS: &str = "tls";
pub(crate) const LOG_END: &str = "log-end";
pub(crate) const PACED_LOG_END: &str = "log-end-paced";
pub(crate) const SINGLE: &str = "single";

/// A topic whose records have been produced.
#[derive(Clone, Debug)]
pub(crate) struct Filled {
    pub(crate) topic: Topic,
    pub(crate) records: u64,
    /// The checksum of the acknowledged records.
    pub(crate) checksum: u64,
    /// Bytes of its log.
    pub(crate) log: f64,
}

impl Topic {
    /// Creates a topic of this shape.
    pub(crate) fn create(&self, kafka: &Cluster, name: &str) -> Result<()> {
        kafka.create_topic(name, self.partitions, 1, &[("retention.ms", "-1")])?;
        Ok(())
    }

    /// Records of this shape for the topic `name`.
    pub(crate) fn spec(&self, name: &str, records: u64) -> ProduceSpec {
        ProduceSpec {
            keys: vec![Key::Numbered {
                distinct: records,
                size: 10,
            }],
            values: vec![Value::Text(self.value)],
            partitioning: Partitioning::RoundRobin,
            codec: self.codec,
            batch_size: self.batch_size,
            linger_ms: if self.batch_size == 0 { 0 } else { 50 },
            ..ProduceSpec::new(name, records)
        }
    }

    /// Creates the topic and produces its records.
    pub(crate) fn fill(self, kafka: &Cluster, short: bool) -> Result<Filled> {
        let records = if short { self.short } else { self.records };
        self.create(kafka, self.name)?;
        let produced = kafka
            .produce(self.spec(self.name, records))
            .with_context(|| format!("topic {}", self.name))?;
        let of_topic = format!("{LOG_SIZE},topic={},partition=*", self.name);
        Ok(Filled {
            topic: self,
            records,
            checksum: produced.all.checksum(),
            log: kafka.metric_sum(1, &of_topic, "Value")?,
        })
    }
}
