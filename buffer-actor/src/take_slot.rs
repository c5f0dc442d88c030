//! A slot in which the reader leaves a take that need not wake the buffer.
//!
//! When the brokers have no backlog, a reader that requests more records finds the buffer empty, and its take only
//! waits. Waking the actor thread for that is half the cost of a small fetch. So while only a later event can bring
//! records, the take is left here, and the buffer handles it just before that event.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::messages::Take;

/// The slot stays open for this long after the reader was leased records. The buffer then checks it once, so that the
/// deadline of a take left there is kept.
const OPEN_PERIOD: Duration = Duration::from_millis(20);

/// The slot that one reader and one buffer share. It is cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct TakeSlot(Arc<Mutex<Slot>>);

#[derive(Debug, Default)]
struct Slot {
    /// The latest time at which the buffer checks the slot. With `None`, the slot is closed and a take must be sent as
    /// a message.
    checked_by: Option<Instant>,
    left: Option<Take>,
}

impl TakeSlot {
    /// Leaves a take in the slot, where it gets the same response as a message would. The reader must hold no records
    /// and await no other response. Returns the take if it must be sent as a message instead.
    pub fn leave(&self, take: Take) -> Option<Take> {
        let mut slot = self.lock();
        let deadlines = slot.checked_by.zip(take.request.until);
        if deadlines.is_none_or(|(by, until)| until < by) {
            return Some(take);
        }
        slot.checked_by = None;
        slot.left = Some(take);
        None
    }

    /// Removes the waiting take and closes the slot until the next [`open`](Self::open). The buffer calls this before
    /// each event.
    pub(crate) fn collect(&self) -> Option<Take> {
        let mut slot = self.lock();
        slot.checked_by = None;
        slot.left.take()
    }

    /// Opens the slot. The buffer calls this when a take would only wait, and guarantees an event by `checked_by`.
    pub(crate) fn open(&self, checked_by: Option<Instant>) {
        self.lock().checked_by = checked_by;
    }

    fn lock(&self) -> MutexGuard<'_, Slot> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The time until which the reader's next take is expected.
#[derive(Debug, Default)]
pub(crate) struct ExpectedReader(Option<Instant>);

impl ExpectedReader {
    /// Starts the period, unless it is running, because the reader was leased records.
    pub(crate) fn answered(&mut self, now: Instant) {
        self.0.get_or_insert(now + OPEN_PERIOD);
    }

    /// When to check the slot for the reader's take; `None` if no take is expected.
    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.0
    }

    /// Ends the period if it has expired.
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
    fn slot_accepts_a_take_only_if_it_is_checked_by_the_takes_deadline() {
        let (slot, by) = (TakeSlot::default(), now());
        let (before, after) = (by - Duration::from_millis(1), by + Duration::from_millis(1));
        // Columns: when the buffer checks the slot, the take's deadline, whether the take is left in the slot.
        let table = [
            (None, Some(after), false),
            (Some(by), Some(after), true),
            (Some(by), Some(by), true),
            (Some(by), Some(before), false),
            (Some(by), None, false),
        ];
        for (checked_by, until, is_left) in table {
            slot.open(checked_by);
            assert_eq!(slot.leave(take(until)).is_none(), is_left);
            assert_eq!(slot.collect().is_some(), is_left);
        }
    }

    #[test]
    fn slot_holds_one_take_and_is_closed_during_an_event() {
        let (slot, by) = (TakeSlot::default(), now());
        slot.open(Some(by));
        assert!(slot.leave(take(Some(by))).is_none());
        assert!(slot.leave(take(Some(by))).is_some());
        assert!(slot.collect().is_some());
        assert!(slot.leave(take(Some(by))).is_some());
        assert!(slot.collect().is_none());
    }

    #[test]
    fn open_period_starts_at_the_first_lease_and_is_not_extended() {
        let (mut expected, begin) = (ExpectedReader::default(), now());
        assert_eq!(expected.poll_timeout(), None);
        expected.answered(begin);
        expected.answered(begin + OPEN_PERIOD / 2);
        assert_eq!(expected.poll_timeout(), Some(begin + OPEN_PERIOD));
        expected.timeout(begin + OPEN_PERIOD / 2);
        assert_eq!(expected.poll_timeout(), Some(begin + OPEN_PERIOD));
        expected.timeout(begin + OPEN_PERIOD);
        assert_eq!(expected.poll_timeout(), None);
    }
}
