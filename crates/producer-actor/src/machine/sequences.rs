//! Producer ids, epochs and sequence numbers (KIP-98, KIP-360).
//!
//! A partition's sequence advances only with an acknowledgement, so a rejected batch leaves no gap.
//! Brokers also keep the epoch per partition, so an idempotent producer bumps it for one partition at a time.

use std::collections::BTreeMap;

use super::queue::Route;
use super::refusals::Refusals;
use crate::ProducerConfig;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProducerId {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

/// The version of the transaction protocol. Version 2 (KIP-890) adds partitions implicitly and bumps the epoch in EndTxn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    V1,
    V2,
}

/// A transactional producer's identity. The protocol changes only with the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) producer: ProducerId,
    pub(crate) protocol: Protocol,
}

impl Session {
    pub(super) const fn with_next_epoch(mut self) -> Self {
        self.producer.epoch = self.producer.epoch.saturating_add(1);
        self
    }
}

/// A batch's producer and first sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sequence {
    pub(super) producer: ProducerId,
    pub(super) first: i32,
}

impl Sequence {
    /// Sequence numbers wrap from 2^31 - 1 to 0.
    pub(super) const fn after(self, records: usize) -> Self {
        Self {
            first: self.first.wrapping_add(records as i32) & i32::MAX,
            ..self
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Plain,
    /// With the producer id for partitions that have none yet.
    Idempotent(Option<ProducerId>),
    /// With a session while batches may be sent.
    Transactional(Option<Session>),
}

#[derive(Debug)]
pub(super) struct Sequences {
    pub(super) mode: Mode,
    pub(super) refusals: Refusals,
    next: BTreeMap<Route, Sequence>,
}

impl Sequences {
    pub(super) fn new(config: &ProducerConfig) -> Self {
        let mode = match (&config.transactions, config.idempotence) {
            (Some(_), _) => Mode::Transactional(None),
            (None, true) => Mode::Idempotent(None),
            (None, false) => Mode::Plain,
        };
        Self {
            mode,
            refusals: Refusals::default(),
            next: BTreeMap::new(),
        }
    }

    /// The sequence after the partition's acknowledged batches; `None` without a producer id, and after a refusal.
    pub(super) fn next(&self, route: &Route) -> Option<Sequence> {
        let known = self.next.get(route).copied();
        let start = |producer| Sequence { producer, first: 0 };
        match self.mode {
            Mode::Plain | Mode::Transactional(None) => None,
            Mode::Idempotent(_) if self.refusals.are_valid_for(&route.topic) => None,
            Mode::Idempotent(producer) => known.or(producer.map(start)),
            // Sequences restart in each epoch.
            Mode::Transactional(Some(Session { producer, .. })) => known
                .filter(|known| known.producer == producer)
                .or(Some(start(producer))),
        }
    }

    /// Whether the topic is written without idempotence, by choice or after a refusal.
    pub(super) fn is_plain(&self, topic: &str) -> bool {
        self.mode == Mode::Plain || self.refusals.concern(topic)
    }

    /// Advances past an acknowledged batch.
    pub(super) fn acknowledged(&mut self, route: &Route, batch: Sequence, records: usize) {
        self.refusals.sequence_accepted(&route.topic);
        self.next.insert(route.clone(), batch.after(records));
    }

    /// Starts a new epoch in the partition of a batch that will not be sent again. Otherwise the broker could mistake the next
    /// batch for a duplicate of it. A transactional producer gets its epochs from the coordinator instead.
    pub(super) fn bump_epoch(&mut self, route: &Route, Sequence { producer, .. }: Sequence) {
        let Mode::Idempotent(current) = &mut self.mode else {
            return;
        };
        if let Some(epoch) = producer.epoch.checked_add(1) {
            let producer = ProducerId { epoch, ..producer };
            self.next
                .insert(route.clone(), Sequence { producer, first: 0 });
        } else {
            self.next.remove(route);
            current.take_if(|current| current.id == producer.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn idempotent(epoch: i16) -> (Sequences, Route, ProducerId) {
        let producer = ProducerId { id: 7, epoch };
        let sequences = Sequences {
            mode: Mode::Idempotent(Some(producer)),
            refusals: Refusals::default(),
            next: BTreeMap::new(),
        };
        (
            sequences,
            Route {
                topic: "out".into(),
                partition: Some(0),
            },
            producer,
        )
    }

    #[test]
    fn sequence_numbers_wrap_to_zero() {
        let (mut sequences, route, producer) = idempotent(0);
        for (records, expected) in [(1, i32::MAX), (2, 0), (5, 3)] {
            sequences.acknowledged(
                &route,
                Sequence {
                    producer,
                    first: i32::MAX - 1,
                },
                records,
            );
            assert_eq!(sequences.next(&route).unwrap().first, expected);
        }
    }

    #[test]
    fn the_last_epoch_is_followed_by_a_new_producer_id() {
        let (mut sequences, route, _) = idempotent(i16::MAX - 1);
        sequences.bump_epoch(&route, sequences.next(&route).unwrap());
        let last = sequences.next(&route).unwrap();
        assert_eq!((last.producer.epoch, last.first), (i16::MAX, 0));
        sequences.bump_epoch(&route, last);
        assert_eq!(
            (sequences.mode, sequences.next(&route)),
            (Mode::Idempotent(None), None)
        );
    }
}
