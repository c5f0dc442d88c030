//! The reader's side of the buffer: waiting takes, leases, and the notifications that make the
//! reader check for changes.

use std::time::{Duration, Instant};

use actor_kit::{Derived, earlier};

use super::partition::Partition;
use super::{BufferMachine, Effects};
use crate::ids::{PartitionId, TakeId};
use crate::model::{Completed, Effect, Item, Lease, TakeRequest};

/// A lease reserves room for its ready partitions at once, up to this many, since some of them may
/// be paused.
const MAX_RESERVED_ITEMS: usize = 1024;

/// The minimum time between two notifications to the reader that further partitions have records
/// ready.
const DATA_NOTICE_INTERVAL: Duration = Duration::from_millis(1);

/// The machine's state for the reader.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Reader {
    waiting_take: Option<WaitingTake>,
    /// The partitions of which the reader has unread records. Each is stored with the sequence
    /// number of the buffer's response that leased those records, so that the buffer can tell
    /// whether the reader has received that response yet.
    holding: Vec<(PartitionId, u64)>,
    still_held: Derived<StillHeld>,
    /// The number of takes that the buffer has responded to, with or without records.
    answers: u64,
    /// Records may have become deliverable, so a waiting take must be re-examined at the end of the
    /// event.
    due: bool,
    /// The buffer has signalled the reader to check for changes, and the reader has not sent a take
    /// since. New records then need no further signal, because the reader's next take will collect
    /// them.
    is_notified: bool,
    /// `wake_reader` was called, for example for a rebalance, while no take was waiting. The next
    /// take must return at once, because the reader may have sent it just before that event and
    /// would otherwise not notice the event.
    woken: bool,
    /// When the reader was last notified of new records.
    last_data_notice: Option<Instant>,
    /// When to notify the reader of new records, if that was postponed because such notifications
    /// are limited to one per millisecond.
    data_notice_due: Option<Instant>,
    /// Fetches below this size are [leased together](super::small_fetches).
    pub(super) small_fetch: u32,
}

/// A take that found no records, and waits for some until its deadline.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct WaitingTake {
    id: TakeId,
    until: Instant,
}

/// The leases that the latest take has listed, by slot. Marking the partitions themselves would
/// count as a change of each.
#[derive(Debug, Clone, Default)]
struct StillHeld {
    takes: u64,
    /// The number of the last take that listed the slot, and the generation that it listed.
    marks: Vec<(u64, u32)>,
}

impl StillHeld {
    fn replace(&mut self, ids: &[PartitionId], slots: usize) {
        self.takes += 1;
        self.marks.resize(slots, (0, 0));
        for id in ids {
            // The reader may also have a stale lease of the slot's former partition, whose
            // generation is lower.
            if let Some(mark) = self.marks.get_mut(id.slot()) {
                *mark = (self.takes, id.generation()).max(*mark);
            }
        }
    }

    fn contains(&self, id: PartitionId) -> bool {
        self.marks.get(id.slot()) == Some(&(self.takes, id.generation()))
    }
}

impl Reader {
    pub(super) fn deadline(&self) -> Option<Instant> {
        let take_deadline = self.waiting_take.as_ref().map(|take| take.until);
        earlier(take_deadline, self.data_notice_due)
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.waiting_take.is_some()
    }

    /// The partitions of which the reader has unread records.
    pub(super) fn held(&self) -> impl Iterator<Item = PartitionId> {
        self.holding.iter().map(|&(id, _)| id)
    }

    pub(super) fn forget(&mut self, id: PartitionId) {
        self.holding.retain(|&(held, _)| held != id);
    }

    /// Makes the reader aware of new records or a new error of `partition`. A waiting take receives
    /// them at the end of the event, and a reader that is busy with other partitions gets a
    /// notification.
    #[inline]
    pub(super) fn notice_data<D>(
        &mut self,
        now: Instant,
        partition: &Partition<D>,
        effects: &mut Effects<D>,
    ) {
        if partition.paused {
            return;
        }
        if self.is_waiting() {
            self.due = true;
        } else if !partition.held_by_reader && !self.is_notified {
            self.notify_of_data(now, effects);
        }
    }

    fn notify_of_data<D>(&mut self, now: Instant, effects: &mut Effects<D>) {
        match self.last_data_notice {
            Some(last) if now < last + DATA_NOTICE_INTERVAL => {
                self.data_notice_due = Some(last + DATA_NOTICE_INTERVAL);
            }
            _ => {
                self.last_data_notice = Some(now);
                self.notify(effects);
            }
        }
    }

    fn notify<D>(&mut self, effects: &mut Effects<D>) {
        self.is_notified = true;
        self.data_notice_due = None;
        effects.push(Effect::Changed);
    }
}

impl<D> BufferMachine<D> {
    /// Handles the reader's request for records. The take returns at once if records are ready;
    /// otherwise it returns when some arrive, or empty at its deadline. If an earlier take is still
    /// waiting, that take returns empty first.
    pub fn take(&mut self, now: Instant, request: TakeRequest<D>, effects: &mut Effects<D>) {
        self.end_waiting_take(effects);
        self.reader.is_notified = false;
        self.reader.data_notice_due = None;
        self.end_leases(&request.holding, request.received);
        for completed in request.returned {
            self.requeue(completed);
        }
        self.resume_after_divergence(now, effects);
        let items = self.lease();
        let woken = request.until.is_some() && std::mem::take(&mut self.reader.woken);
        match request.until {
            Some(until) if items.is_empty() && until > now && !woken => {
                self.reader.waiting_take = Some(WaitingTake {
                    id: request.id,
                    until,
                });
            }
            _ => self.answer(request.id, items, effects),
        }
        self.settle(effects);
    }

    /// Whether a take that arrived now would have no effect other than to wait, so that the reader
    /// need not wake the actor for it. A take also ends the reader's leases. So the result is false
    /// if records are ready, and also if a request or a log truncation is waiting for those leases
    /// to end.
    pub fn take_would_wait(&self) -> bool {
        let has_nothing = self.ready.is_empty() || mutated!(self, TakesWaitThoughReady);
        let is_short = self.waits_for_memory() && !mutated!(self, TakesWaitThoughMemoryIsShort);
        has_nothing
            && !is_short
            && !self.config.policy.depends_on_leases()
            && self.diverged.is_empty()
            && !self.reader.is_waiting()
            && !self.reader.woken
            && !self.waits_for_lease()
    }

    fn answer(&mut self, id: TakeId, mut items: Vec<Item<D>>, effects: &mut Effects<D>) {
        if !self.ready.is_empty() {
            self.add_small_fetches(&mut items);
        }
        self.reader.answers += 1;
        effects.push(Effect::Answer(id, Lease { items }));
    }

    /// Returns an empty result to the waiting take, if there is one. Returns true if a take was
    /// waiting.
    fn end_waiting_take(&mut self, effects: &mut Effects<D>) -> bool {
        let Some(take) = self.reader.waiting_take.take() else {
            return false;
        };
        self.answer(take.id, Vec::new(), effects);
        true
    }

    /// Makes the reader's waiting or next take return empty, so that the reader notices an event
    /// outside the buffer, such as a rebalance.
    pub fn wake_reader(&mut self, effects: &mut Effects<D>) {
        if !self.end_waiting_take(effects) {
            self.reader.woken = true;
            self.notice_change(effects);
        }
    }

    /// Ends the leases and the waiting take of a reader that was dropped.
    pub fn reader_gone(&mut self, effects: &mut Effects<D>) {
        self.reader.waiting_take = None;
        self.reader.answers = 0;
        self.end_leases(&[], u64::MAX);
        self.settle(effects);
    }

    /// Removes unassigned partitions from the queue of partitions that have records for the reader,
    /// and from the list of leases.
    pub(super) fn forget_unassigned(&mut self) {
        let partitions = &self.partitions;
        self.ready.retain(|&id| partitions.get(id).is_some());
        self.reader
            .holding
            .retain(|&(id, _)| partitions.get(id).is_some());
    }

    fn end_leases(&mut self, still_held: &[PartitionId], received: u64) {
        self.reader
            .still_held
            .replace(still_held, self.partitions.slots());
        let mut held = std::mem::take(&mut self.reader.holding);
        held.retain(|&(id, answer)| {
            if answer > received || self.reader.still_held.contains(id) {
                return true;
            }
            // Leased records do not count against the credit of a partition that prefetches.
            let affects_requests = self.is_on_demand(id) || self.config.policy.depends_on_leases();
            let found = match affects_requests {
                true => self.partitions.get_mut(id),
                false => self.partitions.get_mut_untracked(id),
            };
            let Some(partition) = found else {
                return false;
            };
            partition.held_by_reader = false;
            self.leased_bytes -= std::mem::take(&mut partition.leased_bytes);
            if affects_requests && !mutated!(self, LeaseLooksNotAgain) {
                self.check_partition(id);
            }
            false
        });
        self.reader.holding = held;
    }

    /// Puts unread records of a paused partition back at the front of its queue, unless they are
    /// stale.
    fn requeue(&mut self, completed: Completed<D>) {
        let id = completed.partition;
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        if completed.epoch < partition.data_epoch {
            return;
        }
        if mutated!(self, DropsWhatIsGivenBack) {
            return;
        }
        let bytes = u64::from(completed.bytes);
        partition.queue.push_front(Item::Data(completed));
        partition.requeued = true;
        partition.queued_bytes += bytes;
        self.queued_bytes += bytes;
        self.list(id);
        self.check_partition(id);
    }

    /// Leases the next completed fetch or error of each partition, the least recently served
    /// partition first. It skips partitions that are paused, or of which the reader still has
    /// unread records.
    fn lease(&mut self) -> Vec<Item<D>> {
        let mut items = Vec::new();
        for _ in 0..self.ready.len() {
            let Some(id) = self.ready.pop_front() else {
                break;
            };
            if let Some(partition) = self.partitions.get(id)
                && (partition.paused || partition.held_by_reader)
            {
                self.ready.push_back(id);
                continue;
            }
            let Some(partition) = self.partitions.get_mut(id) else {
                continue;
            };
            let Some(item) = partition.queue.pop_front() else {
                partition.listed = false;
                continue;
            };
            let was_at_credit = partition.is_at_credit();
            partition.requeued = false;
            partition.size.leased();
            let bytes = super::completed_bytes(&item);
            partition.queued_bytes -= bytes;
            partition.leased_bytes += bytes;
            partition.listed = !partition.queue.is_empty();
            let crossed = was_at_credit && !partition.is_at_credit();
            if partition.listed {
                self.ready.push_back(id);
            }
            self.queued_bytes -= bytes;
            self.leased_bytes += bytes;
            if let Item::Data(_) = &item {
                partition.held_by_reader = true;
                self.reader.holding.push((id, self.reader.answers + 1));
            }
            if items.is_empty() {
                items = self
                    .spare_items
                    .take((self.ready.len() + 1).min(MAX_RESERVED_ITEMS));
            }
            items.push(item);
            if crossed && !mutated!(self, LeaseLooksNotAgain) {
                self.check_partition(id);
            }
        }
        items
    }

    /// Makes the reader aware of the queue of partition `id`, if that has records or an error.
    pub(super) fn notice_data(&mut self, now: Instant, id: PartitionId, effects: &mut Effects<D>) {
        let Some(partition) = self.partitions.get(id) else {
            return;
        };
        if partition.listed {
            self.reader.notice_data(now, partition, effects);
        }
    }

    /// Notifies the reader that its leased records may be stale, so that it checks them before it
    /// delivers another. Every change gets its own notification, because the reader may already
    /// have finished the check for the previous one.
    pub(super) fn notice_change(&mut self, effects: &mut Effects<D>) {
        self.notice_withdrawal(effects);
        self.reader.due = true;
    }

    /// Like [`notice_change`](Self::notice_change), for a change that makes nothing deliverable. A
    /// waiting take is not examined again, because that visits every paused partition with records.
    pub(super) fn notice_withdrawal(&mut self, effects: &mut Effects<D>) {
        if !(self.reader.is_notified && mutated!(self, TellsOfOneChange)) {
            self.reader.notify(effects);
        }
    }

    /// Completes the waiting take if records or errors are ready. It runs at the end of an event,
    /// so that the reader gets all records of a Fetch response in one lease.
    pub(super) fn respond_to_reader(&mut self, effects: &mut Effects<D>) {
        if !std::mem::take(&mut self.reader.due) || !self.reader.is_waiting() {
            return;
        }
        let items = self.lease();
        if !items.is_empty()
            && let Some(take) = self.reader.waiting_take.take()
        {
            self.answer(take.id, items, effects);
        }
    }

    pub(super) fn reader_timeout(&mut self, now: Instant, effects: &mut Effects<D>) {
        if let Some(take) = &self.reader.waiting_take
            && take.until <= now
        {
            self.end_waiting_take(effects);
        }
        if self.reader.data_notice_due.is_some_and(|due| due <= now) {
            self.reader.data_notice_due = None;
            self.reader.last_data_notice = Some(now);
            self.reader.notify(effects);
        }
    }
}
