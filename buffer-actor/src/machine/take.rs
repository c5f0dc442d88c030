//! The reader's side of the buffer: waiting takes, leases, and the notifications that make the reader check for
//! changes.

use std::time::{Duration, Instant};

use super::{BufferMachine, Effects};
use crate::ids::{PartitionId, TakeId};
use crate::model::{Completed, Effect, Item, Lease, TakeRequest};

/// The reader is notified of new records for partitions that it does not hold at most once per this interval.
const DATA_NOTICE_INTERVAL: Duration = Duration::from_millis(1);

/// The machine's state for the reader.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Reader {
    parked: Option<Parked>,
    /// Partitions of which the reader has unread records, each with the number of the response that leased them.
    holding: Vec<(PartitionId, u64)>,
    /// The number of responses sent to the reader.
    answers: u64,
    /// Records may have become deliverable, so a waiting take must be re-examined at the end of the event.
    due: bool,
    /// The reader was notified and has not sent a take since. That take will return all new records, so they need no
    /// further notification.
    is_notified: bool,
    /// The reader was woken while no take was waiting. Its next take must not wait, because it may have been sent
    /// before the wake-up.
    woken: bool,
    /// When the reader was last notified of new records.
    last_data_notice: Option<Instant>,
    /// When to send a notification that was postponed because it came too soon after the previous one.
    data_notice_due: Option<Instant>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Parked {
    id: TakeId,
    until: Instant,
}

impl Reader {
    pub(super) fn deadline(&self) -> Option<Instant> {
        let parked = self.parked.as_ref().map(|parked| parked.until);
        parked.into_iter().chain(self.data_notice_due).min()
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.parked.is_some()
    }

    pub(super) fn forget(&mut self, id: PartitionId) {
        self.holding.retain(|&(held, _)| held != id);
    }
}

impl<D> BufferMachine<D> {
    /// Handles the reader's request for records. The response comes at once if records are ready, otherwise when some
    /// arrive, or empty at the deadline. A new take replaces a waiting one, which gets an empty response.
    pub fn take(&mut self, now: Instant, request: TakeRequest<D>, effects: &mut Effects<D>) {
        self.end_parked(effects);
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
                self.reader.parked = Some(Parked {
                    id: request.id,
                    until,
                });
            }
            _ => self.answer(request.id, items, effects),
        }
        self.settle(effects);
    }

    /// Whether a take from a reader that holds no records would only wait, with no other effect. That requires that
    /// nothing is ready to deliver and nothing waits for the end of the reader's leases.
    pub fn take_would_wait(&self) -> bool {
        let has_nothing = self.ready.is_empty() || mutated!(self, TakesWaitThoughReady);
        let is_short = self.waits_for_memory() && !mutated!(self, TakesWaitThoughMemoryIsShort);
        has_nothing
            && !is_short
            && !self.config.policy.depends_on_leases()
            && self.diverged.is_empty()
            && !self.reader.is_waiting()
            && !self.reader.woken
    }

    fn answer(&mut self, id: TakeId, items: Vec<Item<D>>, effects: &mut Effects<D>) {
        self.reader.answers += 1;
        effects.push(Effect::Answer(id, Lease { items }));
    }

    /// Ends a waiting take with an empty response. Returns whether there was one.
    fn end_parked(&mut self, effects: &mut Effects<D>) -> bool {
        let parked = self.reader.parked.take();
        let waited = parked.is_some();
        if let Some(parked) = parked {
            self.answer(parked.id, Vec::new(), effects);
        }
        waited
    }

    /// Ends the reader's wait with an empty response, so that it notices an event outside the buffer.
    pub fn wake_reader(&mut self, effects: &mut Effects<D>) {
        if !self.end_parked(effects) {
            self.reader.woken = true;
            self.notice_change(effects);
        }
    }

    /// Ends the leases and the waiting take of a reader that was dropped.
    pub fn reader_gone(&mut self, effects: &mut Effects<D>) {
        self.reader.parked = None;
        self.reader.answers = 0;
        self.end_leases(&[], u64::MAX);
        self.settle(effects);
    }

    /// Removes unassigned partitions from the ready queue and from the reader's leases.
    pub(super) fn forget_unassigned(&mut self) {
        let partitions = &self.partitions;
        self.ready.retain(|&id| partitions.get(id).is_some());
        self.reader
            .holding
            .retain(|&(id, _)| partitions.get(id).is_some());
    }

    fn end_leases(&mut self, still_held: &[PartitionId], received: u64) {
        for &id in still_held {
            if let Some(partition) = self.partitions.get_mut(id) {
                partition.still_held = true;
            }
        }
        let mut held = std::mem::take(&mut self.reader.holding);
        held.retain(|&(id, answer)| {
            let Some(partition) = self.partitions.get_mut(id) else {
                return false;
            };
            if std::mem::take(&mut partition.still_held) || answer > received {
                return true;
            }
            partition.held_by_reader = false;
            self.leased_bytes -= std::mem::take(&mut partition.leased_bytes);
            if !mutated!(self, LeaseLooksNotAgain) {
                self.check_partition(id);
            }
            false
        });
        self.reader.holding = held;
        // The reader may list partitions whose leases had already become stale. The loop above did not clear their
        // flags.
        for &id in still_held {
            if let Some(partition) = self.partitions.get_mut(id) {
                partition.still_held = false;
            }
        }
    }

    /// Puts unread records of a paused partition back at the front of its queue, unless they are stale.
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

    /// Leases the first item of each partition that is neither paused nor held by the reader, the least recently served
    /// first.
    fn lease(&mut self) -> Vec<Item<D>> {
        let mut items = Vec::new();
        let full_fetch = self.full_fetch();
        for _ in 0..self.ready.len() {
            let Some(id) = self.ready.pop_front() else {
                break;
            };
            let Some(partition) = self.partitions.get_mut(id) else {
                continue;
            };
            if partition.paused || partition.held_by_reader {
                self.ready.push_back(id);
                continue;
            }
            let Some(item) = partition.queue.pop_front() else {
                partition.listed = false;
                continue;
            };
            let was_at_credit = partition.is_at_credit(full_fetch);
            partition.requeued = false;
            partition.fetch_limit.leased();
            let bytes = super::completed_bytes(&item);
            partition.queued_bytes -= bytes;
            partition.leased_bytes += bytes;
            partition.listed = !partition.queue.is_empty();
            let crossed = was_at_credit && !partition.is_at_credit(full_fetch);
            if partition.listed {
                self.ready.push_back(id);
            }
            self.queued_bytes -= bytes;
            self.leased_bytes += bytes;
            if let Item::Data(_) = &item {
                partition.held_by_reader = true;
                self.reader.holding.push((id, self.reader.answers + 1));
            }
            items.push(item);
            if crossed && !mutated!(self, LeaseLooksNotAgain) {
                self.check_partition(id);
            }
        }
        items
    }

    /// Announces a new item of partition `id`. A waiting take will receive it, and a reader that is busy with other
    /// partitions is notified.
    pub(super) fn notice_data(&mut self, now: Instant, id: PartitionId, effects: &mut Effects<D>) {
        let Some(partition) = self.partitions.get(id) else {
            return;
        };
        if partition.paused || !partition.listed {
            return;
        }
        if self.reader.is_waiting() {
            self.reader.due = true;
        } else if !partition.held_by_reader && !self.reader.is_notified {
            match self.reader.last_data_notice {
                Some(last) if now < last + DATA_NOTICE_INTERVAL => {
                    self.reader.data_notice_due = Some(last + DATA_NOTICE_INTERVAL);
                }
                _ => {
                    self.reader.last_data_notice = Some(now);
                    self.notify_reader(effects);
                }
            }
        }
    }

    /// Notifies the reader that its records may be stale, so that it checks them before it delivers another. Every
    /// change is notified, because the reader may have checked after the previous one without having sent its take yet.
    pub(super) fn notice_change(&mut self, effects: &mut Effects<D>) {
        if !(self.reader.is_notified && mutated!(self, TellsOfOneChange)) {
            self.notify_reader(effects);
        }
        self.reader.due = true;
    }

    fn notify_reader(&mut self, effects: &mut Effects<D>) {
        self.reader.is_notified = true;
        self.reader.data_notice_due = None;
        effects.push(Effect::Changed);
    }

    /// Responds to the waiting take if items are ready. It runs at the end of an event, so that the reader gets all of
    /// the event's records at once.
    pub(super) fn respond_to_reader(&mut self, effects: &mut Effects<D>) {
        if !std::mem::take(&mut self.reader.due) || !self.reader.is_waiting() {
            return;
        }
        let items = self.lease();
        if !items.is_empty()
            && let Some(parked) = self.reader.parked.take()
        {
            self.answer(parked.id, items, effects);
        }
    }

    pub(super) fn reader_timeout(&mut self, now: Instant, effects: &mut Effects<D>) {
        let parked = self.reader.parked.as_ref();
        if parked.is_some_and(|parked| parked.until <= now) {
            self.end_parked(effects);
        }
        if self
            .reader
            .data_notice_due
            .take_if(|due| *due <= now)
            .is_some()
        {
            self.reader.last_data_notice = Some(now);
            self.notify_reader(effects);
        }
    }
}
