//! Completed fetches that are delivered undecoded, so that other threads can decode them.

use std::cell::RefCell;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use buffer_actor::{Memory, PartitionEof, SharedState};
use kafka_types::TopicPartition;
use record_batch::{DecodeOptions, Decoder};

use super::Polled;
use super::part::{Allowance, Part, Undecoded};
use crate::error::DecodeFailed;
use crate::records::{HeldToken, PartitionRecords, Records};

/// The result of [`poll_batches`](crate::Consumer::poll_batches): whole batches as stored by the
/// broker, not decompressed.
#[derive(Debug, Default)]
pub struct Batches {
    partitions: Vec<PartitionBatches>,
    eofs: Vec<PartitionEof>,
}

impl Batches {
    pub(super) fn push(&mut self, batches: PartitionBatches) {
        self.partitions.push(batches);
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Total bytes before decompression.
    pub fn bytes(&self) -> usize {
        self.partitions.iter().map(PartitionBatches::bytes).sum()
    }

    /// The partitions that are at their end once the batches delivered so far are decoded; see
    /// [`Records::partition_eofs`].
    pub fn partition_eofs(&self) -> &[PartitionEof] {
        &self.eofs
    }

    /// Splits the batches by partition, for parallel decoding.
    pub fn into_partitions(self) -> impl Iterator<Item = PartitionBatches> {
        self.partitions.into_iter()
    }
}

impl Polled for Batches {
    fn set_partition_eofs(&mut self, eofs: Vec<PartitionEof>) {
        self.eofs = eofs;
    }
}

/// Batches of one partition. `Send + 'static`: they can be decoded on any thread and outlive the
/// consumer.
pub struct PartitionBatches {
    part: Box<Part>,
    options: DecodeOptions,
    memory: Memory,
    failures: Failures,
    held: Option<HeldToken>,
    /// Holds back automatic commits. It is dropped only after a decoding failure has moved the
    /// position back.
    _undecoded: Undecoded,
    shared: SharedState,
}

thread_local! {
    /// Each thread keeps its decoder, because the codecs' contexts are expensive to create.
    static DECODER: RefCell<Option<Decoder>> = const { RefCell::new(None) };
}

impl PartitionBatches {
    pub(super) fn new(
        mut part: Box<Part>,
        options: DecodeOptions,
        memory: Memory,
        failures: Failures,
        held: Option<HeldToken>,
        shared: SharedState,
    ) -> Self {
        Self {
            _undecoded: part.hand_over(),
            held,
            part,
            options,
            memory,
            failures,
            shared,
        }
    }

    /// The partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        self.part.state().name()
    }

    /// Bytes before decompression.
    pub fn bytes(&self) -> usize {
        self.part.bytes_left()
    }

    /// The offset after the last batch.
    pub fn next_offset(&self) -> i64 {
        self.part.next()
    }

    /// Validates and decompresses all batches. The result counts against `buffer.memory` until
    /// dropped.
    ///
    /// # Errors
    /// A batch is corrupt; the error holds the records before it. The position returns to that
    /// batch, and polls report it until you seek.
    pub fn decode(mut self) -> Result<PartitionRecords, DecodeFailed> {
        let name = self.topic_partition().clone();
        let mut records = Records::default();
        // The caller has chosen to decode everything, so the budget does not limit it.
        let mut all = Allowance {
            records: usize::MAX,
            overdraws: usize::MAX,
            // The application already holds the whole response, so copies would free nothing.
            copies: false,
            lacked_memory: false,
            room: None,
        };
        let mark = records.mark();
        let at = self.part.bytes_read();
        DECODER.with_borrow_mut(|kept| {
            let decoder = match kept {
                Some(decoder) if decoder.options() == self.options => decoder,
                other => other.insert(Decoder::new(self.options)),
            };
            self.part
                .read(&mut records, &mut all, decoder, &self.memory);
        });
        self.part.count(actor_kit::now(), &records, mark, at);
        records.held = self.held;
        let decoded = records.into_partition(name);
        let Some(source) = self.part.error() else {
            return Ok(decoded);
        };
        // This applies to a revoked partition too, whose offset may still be committed.
        self.part.take_position_back();
        if self.part.is_valid() {
            self.failures.push(*self.part);
            self.shared.notify();
        }
        Err(DecodeFailed {
            decoded,
            source: Box::new(source),
        })
    }
}

impl fmt::Debug for PartitionBatches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartitionBatches")
            .field("partition", self.topic_partition())
            .field("bytes", &self.bytes())
            .finish_non_exhaustive()
    }
}

/// A queue that returns parts with a corrupt batch from the decoding threads to the reader.
#[derive(Clone, Default)]
pub(super) struct Failures(Arc<Mutex<Vec<Part>>>);

impl Failures {
    fn push(&self, part: Part) {
        self.lock().push(part);
    }

    pub(super) fn take(&self) -> Vec<Part> {
        std::mem::take(&mut *self.lock())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Part>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
