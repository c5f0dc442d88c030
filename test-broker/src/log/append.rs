use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use record_batch::{
    BatchError, BatchErrorKind, BatchHeader, Compression, ControlType, Decoder, FreshBuffers,
    entries, produced,
};

use super::{
    AbortedRange, AbortedTransaction, PartitionLog, RecordError, RecordRules, StoredBatch,
};
use crate::records::BatchBuilder;
use crate::transactions::Protocol;

/// The topic settings that apply to produced batches.
#[derive(Clone, Debug)]
pub(crate) struct ProduceLimits {
    /// `max.message.bytes`.
    pub(crate) max_message_bytes: usize,
    /// The broker's time in ms, if `message.timestamp.type` is LogAppendTime.
    pub(crate) log_append_time: Option<i64>,
    /// `segment.bytes`.
    pub(crate) segment_bytes: usize,
    /// The topic's `compression.type`; `None` keeps the producer's codec.
    pub(crate) compression: Option<Compression>,
    /// `None` accepts any record.
    pub(crate) records: Option<RecordRules>,
}

impl ProduceLimits {
    /// Limits only the size, and keeps the batch as it is.
    pub(crate) const fn of_size(max_message_bytes: usize) -> Self {
        Self {
            max_message_bytes,
            log_append_time: None,
            segment_bytes: usize::MAX,
            compression: None,
            records: None,
        }
    }
}

/// The result of appending a produced batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Appended {
    pub(crate) base_offset: i64,
    /// The original batch's largest timestamp, if an idempotent producer sent a duplicate.
    pub(crate) duplicate: Option<i64>,
}

/// Why a batch is not appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AppendError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("a Produce request needs exactly one record batch of magic 2 per partition")]
    NotOneBatch,
    #[error("the base offset of a produced batch is {0}, it must be 0")]
    BaseOffset(i64),
    #[error("a batch of {size} bytes, max.message.bytes is {limit}")]
    TooLarge { size: usize, limit: usize },
    #[error("a batch of {size} bytes, segment.bytes is {limit}")]
    AboveSegment { size: usize, limit: usize },
    #[error("the batch has invalid records: {}", .0.len())]
    Records(Vec<RecordError>),
    #[error("clients are not allowed to write control records")]
    Control,
    #[error("transactional records need a Produce request, or append_raw")]
    Transactional,
    #[error("a batch of an idempotent producer without a sequence number")]
    NoSequence,
    #[error("zstd needs Produce version 7 or later")]
    Zstd,
    #[error("producer {producer_id}: {error}")]
    Producer {
        producer_id: i64,
        error: ResponseError,
    },
    #[error(
        "an entry of offsets up to {last_offset} cannot be appended to a log that ends at {log_end}"
    )]
    OffsetNotIncreasing { last_offset: i64, log_end: i64 },
    #[error("truncated entry: only {present} bytes are present")]
    Truncated { present: usize },
}

impl AppendError {
    /// The error code for the Produce response.
    pub(crate) fn response_error(&self) -> ResponseError {
        match self {
            Self::Batch(error) => match error.kind() {
                BatchErrorKind::WrongCrc { .. }
                | BatchErrorKind::LengthTooSmall { .. }
                | BatchErrorKind::UnknownMagic { .. } => ResponseError::CorruptMessage,
                _ => ResponseError::InvalidRecord,
            },
            Self::TooLarge { .. } => ResponseError::MessageTooLarge,
            Self::AboveSegment { .. } => ResponseError::RecordListTooLarge,
            // One invalid timestamp determines the code, whatever is wrong with the other records.
            Self::Records(records) => (records.iter().map(|record| record.error))
                .find(|error| *error == ResponseError::InvalidTimestamp)
                .unwrap_or(ResponseError::InvalidRecord),
            Self::Transactional => ResponseError::InvalidTxnState,
            Self::Zstd => ResponseError::UnsupportedCompressionType,
            Self::Producer { error, .. } => *error,
            Self::Truncated { .. } => ResponseError::CorruptMessage,
            Self::NotOneBatch
            | Self::BaseOffset(_)
            | Self::Control
            | Self::NoSequence
            | Self::OffsetNotIncreasing { .. } => ResponseError::InvalidRecord,
        }
    }

    /// The error message for the Produce response. Of these errors, Kafka sends one only for an
    /// unknown magic byte and for invalid records.
    pub(crate) fn message(&self) -> Option<String> {
        match self {
            Self::Batch(error) if matches!(error.kind(), BatchErrorKind::UnknownMagic { .. }) => {
                Some(error.to_string())
            }
            Self::Records(_) => Some(self.to_string()),
            _ => None,
        }
    }

    /// The records that the Produce response names (KIP-467).
    pub(crate) fn records(&self) -> &[RecordError] {
        match self {
            Self::Records(records) => records,
            _ => &[],
        }
    }

    /// Whether the error response includes the log start offset, as Kafka's does for errors found
    /// late in the append.
    pub(crate) fn reports_log_start(&self) -> bool {
        match self {
            Self::NotOneBatch
            | Self::TooLarge { .. }
            | Self::AboveSegment { .. }
            | Self::Transactional
            | Self::Zstd => false,
            error => error.response_error() != ResponseError::CorruptMessage,
        }
    }
}

impl PartitionLog {
    /// Validates a produced batch, assigns its offsets and records its sequence numbers.
    pub(crate) fn append_produced(
        &mut self,
        batch: &Bytes,
        leader_epoch: i32,
        limits: &ProduceLimits,
        decoder: &mut Decoder,
    ) -> Result<Appended, AppendError> {
        self.append_verified(batch, leader_epoch, limits, None, decoder)
    }

    /// Whether the batch's producer has a transaction open in this log, in the same epoch.
    pub(crate) fn continues_transaction(&self, header: &BatchHeader) -> bool {
        self.producers.continues_transaction(header)
    }

    /// Whether this log has seen a later epoch of the batch's producer.
    pub(crate) fn is_fenced(&self, header: &BatchHeader) -> bool {
        self.producers.is_fenced(header)
    }

    /// As [`append_produced`](Self::append_produced), but accepts a transactional batch that the
    /// caller has `verified` with the coordinator.
    pub(crate) fn append_verified(
        &mut self,
        batch: &Bytes,
        leader_epoch: i32,
        limits: &ProduceLimits,
        verified: Option<Protocol>,
        decoder: &mut Decoder,
    ) -> Result<Appended, AppendError> {
        let (header, batch) = check_produced(batch, limits, decoder)?;
        if header.is_transactional() && verified.is_none() {
            return Err(AppendError::Transactional);
        }
        if let Some(producer_id) = header.producer_id() {
            let checked = self.producers.check(&header, verified);
            let repeated = checked.map_err(|error| AppendError::Producer { producer_id, error })?;
            if let Some(known) = repeated {
                return Ok(Appended {
                    base_offset: known.base_offset,
                    duplicate: Some(known.max_timestamp),
                });
            }
        }
        let base_offset = self.log_end_offset;
        let mut stored = BytesMut::from(&batch[..]);
        let time = limits.log_append_time;
        let header = produced::assign_offsets(&mut stored, base_offset, leader_epoch, time)?;
        self.push(header, stored.freeze(), None);
        Ok(Appended {
            base_offset,
            duplicate: None,
        })
    }

    /// Appends all entries or none, with their offsets and epochs unchanged. They may have any
    /// magic, be compacted, transactional or control batches, or have a wrong CRC.
    pub(crate) fn append_as_is(
        &mut self,
        bytes: &Bytes,
        decoder: &mut Decoder,
    ) -> Result<(), AppendError> {
        let mut walk = entries(bytes);
        let mut checked = Vec::new();
        let mut log_end = self.log_end_offset;
        for entry in walk.by_ref() {
            let entry = entry?;
            let header = *entry.header();
            let first = match header.magic() {
                2 => header.base_offset(),
                // A compressed v0 or v1 message carries the offset of its last record.
                _ => header.last_offset(),
            };
            if first < log_end || header.last_offset() < first {
                let last_offset = header.last_offset();
                return Err(AppendError::OffsetNotIncreasing {
                    last_offset,
                    log_end,
                });
            }
            log_end = header.next_offset();
            let control = match header.is_control() {
                true => decoder
                    .decode(bytes, &entry, &mut FreshBuffers)?
                    .control_type()?,
                false => None,
            };
            checked.push((header, bytes.slice(entry.range()), control));
        }
        if let Some(tail) = walk.tail() {
            let present = tail.present;
            return Err(AppendError::Truncated { present });
        }
        for (header, bytes, control) in checked {
            if let Some(epoch) = header.partition_leader_epoch() {
                self.epochs.assign(epoch, header.base_offset());
            }
            self.push(header, bytes, control);
        }
        Ok(())
    }

    fn push(&mut self, header: BatchHeader, bytes: Bytes, control: Option<ControlType>) {
        self.log_end_offset = header.next_offset();
        self.track(&header, control);
        let position = self.end_position;
        self.index.add(header.last_offset(), position, bytes.len());
        self.end_position += bytes.len() as u64;
        self.batches.push_back(StoredBatch {
            header,
            position,
            bytes,
        });
        self.producers.settle(self.high_watermark());
    }

    /// Updates the producer and transaction state for an appended batch.
    pub(super) fn track(&mut self, header: &BatchHeader, control: Option<ControlType>) {
        if !header.is_control() {
            self.producers.data(header);
            return;
        }
        if !matches!(control, Some(ControlType::Abort | ControlType::Commit)) {
            return;
        }
        let ended = self.producers.marker(header);
        let (Some(ended), Some(producer_id), Some(ControlType::Abort)) =
            (ended, header.producer_id(), control)
        else {
            return;
        };
        self.aborted.push(AbortedRange {
            transaction: AbortedTransaction {
                producer_id,
                first_offset: ended.first_offset,
            },
            last_offset: header.last_offset(),
            last_stable_offset: ended.last_stable_offset,
        });
    }
}

/// Runs Kafka's checks on a produced batch, in Kafka's order. A partial batch after it is ignored.
/// Returns the batch in the topic's codec.
fn check_produced(
    records: &Bytes,
    limits: &ProduceLimits,
    decoder: &mut Decoder,
) -> Result<(BatchHeader, Bytes), AppendError> {
    let mut walk = entries(records);
    let entry = walk.next().ok_or(AppendError::NotOneBatch)??;
    let header = entry.header();
    if header.magic() != 2 || walk.next().is_some() {
        return Err(AppendError::NotOneBatch);
    }
    if header.base_offset() != 0 {
        return Err(AppendError::BaseOffset(header.base_offset()));
    }
    let check_size = |size: usize| match limits.max_message_bytes {
        limit if size > limit => Err(AppendError::TooLarge { size, limit }),
        _ => Ok(()),
    };
    check_size(header.size())?;
    let mut batch = records.slice(entry.range());
    let header = produced::validate(&batch)?;
    if header.is_control() {
        return Err(AppendError::Control);
    }
    if header.producer_id().is_some() && header.base_sequence() < 0 {
        return Err(AppendError::NoSequence);
    }
    let decoded = decoder.decode(records, &entry, &mut FreshBuffers)?;
    let invalid = limits.records.as_ref().map(|rules| rules.errors(&decoded));
    if let Some(invalid) = invalid.filter(|invalid| !invalid.is_empty()) {
        return Err(AppendError::Records(invalid));
    }
    if let Some(codec) = (limits.compression).filter(|codec| Some(*codec) != header.compression()) {
        batch = BatchBuilder::copy_of(&decoded, |_| true)
            .compression(codec)
            .build();
        check_size(batch.len())?;
    }
    match (batch.len(), limits.segment_bytes) {
        (size, limit) if size > limit => Err(AppendError::AboveSegment { size, limit }),
        _ => Ok((header, batch)),
    }
}

/// Whether a produced batch is compressed with zstd (KIP-110).
pub(crate) fn is_zstd(batch: &[u8]) -> bool {
    let codec = BatchHeader::parse(batch).map(|header| header.compression());
    codec == Ok(Some(Compression::Zstd))
}

/// Whether a produced batch belongs to a transaction.
pub(crate) fn is_transactional(batch: &[u8]) -> bool {
    BatchHeader::parse(batch).is_ok_and(|header| header.is_transactional())
}
