//! The take slot: a shared cell in which the reader can store a take instead of sending it, so that
//! the buffer actor is not woken.
//!
//! When the brokers have no backlog, a take finds the buffer empty and only waits. Waking the actor
//! thread for that is half the cost of a small fetch. So while the buffer has nothing to deliver,
//! the reader stores its take here, and the buffer handles the take just before its next event,
//! such as a Fetch response.
//!
//! If the buffer pushed records without a take, every seek would have to take them back.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use actor_kit::Spare;

use crate::messages::Take;
use crate::records::LeasedItem;

/// How long the slot stays open after a lease whose take had no deadline left, such as that of a
/// poll with a zero timeout.
const OPEN_PERIOD: Duration = Duration::from_millis(20);

/// A shared cell in which the reader stores a take that the buffer actor collects at its next
/// event, which saves waking the actor. It is cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct TakeSlot(Arc<Mutex<Slot>>);

#[derive(Debug, Default)]
struct Slot {
    check: Check,
    left: Option<Take>,
    spare_lease: Spare<LeasedItem>,
}

/// When the buffer checks the slot next.
#[derive(Debug, Clone, Copy, Default)]
enum Check {
    /// The slot is closed, so a take must be sent as a message.
    #[default]
    Never,
    /// The buffer is handling an event, and checks the slot when it has finished.
    AfterEvent,
    /// The buffer checks the slot at its next event, and no later than this.
    By(Instant),
}

impl Check {
    fn is_in_time_for(self, take: &Take) -> bool {
        match self {
            Self::Never => false,
            Self::AfterEvent => true,
            Self::By(by) => take.request.until.is_some_and(|until| by <= until),
        }
    }
}

impl TakeSlot {
    /// Stores a take in the slot, from which the buffer will handle it like a message. The reader
    /// must hold no records and have no other take outstanding. Returns the take if it must be sent
    /// as a message instead, because the slot is closed or would be checked only after the take's
    /// deadline.
    pub fn leave(&self, take: Take) -> Option<Take> {
        let mut slot = self.lock();
        if slot.left.is_some() || !slot.check.is_in_time_for(&take) {
            return Some(take);
        }
        slot.left = Some(take);
        None
    }

    /// Returns a lease's emptied vector to the buffer. Memory that another thread frees is slow to
    /// allocate again.
    #[doc(hidden)]
    pub fn recycle(&self, lease: Vec<LeasedItem>) {
        self.lock().spare_lease.put(lease);
    }

    pub(crate) fn spare_lease(&self, capacity: usize) -> Vec<LeasedItem> {
        self.lock().spare_lease.take(capacity)
    }

    /// Begins an event of the buffer, and returns the take that the reader has stored, if any.
    ///
    /// The slot accepts any take until [`end_event`](Self::end_event). The event may wake the
    /// reader, whose next take often arrives before the buffer has finished.
    pub(crate) fn begin_event(&self) -> Option<Take> {
        self.set(Check::AfterEvent).left.take()
    }

    /// Ends an event of the buffer. The slot stays open if the buffer has nothing to deliver and
    /// guarantees to check the slot by `checked_by`. Returns a take that was stored during the
    /// event and cannot wait for that check, which the buffer must handle now.
    pub(crate) fn end_event(&self, checked_by: Option<Instant>) -> Option<Take> {
        let check = checked_by.map_or(Check::Never, Check::By);
        let mut slot = self.set(check);
        slot.left.take_if(|take| !check.is_in_time_for(take))
    }

    fn set(&self, check: Check) -> MutexGuard<'_, Slot> {
        let mut slot = self.lock();
        slot.check = check;
        slot
    }

    fn lock(&self) -> MutexGuard<'_, Slot> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The end of the period after a lease in which the buffer expects the reader's next take. Until
/// then, the reader may store that take in the shared `TakeSlot` instead of waking the buffer
/// actor.
#[derive(Debug, Default)]
pub(crate) struct ExpectedReader(Option<Instant>);

impl ExpectedReader {
    /// Records that the reader was leased records by a take with the deadline `until`.
    ///
    /// The period ends at that deadline, unless an earlier end is already set. A next poll with the
    /// same timeout has a later deadline, so its take may use the slot, and the buffer's timer
    /// fires once per poll timeout at most.
    pub(crate) fn answered(&mut self, now: Instant, until: Option<Instant>) {
        let end = until.filter(|&until| until > now);
        let end = end.unwrap_or(now + OPEN_PERIOD);
        self.0 = Some(self.0.map_or(end, |earlier| earlier.min(end)));
    }

    /// When the buffer must check whether the reader has stored a take in the shared `TakeSlot`
    /// instead of sending it. `None` if the reader may not store one now.
    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.0
    }

    /// Ends the period in which the reader may store a take in the shared `TakeSlot` instead of
    /// sending it, if that period has expired at `now`.
    pub(crate) fn timeout(&mut self, now: Instant) {
        self.0.take_if(|by| *by <= now);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::ids::TakeId;
    use crate::model::TakeRequest;

    fn now() -> Instant {
        actor_kit::now()
    }

    fn take(until: Option<Instant>) -> Take {
        Take {
            request: TakeRequest {
                id: TakeId(0),
                received: 0,
                holding: Vec::new(),
                returned: Vec::new(),
                until,
            },
            reply: oneshot::channel().0,
        }
    }

    #[test]
    fn take_slot_accepts_a_take_only_if_the_buffer_will_check_the_slot_before_the_take_times_out() {
        let (slot, by) = (TakeSlot::default(), now());
        let (before, after) = (by - Duration::from_millis(1), by + Duration::from_millis(1));
        // Columns: when the buffer checks the slot, the take's deadline, whether the take is left
        // in the slot.
        let table = [
            (None, Some(after), false),
            (Some(by), Some(after), true),
            (Some(by), Some(by), true),
            (Some(by), Some(before), false),
            (Some(by), None, false),
        ];
        for (checked_by, until, is_left) in table {
            assert!(slot.end_event(checked_by).is_none());
            assert_eq!(slot.leave(take(until)).is_none(), is_left);
            assert_eq!(slot.begin_event().is_some(), is_left);
            // A take that arrives during an event is always accepted. If it cannot wait, the buffer
            // gets it at once.
            assert!(slot.leave(take(until)).is_none());
            assert_eq!(slot.end_event(checked_by).is_none(), is_left);
            assert_eq!(slot.begin_event().is_some(), is_left);
        }
    }

    #[test]
    fn take_slot_holds_one_take() {
        let (slot, by) = (TakeSlot::default(), now());
        slot.end_event(Some(by));
        assert!(slot.leave(take(Some(by))).is_none());
        assert!(slot.leave(take(Some(by))).is_some());
        assert!(slot.begin_event().is_some());
        assert!(slot.end_event(None).is_none());
    }

    #[test]
    fn take_slot_stays_open_until_the_earliest_deadline_of_the_takes_that_got_records() {
        let (mut expected, begin) = (ExpectedReader::default(), now());
        let at = |millis| begin + Duration::from_millis(millis);
        assert_eq!(expected.poll_timeout(), None);
        // Columns: the time of the lease, the take's deadline, the end of the period.
        for (now, until, end) in [(0, 1000, 1000), (1, 1001, 1000), (2, 102, 102)] {
            expected.answered(at(now), Some(at(until)));
            expected.timeout(at(now));
            assert_eq!(expected.poll_timeout(), Some(at(end)));
        }
        expected.timeout(at(102));
        assert_eq!(expected.poll_timeout(), None);
    }

    #[test]
    fn take_slot_opens_briefly_after_a_take_without_time_left() {
        let begin = now();
        for until in [None, Some(begin)] {
            let mut expected = ExpectedReader::default();
            expected.answered(begin, until);
            assert_eq!(expected.poll_timeout(), Some(begin + OPEN_PERIOD));
        }
    }
}
