//! Applies a Fetch response: advances positions, buffers records and handles errors, like Java's
//! `FetchCollector`.

use std::time::Instant;

use kafka_types::ErrorCode;

use super::partition::{Custody, LeaderEnd, Partition, Position};
use super::{BackoffKind, BufferMachine, Effects, Ticket};
use crate::error::PartitionError;
use crate::ids::{Lane, PartitionId, TicketId};
use crate::model::{Completed, Effect, Fetched, Flaw, Item, Outcome, PartitionReply, ResetPolicy};

/// The application gets an error after this many consecutive Fetch responses that contain bytes but
/// no whole batch for a partition.
const TRIES_WITHOUT_PROGRESS: u32 = 3;

impl<D> BufferMachine<D> {
    /// Ends a granted request. `received` is the size of its response in memory, in bytes.
    ///
    /// A ticket that has already ended is ignored. A response for an older epoch moves no position
    /// and buffers nothing (I3).
    pub fn done(
        &mut self,
        now: Instant,
        ticket: TicketId,
        mut outcome: Outcome<D>,
        received: u64,
        effects: &mut Effects<D>,
    ) {
        self.end_request(now, ticket, &mut outcome, received, effects);
    }

    /// Like [`done`](Self::done), but leaves the outcome's vector to the caller.
    pub(crate) fn end_request(
        &mut self,
        now: Instant,
        ticket: TicketId,
        outcome: &mut Outcome<D>,
        received: u64,
        effects: &mut Effects<D>,
    ) {
        if mutated!(self, DiscardKeepsTicket) && matches!(outcome, Outcome::Discarded) {
            return;
        }
        let Some(mut live) = self.tickets.remove(&ticket) else {
            return;
        };
        live.origin.bytes = received;
        self.budget.convert(live.reserved, received);
        self.repay_evictions(received);
        self.memory_queue.forget(ticket);
        self.end_retry(ticket, outcome, received);
        if live.lane == Lane::Quick && matches!(outcome, Outcome::Reply(_) | Outcome::Failed) {
            self.end_passed_over(&live);
        }
        match outcome {
            Outcome::Reply(replies) => {
                let nodes = self.nodes.len();
                if let Some(node) = self.nodes.get_mut(&live.node) {
                    self.sizes.note_demand(&mut node.size, nodes, received);
                }
                let has_records = |reply: &&PartitionReply<D>| reply.fetched.is_some();
                let served = replies.iter().filter(has_records).count();
                live.origin.parts = served as u32;
                if (1..replies.len()).contains(&served) {
                    self.find_passed_over(&live, replies);
                }
                for reply in replies.drain(..) {
                    self.partition_reply(now, ticket, &live, reply, effects);
                }
                if !live.truncated.is_empty() {
                    self.limit_truncated(&live.truncated, received);
                }
            }
            // The request was never sent, or its response was discarded. Its partitions are flagged
            // so that lane 2 may fetch them again at once, without waiting for lane 1's long poll
            // to end.
            Outcome::Abandoned | Outcome::Discarded => {
                self.update_partitions_of(&live, |partition| partition.eager = true);
            }
            // If a request on lane 2 failed, lane 1 takes over its partitions, so that a broken
            // second connection cannot stall them.
            Outcome::Failed => {
                if live.lane == Lane::Quick {
                    self.update_partitions_of(&live, |partition| {
                        partition.is_recovering = false;
                        partition.quick_failed = true;
                    });
                } else {
                    self.update_partitions_of(&live, |partition| partition.note_failure(now, None));
                }
                self.leave_followers(&live, effects);
            }
        }
        match live.lane {
            // Lane 1 keeps custody of its partitions from one request to the next. It releases only
            // those that are now fetched from another node.
            Lane::Session => self.release_moved(live.node),
            Lane::Quick => {
                for ask in live.asked() {
                    if let Some(partition) = self.partitions.get_mut(ask.partition)
                        && partition.custody == Custody::Request(ticket)
                    {
                        partition.release();
                        // The partition can be fetched again. It may have moved to another node
                        // during the request, so that node is checked for an idle lane that can now
                        // get a request.
                        self.check_partition(ask.partition);
                    }
                }
            }
        }
        self.free_lane(ticket, live.node, live.lane);
        self.settle(effects);
    }

    /// Applies `change` to each partition of the request, except those for which the request has
    /// become stale, for example by a seek or a leader change.
    fn update_partitions_of(&mut self, live: &Ticket, change: impl Fn(&mut Partition<D>)) {
        for ask in live.asked() {
            if let Some(partition) = self.partitions.get_mut(ask.partition)
                && partition.epoch == ask.epoch
            {
                change(partition);
            }
        }
    }

    /// Whether a partition's part of a Fetch response still applies: the request must still have
    /// custody, and the fetch epoch must be unchanged. Comparing offsets would miss a seek to the
    /// same offset (I3).
    fn is_valid_reply(&self, ticket: TicketId, reply: &PartitionReply<D>) -> bool {
        self.partitions
            .get(reply.partition)
            .is_some_and(|partition| {
                partition.epoch == reply.epoch
                    && (self.holder(partition) == Some(ticket) || mutated!(self, NoCustody))
            })
    }

    #[cfg(feature = "mutants")]
    fn is_valid_by_offset(&self, live: &Ticket, reply: &PartitionReply<D>) -> bool {
        live.asked().any(|ask| {
            let found = self.partitions.get(ask.partition);
            let position = found.map(|partition| partition.position);
            ask.partition == reply.partition && position == Some(Position::At(ask.offset))
        })
    }

    fn partition_reply(
        &mut self,
        now: Instant,
        ticket: TicketId,
        live: &Ticket,
        reply: PartitionReply<D>,
        effects: &mut Effects<D>,
    ) {
        let id = reply.partition;
        let is_valid_reply = self.is_valid_reply(ticket, &reply);
        #[cfg(feature = "mutants")]
        let is_valid_reply = if mutated!(self, JudgesByOffset) {
            self.is_valid_by_offset(live, &reply)
        } else {
            is_valid_reply
        };
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        if !is_valid_reply {
            self.counters.stale_replies += 1;
            return;
        }
        let Position::At(offset) = partition.position else {
            return;
        };
        let code = ErrorCode(reply.error_code);
        if !code.is_ok() {
            // An offset that is out of range is retried for as long as the application has earlier
            // records to read.
            if code != ErrorCode::OFFSET_OUT_OF_RANGE {
                partition.note_failure(now, Some(code));
            }
            self.partition_error(now, id, offset, live, reply.error_code, effects);
            return;
        }
        partition.fetch_failures.0 = None;
        if let Some(end) = reply.diverging
            && end.offset < offset
        {
            self.diverged(now, id, Some(end), effects);
            return;
        }
        partition.is_recovering = false;
        partition.withdraw_transient_error();
        self.last_errors.remove(&id.slot());
        if reply.high_watermark >= 0 {
            partition.high_watermark = reply.high_watermark;
            partition.last_stable_offset = reply.last_stable_offset;
            partition.log_start_offset = reply.log_start_offset;
            if partition.reset_cause.0.is_some() {
                partition.report_start(offset, effects);
            }
        }
        if reply.preferred_replica.is_some() {
            // The leader has redirected the consumer to a follower and returned no records. Its
            // watermarks are stored, but published only when the follower responds, so that no
            // end-of-partition signal is raised before the follower has been read.
            partition.leader_end = Some(LeaderEnd {
                high_watermark: reply.high_watermark,
                last_stable_offset: reply.last_stable_offset,
            });
        } else if reply.high_watermark >= 0 {
            if partition.replica.is_none() && partition.home == Some(live.node) {
                partition.leader_end = None;
            }
            effects.push(partition.watermarks(id));
        }
        match reply.fetched {
            Some(fetched) if fetched.bytes > 0 => {
                self.data(now, id, offset, live, fetched, effects);
            }
            _ if reply.preferred_replica.is_none() => {
                partition.failures = 0;
                if self.reads_committed && (0..offset).contains(&reply.last_stable_offset) {
                    self.await_stable_offset(now, id);
                }
            }
            _ => {}
        }
        if let Some(replica) = reply.preferred_replica {
            self.redirected(now, id, live.node, replica, effects);
        }
    }

    /// Backs off a partition whose position is beyond the last stable offset. A broker responds to
    /// such a Fetch at once, which would also end the long polls of the other partitions. It is no
    /// failure, so the backoff does not grow.
    #[cold]
    fn await_stable_offset(&mut self, now: Instant, id: PartitionId) {
        self.back_off(now, id, BackoffKind::Exponential);
        if let Some(partition) = self.partitions.get_mut(id) {
            partition.failures = 0;
        }
    }

    fn data(
        &mut self,
        now: Instant,
        id: PartitionId,
        offset: i64,
        live: &Ticket,
        fetched: Fetched<D>,
        effects: &mut Effects<D>,
    ) {
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        let progress = fetched.next_offset > offset;
        let needed = match fetched.flaw {
            Flaw::NoWholeBatch { needed } => Some(needed),
            Flaw::None if !progress => Some(0),
            Flaw::None | Flaw::Corrupt => None,
        };
        if let Some(needed) = needed {
            partition.size.made_no_progress();
            // The response had no whole batch, so the partition backs off and is then retried on
            // lane 2, without the healthy partitions. A broker returns an oversized batch whole
            // only if it is the first in the response (KIP-74). After three such responses, the
            // application gets an error.
            if partition.failures + 1 >= TRIES_WITHOUT_PROGRESS {
                let partition = partition.name.clone();
                let allowed = live.max_bytes.min(self.config.max_partition_fetch_bytes);
                let error = match needed {
                    // The size of the truncated batch is unknown, so the error is `NoProgress`
                    // instead of `RecordTooLarge`, which would advise raising a limit.
                    0 => PartitionError::NoProgress { partition, offset },
                    needed => PartitionError::RecordTooLarge {
                        partition,
                        offset,
                        needed,
                        allowed: u64::from(allowed),
                    },
                };
                self.report(id, error);
                self.notice_data(now, id, effects);
            }
            self.back_off(now, id, BackoffKind::Exponential);
            return;
        }
        partition.failures = 0;
        partition.size.fetched(fetched.largest_batch);
        self.replies += 1;
        partition.served = self.replies;
        partition.blocked = fetched.flaw == Flaw::Corrupt;
        partition.position = Position::At(fetched.next_offset.max(offset));
        let from_epoch = std::mem::replace(&mut partition.offset_epoch, fetched.leader_epoch);
        // A partition that returned records on lane 2 may have more. It is flagged so that lane 2
        // fetches it again at once, without waiting for lane 1's long poll to end.
        partition.eager = live.lane == Lane::Quick;
        let bytes = fetched.bytes;
        let completed = Completed {
            partition: id,
            // Records are stale if their epoch is below the partition's data epoch. A seek within
            // buffered records raises the data epoch above the fetch epoch without invalidating
            // this request, so the records get the greater of the two.
            epoch: partition.epoch.max(partition.data_epoch),
            from: offset,
            from_epoch,
            next: fetched.next_offset.max(offset),
            bytes,
            origin: live.origin,
            data: fetched.data,
        };
        partition.queue.push_back(Item::Data(completed));
        partition.queued_bytes += u64::from(bytes);
        self.queued_bytes += u64::from(bytes);
        if let Some(node) = self.nodes.get_mut(&live.node) {
            node.largest_batch = node.largest_batch.max(u64::from(fetched.largest_batch));
        }
        // `list` and `notice_data` of the machine would each look the partition up again.
        if !partition.listed {
            partition.listed = true;
            self.ready.push_back(id);
        }
        self.reader.notice_data(now, partition, effects);
    }

    /// Handles a partition's error code in a Fetch response. The position stays unless the reset
    /// policy moves it.
    fn partition_error(
        &mut self,
        now: Instant,
        id: PartitionId,
        offset: i64,
        live: &Ticket,
        error_code: i16,
        effects: &mut Effects<D>,
    ) {
        // The response counts as a follower's if it comes from the preferred read replica, or from
        // any node other than the partition's current one. The latter happens if the preferred
        // replica expired while the request was in flight.
        let home = self.partitions.get(id).and_then(|found| found.home);
        let follows = self.follows(id, live.node) || home != Some(live.node);
        let Some(name) = self.name(id).cloned() else {
            return;
        };
        let reported = |partition| match ErrorCode(error_code) {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                PartitionError::TopicAuthorizationFailed { partition }
            }
            ErrorCode::CORRUPT_MESSAGE => PartitionError::CorruptMessage { partition, offset },
            _ => PartitionError::UnexpectedError {
                partition,
                offset,
                error_code,
            },
        };
        match ErrorCode(error_code) {
            // A follower may lag or hold less of the log, so only the leader decides whether an
            // offset is out of range (KIP-392).
            ErrorCode::OFFSET_OUT_OF_RANGE if follows => {
                self.read_from_leader(id, effects);
                // The leader must be tried at once, without a backoff. A partition that has had
                // errors is fetched only while `eager` is set. The end of a backoff normally sets
                // that flag, so it is set directly in this case.
                if let Some(partition) = self.partitions.get_mut(id) {
                    partition.eager = true;
                }
            }
            // The position is not reset while the partition has undelivered records, so that the
            // application still receives them. Until then, the out-of-range offset is retried with
            // backoff.
            ErrorCode::OFFSET_OUT_OF_RANGE
                if self.config.reset != ResetPolicy::None
                    && self.partitions.get(id).is_some_and(Partition::has_unread) =>
            {
                self.back_off(now, id, BackoffKind::Maximum);
                if let Some(partition) = self.partitions.get_mut(id) {
                    partition.failures = 0;
                }
            }
            ErrorCode::OFFSET_OUT_OF_RANGE if self.config.reset != ResetPolicy::None => {
                self.reset(now, id, offset, effects);
                return;
            }
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                self.report(
                    id,
                    PartitionError::OffsetOutOfRange {
                        partition: name,
                        offset,
                    },
                );
                self.back_off(now, id, BackoffKind::Maximum);
            }
            // UNKNOWN_LEADER_EPOCH usually means that the broker's metadata lags. But the consumer's
            // epoch may be one that the partition never reaches, and only a refresh shows that.
            ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::REPLICA_NOT_AVAILABLE
            | ErrorCode::KAFKA_STORAGE_ERROR
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::OFFSET_NOT_AVAILABLE => {
                effects.push(Effect::RefreshMetadata(name, Some(live.node)));
                self.read_from_leader(id, effects);
                self.back_off(now, id, BackoffKind::Exponential);
            }
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::INCONSISTENT_TOPIC_ID => {
                effects.push(Effect::Troubled {
                    name: name.clone(),
                    error_code,
                    offset,
                });
                effects.push(Effect::RefreshMetadata(name, Some(live.node)));
                self.read_from_leader(id, effects);
                self.back_off(now, id, BackoffKind::Maximum);
            }
            code if code.is_unexplained() => {
                effects.push(Effect::Troubled {
                    name,
                    error_code,
                    offset,
                });
                self.back_off(now, id, BackoffKind::Exponential);
            }
            _ => {
                self.report(id, reported(name));
                self.back_off(now, id, BackoffKind::Maximum);
            }
        }
        self.notice_data(now, id, effects);
    }
}
