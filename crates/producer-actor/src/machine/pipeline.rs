//! A partition's transmitted batches, and their sequence numbers.
//!
//! A broker recognizes a duplicate by its first and last sequence number alone. If other records
//! ever had the numbers of a batch in its log, it would acknowledge them and drop them. Only this
//! module assigns numbers, and it keeps three rules:
//!
//! 1. The counter advances at a batch's first transmission, as in Java.
//! 2. It moves back only over batches that the broker has rejected before their append, in every
//!    transmission.
//! 3. If any other batch leaves the pipeline without an acknowledgement, the epoch is *spent*: it
//!    numbers no further batch.
//!
//! A batch is *in doubt* if the broker may have appended it without the producer knowing, as after
//! a lost response.
//!
//! [`search`] and [`withdrawn`] describe the two cases in which a batch is sent under the first
//! number of another.
//!
//! An *output* is a record that a processor writes for one of its input records. The processor
//! *withdraws* an output that must no longer be written, for example because its input partition
//! was revoked.
//!
//! # Rounds
//!
//! Several batches can be in flight, all to one broker. Once one has failed, no further one is
//! sent, and the *round* ends when all have their responses. The batches that are known not to be
//! in the log then leave the pipeline, so between rounds it has only batches in doubt. Those are
//! sent again one at a time.

mod counter;
mod search;
mod withdrawn;

use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_types::NodeId;
use record_batch::encode::BatchFields;
use smallvec::SmallVec;
use uuid::Uuid;

pub(super) use self::counter::Lack;
use self::counter::{Counter, Sequence};
use self::search::Search;
use self::withdrawn::Substitutes;
use super::Rejection;
use super::batch::{Batch, BatchId};
use super::identity::{Epochs, Mode, ProducerId};
use crate::Outcome;

/// For how long an acknowledgement shows that the leader knows the producer. A leader forgets it
/// with its records.
const PROOF_LIFETIME: Duration = Duration::from_secs(1);

/// What the responses have shown about a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// No attempt that has ended is in the log, or can still reach it.
    NotAppended,
    /// No attempt of this batch is in the log, but a later batch is. Only a broker that has lost
    /// the producer's state permits that.
    Overtaken,
    /// An attempt may have reached the log, or may still reach it.
    InDoubt,
    /// The batch is a part of a larger one that is in doubt. No attempt of the part itself is in
    /// the log.
    PartInDoubt,
}

/// A batch's attempt in the current round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Attempt {
    /// The batch has not been sent in this round.
    Due,
    InFlight,
    /// The attempt has ended without an acknowledgement, and the round has not ended yet.
    Failed,
}

/// A batch in the pipeline.
#[derive(Debug)]
pub(super) struct Sent {
    batch: Batch,
    /// The sequence number of the batch's first record; `None` without idempotence.
    sequence: Option<Sequence>,
    /// The id that the topic had at the batch's first transmission.
    topic_id: Option<Uuid>,
    fate: Fate,
    attempt: Attempt,
    /// How often a broker has closed the connection at a request that had only this batch, and was
    /// its largest. Only the closes since the batch's latest response count.
    closes: u32,
}

impl Sent {
    pub(super) const fn batch(&self) -> &Batch {
        &self.batch
    }

    /// The producer id and epoch in the batch's header.
    pub(super) fn producer(&self) -> Option<ProducerId> {
        Some(self.sequence?.producer)
    }

    pub(super) const fn is_overtaken(&self) -> bool {
        matches!(self.fate, Fate::Overtaken)
    }

    /// The outcome of the batch's records, if they fail now.
    const fn outcome(&self) -> Outcome {
        match (self.fate, self.attempt) {
            (Fate::InDoubt | Fate::PartInDoubt, _) | (_, Attempt::InFlight) => Outcome::Unknown,
            (Fate::NotAppended | Fate::Overtaken, _) => Outcome::NotWritten,
        }
    }

    /// The sequence number after the batch's last record.
    fn end(&self) -> Option<Sequence> {
        Some(self.sequence?.after(self.batch.len()))
    }

    fn transmit(&mut self) -> Transmission {
        self.attempt = Attempt::InFlight;
        Transmission::new(&mut self.batch, self.sequence)
    }
}

/// What a request needs of a batch.
pub(super) struct Transmission {
    pub(super) batch: BatchId,
    pub(super) fields: BatchFields,
    pub(super) records: Vec<Bytes>,
}

impl Transmission {
    fn new(batch: &mut Batch, sequence: Option<Sequence>) -> Self {
        let (mut fields, records) = batch.share();
        if let Some(Sequence { producer, number }) = sequence {
            fields.producer = (producer.id, producer.epoch, number);
        }
        Self {
            batch: batch.id(),
            fields,
            records,
        }
    }
}

/// What a pipeline keeps while its partition has no batch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Numbering {
    counter: Counter,
    /// The broker and the time of the latest acknowledgement in the counter's epoch, unless a
    /// failure or an attempt at another broker has followed it. That shows that the broker knows
    /// the producer, and so checks the order of its batches.
    proof: Option<(NodeId, Instant)>,
}

#[derive(Debug)]
pub(super) struct Pipeline {
    /// The batches in flight or in doubt, in the order of their sequence numbers. Those whose
    /// attempt is due come last. Most partitions never have a second.
    sent: SmallVec<[Sent; 1]>,
    /// The bytes that the batches in `sent` take.
    memory: usize,
    /// Who starts a new epoch: the producer itself, or the transaction coordinator.
    epochs: Epochs,
    numbering: Numbering,
    /// The first failure of the current round, which is that of the first batch.
    failure: Option<Box<Rejection>>,
    /// Set while the producer finds out whether a batch in doubt is in the log, after it had to
    /// divide that batch.
    search: Option<Box<Search>>,
    /// The copies that are sent in place of the first batch, because some of its outputs were
    /// withdrawn.
    substitutes: Option<Box<Substitutes>>,
}

impl Pipeline {
    /// Creates an empty pipeline, which continues the `numbering` of the partition's previous one.
    pub(super) const fn new(epochs: Epochs, numbering: Numbering) -> Self {
        Self {
            sent: SmallVec::new_const(),
            memory: 0,
            epochs,
            numbering,
            failure: None,
            search: None,
            substitutes: None,
        }
    }

    /// What the next pipeline of the partition continues with, once this one is empty.
    pub(super) const fn numbering(&self) -> Numbering {
        self.numbering
    }

    pub(super) fn forget_numbering(&mut self) {
        self.numbering = Numbering::default();
    }

    /// Whether the batches have sequence numbers from before
    /// [`forget_numbering`](Self::forget_numbering).
    pub(super) fn has_forgotten_numbers(&self) -> bool {
        let is_numbered = self.first().is_some_and(|first| first.sequence.is_some());
        is_numbered && self.numbering.counter == Counter::Unused
    }

    pub(super) fn memory(&self) -> usize {
        self.memory + self.substitutes.as_deref().map_or(0, Substitutes::memory)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    pub(super) fn first(&self) -> Option<&Sent> {
        self.sent.first()
    }

    pub(super) fn get(&self, id: BatchId) -> Option<&Sent> {
        self.sent.iter().find(|sent| sent.batch.id() == id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Sent> {
        self.sent.iter()
    }

    /// Whether a round is under way.
    pub(super) fn is_in_flight(&self) -> bool {
        self.first()
            .is_some_and(|first| first.attempt != Attempt::Due)
    }

    /// Whether the current round has a failure.
    pub(super) const fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// The batch that is sent next as a retry: the first whose attempt is due, or its substitute.
    pub(super) fn next_retry(&self) -> Option<&Batch> {
        let last = self.sent.last()?;
        if last.attempt != Attempt::Due {
            return None;
        }
        if let Some(substitute) = self.substitute() {
            return Some(substitute);
        }
        let first_due = self.sent.iter().find(|sent| sent.attempt == Attempt::Due)?;
        Some(&first_due.batch)
    }

    /// What is missing before a new batch can get sequence numbers, if anything.
    pub(super) fn lack(&self, mode: Mode) -> Option<Lack> {
        self.numbering.counter.next(mode).err()
    }

    /// The producer id, if this partition has used up its epochs.
    pub(super) const fn exhausted_producer(&self) -> Option<ProducerId> {
        self.numbering.counter.exhausted()
    }

    /// Whether a new batch may follow those in flight to `leader`. A broker that does not know the
    /// producer accepts any sequence number, so a later batch could overtake a rejected one
    /// (KAFKA-15591).
    pub(super) fn accepts_more(&self, now: Instant, mode: Mode, leader: NodeId) -> bool {
        let Numbering { counter, proof } = self.numbering;
        let Some(last) = self.sent.last() else {
            return false;
        };
        let Some(end) = last.end() else {
            // Without sequence numbers, the broker cannot keep the order of two batches.
            return false;
        };
        // A batch can follow only one that may still succeed, and only with the next number in the
        // same epoch.
        if last.attempt != Attempt::InFlight || counter.next(mode) != Ok(Some(end)) {
            return false;
        }
        proof.is_some_and(|(node, at)| node == leader && now < at + PROOF_LIFETIME)
    }

    /// Notes that the next attempt goes to `node`.
    ///
    /// No batch may follow it to a former leader, even if the leadership returns there. The two
    /// responses could arrive in either order, and a round relies on their order.
    pub(super) fn direct_to(&mut self, node: NodeId) {
        self.numbering.proof.take_if(|(former, _)| *former != node);
    }

    /// Numbers a new batch, and begins its first attempt.
    ///
    /// # Panics
    /// If the batch could not get numbers of its own. The producer then stops with an error, which
    /// is better than a silent loss.
    pub(super) fn transmit(
        &mut self,
        batch: Batch,
        mode: Mode,
        topic_id: Option<Uuid>,
    ) -> Transmission {
        let Numbering { counter, proof } = &mut self.numbering;
        let sequence = counter.next(mode).expect("the partition has an epoch");
        let follows = |last: &Sent| last.attempt == Attempt::InFlight && last.end() == sequence;
        assert!(
            self.sent.last().is_none_or(follows),
            "a new batch must directly follow those in flight"
        );
        if let Some(sequence) = sequence {
            // The batch starts an epoch, of which the broker has acknowledged nothing yet.
            if *counter != Counter::Next(sequence) {
                *proof = None;
            }
            *counter = Counter::Next(sequence.after(batch.len()));
        }
        self.memory += batch.memory();
        let mut sent = Sent {
            batch,
            sequence,
            topic_id,
            fate: Fate::NotAppended,
            attempt: Attempt::Due,
            closes: 0,
        };
        let transmission = sent.transmit();
        self.sent.push(sent);
        transmission
    }

    /// Begins a round with the first batch in doubt, if there is one.
    pub(super) fn retransmit(&mut self) -> Option<Transmission> {
        if self.first()?.attempt != Attempt::Due {
            return None;
        }
        if let Some(substitute) = self.transmit_substitute() {
            return Some(substitute);
        }
        Some(self.sent[0].transmit())
    }

    /// Removes a batch that `node` has acknowledged, and returns it.
    pub(super) fn acknowledged(
        &mut self,
        id: BatchId,
        node: NodeId,
        now: Instant,
    ) -> Option<Batch> {
        if self.is_substitute(id) {
            return self.substitute_acknowledged();
        }
        let index = self.sent.iter().position(|it| it.batch.id() == id)?;
        let written = self.sent.remove(index);
        self.memory -= written.batch.memory();
        // Responses are applied in order, so the attempts of any earlier batches have failed.
        for earlier in &mut self.sent[..index] {
            if earlier.fate == Fate::NotAppended {
                earlier.fate = Fate::Overtaken;
            }
        }
        // No failure precedes this acknowledgement. It also decides what a substitute or a search
        // was sent to find out.
        if index == 0 {
            self.numbering.proof = if written.sequence.is_some() {
                Some((node, now))
            } else {
                None
            };
            self.substitutes = None;
            self.end_search(&written);
        }
        Some(written.batch)
    }

    /// Notes that the broker has closed the connection, possibly because of this batch's size.
    /// Returns how often that has happened.
    pub(super) fn count_close(&mut self, id: BatchId) -> Option<u32> {
        let index = self.index_of_attempt(id)?;
        self.sent[index].closes += 1;
        Some(self.sent[index].closes)
    }

    /// The index in `sent` of the batch that was transmitted as `id`. A substitute's attempt counts
    /// as that of the first batch.
    fn index_of_attempt(&self, id: BatchId) -> Option<usize> {
        if self.is_substitute(id) {
            Some(0)
        } else {
            self.sent.iter().position(|it| it.batch.id() == id)
        }
    }

    /// Ends a batch's attempt without an acknowledgement.
    pub(super) fn failed(&mut self, id: BatchId, rejection: Box<Rejection>) {
        let Some(index) = self.index_of_attempt(id) else {
            return;
        };
        let sent = &mut self.sent[index];
        sent.attempt = Attempt::Failed;
        // After a timeout or a lost leadership, the batch may be in the log although the attempt
        // has failed.
        if !rejection.error.precedes_append() {
            sent.fate = Fate::InDoubt;
        }
        // A broker has read the whole batch, so its size has not caused any earlier close.
        if rejection.error.code().is_some() {
            sent.closes = 0;
        }
        self.numbering.proof = None;
        // Only the first batch can be the probe of a search, which tests whether the broker has the
        // batch before it.
        if index == 0 {
            self.end_probe(&rejection.error);
        }
        self.failure.get_or_insert(rejection);
    }

    /// Ends a round that has a failure, once all its batches have their responses. Returns that
    /// failure.
    pub(super) fn end_round(&mut self) -> Option<Box<Rejection>> {
        if !self.has_failed()
            || self
                .sent
                .iter()
                .any(|sent| sent.attempt == Attempt::InFlight)
        {
            return None;
        }
        for sent in &mut self.sent {
            sent.attempt = Attempt::Due;
        }
        self.failure.take()
    }

    /// Between rounds, removes the batches that are known not to be in the log. The gap that a
    /// rejected batch leaves in the sequence has kept all later ones out too.
    #[must_use]
    pub(super) fn release_unwritten(&mut self) -> Vec<Batch> {
        if self.is_in_flight() {
            return Vec::new();
        }
        let is_rejected = |sent: &Sent| sent.fate == Fate::NotAppended;
        let kept = match self.epochs {
            // Everything from the first rejected batch on leaves. If one of them is in doubt,
            // `release_after` spends the epoch, and the broker then rejects its late copy.
            Epochs::Producer => self.sent.iter().take_while(|it| !is_rejected(it)).count(),
            // A transaction keeps every batch up to the last one in doubt. A late copy of that
            // batch could follow the retry of a rejected one, and the transaction can start no new
            // epoch to prevent that.
            Epochs::Coordinator => {
                let last_in_doubt = self.sent.iter().rposition(|it| !is_rejected(it));
                last_in_doubt.map_or(0, |index| index + 1)
            }
        };
        // A rejected batch that stays keeps its numbers like those in doubt.
        for sent in self.sent[..kept].iter_mut().filter(|it| is_rejected(it)) {
            sent.fate = Fate::InDoubt;
        }
        self.release_after(kept)
    }

    /// Between rounds, removes all batches. Their records may be in the log.
    #[must_use]
    pub(super) fn release_all(&mut self) -> Vec<Batch> {
        self.release_after(0)
    }

    /// Between rounds, removes the batches that were sent to an earlier topic of this name, and all
    /// that follow them.
    #[must_use]
    pub(super) fn release_unless_sent_to(&mut self, topic_id: Uuid) -> Vec<Batch> {
        let current = self
            .sent
            .iter()
            .take_while(|it| it.topic_id == Some(topic_id));
        self.release_after(current.count())
    }

    /// Between rounds, removes all batches but the first `kept`, and returns them in order. Their
    /// sequence numbers are either given back to the counter or never used again, by rules 2 and 3
    /// of this module.
    fn release_after(&mut self, kept: usize) -> Vec<Batch> {
        // The broker may still append a batch in flight, so nothing is known about its numbers.
        assert!(!self.is_in_flight(), "a batch in flight keeps its numbers");
        if kept == 0 {
            self.substitutes = None;
            if self.search.is_some() {
                // The search has not found out whether the divided batch is in the log. The broker
                // would take other records under its numbers for a duplicate, so this epoch must
                // number no further batch.
                self.search = None;
                self.numbering.counter.spend();
            }
        }
        let mut batches = Vec::new();
        // The last batch leaves first, because the counter can move back only over the numbers that
        // it gave out last.
        for sent in self.sent.drain(kept..).rev() {
            let counter = &mut self.numbering.counter;
            if let Some(first) = sent.sequence {
                let end = first.after(sent.batch.len());
                if sent.fate == Fate::NotAppended && *counter == Counter::Next(end) {
                    // The broker has rejected every transmission, so its log has none of these
                    // numbers and never will. The next batch must reuse them, because the broker
                    // rejects a gap as out of order.
                    *counter = Counter::Next(first);
                } else {
                    // The broker may have this batch or a later one. If other records got these
                    // numbers, it would acknowledge them as a duplicate and drop them. If the
                    // numbers were skipped and it lacks the batch, it would reject the gap. Only a
                    // new epoch is right in both cases.
                    counter.spend();
                }
            }
            self.memory -= sent.batch.memory();
            batches.push(sent.batch);
        }
        batches.reverse();
        batches
    }

    /// Makes an idempotent producer's next new batch start an epoch, with which the broker forgets
    /// the partition's numbers.
    pub(super) fn renew_epoch(&mut self) {
        if self.epochs == Epochs::Producer {
            self.numbering.counter.spend();
        }
    }

    /// Lets `change` compress a batch or remove its runs. `change` also gets the outcome that the
    /// batch's records would have if they failed now.
    pub(super) fn change<R>(
        &mut self,
        id: BatchId,
        change: impl FnOnce(&mut Batch, Outcome) -> R,
    ) -> Option<R> {
        let sent = self.sent.iter_mut().find(|it| it.batch.id() == id)?;
        let outcome = sent.outcome();
        let before = sent.batch.memory();
        let result = change(&mut sent.batch, outcome);
        self.memory = self.memory - before + sent.batch.memory();
        Some(result)
    }

    /// The batches whose runs are to be removed, with the outcome of their records.
    pub(super) fn batches_mut(&mut self) -> impl Iterator<Item = (&mut Batch, Outcome)> {
        self.sent.iter_mut().map(|sent| {
            let outcome = sent.outcome();
            (&mut sent.batch, outcome)
        })
    }
}
