//! The consumer or the processor that an inspector observes. A processor has a consumer only after
//! its start.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::coop::unconstrained;
use tokio::time::timeout;

use crate::health::{Health, ProblemKind};
use crate::processor::{ProcessorHandle, ProcessorMetrics};
use crate::{ConsumerHandle, Error};

/// The time after which the actors count as unresponsive. It expires only if application code, such
/// as an assignor, blocks their thread.
pub(super) const ACTOR_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "an inspector has one subject")]
pub(super) enum Subject {
    Consumer(ConsumerHandle),
    Processor(ProcessorHandle),
}

impl Subject {
    /// Returns the consumer, or the health of a processor that has none.
    pub(super) fn consumer(&self) -> Result<ConsumerHandle, Health> {
        let processor = match self {
            Self::Consumer(consumer) => return Ok(consumer.clone()),
            Self::Processor(processor) => processor,
        };
        // A task that has used up tokio's budget would otherwise find a started processor pending.
        let started = unconstrained(processor.consumer()).now_or_never();
        started.ok_or_else(Health::starting)?.ok_or_else(|| {
            let message = "the processor failed to start or was dropped; see its result or the log";
            Health::down(ProblemKind::Failed, message)
        })
    }

    pub(super) fn processor_metrics(&self) -> Option<ProcessorMetrics> {
        match self {
            Self::Consumer(_) => None,
            Self::Processor(processor) => Some(processor.metrics()),
        }
    }

    /// Returns the result of a call to the consumer, or the health that its failure implies.
    pub(super) async fn or_down<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Health> {
        let result = timeout(ACTOR_TIMEOUT, call).await.map_err(|_| {
            let message = "the consumer's actors do not respond; their thread is blocked";
            Health::down(ProblemKind::Failed, message)
        })?;
        result.map_err(|error| match (self, error) {
            // The processor's error may quote a record.
            (Self::Processor(_), Error::Closed) => Health::down(
                ProblemKind::Closed,
                "the processor has stopped; see its result or the log",
            ),
            (_, error) => Health::stopped(error),
        })
    }
}
