//! Stages records outside a transaction, where an acknowledgement finishes them in place of a commit.
//!
//! The caller passes a record's outputs to the producer as soon as it is staged, so they are in the order of the calls. The record
//! normally releases its key then, so that a key does not wait for a round trip per record.

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_types::TopicPartition;
use producer_actor::{Message, Ticket};

use super::recent_topics::{PROMPT, RecentTopics, Topics};
use super::writes::{State, Write};
use crate::queue::Claim;
use crate::scheduler::changes::List;
use crate::scheduler::work::Purpose;
use crate::scheduler::{Finish, RouteId, Scheduler, Work};

/// The memory of a write and its place in a chain, less that of the record's place in the queue, which its own size includes.
const WRITE_OVERHEAD: u64 = 192;

/// An output exists only in its batch, with a ticket in a list that may be half empty.
fn write_bytes(outputs: &[Message]) -> u64 {
    let sizes = outputs.iter().map(|it| it.size() + 2 * size_of::<Ticket>());
    WRITE_OVERHEAD + sizes.sum::<usize>() as u64
}

/// The size of a write if it is a dead letter, or else 0.
fn letter_bytes(how: Finish, bytes: u64) -> u64 {
    bytes * u64::from(how == Finish::DeadLettered)
}

fn ticket(id: usize, sequence: u64, write: u32) -> Ticket {
    let partition = id as u32;
    Ticket {
        partition,
        sequence,
        write,
    }
}

/// A record that has finished because its outputs, and those of the earlier records of its key, were acknowledged.
#[doc(hidden)]
#[derive(Debug)]
pub struct Written<T> {
    pub record: T,
    pub route: RouteId,
    pub how: Finish,
}

/// What concerns the writes of all partitions.
#[derive(Debug)]
pub(in crate::scheduler) struct Acknowledgements<T> {
    /// The records that wait for one.
    pub(in crate::scheduler) awaited: usize,
    last_write: u32,
    topics: RecentTopics,
    withdrawn: BTreeSet<Ticket>,
    written: Vec<Written<T>>,
}

impl<T> Default for Acknowledgements<T> {
    fn default() -> Self {
        Self {
            awaited: 0,
            last_write: 0,
            topics: RecentTopics::default(),
            withdrawn: BTreeSet::new(),
            written: Vec::new(),
        }
    }
}

#[doc(hidden)]
impl<T> Scheduler<T> {
    /// Whether the record must be passed to [`write`](Self::write) instead of being settled, even if it has no outputs.
    #[inline]
    pub fn follows_write(&self, work: &Work<T>) -> bool {
        let writes = &self.partitions[work.owner.partition].stage.writes;
        (writes.chain(&work.first)).is_some_and(|chain| chain.orders(work.first.sequence))
    }

    /// Like [`stage`](Self::stage), without a transaction. Returns the ticket with which the caller must pass the outputs to the
    /// producer before it starts another call. There is none if the record has no outputs, or is abandoned like an earlier one.
    pub fn write(
        &mut self,
        work: Work<T>,
        outputs: &[Message],
        how: Finish,
        now: Instant,
    ) -> Option<Ticket> {
        let (id, sequence) = (work.owner.partition, work.first.sequence);
        let (partition, route) = (
            &mut self.partitions[id],
            &mut self.routes[work.call.route.0],
        );
        let chain = partition.stage.writes.chain(&work.first);
        if chain.is_some_and(|chain| chain.is_abandoned(sequence)) {
            self.abandon(work, now);
            return None;
        }
        let (topics, bytes) = (Topics::of(outputs), write_bytes(outputs));
        route.has_outputs |= topics.is_some() && how == Finish::Succeeded;
        // A batch could not wait for the earlier records of each of its keys, so there the record keeps its key.
        let is_single = route.batch_size == 1 && route.dispatch::<T>().claim() == Claim::OnArrival;
        let (key, shared) = (
            work.first.key.filter(|_| is_single),
            &mut self.acknowledgements,
        );
        let runs_ahead = key.is_some()
            && chain.is_none_or(|chain| now < chain.since + PROMPT)
            && topics.is_none_or(|it| shared.topics.will_accept(it, letter_bytes(how, bytes), now));
        if let Some(key) = key {
            partition.stage.writes.link(key, sequence, now);
        }
        shared.last_write = shared.last_write.wrapping_add(1);
        let write = shared.last_write;
        let state = topics.map_or(State::Written, |topics| State::Writing {
            topics,
            write,
            unacknowledged: u32::try_from(outputs.len()).unwrap_or(u32::MAX),
        });
        self.begin_write(work, (state, how), bytes, runs_ahead, now);
        if topics.is_none() && self.finish_from(id, sequence, now) {
            self.writes_finished(id, now);
        }
        topics.map(|_| ticket(id, sequence, write))
    }

    /// Kafka has acknowledged one output for each of these tickets. Records finish fastest if the tickets ascend.
    pub fn acknowledged(&mut self, tickets: &[Ticket], now: Instant) {
        for own in tickets.chunk_by(|one, next| one.partition == next.partition) {
            let (id, mut has_finished) = (own[0].partition as usize, false);
            for ticket in own {
                has_finished |= self.count_acknowledgement(*ticket, now)
                    && self.finish_from(id, ticket.sequence, now);
            }
            if has_finished {
                self.writes_finished(id, now);
            }
        }
    }

    /// Call it after the results of a response. The pool may have room again for partitions that were not in it.
    pub fn end_response(&mut self) {
        if self.budget.pool_free() > 0 {
            self.staging.largest = 0;
        }
        for id in Vec::from_iter(std::iter::from_fn(|| self.changes.pop(List::Gated))) {
            if self.partitions.contains(id) {
                self.derive(id);
            }
        }
    }

    /// Returns a record whose write has failed, as running. The caller gives it up, or abandons it.
    pub fn write_failed(&mut self, ticket: Ticket, now: Instant) -> Option<(Work<T>, Finish)> {
        self.awaited_write(ticket)?;
        let (mut work, how) = self.recall_write(ticket.partition as usize, ticket.sequence, now)?;
        work.call.purpose = Purpose::FirstAttempt;
        Some((work, how))
    }

    /// Abandons the records of a partition that starts no further call, and withdraws their writes.
    pub fn cancel_writes(&mut self, name: &TopicPartition, now: Instant) {
        if let Some(&id) = self.by_name.get(name) {
            let all = self.partitions[id].stage.writes.abandon_all();
            self.abandon_writes(id, all, now);
        }
    }

    #[inline]
    pub fn has_withdrawals(&self) -> bool {
        !self.acknowledgements.withdrawn.is_empty()
    }

    /// The writes that the caller must withdraw from the producer.
    pub fn take_withdrawals(&mut self) -> BTreeSet<Ticket> {
        std::mem::take(&mut self.acknowledgements.withdrawn)
    }

    /// The records that [`write`](Self::write) and [`acknowledged`](Self::acknowledged) have finished.
    pub fn take_written(&mut self) -> Vec<Written<T>> {
        std::mem::take(&mut self.acknowledgements.written)
    }
}

impl<T> Scheduler<T> {
    fn begin_write(
        &mut self,
        work: Work<T>,
        (state, how): (State, Finish),
        bytes: u64,
        releases_key: bool,
        now: Instant,
    ) {
        let is_dismissed = work.call.purpose == Purpose::Dismissal;
        self.acknowledgements.awaited += 1;
        self.end_last_call(work, how, bytes, now, |partition, mut job| {
            if releases_key {
                partition.queue.release(&job);
                job.holds_key = false;
            }
            let began = now;
            partition.stage.writes.insert(Write {
                job,
                state,
                how,
                is_dismissed,
                bytes,
                began,
            });
        });
    }

    /// `None` if the ticket's write was withdrawn. Its partition may be gone too.
    fn awaited_write(&mut self, ticket: Ticket) -> Option<&mut Write<T>> {
        let partition = self.partitions.get_mut(ticket.partition as usize)?;
        let found = partition.stage.writes.get_mut(ticket.sequence)?;
        matches!(found.state, State::Writing { write, .. } if write == ticket.write)
            .then_some(found)
    }

    /// Returns whether the output was its record's last.
    fn count_acknowledgement(&mut self, ticket: Ticket, now: Instant) -> bool {
        let Some(Write {
            state, how, bytes, ..
        }) = self.awaited_write(ticket)
        else {
            return false;
        };
        match state {
            State::Writing {
                unacknowledged: left @ 2..,
                ..
            } => *left -= 1,
            &mut State::Writing { topics, .. } => {
                *state = State::Written;
                let letter = letter_bytes(*how, *bytes);
                self.acknowledgements
                    .topics
                    .acknowledged(topics, letter, now);
                return true;
            }
            State::Written | State::Interrupted => {}
        }
        false
    }

    /// Finishes a written record if it can, and then the later ones of its key that have only waited for it. Returns whether it could.
    fn finish_from(&mut self, id: usize, sequence: u64, now: Instant) -> bool {
        let (mut next, awaited) = (Some(sequence), self.acknowledgements.awaited);
        while let partition = &mut self.partitions[id]
            && let Some((Write { job, how, .. }, later)) =
                next.and_then(|sequence| partition.stage.writes.finish(sequence))
        {
            partition.queue.release(&job);
            partition.finish(job.receipt, now);
            partition.unstage(&mut self.budget, &job, true);
            let route = partition.route;
            // Another partition may be waiting for the overdraft.
            self.is_intake_due |= self.end_overdraft(&job) > 0;
            let record = job.record;
            self.acknowledgements
                .written
                .push(Written { record, route, how });
            self.end_write();
            next = later;
        }
        self.acknowledgements.awaited < awaited
    }

    /// A processor that writes only a rare dead letter must not expect outputs from then on.
    const fn end_write(&mut self) {
        self.acknowledgements.awaited -= 1;
        if self.acknowledgements.awaited == 0 {
            self.staging.largest = 0;
        }
    }

    /// Follows up on the memory and the keys that a partition's records have freed.
    fn writes_finished(&mut self, id: usize, now: Instant) {
        let route = self.partitions[id].route;
        self.revision += 1;
        self.refresh(id);
        self.routes[route.0].dispatch().settled(self, route);
        self.grant_permits(route, now);
    }

    /// Withdraws a record's write, and returns the record as running.
    fn recall_write(
        &mut self,
        id: usize,
        sequence: u64,
        now: Instant,
    ) -> Option<(Work<T>, Finish)> {
        let found = self.partitions[id].stage.writes.recall(sequence)?;
        if let State::Writing { write, .. } = found.state {
            self.acknowledgements
                .withdrawn
                .insert(ticket(id, sequence, write));
        }
        self.end_write();
        Some((self.resume(id, found.job, found.bytes, now), found.how))
    }

    /// Like [`recall_write`](Self::recall_write), for an operator. This takes linear time.
    pub(in crate::scheduler) fn recall_write_at(
        &mut self,
        id: usize,
        offset: i64,
        now: Instant,
    ) -> Option<(Work<T>, Finish)> {
        let partition = &self.partitions[id];
        let sequence = (partition.stage.writes.iter().map(|write| &write.job))
            .find(|job| job.receipt.offset == offset && partition.is_unfinished(job.receipt))?
            .sequence;
        self.recall_write(id, sequence, now)
    }

    /// Handles a recalled record that has got no result, and returns any other. The record is not called again, since later ones of
    /// its key may have run.
    pub(in crate::scheduler) fn abandon_recalled(
        &mut self,
        work: Work<T>,
        now: Instant,
    ) -> Option<Work<T>> {
        let (id, sequence) = (work.owner.partition, work.first.sequence);
        let chain = self.partitions[id].stage.writes.chain(&work.first);
        match chain.filter(|chain| chain.contains(sequence)) {
            Some(chain) if !chain.is_abandoned(sequence) && !self.is_halted() => {
                let state = (State::Interrupted, Finish::Skipped);
                self.begin_write(work, state, 0, false, now);
                return None;
            }
            Some(_) => {
                let later = self.partitions[id].stage.writes.abandon_from(&work.first);
                self.abandon_writes(id, later, now);
            }
            None => {}
        }
        Some(work)
    }

    fn abandon_writes(&mut self, id: usize, sequences: Vec<u64>, now: Instant) {
        for sequence in sequences {
            if let Some((work, _)) = self.recall_write(id, sequence, now) {
                self.settle(work, self.abandonment(), now);
            }
        }
    }

    /// The tickets of all writes that are not acknowledged.
    #[cfg(test)]
    pub(crate) fn tickets(&self) -> Vec<Ticket> {
        let tickets = self.partitions.iter().flat_map(|(id, partition)| {
            partition
                .stage
                .writes
                .iter()
                .filter_map(move |it| match it.state {
                    State::Writing { write, .. } => Some(ticket(id, it.job.sequence, write)),
                    State::Written | State::Interrupted => None,
                })
        });
        tickets.collect()
    }
}
