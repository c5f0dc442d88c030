//! What a scenario can choose, and the settings and record sizes that follow from it.

use std::time::Duration;

use actor_kit::Backoff;
use record_batch::Compression;
use record_batch::encode::HEADER_BYTES;

use super::codec;
use super::protocol::{Node, PARTITIONS};
use super::records::{MAX_RECORDS, Record, RecordSet};
use crate::{ProducerConfig, TransactionConfig};

/// `retry.backoff.ms`. It is so short that no number of retries affects a deadline or the pacing of
/// requests.
pub(super) const BACKOFF: Duration = Duration::from_micros(10);
/// `delivery.timeout.ms`.
pub(super) const DEADLINE: Duration = Duration::from_secs(120);
/// `transaction.timeout.ms` and `max.block.ms`.
pub(super) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// A limit of two or three times this size holds that many ordinary records, and no more.
const UNIT_BYTES: usize = 155;
/// `max.message.bytes`, in ordinary records.
const MESSAGE_UNITS: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Plain,
    Idempotent,
    TransactionsV1,
    TransactionsV2,
}

impl Mode {
    pub(super) const fn is_transactional(self) -> bool {
        matches!(self, Self::TransactionsV1 | Self::TransactionsV2)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    /// Its records have a deadline, and are never written twice. Its transactions take records over
    /// time.
    Application,
    /// Its outputs can be withdrawn, and may be written twice. It passes each transaction as a
    /// whole.
    Processor,
}

/// Why a broker rejects a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Defect {
    Oversized,
    Invalid,
}

/// A rule that the producer does not always keep. "Batches in doubt" in `docs/design/producer.md`
/// describes both cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    /// A valid record fails as `Unknown`, because no request can show whether its batch in doubt is
    /// in the log.
    UndecidableBatch,
    /// A part or a substitute of a batch in doubt is sent under that batch's first sequence number.
    /// The leader must still reject it.
    RenumberedPart,
}

impl Limit {
    /// How the violation of its rule begins.
    pub(super) const fn violation(self) -> &'static str {
        match self {
            Self::UndecidableBatch => "G7: the valid",
            Self::RenumberedPart => "sequences:",
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) mode: Mode,
    pub(super) caller: Caller,
    /// One character for each record: `a` and `b` are valid ones for partitions 0 and 1, `O` is an
    /// oversized one for partition 0, and `I` is an invalid one.
    pub(super) records: &'static str,
    /// Whether the brokers accept the oversized and invalid ones at first, as when a limit is
    /// lowered or a timestamp ages.
    pub(super) has_late_defects: bool,
    /// This many of them are written before the search. Only a producer that a leader knows has
    /// several batches in flight.
    pub(super) warm_records: u8,
    /// The first record of the second transaction.
    pub(super) second_transaction: Option<u8>,
    /// Whether an application's transactions commit input offsets. A processor's always do.
    pub(super) has_offsets: bool,
    /// `batch.size`, in ordinary records.
    pub(super) batch_records: usize,
    /// Whether `max.request.size` equals `batch.size`.
    pub(super) has_small_requests: bool,
    pub(super) is_compressed: bool,
    pub(super) leaders: [Node; PARTITIONS],
    /// Recent brokers name invalid records (KIP-467) and the new leader (KIP-951), and verify a
    /// transaction's partitions (KIP-890).
    pub(super) has_recent_brokers: bool,
    /// Whether other events can precede the response to a Metadata request.
    pub(super) has_slow_lookups: bool,
    pub(super) has_coordinator_faults: bool,
    /// The most failed requests and lost connections in one run.
    pub(super) faults: u8,
    /// The most deadlines, timeouts, withdrawals, aborts and early commits in one run.
    pub(super) interruptions: u8,
    /// The limits that the producer is known to reach here. One search for each must still find it,
    /// and another checks all other rules.
    pub(super) known_limits: &'static [Limit],
}

impl Scenario {
    pub(super) fn config(&self) -> ProducerConfig {
        let mut config = ProducerConfig::new(vec![codec::peer(0).address]);
        config.retry = Backoff {
            base: BACKOFF,
            max: BACKOFF,
        };
        config.metadata_max_age = Duration::from_secs(86_400);
        config.idempotence = self.mode != Mode::Plain;
        if self.mode.is_transactional() {
            config.transactions = Some(TransactionConfig::new("id".into(), TRANSACTION_TIMEOUT));
        }
        config.intake.max_block = TRANSACTION_TIMEOUT;
        config.intake.deadline = (self.caller == Caller::Application).then_some(DEADLINE);
        config.batch_size = match self.batch_records {
            // Each batch is then closed at once, and does not wait for the requests in flight.
            1 => 1,
            records => HEADER_BYTES + records * UNIT_BYTES,
        };
        if self.has_small_requests {
            config.max_request_size = config.batch_size;
        }
        if self.is_compressed {
            config.compression = Compression::Snappy;
        }
        config
    }

    pub(super) fn permits(&self, limit: Limit) -> bool {
        self.known_limits.contains(&limit)
    }

    /// Whether a record can reach its deadline.
    pub(super) fn has_deadlines(&self) -> bool {
        self.caller == Caller::Application && self.interruptions > 0
    }

    pub(super) fn partition(&self, record: Record) -> usize {
        match self.records.as_bytes()[record.index()] {
            b'b' => 1,
            _ => 0,
        }
    }

    pub(super) fn defect(&self, record: Record) -> Option<Defect> {
        match self.records.as_bytes().get(record.index()) {
            Some(b'O') => Some(Defect::Oversized),
            Some(b'I') => Some(Defect::Invalid),
            _ => None,
        }
    }

    /// The machine's `Debug` output omits the records, so each set of them has a size of its own.
    pub(super) fn value(&self, record: Record) -> Vec<u8> {
        let base = match self.defect(record) {
            Some(Defect::Oversized) => 100 + MESSAGE_UNITS * UNIT_BYTES,
            _ => 100,
        };
        vec![record.0; base + (1 << record.0)]
    }

    pub(super) fn exceeds_message_limit(&self, records: RecordSet) -> bool {
        let is_oversized = |record| self.defect(record) == Some(Defect::Oversized);
        records.len() > MESSAGE_UNITS || records.iter().any(is_oversized)
    }

    pub(super) fn may_repeat(&self, record: Record) -> bool {
        match self.mode {
            Mode::Plain => true,
            Mode::Idempotent => self.caller == Caller::Processor,
            Mode::TransactionsV1 | Mode::TransactionsV2 => record.is_offsets(),
        }
    }

    pub(super) const fn transactions(&self) -> u8 {
        match self.second_transaction {
            _ if !self.mode.is_transactional() => 0,
            None => 1,
            Some(_) => 2,
        }
    }

    pub(super) fn transaction_of(&self, record: Record) -> Option<u8> {
        match self.second_transaction {
            _ if !self.mode.is_transactional() => None,
            _ if record.is_offsets() => Some(record.0 - MAX_RECORDS),
            Some(first) if record.0 >= first => Some(1),
            _ => Some(0),
        }
    }

    pub(super) fn records_of(&self, transaction: u8) -> RecordSet {
        let all = (0..self.records.len() as u8).map(Record);
        (all.filter(|record| self.transaction_of(*record) == Some(transaction))).collect()
    }
}
