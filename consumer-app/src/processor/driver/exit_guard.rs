//! Delays the end of the application's runtime until the processor has committed and left its group.
//!
//! An actix program exits as soon as its runtime has been dropped, which would end the driver's thread in the middle of the last
//! commit. An arbiter drops its actors and local tasks first, and the tasks of its runtime afterwards. The guard is therefore in one
//! of the latter: when it begins to wait, local workers have reported their last replies and returned their slots.
//!
//! The guards of several processors wait one after another. Each counts from the end of the local tasks, so their waits do not add up.

use std::time::Duration;

use futures_util::FutureExt;
use processor_machine::Stop;
use tracing::warn;

use super::handle::ProcessorHandle;
use crate::processor::shared::Shared;

/// An unreachable coordinator delays the exit by no more than this.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// Guards the processor until `ended` completes. Its driver must run on another thread.
pub(crate) fn spawn(processor: ProcessorHandle, ended: impl Future<Output = ()> + Send + 'static) {
    let ended = ended.shared();
    let guard = |on_drop| {
        let processor = Some(processor.clone());
        let guard = ExitGuard { processor, on_drop };
        ended.clone().map(|()| guard.disarm())
    };
    actix_rt::spawn(guard(begin_exit));
    tokio::spawn(guard(await_exit));
}

fn begin_exit(shared: &Shared) {
    shared.stop(Stop::NoHandler);
    shared.exit.begin();
}

fn await_exit(shared: &Shared) {
    // An application's own `LocalSet` can outlive its runtime.
    begin_exit(shared);
    if !shared.exit.wait_for_driver(LONGEST_WAIT) {
        warn!(
            group = shared.group(),
            waited = ?LONGEST_WAIT,
            "the arbiter has stopped before the processor could commit and leave its group, so finished records may be redelivered; await Shutdown first"
        );
    }
}

struct ExitGuard {
    processor: Option<ProcessorHandle>,
    on_drop: fn(&Shared),
}

impl ExitGuard {
    fn disarm(mut self) {
        self.processor = None;
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        if let Some(shared) = self.processor.as_ref().and_then(ProcessorHandle::shared) {
            (self.on_drop)(&shared);
        }
    }
}
