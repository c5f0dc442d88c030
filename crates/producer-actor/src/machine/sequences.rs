//! Producer ids, epochs and sequence numbers (KIP-98, KIP-360).
//!
//! A partition's sequence advances only with an acknowledgement, so a rejected batch leaves no gap.
//! Brokers also keep the epoch per partition, so an idempotent producer bumps it for one partition at a time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::NodeId;

use super::queue::Destination;
use super::refusals::Refusals;
use crate::ProducerConfig;

/// For how long an acknowledgement shows that the leader knows the producer. A leader forgets it with its records.
const PROOF_LIFETIME: Duration = Duration::from_secs(1);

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
    /// The next sequence, with the broker and the time of the latest acknowledgement if no failure has followed it.
    next: BTreeMap<Destination, (Sequence, Option<(NodeId, Instant)>)>,
    /// A batch with this sequence will not be sent again, but may be written. The next new batch needs a new epoch.
    abandoned: BTreeMap<Destination, Sequence>,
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
            abandoned: BTreeMap::new(),
        }
    }

    /// The protocol version of the running transaction.
    pub(super) const fn protocol(&self) -> Option<Protocol> {
        match self.mode {
            Mode::Transactional(Some(session)) => Some(session.protocol),
            _ => None,
        }
    }

    /// The sequence after the partition's acknowledged batches; `None` without a producer id, and after a refusal.
    pub(super) fn next(&self, to: &Destination) -> Option<Sequence> {
        let known = self.next.get(to).map(|(next, _)| *next);
        let start = |producer| Sequence { producer, first: 0 };
        match self.mode {
            Mode::Plain | Mode::Transactional(None) => None,
            Mode::Idempotent(_) if self.refusals.are_valid_for(&to.topic) => None,
            Mode::Idempotent(producer) => known.or(producer.map(start)),
            // Sequences restart in each epoch.
            Mode::Transactional(Some(Session { producer, .. })) => known
                .filter(|known| known.producer == producer)
                .or(Some(start(producer))),
        }
    }

    /// Whether several batches may be in flight to `leader`. A broker that does not know the producer accepts any sequence number,
    /// so a later batch could overtake a rejected one (KAFKA-15591).
    pub(super) fn is_proven(&self, now: Instant, to: &Destination, leader: NodeId) -> bool {
        let Some(&(next, Some((node, at)))) = self.next.get(to) else {
            return false;
        };
        node == leader
            && now < at + PROOF_LIFETIME
            && self.next(to) == Some(next)
            && !self.abandoned.contains_key(to)
    }

    /// Advances to the sequence after an acknowledged batch, if that had one.
    pub(super) fn acknowledged(
        &mut self,
        to: &Destination,
        next: Option<Sequence>,
        proof: Option<(NodeId, Instant)>,
    ) {
        if let Some(next) = next {
            self.refusals.sequence_accepted(&to.topic);
            self.next.insert(to.clone(), (next, proof));
        }
    }

    /// Notes a failed attempt for a batch with this sequence.
    pub(super) fn failed(&mut self, to: &Destination, sequence: Option<Sequence>) {
        if let Some((_, proof)) = self.next.get_mut(to) {
            *proof = None;
        }
        if sequence.is_none() {
            self.refusals.invalidate(&to.topic);
        }
    }

    /// Notes that the batch with this sequence will not be sent again.
    pub(super) fn abandon(&mut self, to: &Destination, sequence: Option<Sequence>) {
        (self.abandoned).extend(sequence.map(|sequence| (to.clone(), sequence)));
    }

    /// Starts a new epoch in the partition if a batch was abandoned there. Otherwise the broker could mistake the next batch for a
    /// duplicate of it. A transactional producer gets its epochs from the coordinator instead.
    pub(super) fn bump_abandoned(&mut self, to: &Destination) {
        let Some(Sequence { producer, .. }) = self.abandoned.remove(to) else {
            return;
        };
        let Mode::Idempotent(current) = &mut self.mode else {
            return;
        };
        if let Some(epoch) = producer.epoch.checked_add(1) {
            let producer = ProducerId { epoch, ..producer };
            self.next
                .insert(to.clone(), (Sequence { producer, first: 0 }, None));
        } else {
            self.next.remove(to);
            current.take_if(|current| current.id == producer.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn idempotent(epoch: i16) -> (Sequences, Destination, ProducerId) {
        let producer = ProducerId { id: 7, epoch };
        let sequences = Sequences {
            mode: Mode::Idempotent(Some(producer)),
            refusals: Refusals::default(),
            next: BTreeMap::new(),
            abandoned: BTreeMap::new(),
        };
        (
            sequences,
            Destination {
                topic: "out".into(),
                partition: Some(0),
            },
            producer,
        )
    }

    #[test]
    fn sequence_numbers_wrap_to_zero() {
        let (mut sequences, to, producer) = idempotent(0);
        for (records, expected) in [(1, i32::MAX), (2, 0), (5, 3)] {
            let first = i32::MAX - 1;
            sequences.acknowledged(&to, Some(Sequence { producer, first }.after(records)), None);
            assert_eq!(sequences.next(&to).unwrap().first, expected);
        }
    }

    #[test]
    fn the_last_epoch_is_followed_by_a_new_producer_id() {
        let (mut sequences, to, _) = idempotent(i16::MAX - 1);
        sequences.abandon(&to, sequences.next(&to));
        sequences.bump_abandoned(&to);
        let last = sequences.next(&to).unwrap();
        assert_eq!((last.producer.epoch, last.first), (i16::MAX, 0));
        sequences.abandon(&to, Some(last));
        sequences.bump_abandoned(&to);
        assert_eq!(
            (sequences.mode, sequences.next(&to)),
            (Mode::Idempotent(None), None)
        );
    }
}
