//! The records that a run writes. Each follows from its id, so the log can be checked without a
//! copy of them.

use std::sync::LazyLock;

use anyhow::{Result, ensure};
use bytes::Bytes;
use consumer_app::OwnedRecord;
use consumer_app::producer::Output;
use fastrand::Rng;
use record_batch::encode::HEADER_BYTES;

use super::draw::{self, Rate, one_in, one_of};
use super::world::World;
use crate::matrix::traffic::id_of;

pub(super) type OutputId = usize;

/// The default of a topic's `max.message.bytes`.
pub(super) const DEFAULT_TOPIC_LIMIT: usize = 1_048_588;
const LARGEST_VALUE: usize = 1_200_000;
/// An upper bound of what a record adds to its value, with its key and its header.
const RECORD_OVERHEAD: usize = 36;
/// Like Java's, the producer compares `max.request.size` with an upper bound of a record's size.
const ESTIMATE_MARGIN: usize = 64;
const ID_HEADER: &str = "id";
/// All valid records have one timestamp, so that the size of a batch does not depend on the
/// system's clock.
const TIMESTAMP: i64 = 1_000;
/// A time in microseconds, which the broker rejects as a timestamp.
const FAR_AHEAD: i64 = 1_700_000_000_000_000;

/// Values are slices of these bytes, which saves generating them.
static NOISE: LazyLock<Bytes> = LazyLock::new(|| {
    let mut bytes = vec![0; 3 * LARGEST_VALUE];
    Rng::with_seed(0).fill(&mut bytes);
    bytes.into()
});
static TEXT: LazyLock<Bytes> = LazyLock::new(|| {
    let line = String::from_iter((0..40).map(|number| format!("\"field\":{number},")));
    line.repeat(3 * LARGEST_VALUE / line.len()).into()
});

#[derive(Clone, Copy, Debug)]
enum Sizes {
    /// Equal records make equal batches, which a broker cannot tell apart if they have the same
    /// sequence number.
    Equal(usize),
    UpTo(usize),
}

#[derive(Clone, Copy, Debug)]
enum Placement {
    Keyed { keys: u64 },
    Keyless,
    Explicit,
}

/// A record in the log, as a `read_committed` consumer sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Logged {
    pub(super) id: OutputId,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

#[derive(Debug)]
pub(super) struct Outputs {
    pub(super) count: usize,
    seed: u64,
    topics: usize,
    partitions: i32,
    placement: Placement,
    is_compressible: bool,
    sizes: Sizes,
    /// The topics' `max.message.bytes`.
    topic_limit: usize,
    /// The largest batch that neither the client nor the broker may reject.
    safe_batch_bytes: usize,
    oversized: Rate,
    invalid: Rate,
}

impl Outputs {
    /// Draws the records, and creates their topics.
    pub(super) fn create(world: &World) -> Self {
        let (scale, settings) = (world.scale, &world.settings);
        // Compression is the most expensive work per byte.
        let bytes = match settings.compresses() {
            true => scale.bytes.min(8 << 20),
            false => scale.bytes,
        };
        let topic_limit = match one_in(4) {
            true => draw::size(scale.bytes / 300..=scale.bytes / 4).min(DEFAULT_TOPIC_LIMIT),
            false => DEFAULT_TOPIC_LIMIT,
        };
        let limit = topic_limit.min(settings.request_bytes());
        // A codec makes random bytes a little longer.
        let safe_in_topic = match settings.compresses() {
            true => topic_limit - topic_limit / 50 - 64,
            false => topic_limit,
        };
        // A partition may use only a part of the memory.
        let safe_batch_bytes = safe_in_topic
            .min(settings.request_bytes() - ESTIMATE_MARGIN)
            .min(settings.memory_bytes() / 4);
        let largest = (safe_batch_bytes - HEADER_BYTES - RECORD_OVERHEAD).min(bytes / 10);
        let count = scale.draw_records();
        let largest = largest.min(4 * bytes / count);
        // Only the larger sizes fill several batches, so they get half of the runs.
        let typical = draw::size(one_of([1, largest.div_ceil(8)])..=largest);
        let mut outputs = Self {
            count,
            seed: fastrand::u64(..),
            topics: draw::size(1..=3),
            partitions: draw::size(1..=scale.partitions) as i32,
            placement: one_of([
                Placement::Keyed {
                    keys: draw::size(1..=count) as u64,
                },
                Placement::Keyless,
                Placement::Explicit,
            ]),
            is_compressible: one_in(2),
            sizes: one_of([Sizes::Equal(typical), Sizes::UpTo(typical)]),
            topic_limit,
            safe_batch_bytes,
            oversized: Rate::in_one_run_of(4, 5..=count.max(5)),
            invalid: Rate::in_one_run_of(8, 5..=count.max(5)),
        };
        if one_in(4) {
            let limit = one_of([settings.batch_bytes(), limit]).min(LARGEST_VALUE);
            outputs.fill_exactly(limit, bytes);
        }
        // If a request outlasts its timeout on the link, no client learns that it is too large.
        let bytes_per_second = world.cluster.bytes_per_second.unwrap_or(usize::MAX);
        let largest_oversized = topic_limit + topic_limit / 10;
        let transfer_seconds = largest_oversized as f64 / bytes_per_second as f64;
        if transfer_seconds >= settings.request_timeout().as_secs_f64() {
            outputs.oversized = Rate::Never;
        }
        // An oversized record is as expensive as its size, so a run has only as many as its bytes
        // permit.
        if let Rate::OneIn(interval) = &mut outputs.oversized {
            *interval = (*interval).max(outputs.count * topic_limit / (4 * bytes));
        }
        for topic in 0..outputs.topics {
            world.create_topic(&topic_name(topic), outputs.partitions, topic_limit);
        }
        world.note(format_args!("{outputs:?}"));
        outputs
    }

    /// Like [`create`](Self::create), for any number of valid records of one size in one topic.
    pub(super) fn create_equal(
        world: &World,
        value_bytes: usize,
        partitions: usize,
        is_keyless: bool,
    ) -> Self {
        let outputs = Self {
            count: usize::MAX,
            seed: fastrand::u64(..),
            topics: 1,
            partitions: partitions as i32,
            placement: match is_keyless {
                true => Placement::Keyless,
                false => Placement::Keyed {
                    keys: draw::size(1..=1_000_000) as u64,
                },
            },
            is_compressible: one_in(2),
            sizes: Sizes::Equal(value_bytes),
            topic_limit: DEFAULT_TOPIC_LIMIT,
            safe_batch_bytes: DEFAULT_TOPIC_LIMIT,
            oversized: Rate::Never,
            invalid: Rate::Never,
        };
        world.create_topic(&topic_name(0), outputs.partitions, outputs.topic_limit);
        world.note(format_args!("{outputs:?}"));
        outputs
    }

    /// Makes all records so large that a few of them fill a batch to `limit`, to one byte more, or
    /// to a little less.
    fn fill_exactly(&mut self, limit: usize, total_bytes: usize) {
        let per_batch = draw::size(1..=(limit / 100).clamp(1, 60));
        let batch = match one_in(4) {
            true => limit + fastrand::usize(..=1),
            false => limit - fastrand::usize(1..=ESTIMATE_MARGIN),
        };
        let each = (batch - HEADER_BYTES) / per_batch;
        let fits = |value: &usize| self.record_bytes(*value) <= each;
        let value = (0..each).rev().find(fits).unwrap_or(0);
        self.sizes = Sizes::Equal(value);
        self.count = self.count.min(total_bytes.max(3 * limit) / each).max(2);
        // The records fill no batch if they are spread over many partitions.
        self.topics = 1;
        self.partitions = self.partitions.min(one_of([1, 1, 2]));
    }

    /// The encoded size of one of a batch's first 64 records.
    fn record_bytes(&self, value: usize) -> usize {
        let with_length = |bytes: usize| bytes + (2 * bytes).max(1).ilog2() as usize / 7 + 1;
        let key = match self.placement {
            Placement::Keyed { .. } => size_of::<u64>(),
            Placement::Keyless | Placement::Explicit => 0,
        };
        // The attributes, the two deltas and the number of headers take a byte each.
        let header = with_length(ID_HEADER.len()) + with_length(size_of::<OutputId>());
        with_length(4 + with_length(key) + with_length(value) + header)
    }

    /// An empty record without an id for each partition.
    pub(super) fn probes(&self) -> impl Iterator<Item = Output> {
        (0..self.topics).flat_map(move |topic| {
            let output = Output::to(topic_name(topic)).timestamp(TIMESTAMP);
            (0..self.partitions).map(move |partition| output.clone().partition(partition))
        })
    }

    pub(super) fn get(&self, id: OutputId) -> Output {
        let mut random =
            Rng::with_seed(self.seed ^ (id as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let size = match self.sizes {
            _ if self.oversized.occurs_in(&mut random) => {
                self.topic_limit + random.usize(..self.topic_limit / 10)
            }
            Sizes::Equal(size) => size,
            Sizes::UpTo(size) => draw::size_from(&mut random, 1..=size + 1) - 1,
        };
        let source = if self.is_compressible { &TEXT } else { &NOISE };
        let start = random.usize(..source.len() - size);
        let output = Output::to(topic_name(random.usize(..self.topics)))
            .header(ID_HEADER, id.to_be_bytes().to_vec())
            .value(source.slice(start..start + size))
            .timestamp(match self.invalid.occurs_in(&mut random) {
                true => FAR_AHEAD,
                false => TIMESTAMP,
            });
        match self.placement {
            Placement::Keyed { keys } => output.key_copied(random.u64(..keys).to_be_bytes()),
            Placement::Keyless => output,
            Placement::Explicit => output.partition(random.i32(0..self.partitions)),
        }
    }

    pub(super) fn value_bytes(&self, id: OutputId) -> usize {
        self.get(id).value_bytes().map_or(0, Bytes::len)
    }

    pub(super) fn may_be_too_large(&self, id: OutputId) -> bool {
        HEADER_BYTES + self.record_bytes(self.value_bytes(id)) > self.safe_batch_bytes
    }

    pub(super) fn is_invalid(&self, id: OutputId) -> bool {
        self.get(id).explicit_timestamp() == Some(FAR_AHEAD)
    }

    pub(super) fn may_be_rejected(&self, id: OutputId) -> bool {
        self.may_be_too_large(id) || self.is_invalid(id)
    }

    /// Returns the records of each partition, without the probes. Fails if one differs from what
    /// was sent.
    pub(super) fn read_logs(&self, world: &World) -> Result<Vec<Vec<Logged>>> {
        let mut logs = Vec::new();
        for topic in (0..self.topics).map(topic_name) {
            for partition in 0..self.partitions {
                let mut log = Vec::new();
                for record in world.broker.partition_records(&topic, partition)? {
                    let Some(header) = record.headers().iter().next() else {
                        continue;
                    };
                    let logged = Logged {
                        id: id_of(header.value()),
                        partition,
                        offset: record.offset(),
                    };
                    ensure!(
                        is_copy_of(&self.get(logged.id), &topic, partition, &record),
                        "{logged:?} in {topic} is not the record that was sent"
                    );
                    log.push(logged);
                }
                logs.push(log);
            }
        }
        Ok(logs)
    }
}

fn topic_name(index: usize) -> String {
    format!("out-{index}")
}

fn is_copy_of(sent: &Output, topic: &str, partition: i32, record: &OwnedRecord) -> bool {
    sent.topic() == topic
        && sent.explicit_partition().is_none_or(|own| own == partition)
        && sent.key_bytes().map(|key| &key[..]) == record.key().map(|key| &key[..])
        && sent.value_bytes().map(|value| &value[..]) == record.value().map(|value| &value[..])
}
