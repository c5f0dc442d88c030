use std::collections::{BTreeMap, HashMap, VecDeque};

use kafka_protocol::ResponseError;
use record_batch::BatchHeader;

use crate::transactions::Protocol;

/// The number of batches kept per producer to detect duplicates, which is an idempotent producer's
/// in-flight limit.
const RETAINED_BATCHES: usize = 5;

/// The state of idempotent and transactional producers in one partition (KIP-98).
#[derive(Debug, Default)]
pub(super) struct Producers {
    states: HashMap<i64, ProducerState>,
    /// The producer id of each open transaction, by first offset.
    open: BTreeMap<i64, i64>,
    /// The marker offset, by first offset, of each ended transaction whose marker may not be below
    /// the high watermark yet.
    ended: BTreeMap<i64, i64>,
}

#[derive(Debug)]
struct ProducerState {
    epoch: i16,
    recent: VecDeque<Sequences>,
    open_since: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Sequences {
    first: i32,
    last: i32,
    pub(super) base_offset: i64,
    pub(super) max_timestamp: i64,
}

/// A transaction that a marker ended.
pub(super) struct EndedTransaction {
    pub(super) first_offset: i64,
    /// The last stable offset after this marker, ignoring the high watermark.
    pub(super) last_stable_offset: i64,
}

/// The sequence number of a batch's last record. Sequence numbers wrap from 2^31 - 1 to 0.
fn last_sequence(header: &BatchHeader) -> i32 {
    let last = i64::from(header.base_sequence()) + i64::from(header.last_offset_delta());
    (last & i64::from(i32::MAX)) as i32
}

impl Producers {
    fn of(&self, header: &BatchHeader) -> Option<&ProducerState> {
        self.states.get(&header.producer_id()?)
    }

    pub(super) fn continues_transaction(&self, header: &BatchHeader) -> bool {
        self.of(header).is_some_and(|state| {
            state.open_since.is_some() && state.epoch == header.producer_epoch()
        })
    }

    pub(super) fn is_fenced(&self, header: &BatchHeader) -> bool {
        self.of(header)
            .is_some_and(|state| header.producer_epoch() < state.epoch)
    }

    /// Checks the sequence numbers of a produced batch. Returns the original if the batch is a
    /// duplicate.
    pub(super) fn check(
        &self,
        header: &BatchHeader,
        protocol: Option<Protocol>,
    ) -> Result<Option<Sequences>, ResponseError> {
        let Some(state) = self.of(header) else {
            // An unknown producer may start at any sequence number, because its records may have
            // been deleted. In transaction version 2, every transaction starts at 0.
            let starts_at_zero = header.is_transactional() && protocol == Some(Protocol::V2);
            return match starts_at_zero && header.base_sequence() != 0 {
                true => Err(ResponseError::OutOfOrderSequenceNumber),
                false => Ok(None),
            };
        };
        let (first, last) = (header.base_sequence(), last_sequence(header));
        if header.producer_epoch() == state.epoch {
            let repeated = |known: &&Sequences| known.first == first && known.last == last;
            if let Some(known) = state.recent.iter().find(repeated) {
                return Ok(Some(*known));
            }
        }
        if self.is_fenced(header) {
            return Err(ResponseError::InvalidProducerEpoch);
        }
        let expected = match state.recent.back() {
            Some(known) if header.producer_epoch() == state.epoch => {
                known.last.checked_add(1).unwrap_or(0)
            }
            _ => 0,
        };
        if first != expected {
            Err(ResponseError::OutOfOrderSequenceNumber)
        } else if state.open_since.is_some() && !header.is_transactional() {
            Err(ResponseError::InvalidTxnState)
        } else {
            Ok(None)
        }
    }

    /// Records an appended data batch.
    pub(super) fn data(&mut self, header: &BatchHeader) {
        let Some(producer) = header.producer_id() else {
            return;
        };
        let state = self.state(producer, header.producer_epoch());
        if header.base_sequence() >= 0 {
            if state.recent.len() == RETAINED_BATCHES {
                state.recent.pop_front();
            }
            state.recent.push_back(Sequences {
                first: header.base_sequence(),
                last: last_sequence(header),
                base_offset: header.base_offset(),
                max_timestamp: header.max_timestamp(),
            });
        }
        if header.is_transactional() && state.open_since.is_none() {
            state.open_since = Some(header.base_offset());
            self.open.insert(header.base_offset(), producer);
        }
    }

    /// Records the marker that ends a transaction; `None` if the producer had none open.
    pub(super) fn marker(&mut self, header: &BatchHeader) -> Option<EndedTransaction> {
        let state = self.state(header.producer_id()?, header.producer_epoch());
        let first_offset = state.open_since.take()?;
        self.open.remove(&first_offset);
        self.ended.insert(first_offset, header.last_offset());
        let next_open = self.open.keys().next().copied();
        Some(EndedTransaction {
            first_offset,
            last_stable_offset: next_open.unwrap_or(header.next_offset()),
        })
    }

    fn state(&mut self, producer: i64, epoch: i16) -> &mut ProducerState {
        let state = self.states.entry(producer).or_insert(ProducerState {
            epoch,
            recent: VecDeque::new(),
            open_since: None,
        });
        if state.epoch != epoch {
            state.epoch = epoch;
            state.recent.clear();
        }
        state
    }

    /// Forgets the producers that have no open transaction, and returns their number.
    pub(super) fn expire(&mut self) -> usize {
        let before = self.states.len();
        self.states.retain(|_, state| state.open_since.is_some());
        before - self.states.len()
    }

    /// First offset of the earliest transaction that is open, or whose marker is not below the high
    /// watermark.
    pub(super) fn first_unstable_offset(&self, high_watermark: i64) -> Option<i64> {
        let open = self.open.keys().next();
        let mut ended = self.ended.iter();
        let ended = ended.find_map(|(first, marker)| (*marker >= high_watermark).then_some(first));
        open.into_iter().chain(ended).min().copied()
    }

    /// Forgets ended transactions whose markers are below the high watermark.
    pub(super) fn settle(&mut self, high_watermark: i64) {
        self.ended.retain(|_, marker| *marker >= high_watermark);
    }

    /// Forgets ended transactions whose markers were deleted. An open transaction stays open even
    /// if its records were deleted.
    pub(super) fn start_at(&mut self, log_start: i64) {
        self.ended.retain(|_, marker| *marker >= log_start);
    }
}
