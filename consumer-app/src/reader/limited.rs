//! Polls for a caller that takes records by partition and by bytes.
//!
//! Records that the caller has no room for stay leased. Unlike a pause, that keeps the partition in
//! its fetch session, and unlike a seek, it discards nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::PartitionState;
use kafka_types::TopicPartition;
use processor_machine::Quota;
use record_batch::Record;

use super::part::{Allowance, Part, Room, Step};
use super::{Leased, Polled, Reader};
use crate::error::{Error, Result};
use crate::records::Records;

/// A round is suspended after this many partitions have delivered, so that it does not block its
/// thread for long.
const DELIVERIES_PER_POLL: usize = 1_000;

/// What a [`Sink`] wants of a partition's leased records.
pub(crate) enum Demand {
    Take(Quota),
    /// Nothing in this round.
    Skip,
    /// Nothing until [`Sink::recalled`] returns the partition.
    Defer,
}

/// The result of a part's turn in a round.
pub(super) enum ReadResult {
    /// The part's state, and whether its position moved.
    Taken(Step, bool),
    Skipped,
    Deferred,
}

/// Receives the records of [`Reader::poll_into`]. In each round, every partition with leased
/// records has one turn, unless the sink has deferred it.
pub(crate) trait Sink {
    /// The memory that a record takes besides its encoded size.
    const RECORD_OVERHEAD: u64;

    /// Begins a partition's turn. `batch_bytes` is the fetched size of its partly delivered batch,
    /// or 0.
    fn demand(&mut self, partition: &PartitionState, batch_bytes: u64) -> Demand;

    /// The deferred partitions that begin this round, in order. It is called only while some are
    /// deferred.
    fn recalled(&mut self) -> Vec<TopicPartition>;

    /// Takes records of one partition, or none if only its position has moved.
    fn accept(&mut self, partition: &PartitionState, records: &Records);

    /// Decides whether to deliver the next record although its `bytes` exceed the quota.
    fn accepts_oversized(
        &mut self,
        partition: &PartitionState,
        record: Record<'_>,
        bytes: u64,
    ) -> bool;

    /// Reports the record at which the partition stops, because its quota does not include it as
    /// due.
    fn undue(&mut self, partition: &PartitionState, record: Record<'_>);

    /// Reports that the partition has no more leased records.
    fn exhausted(&mut self, partition: &PartitionState);

    fn end_round(&mut self);
}

/// A sink takes the records during the poll, and needs no signal at a partition's end.
impl Polled for () {}

impl Reader {
    /// Returns after a round that delivered something, or after `timeout`. Cancel-safe.
    pub(crate) async fn poll_into(
        &mut self,
        sink: &mut impl Sink,
        timeout: Duration,
    ) -> Result<()> {
        let round = |reader: &mut Self, (): &mut (), now| {
            if let Some(error) = reader.take_error(now, |_| true) {
                return Some(Err(error));
            }
            reader.round(sink, now).then_some(Ok(()))
        };
        match self.poll_with(timeout, &mut (), round).await {
            // The sink copies its records, so it is not the application that holds the memory.
            Ok(()) | Err(Error::MemoryHeld { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Removes the first error that is due. Errors are returned even if the sink has no room; that
    /// of a corrupt batch only if `may_report` accepts its part.
    pub(super) fn take_error(
        &mut self,
        now: Instant,
        may_report: impl Fn(&Part) -> bool,
    ) -> Option<Error> {
        for index in 0..self.parts.len() {
            match &mut self.parts[index] {
                Leased::Part(part) if part.is_unreadable() && may_report(part) => {
                    if let Some(error) = part.due_error(now, &self.options.retry) {
                        return Some(error);
                    }
                }
                Leased::Part(_) => {}
                Leased::Error(_) => {
                    if let Some(Leased::Error(leased)) = self.parts.remove(index) {
                        return Some(leased.error.into());
                    }
                }
            }
        }
        None
    }

    /// Gives each leased partition one turn. Returns whether a position moved or a part ended, so
    /// that the poll should return.
    fn round(&mut self, sink: &mut impl Sink, now: Instant) -> bool {
        if self.turns_left == 0 {
            self.recall_deferred(sink);
        }
        let leased = self.leases();
        let has_progressed = self.take_turns(|reader, part| {
            let quota = match sink.demand(part.state(), part.batch_bytes()) {
                Demand::Take(quota) => quota,
                Demand::Skip => return ReadResult::Skipped,
                Demand::Defer => return ReadResult::Deferred,
            };
            let (step, has_delivered) = reader.turn(part, sink, quota, now);
            if matches!(step, Step::Finished) {
                sink.exhausted(part.state());
            }
            ReadResult::Taken(step, has_delivered)
        });
        if self.turns_left == 0 {
            sink.end_round();
        }
        self.report_finished(leased);
        has_progressed
    }

    /// Moves to the front of the round the deferred parts that the sink recalls, and those whose
    /// batch was closed. Reports the deferred leases that have ended.
    fn recall_deferred(&mut self, sink: &mut impl Sink) {
        for partition in self.deferred.take_ended() {
            sink.exhausted(&partition);
        }
        let closed = self.deferred.take_closed();
        if self.deferred.len() == 0 {
            return;
        }
        let recalled = sink.recalled();
        // Each part is pushed to the front, so the reversal keeps the sink's order.
        for name in closed.iter().chain(recalled.iter().rev()) {
            if let Some(part) = self.deferred.remove(name) {
                self.parts.push_front(Leased::Part(part));
            }
        }
    }

    /// The number of leased parts and errors.
    pub(super) fn leases(&self) -> usize {
        self.parts.len() + self.deferred.len()
    }

    /// Calls `turn` for each readable part that is not deferred, or continues a suspended round.
    /// Returns whether the poll should return: a position moved, a part ended, or the next round
    /// may be overdue.
    pub(super) fn take_turns(
        &mut self,
        mut turn: impl FnMut(&mut Self, &mut Part) -> ReadResult,
    ) -> bool {
        // The parts that delivered go to the back of the queue, after those that found no room.
        let mut served = 0;
        let suspended_turns = std::mem::take(&mut self.turns_left);
        let is_resumed = suspended_turns > 0;
        let turns = if is_resumed {
            suspended_turns.min(self.parts.len())
        } else {
            self.parts.len()
        };
        let mut has_progressed = is_resumed;
        let mut deliveries = 0;
        for left in (1..=turns).rev() {
            if deliveries == DELIVERIES_PER_POLL {
                self.turns_left = left;
                break;
            }
            let Some(item) = self.parts.pop_front() else {
                break;
            };
            let mut has_delivered = false;
            let item = match item {
                Leased::Part(mut part) if !part.is_unreadable() => match turn(self, &mut part) {
                    ReadResult::Taken(step, has_moved) => {
                        has_delivered = has_moved;
                        if has_moved {
                            deliveries += 1;
                        }
                        has_progressed |= has_delivered || !matches!(step, Step::More);
                        match step {
                            Step::More => {}
                            Step::Unreadable { .. } => self.buffer.block.do_send(part.block()),
                            Step::Finished => continue,
                        }
                        Leased::Part(part)
                    }
                    ReadResult::Skipped => Leased::Part(part),
                    ReadResult::Deferred => match self.deferred.add(part) {
                        Some(part) => Leased::Part(part),
                        None => continue,
                    },
                },
                other => other,
            };
            if has_delivered {
                served += 1;
                self.parts.push_back(item);
            } else {
                self.parts.insert(self.parts.len() - served, item);
            }
        }
        has_progressed
    }

    /// Sends a take if there are fewer parts than `leased`. The buffer leases a partition's next
    /// fetch only once it knows that this one is finished. The remaining parts, or a take that is
    /// already waiting, could delay that.
    pub(super) fn report_finished(&mut self, leased: usize) {
        if self.leases() < leased && !(self.leases() == 0 && self.pending.is_empty()) {
            self.send_take(Vec::new(), None);
        }
    }

    /// Delivers one partition's records within `quota`. Returns the part's state, and whether its
    /// position moved.
    fn turn<S: Sink>(
        &mut self,
        part: &mut Part,
        sink: &mut S,
        quota: Quota,
        now: Instant,
    ) -> (Step, bool) {
        let mut allowance = Allowance {
            records: quota.records,
            overdraws: 0,
            copies: false,
            lacked_memory: false,
            room: Some(Room {
                bytes: quota.bytes,
                records: quota.max_records,
                overhead: S::RECORD_OVERHEAD,
                due: quota.due,
            }),
        };
        let mut has_delivered = false;
        let mut has_overdrawn = false;
        loop {
            let mut records = Records::default();
            let step = part.deliver(
                &mut records,
                &mut allowance,
                now,
                &mut self.decoder,
                &self.memory,
            );
            if part.has_delivered() {
                has_delivered = true;
                self.delivered.push(Arc::clone(part.state()));
                sink.accept(part.state(), &records);
            }
            if !matches!(step, Step::More) || allowance.records == 0 {
                return (step, has_delivered);
            }
            if std::mem::take(&mut allowance.lacked_memory) {
                if has_overdrawn {
                    return (step, has_delivered);
                }
                has_overdrawn = true;
                // Only one batch may exceed the budget, so the other partitions must release
                // theirs.
                self.close_batches();
                allowance.overdraws = 1;
            } else if let Some(record) = allowance.room.and_then(|room| part.undue(room)) {
                if part.is_valid() {
                    sink.undue(part.state(), record);
                }
                return (step, has_delivered);
            } else if let Some((record, bytes)) =
                allowance.room.and_then(|room| part.oversized(room))
                && part.is_valid()
                && sink.accepts_oversized(part.state(), record, bytes)
            {
                // The sink takes this one record, whatever its size.
                allowance.records = 1;
                allowance.room = None;
            } else {
                return (step, has_delivered);
            }
        }
    }

    fn close_batches(&mut self) {
        self.deferred.close_batches();
        for item in &mut self.parts {
            if let Leased::Part(part) = item {
                part.close_batch();
            }
        }
    }
}
