//! The events on stdout, with the names and fields of the Java tools.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::SystemTime;

use consumer_app::{Record, TopicPartition};
use serde::Serialize;

#[derive(Debug, Serialize)]
#[serde(
    tag = "name",
    rename_all = "snake_case",
    rename_all_fields = "camelCase"
)]
pub(crate) enum Event<'a> {
    StartupComplete,
    ShutdownRequested,
    ShutdownComplete,
    OffsetResetStrategySet {
        offset_reset_strategy: &'a str,
    },
    PartitionsAssigned {
        partitions: Vec<Partition<'a>>,
    },
    PartitionsRevoked {
        partitions: Vec<Partition<'a>>,
    },
    RecordData {
        key: Option<Cow<'a, str>>,
        value: Option<Cow<'a, str>>,
        #[serde(flatten)]
        partition: Partition<'a>,
        offset: i64,
    },
    RecordsConsumed {
        count: usize,
        partitions: Vec<OffsetRange<'a>>,
    },
    #[serde(rename = "records_consumed")]
    ShareRecordsConsumed {
        count: usize,
        partitions: Vec<OffsetSet<'a>>,
    },
    OffsetsCommitted {
        offsets: Vec<Commit<'a>>,
        #[serde(flatten)]
        outcome: Outcome,
    },
    OffsetsAcknowledged {
        count: usize,
        partitions: [OffsetSet<'a>; 1],
        #[serde(flatten)]
        outcome: Outcome,
        #[serde(skip_serializing_if = "Option::is_none")]
        ack_type_counts: Option<BTreeMap<String, usize>>,
    },
    ProducerSendSuccess {
        topic: &'a str,
        key: Option<String>,
        value: String,
        partition: i32,
        offset: i64,
    },
    ProducerSendError {
        topic: &'a str,
        key: Option<String>,
        value: String,
        exception: String,
        message: String,
    },
}

impl<'a> Event<'a> {
    fn record_data(record: &Record<'a>) -> Self {
        Self::RecordData {
            key: record.key().map(String::from_utf8_lossy),
            value: record.value().map(String::from_utf8_lossy),
            partition: record.topic_partition().into(),
            offset: record.offset(),
        }
    }

    pub(crate) fn print(&self) {
        #[derive(Serialize)]
        struct Line<'a> {
            timestamp: u128,
            #[serde(flatten)]
            event: &'a Event<'a>,
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let line = Line {
            timestamp: now.as_millis(),
            event: self,
        };
        println!(
            "{}",
            serde_json::to_string(&line).expect("all keys are strings")
        );
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Partition<'a> {
    topic: &'a str,
    partition: i32,
}

impl<'a> From<&'a TopicPartition> for Partition<'a> {
    fn from(name: &'a TopicPartition) -> Self {
        Self {
            topic: name.topic(),
            partition: name.partition(),
        }
    }
}

/// The records that a consumer has received from one partition.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OffsetRange<'a> {
    #[serde(flatten)]
    pub(crate) partition: Partition<'a>,
    pub(crate) count: usize,
    pub(crate) min_offset: i64,
    pub(crate) max_offset: i64,
}

/// The records of one partition that a share consumer has received or acknowledged.
#[derive(Debug, Serialize)]
pub(crate) struct OffsetSet<'a> {
    #[serde(flatten)]
    partition: Partition<'a>,
    count: usize,
    offsets: Vec<i64>,
}

impl<'a> OffsetSet<'a> {
    pub(crate) fn new(partition: &'a TopicPartition, mut offsets: Vec<i64>) -> Self {
        offsets.sort_unstable();
        Self {
            partition: partition.into(),
            count: offsets.len(),
            offsets,
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Commit<'a> {
    #[serde(flatten)]
    pub(crate) partition: Partition<'a>,
    pub(crate) offset: i64,
}

#[derive(Debug, Serialize)]
pub(crate) struct Outcome {
    success: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl<E: ToString> From<&Result<(), E>> for Outcome {
    fn from(result: &Result<(), E>) -> Self {
        Self {
            success: result.is_ok(),
            error: result.as_ref().err().map(E::to_string),
        }
    }
}

/// The offsets of some records, by partition and in the order of delivery.
pub(crate) type Delivered = BTreeMap<TopicPartition, Vec<i64>>;

/// Collects the offsets of `records`, and prints each record if `verbose` is set.
pub(crate) fn deliver<'a>(records: impl Iterator<Item = Record<'a>>, verbose: bool) -> Delivered {
    let mut delivered = Delivered::new();
    for record in records {
        if verbose {
            Event::record_data(&record).print();
        }
        let offsets = delivered.entry(record.topic_partition().clone());
        offsets.or_default().push(record.offset());
    }
    delivered
}
