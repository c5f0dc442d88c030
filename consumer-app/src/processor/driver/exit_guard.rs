//! Delays the end of the application's runtime until the processor has committed and left its
//! group.
//!
//! An actix program exits as soon as its runtime has been dropped, which would end the driver's
//! thread in the middle of the last commit. An arbiter drops its actors and local tasks first, and
//! the tasks of its runtime afterwards. The guard is therefore in one of the latter: when it begins
//! to wait, local workers have reported their last replies and returned their slots.
//!
//! The guards of a runtime wait one after another. The first begins the exit of all their
//! processors, so the waits do not add up.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use processor_machine::Stop;
use tokio::runtime::{Handle, Id};
use tracing::warn;

use super::handle::ProcessorHandle;
use crate::processor::model::lock;

/// An unreachable coordinator delays the exit by no more than this.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// The processors of the armed guards, each with its runtime. No other lock is taken under this
/// one.
static GUARDED: Mutex<Vec<(Id, Weak<ProcessorHandle>)>> = Mutex::new(Vec::new());

/// Guards the processor until `ended` completes. Its driver must run on another thread.
pub(crate) fn spawn(processor: ProcessorHandle, ended: impl Future<Output = ()> + Send + 'static) {
    let guard = ExitGuard::arm(processor);
    tokio::spawn(async move {
        ended.await;
        guard.disarm();
    });
}

/// Stops all guarded processors of this runtime, and starts the clock of their exit.
fn begin_exits(runtime: Id) {
    let guarded = lock(&GUARDED).clone();
    let own = guarded.iter().filter(|(id, _)| *id == runtime);
    for shared in own.filter_map(|(_, processor)| processor.upgrade()?.shared()) {
        shared.stop(Stop::NoHandler);
        shared.exit.begin();
    }
}

/// Unless it has been disarmed, dropping it stops the processor and blocks the thread until the
/// driver, the task that commits, has ended.
struct ExitGuard {
    runtime: Id,
    /// `None` once the guard is disarmed, because the processor has ended.
    processor: Option<Arc<ProcessorHandle>>,
}

impl ExitGuard {
    fn arm(processor: ProcessorHandle) -> Self {
        let runtime = Handle::current().id();
        let processor = Arc::new(processor);
        let mut guarded = lock(&GUARDED);
        guarded.retain(|(_, processor)| processor.strong_count() > 0);
        guarded.push((runtime, Arc::downgrade(&processor)));
        Self {
            runtime,
            processor: Some(processor),
        }
    }

    fn disarm(mut self) {
        self.processor = None;
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        let Some(shared) = self.processor.as_deref().and_then(ProcessorHandle::shared) else {
            return;
        };
        begin_exits(self.runtime);
        if !shared.exit.wait_for_driver(LONGEST_WAIT) {
            warn!(
                group = shared.group(),
                waited = ?LONGEST_WAIT,
                "the arbiter has stopped before the processor could commit and leave its group, so finished records may be redelivered; await Shutdown first"
            );
        }
    }
}
