//! Stages records outside a transaction, where an acknowledgement finishes them in place of a
//! commit.
//!
//! The caller passes a record's outputs to the producer as soon as it is staged, so they are in the
//! order of the calls. The record normally releases its key then, so that a key does not wait for a
//! round trip per record.
//!
//! A record keeps its key if the producer has [doubts](Prospect) about the write. While an output
//! waits for a missing or denied topic, those of the key's later records would otherwise appear in
//! other topics. A [dead letter](super::letters) has a further condition.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! *write* is the sending of one record's outputs or dead letter, and its *ticket* identifies it in
//! the producer's results. A *chain* orders the unfinished writes of one key. A key *runs ahead* if
//! its next record starts before those are acknowledged. A record is *recalled* if its write is
//! withdrawn so that it can be given up, and *abandoned* if it is left to the partition's next
//! owner.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;
use producer_actor::{Message, Prospect, Ticket};

use super::chains::follows;
use crate::queue::{Dispatch, OrderKey};
use crate::scheduler::changes::List;
use crate::scheduler::work::Purpose;
use crate::scheduler::{RouteId, Scheduler, Work};
use crate::state::{Finish, State, Write};

/// The memory of a key's entry among the [chains](super::chains).
const CHAIN_BYTES: usize = 48;

/// A key stops running ahead when none of its records has finished for this long. The producer
/// cannot foresee a silent broker or a topic's first failure, and the next owner would repeat all
/// that the key has written meanwhile.
const STUCK_AFTER: Duration = Duration::from_secs(2);

/// The memory of a record's outputs while they are written. Each exists only in its batch, with a
/// ticket.
fn write_bytes(outputs: &[Message]) -> u32 {
    let sizes = outputs
        .iter()
        .map(|output| output.size() + size_of::<Ticket>());
    u32::try_from(CHAIN_BYTES + sizes.sum::<usize>()).unwrap_or(u32::MAX)
}

/// Identifies one write of the record with this number in the partition `id`.
pub(super) fn ticket(id: usize, number: u64, write: Write) -> Ticket {
    Ticket {
        partition: id as u32,
        sequence: number,
        write: write.recalls.into(),
    }
}

/// A record that has finished because its outputs, and those of the earlier records of its key,
/// were acknowledged.
#[doc(hidden)]
#[derive(Debug)]
pub struct Written<T> {
    pub record: T,
    pub route: RouteId,
    pub how: Finish,
}

#[doc(hidden)]
impl<T> Scheduler<T> {
    /// Whether the record must be passed to [`write`](Self::write) instead of being settled, even
    /// if it has no outputs. That is so while its key has unfinished writes, which it must not
    /// overtake. A call with several records follows none: it has their keys to itself, except for
    /// the records that an operator gives up.
    #[inline]
    pub fn follows_write(&self, work: &Work<T>) -> bool {
        let chains = &self.partitions[work.owner.partition].stage.chains;
        chains.contains(work.first.key) && work.len() == 1
    }

    /// Like [`stage`](Self::stage), without a transaction. `send` must pass the outputs to the
    /// producer with the ticket, which is also returned. There is none if the record has no
    /// outputs, or if it is abandoned because its partition was revoked or cancelled, or an earlier
    /// record of its key was abandoned.
    pub fn write(
        &mut self,
        mut work: Work<T>,
        outputs: &[Message],
        how: Finish,
        now: Instant,
        send: impl FnOnce(Ticket) -> Prospect,
    ) -> Option<Ticket> {
        let id = work.owner.partition;
        let number = work.first.receipt.number;
        let recalled = self.recalled(&work);
        if recalled.is_some() && work.call.purpose == Purpose::Dismissal {
            self.pass_key_back(&mut work);
        }
        let partition = &mut self.partitions[id];
        let place = recalled.map(|write| write.place);
        let stage = &mut partition.stage;
        let route = &mut self.routes[work.call.route.0];
        // The partition may have another owner by the time these outputs would be written.
        if stage.is_cancelled
            || partition.revocations != work.owner.revocations
            || stage.chains.is_abandoned(work.first.key, place)
        {
            self.settle(work, self.abandonment(), now);
            return None;
        }
        if !outputs.is_empty() {
            // A dead letter does not make this a route with outputs.
            route.has_outputs |= how == Finish::Succeeded;
            stage.write_time.began(number, now);
        }
        // A batch could not wait for the earlier records of each of its keys. There a key stays
        // held until its chain has finished, even if an operator gives the chain's last record up.
        let is_single = route.dispatch == Dispatch::Single;
        let must_end_chain = !is_single && recalled.is_some() && work.first.holds_key;
        let key = work.first.key;
        let link = key.map(|key| stage.chains.link(key, place, now));
        let mut write = Write {
            unacknowledged: u32::try_from(outputs.len()).unwrap_or(u32::MAX),
            bytes: write_bytes(outputs),
            place: link.map_or(0, |(place, _)| place),
            recalls: recalled.map_or(0, |earlier| earlier.recalls.wrapping_add(1)),
            how,
            is_dismissed: work.call.purpose == Purpose::Dismissal && !must_end_chain,
            holds_key: work.first.holds_key,
        };
        let sent = if outputs.is_empty() {
            None
        } else {
            Some(ticket(id, number, write))
        };
        let prospect = sent.map(send);
        let is_doubtful = prospect == Some(Prospect::Doubtful)
            || (how == Finish::DeadLettered
                && !self
                    .staging
                    .letters
                    .will_accept(work.call.route, write.bytes, now));
        // The key's next record starts now, unless this write may fail or the key's earlier writes
        // are stuck.
        let is_advancing = link.is_some_and(|(_, waited)| waited < STUCK_AFTER);
        if is_single && is_advancing && !is_doubtful {
            write.holds_key = false;
        }
        self.end_last_call(work, State::Writing(write), now);
        // Without outputs, no acknowledgement will come, so the record counts as written at once.
        if outputs.is_empty() && self.finish_written(id, key, (number, write), now) {
            self.writes_finished(id, now);
        }
        sent
    }

    /// Notes that Kafka has acknowledged one output for each of these tickets. Records finish
    /// fastest if the tickets ascend.
    pub fn acknowledged(&mut self, tickets: &[Ticket], now: Instant) {
        for same_partition in tickets.chunk_by(|one, next| one.partition == next.partition) {
            let id = same_partition[0].partition as usize;
            let mut has_finished = false;
            for &ticket in same_partition {
                // The result of a withdrawn write can still arrive.
                let Some((write, key)) = self.awaited_write(ticket) else {
                    continue;
                };
                write.unacknowledged -= 1;
                if write.unacknowledged == 0 {
                    let write = *write;
                    let stage = &mut self.partitions[id].stage;
                    stage.write_time.ended(ticket.sequence, now);
                    if write.how == Finish::DeadLettered {
                        let route = self.partitions[id].route;
                        self.staging.letters.accepted(route, write.bytes, now);
                    }
                    has_finished |= self.finish_written(id, key, (ticket.sequence, write), now);
                }
            }
            if has_finished {
                self.writes_finished(id, now);
            }
        }
    }

    /// Call it after the results of a response. The pool may have room again for partitions that
    /// were not in it.
    pub fn end_response(&mut self) {
        // The size of earlier outputs is forgotten, unless outputs still fill the memory.
        if self.budget.pool_free() > 0 {
            self.staging.largest = 0;
        }
        // These partitions could not start all their records for lack of memory.
        for id in Vec::from_iter(std::iter::from_fn(|| self.changes.pop(List::Gated))) {
            if self.partitions.contains(id) {
                self.derive(id);
            }
        }
    }

    /// Returns a record whose write has failed, as running; `None` if that write was already
    /// withdrawn. The caller gives the record up, or abandons it.
    pub fn write_failed(&mut self, ticket: Ticket, now: Instant) -> Option<(Work<T>, Finish)> {
        self.awaited_write(ticket)?;
        let (mut work, how) = self.recall(ticket.partition as usize, ticket.sequence, now)?;
        // `recall` marks the call as an operator's, whose dead letter would not wait for the
        // earlier records of its key.
        work.call.purpose = Purpose::FirstAttempt;
        Some((work, how))
    }

    /// Abandons the records of a partition that starts no further call, and withdraws their writes,
    /// including later ones.
    pub fn cancel_writes(&mut self, name: &TopicPartition, now: Instant) {
        if let Some(&id) = self.by_name.get(name) {
            self.partitions[id].stage.is_cancelled = self.partitions[id].tracker().is_some();
            self.abandon_writes(id, |_, _| true, now);
        }
    }

    #[inline]
    pub fn has_withdrawals(&self) -> bool {
        !self.staging.withdrawn.is_empty()
    }

    /// The writes that the caller must withdraw from the producer.
    pub fn take_withdrawals(&mut self) -> BTreeSet<Ticket> {
        std::mem::take(&mut self.staging.withdrawn)
    }

    /// The records that [`write`](Self::write) and [`acknowledged`](Self::acknowledged) have
    /// finished.
    pub fn take_written(&mut self) -> impl Iterator<Item = Written<T>> + use<T> {
        std::mem::take(&mut self.written).into_iter()
    }
}

impl<T> Scheduler<T> {
    /// The ticket's write and its record's key; `None` if it was withdrawn. Its partition may be
    /// gone too.
    #[inline]
    fn awaited_write(&mut self, ticket: Ticket) -> Option<(&mut Write, Option<OrderKey>)> {
        let partition = self.partitions.get_mut(ticket.partition as usize)?;
        match partition
            .assigned
            .tracker
            .as_mut()?
            .state_mut(ticket.sequence)?
        {
            (State::Writing(write), key)
                if ticket.write == u32::from(write.recalls) && write.unacknowledged > 0 =>
            {
                Some((write, key))
            }
            _ => None,
        }
    }

    /// Passes the key of a record that an operator gives up to the last other record of its chain,
    /// so that it can finish at once. This takes linear time.
    #[cold]
    fn pass_key_back(&mut self, work: &mut Work<T>) {
        let is_single = self.routes[work.call.route.0].dispatch == Dispatch::Single;
        if is_single || !work.first.holds_key || work.first.key.is_none() {
            return;
        }
        let partition = &mut self.partitions[work.owner.partition];
        // An operator's dead letter does not wait for the earlier records, and could release the
        // key before them. It therefore gets the key only if the chain has no other kind of write.
        let ranks = partition
            .stored()
            .filter_map(|record| match record.state() {
                State::Writing(write) if record.order_key() == work.first.key => {
                    Some((!write.is_dismissed, record.receipt().number))
                }
                _ => None,
            });
        let last = ranks.max().map(|(_, number)| number);
        if let Some(number) = last
            && let Some(tracker) = &mut partition.assigned.tracker
            && let Some((State::Writing(write), _)) = tracker.state_mut(number)
        {
            write.holds_key = true;
            work.first.holds_key = false;
        }
    }

    /// The write from which a running record was recalled.
    #[inline]
    fn recalled(&self, work: &Work<T>) -> Option<Write> {
        let tracker = self.partitions[work.owner.partition].tracker()?;
        match tracker.get(work.first.receipt.number)?.state() {
            State::Recalled(write) => Some(*write),
            _ => None,
        }
    }

    /// Finishes a written record if it can, and then the later ones of its key that have only
    /// waited for it. Returns whether it could.
    #[inline]
    fn finish_written(
        &mut self,
        id: usize,
        key: Option<OrderKey>,
        write: (u64, Write),
        now: Instant,
    ) -> bool {
        let finished = self.partitions[id].stage.chains.written(key, write, now);
        for &number in &finished {
            let Some((pending, how)) = self.unstage(id, number) else {
                continue;
            };
            let partition = &mut self.partitions[id];
            partition.queue.release(&pending);
            partition.finish(pending.receipt, now);
            let route = partition.route;
            // Another partition may be waiting for the overdraft.
            self.is_intake_due |= self.end_overdraft(&pending) > 0;
            let record = pending.record;
            self.written.push(Written { record, route, how });
        }
        !finished.is_empty()
    }

    /// Follows up on the memory and the keys that a partition's records have freed.
    fn writes_finished(&mut self, id: usize, now: Instant) {
        let route = self.partitions[id].route;
        self.revision += 1;
        self.refresh(id);
        self.review_full(route);
        self.grant_permits(route, now);
    }

    /// Handles a call that has ended without a result. A recalled record in its key's chain is not
    /// called again, since later ones of that key may have run. It is staged again, and the result
    /// is `None`, unless the processor has halted: then the key's later writes are abandoned with
    /// it. The caller must settle a record that is returned.
    pub(in crate::scheduler) fn abandon_recalled(
        &mut self,
        work: Work<T>,
        now: Instant,
    ) -> Option<Work<T>> {
        let id = work.owner.partition;
        let is_halted = self.is_halted();
        let Some(mut write) = self.recalled(&work) else {
            return Some(work);
        };
        let Some(key) = work.first.key else {
            return Some(work);
        };
        if !self.follows_write(&work) {
            return Some(work);
        }
        let stage = &mut self.partitions[id].stage;
        // The key's later writes have already been abandoned.
        if stage.is_cancelled || stage.chains.is_abandoned(Some(key), Some(write.place)) {
            return Some(work);
        }
        if !is_halted {
            // An operator has interrupted the record's dead letter, and is about to withdraw the
            // record. It waits for an acknowledgement that cannot come, because no ticket has this
            // number.
            write.recalls = write.recalls.wrapping_add(1);
            write.unacknowledged = 1;
            write.how = Finish::Skipped;
            write.holds_key = work.first.holds_key;
            self.end_last_call(work, State::Writing(write), now);
            return None;
        }
        let has_later_writes = stage.chains.abandon(key, write.place);
        if has_later_writes {
            let is_later =
                |other, later: Write| other == Some(key) && follows(later.place, write.place);
            self.abandon_writes(id, is_later, now);
        }
        Some(work)
    }

    /// Withdraws the partition's writes that `is_abandoned` selects, and ends their records without
    /// a result.
    fn abandon_writes(
        &mut self,
        id: usize,
        is_abandoned: impl Fn(Option<OrderKey>, Write) -> bool,
        now: Instant,
    ) {
        let records = self.partitions[id]
            .stored()
            .filter(|record| match record.state() {
                State::Writing(write) => is_abandoned(record.order_key(), *write),
                _ => false,
            });
        for number in Vec::from_iter(records.map(|record| record.receipt().number)) {
            if let Some((work, _)) = self.recall(id, number, now) {
                self.settle(work, self.abandonment(), now);
            }
        }
    }
}
