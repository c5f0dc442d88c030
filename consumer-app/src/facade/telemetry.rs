//! Owns the task that pushes telemetry, so that its last push precedes the stop of the actors.

use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The facade's end of the task. Dropping it stops the task and closes its connection.
pub(crate) struct TelemetryTask {
    task: JoinHandle<()>,
    /// Takes a sender that the task drops once the last push is queued.
    close: Option<oneshot::Sender<oneshot::Sender<()>>>,
}

impl TelemetryTask {
    /// Starts the task in the current `LocalSet`. A panic in it ends only the telemetry. `run`
    /// receives the request for the last push.
    pub(crate) fn spawn<F>(run: impl FnOnce(oneshot::Receiver<oneshot::Sender<()>>) -> F) -> Self
    where
        F: Future<Output = ()> + 'static,
    {
        let (close, closing) = oneshot::channel();
        Self {
            task: tokio::task::spawn_local(run(closing)),
            close: Some(close),
        }
    }

    /// Requests the last push. The future completes once that is queued on its connection. It waits
    /// for the other actors' metrics, but never for a broker.
    pub(super) fn close(&mut self) -> impl Future<Output = ()> + use<> {
        let (queued, is_queued) = oneshot::channel();
        if let Some(close) = self.close.take() {
            let _ = close.send(queued);
        }
        is_queued.map(drop)
    }
}

impl Drop for TelemetryTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}
