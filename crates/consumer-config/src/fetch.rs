//! Keys of fetching: sizes, wait times, the offset reset, the isolation level and the memory
//! budget.
//!
//! The default of `max.decompressed.batch.bytes` allows for a compressed batch of 1 MiB and a ratio
//! of 100.

use std::time::Duration;

use kafka_wire::fetch::IsolationLevel;

use super::ConsumerConfig;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{Kind, LibrdkafkaFlag, Number, OneOf, Reset, Shown, Span, shown_by_copy};
use super::offset_reset::OffsetReset;
use super::section::{returned, section};

shown_by_copy!(IsolationLevel);

/// The minimum `buffer.memory`. A smaller budget would not hold one batch of a broker's default
/// `message.max.bytes`, so every response could overdraw it.
const LEAST_BUFFER: u64 = 1_048_576;

section! {
    /// Fetching.
    Fetch in fetch, None;

    /// Minimum bytes that the broker accumulates before it responds to a Fetch.
    "fetch.min.bytes" => pub fetch_min_bytes: i32 = Number::int(0), 1;

    /// Maximum time that the broker waits for `fetch.min.bytes`.
    "fetch.max.wait.ms" => pub fetch_max_wait: Duration = Span::int_ms(0), Duration::from_millis(500);

    /// Maximum bytes per Fetch response. A larger first batch is still returned, to ensure progress
    /// (KIP-74).
    "fetch.max.bytes" => pub fetch_max_bytes: i32 = Number::int(0), 52_428_800;

    /// Maximum bytes per partition in a response, except for a larger first batch. Unless you set
    /// it, it is only the first size: fetches from distant brokers grow within `buffer.memory`.
    "max.partition.fetch.bytes" => pub max_partition_fetch_bytes: i32 = Number::int(0), 1_048_576;

    /// Maximum records returned by one `poll`.
    "max.poll.records" => pub max_poll_records: i32 = Number::int(1), 500;

    /// Where a group, or a consumer without one, first starts on a topic. Any other partition
    /// without a valid position starts at its oldest record, or returns an error under `none`.
    "auto.offset.reset" => pub auto_offset_reset: OffsetReset = Reset, OffsetReset::Earliest;

    /// `read_committed` hides the records of aborted transactions, and waits for open ones.
    "isolation.level" => pub isolation_level: IsolationLevel
        = OneOf::<IsolationLevel>::in_any_case(), IsolationLevel::ReadCommitted;

    /// Whether `partition_eofs` lists the partitions that have reached their end. `recv` returns
    /// `Error::PartitionEof` instead.
    "enable.partition.eof" => pub enable_partition_eof: bool = LibrdkafkaFlag, false;

    /// Whether each batch's CRC is verified before its records are delivered.
    "check.crcs" => pub check_crcs: bool = LibrdkafkaFlag, true;

    /// Memory budget in bytes for in-flight and buffered fetches (KIP-81). Records that the
    /// application holds count against it, but are not bounded by it.
    "buffer.memory" => pub buffer_memory: u64 = Number::long(LEAST_BUFFER), 67_108_864;

    /// Maximum decompressed size of a batch; a larger one is an error. The default is 128 times the
    /// brokers' default batch size limit.
    "max.decompressed.batch.bytes" => pub max_decompressed_batch_bytes: i32 = Number::int(1), 134_217_728;
}

impl ConsumerConfig {
    pub(crate) const fn halve_buffer_memory(&mut self) {
        self.fetch.buffer_memory /= 2;
    }
}
