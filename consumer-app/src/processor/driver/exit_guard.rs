//! Delays the end of the application's runtime until the processor has committed and left its group.
//!
//! An actix program exits as soon as its runtime has been dropped, which would end the driver's thread in the middle of the last
//! commit. An arbiter drops its actors and local tasks first, and the tasks of its runtime afterwards. The guard is therefore in one
//! of the latter: when it begins to wait, local workers have reported their last replies and returned their slots.

use std::time::Duration;

use processor_machine::Stop;
use tracing::warn;

use super::handle::ProcessorHandle;

/// An unreachable coordinator delays the exit by no more than this.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// The part of the wait in which dead letters can still be acknowledged. One that is stuck, or whose task the runtime has yet to
/// drop, must leave time for the commit.
const LONGEST_DRAIN: Duration = Duration::from_secs(1);

/// Guards the processor until `ended` completes. Its driver must run on another thread.
pub(crate) fn spawn(processor: ProcessorHandle, ended: impl Future<Output = ()> + Send + 'static) {
    let guard = ExitGuard(Some(processor));
    tokio::spawn(async move {
        ended.await;
        guard.disarm();
    });
}

struct ExitGuard(Option<ProcessorHandle>);

impl ExitGuard {
    fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        let Some(shared) = self.0.as_ref().and_then(ProcessorHandle::shared) else {
            return;
        };
        shared.stop(Stop::NoHandler);
        if shared.exit.wait_for_driver(LONGEST_DRAIN) {
            return;
        }
        shared.exit.cut_drains_short();
        if !shared.exit.wait_for_driver(LONGEST_WAIT - LONGEST_DRAIN) {
            warn!(
                group = shared.group(),
                waited = ?LONGEST_WAIT,
                "the arbiter has stopped before the processor could commit and leave its group, so finished records may be redelivered; await Shutdown first"
            );
        }
    }
}
