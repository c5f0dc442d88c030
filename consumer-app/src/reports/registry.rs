//! Where the lanes and the processor register, so that a health check can find them.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

use actix::{Addr, WeakAddr};
use session_actor::SessionActor;

use super::Handlers;

/// What an exactly-once processor's transactions have achieved lately.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TransactionTimes {
    /// When it began its first transaction since its last commit.
    pub(crate) uncommitted_since: Option<Instant>,
    /// How long that commit may have preceded its confirmation.
    pub(crate) confirmation: Duration,
}

/// The parts of a consumer that start after it, none of which the registry keeps alive, and what
/// its processor waits for.
#[derive(Default)]
pub(crate) struct Registry {
    lanes: Mutex<Vec<WeakAddr<SessionActor>>>,
    handlers: OnceLock<Weak<dyn Handlers>>,
    /// What keeps a job from ending, and since when.
    job_wait: Mutex<Option<(String, Instant)>>,
    transactions: Mutex<TransactionTimes>,
}

impl Registry {
    pub(crate) fn add_lane(&self, lane: &Addr<SessionActor>) {
        let mut lanes = self.lanes();
        lanes.retain(|lane| lane.upgrade().is_some());
        lanes.push(lane.downgrade());
    }

    pub(crate) fn handlers(&self) -> Option<Arc<dyn Handlers>> {
        self.handlers.get()?.upgrade()
    }

    pub(crate) fn set_handlers(&self, handlers: &Arc<impl Handlers + 'static>) {
        let handlers = Arc::downgrade(handlers);
        self.handlers.get_or_init(|| handlers);
    }

    /// Records what keeps a job from ending. Returns for how long that has been unchanged.
    pub(crate) fn set_job_wait(&self, reason: Option<String>) -> Duration {
        let mut wait = self.job_wait();
        let now = actor_kit::now();
        if wait.as_ref().map(|(known, _)| known) != reason.as_ref() {
            *wait = reason.map(|reason| (reason, now));
        }
        match &*wait {
            Some((_, since)) => now.saturating_duration_since(*since),
            None => Duration::ZERO,
        }
    }

    /// Records that a transaction begins. The time of an earlier one remains, if that did not
    /// commit.
    pub(crate) fn begin_transaction(&self) {
        self.transactions()
            .uncommitted_since
            .get_or_insert_with(actor_kit::now);
    }

    /// Records that a transaction has committed within the past `confirmation`, or that nothing is
    /// left to commit.
    pub(crate) fn settle_transactions(&self, confirmation: Duration) {
        *self.transactions() = TransactionTimes {
            uncommitted_since: None,
            confirmation,
        };
    }

    pub(crate) fn transactions(&self) -> MutexGuard<'_, TransactionTimes> {
        self.transactions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn job_wait(&self) -> MutexGuard<'_, Option<(String, Instant)>> {
        self.job_wait.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn lanes(&self) -> MutexGuard<'_, Vec<WeakAddr<SessionActor>>> {
        self.lanes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
