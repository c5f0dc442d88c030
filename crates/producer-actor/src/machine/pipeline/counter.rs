//! A partition's sequence numbers.
//!
//! An epoch is *spent* in a partition once it may number no further batch there. The
//! pipeline decides when that is.

use crate::machine::identity::{Mode, ProducerId, Session};

/// A producer and one of its sequence numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sequence {
    pub(super) producer: ProducerId,
    pub(super) number: i32,
}

impl Sequence {
    const fn start(producer: ProducerId) -> Self {
        Self {
            producer,
            number: 0,
        }
    }

    /// Sequence numbers wrap from 2^31 - 1 to 0.
    pub(super) const fn after(self, records: usize) -> Self {
        Self {
            number: self.number.wrapping_add(records as i32) & i32::MAX,
            ..self
        }
    }
}

/// What a partition lacks before it can number another batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::machine) enum Lack {
    /// No broker has assigned a producer id yet, or the partition has spent the id's last epoch.
    ProducerId,
    /// No transaction is running.
    Transaction,
    /// The running transaction has spent its epoch here, so it cannot commit.
    Epoch,
}

/// The sequence number that a partition's next new batch gets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Counter {
    /// The partition has had no batch with sequence numbers.
    #[default]
    Unused,
    /// No transmission that a broker may append has had this number, or a later one.
    Next(Sequence),
    /// A batch of this epoch may be in the log, but will not be sent again. The broker would
    /// acknowledge other records with its numbers as a duplicate and drop them, so the epoch takes
    /// no further batch.
    Spent(ProducerId),
}

impl Counter {
    /// The sequence of a new batch; `None` without idempotence.
    pub(super) fn next(self, mode: Mode) -> Result<Option<Sequence>, Lack> {
        match mode {
            Mode::Plain => Ok(None),
            Mode::Idempotent(assigned) => self.next_idempotent(assigned).map(Some),
            Mode::Transactional(None) => Err(Lack::Transaction),
            Mode::Transactional(Some(Session { producer, .. })) => match self {
                Self::Next(next) if next.producer == producer => Ok(Some(next)),
                Self::Spent(spent) if spent == producer => Err(Lack::Epoch),
                // The partition has had no batch in the session's epoch.
                _ => Ok(Some(Sequence::start(producer))),
            },
        }
    }

    /// The producer raises the epoch itself after a spent one. After the last epoch, it needs
    /// another id to be `assigned`.
    fn next_idempotent(self, assigned: Option<ProducerId>) -> Result<Sequence, Lack> {
        let producer = match self {
            Self::Next(next) => return Ok(next),
            Self::Unused => assigned,
            Self::Spent(spent) => match spent.epoch.checked_add(1) {
                Some(epoch) => Some(ProducerId { epoch, ..spent }),
                None => assigned.filter(|assigned| assigned.id != spent.id),
            },
        };
        producer.map(Sequence::start).ok_or(Lack::ProducerId)
    }

    /// Ends the use of the current epoch for new batches.
    pub(super) const fn spend(&mut self) {
        if let Self::Next(next) = *self {
            *self = Self::Spent(next.producer);
        }
    }

    /// The producer id, if its last epoch is spent.
    pub(super) const fn exhausted(self) -> Option<ProducerId> {
        match self {
            Self::Spent(spent) if spent.epoch == i16::MAX => Some(spent),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Protocol;

    const fn producer(id: i64, epoch: i16) -> ProducerId {
        ProducerId { id, epoch }
    }

    #[test]
    fn sequence_numbers_wrap_to_zero() {
        let last = Sequence::start(producer(7, 0)).after(i32::MAX as usize - 1);
        assert_eq!([1, 2, 5].map(|it| last.after(it).number), [i32::MAX, 0, 3]);
    }

    #[test]
    fn the_last_epoch_is_followed_by_a_new_producer_id() {
        let next = |epoch, id| {
            Counter::Spent(producer(7, epoch)).next(Mode::Idempotent(Some(producer(id, 0))))
        };
        let start = |producer| Ok(Some(Sequence::start(producer)));
        assert_eq!(next(i16::MAX - 1, 7), start(producer(7, i16::MAX)));
        assert_eq!(next(i16::MAX, 7), Err(Lack::ProducerId));
        assert_eq!(next(i16::MAX, 8), start(producer(8, 0)));
    }

    #[test]
    fn a_transaction_gets_no_number_in_a_spent_epoch() {
        let next = |epoch| {
            Counter::Spent(producer(7, 3)).next(Mode::Transactional(Some(Session {
                producer: producer(7, epoch),
                protocol: Protocol::V1,
            })))
        };
        assert_eq!(next(3), Err(Lack::Epoch));
        assert_eq!(next(4), Ok(Some(Sequence::start(producer(7, 4)))));
    }
}
