//! What the health checks of a consumer remember from one to the next.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use super::catch_up::CatchUp;
use super::standstill::Standstills;
use crate::backlog::SharedBacklog;

/// All handles of a consumer share one history.
#[derive(Default)]
pub(crate) struct History {
    catch_up: Mutex<CatchUp>,
    /// For `ready.when.caught.up`; set by the first subscription.
    pub(crate) backlog: OnceLock<SharedBacklog>,
    standstills: Mutex<Standstills>,
}

impl History {
    /// Whether the wait of `ready.when.caught.up` has ended for good.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.catch_up().is_done()
    }

    pub(super) fn standstills(&self) -> MutexGuard<'_, Standstills> {
        self.standstills
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn catch_up(&self) -> MutexGuard<'_, CatchUp> {
        self.catch_up.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
