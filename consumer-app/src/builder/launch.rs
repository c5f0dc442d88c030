//! Starts a consumer on the thread on which its actors run.

use std::sync::Arc;

use tokio::sync::{oneshot, watch};

use super::ConsumerBuilder;
use crate::consumer::Consumer;
use crate::error::Result;
use crate::facade::{self, Plan};
use crate::group::Callbacks;
use crate::telemetry;

/// A consumer that is validated and has not started.
pub(super) struct Launch {
    plan: Plan,
    listener: Option<Arc<dyn Callbacks>>,
}

impl Launch {
    pub(super) fn new(builder: ConsumerBuilder) -> Result<Self> {
        let listener = builder.listener.clone();
        let plan = builder.check()?;
        Ok(Self { plan, listener })
    }

    /// Starts the consumer, passes it to `on_start`, and waits until its actors have stopped.
    pub(super) async fn run(
        self,
        on_start: impl FnOnce(Result<Consumer>),
        ending: watch::Receiver<()>,
    ) {
        let (ended, all_ended) = oneshot::channel();
        // If the caller has dropped the future, `on_start` drops the consumer, which closes it.
        on_start(self.start(ended, ending));
        let _ = all_ended.await;
    }

    /// Starts the actors. `ended` is dropped when the last one has stopped; the caller must then
    /// drop the sender of `ending`.
    pub(super) fn start(
        self,
        ended: oneshot::Sender<()>,
        ending: watch::Receiver<()>,
    ) -> Result<Consumer> {
        let config = self.plan.config.clone();
        let started = facade::start(self.plan, telemetry::start, ended)?;
        Ok(Consumer::new(started, self.listener, config, ending))
    }
}
