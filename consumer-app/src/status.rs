//! The state of the consumer as a whole, which each poll checks.
//!
//! It holds the failure that the next poll returns, and rejects a mix of `assign` and `subscribe`.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

use coordinator_actor::Subscription;
use kafka_types::{ErrorCode, Peer};
use kafka_wire::WireError;

use crate::error::Error;

/// The status that the actors and all handles share. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Status(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The error that the next poll returns.
    failure: Mutex<Option<Error>>,
    closed: AtomicBool,
    /// Set when the actors have taken a close to its end.
    close_result: OnceLock<Result<(), Error>>,
    /// Whether an actor has panicked, or was dropped with its arbiter.
    failed: AtomicBool,
    usage: Mutex<Usage>,
}

/// How partitions are assigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Mode {
    /// There is no assignment and no subscription.
    #[default]
    Idle,
    /// The application assigns partitions manually.
    Assigned,
    /// The group assigns partitions.
    Subscribed,
}

#[derive(Debug, Default)]
struct Usage {
    mode: Mode,
    /// The time at which the mode last left [`Mode::Idle`].
    active_since: Option<Instant>,
    inputs: Option<Arc<Inputs>>,
    /// `assign` or `subscribe` was called, and `unsubscribe` has not followed.
    has_chosen: bool,
}

/// A subscription, and the topics in it that the application has named. A router merges its names
/// into its pattern.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Inputs {
    pub(crate) subscription: Subscription,
    pub(crate) named: BTreeSet<Arc<str>>,
}

impl Inputs {
    pub(crate) fn names(named: BTreeSet<Arc<str>>) -> Self {
        Self {
            subscription: Subscription::Topics(named.clone()),
            named,
        }
    }
}

impl Status {
    /// Stores an error for the next poll to return.
    pub(crate) fn set_failure(&self, error: Error) {
        *self.lock() = Some(error);
    }

    /// Removes and returns the stored error.
    pub(crate) fn take_failure(&self) -> Option<Error> {
        self.lock().take()
    }

    /// Marks the consumer as closed. Returns whether this is the first call.
    pub(crate) fn close(&self) -> bool {
        !self.0.closed.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.closed.load(Ordering::Acquire)
    }

    pub(crate) fn complete_close(&self, result: Result<(), Error>) {
        self.0.close_result.get_or_init(|| result);
    }

    /// `None` unless the actors have completed a close.
    pub(crate) fn close_result(&self) -> Option<Result<(), Error>> {
        self.0.close_result.get().cloned()
    }

    /// Marks the consumer as failed, because an actor has panicked or was dropped with its arbiter.
    pub(crate) fn fail(&self) {
        self.0.failed.store(true, Ordering::Release);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.0.failed.load(Ordering::Acquire)
    }

    /// Switches to manual assignment, or to idle if `any` is false. `notify` sends the change to
    /// the actors. It runs under the lock, so they receive concurrent changes of the mode in the
    /// order in which they were made.
    ///
    /// # Errors
    /// There is a subscription.
    pub(crate) fn assign<T>(&self, any: bool, notify: impl FnOnce() -> T) -> Result<T, Error> {
        let mut usage = self.usage();
        if usage.mode == Mode::Subscribed {
            return Err(Error::MixedUse);
        }
        usage.mode = if any { Mode::Assigned } else { Mode::Idle };
        usage.has_chosen = true;
        usage.active_since = any.then(|| usage.active_since.unwrap_or_else(actor_kit::now));
        Ok(notify())
    }

    /// Switches to a subscription. `notify` runs as in [`assign`](Self::assign).
    ///
    /// # Errors
    /// There is a manual assignment.
    pub(crate) fn subscribe<T>(
        &self,
        inputs: Arc<Inputs>,
        notify: impl FnOnce() -> T,
    ) -> Result<T, Error> {
        let mut usage = self.usage();
        if usage.mode == Mode::Assigned {
            return Err(Error::MixedUse);
        }
        *usage = Usage {
            mode: Mode::Subscribed,
            active_since: Some(usage.active_since.unwrap_or_else(actor_kit::now)),
            inputs: Some(inputs),
            has_chosen: true,
        };
        Ok(notify())
    }

    /// Switches to idle. `notify` runs as in [`assign`](Self::assign), and receives the previous
    /// mode.
    pub(crate) fn leave<T>(&self, notify: impl FnOnce(Mode) -> T) -> T {
        let mut usage = self.usage();
        let before = std::mem::take(&mut *usage).mode;
        notify(before)
    }

    pub(crate) fn mode(&self) -> Mode {
        self.usage().mode
    }

    /// Whether the application has chosen what to read, even if that is an empty assignment.
    pub(crate) fn has_chosen(&self) -> bool {
        self.usage().has_chosen
    }

    pub(crate) fn active_since(&self) -> Option<Instant> {
        self.usage().active_since
    }

    pub(crate) fn subscription(&self) -> Option<Subscription> {
        Some(self.inputs()?.subscription.clone())
    }

    pub(crate) fn inputs(&self) -> Option<Arc<Inputs>> {
        self.usage().inputs.clone()
    }

    fn usage(&self) -> std::sync::MutexGuard<'_, Usage> {
        self.0.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The error for a call to an actor that has stopped.
    pub(crate) fn gone(&self) -> Error {
        if self.is_closed() {
            Error::Closed
        } else {
            Error::Failed
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Error>> {
        self.0
            .failure
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl metadata_actor::Status for Status {
    fn unreachable(&self, source: WireError) {
        self.set_failure(Error::Unreachable { source });
    }

    /// Withdraws an unreported [`Error::Unreachable`], because a broker has responded.
    fn reachable(&self) {
        self.lock()
            .take_if(|error| matches!(error, Error::Unreachable { .. }));
    }

    fn unusable(&self, source: WireError) {
        self.set_failure(Error::BrokerUnusable { source });
    }

    /// Withdraws a retriable failure of a broker that has recovered.
    fn usable(&self, peer: &Peer) {
        self.lock().take_if(|error| match error {
            Error::BrokerUnusable { source } => {
                source.is_retriable() && source.peer() == Some(peer)
            }
            _ => false,
        });
    }

    fn topic_failed(&self, topic: Arc<str>, error: ErrorCode) {
        self.set_failure(Error::UnknownTopic { topic, error });
    }
}
