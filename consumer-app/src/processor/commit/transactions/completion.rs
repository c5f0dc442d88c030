//! The completion of an exactly-once processor.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use coordinator_actor::BoundOffset;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use processor_machine::{Finish, Finished, Work};
use producer_actor::Message;
use tokio::time::{Instant, sleep};

use super::rebalances;
use crate::processor::commit::{Commits, LastCommit, Restored, Stored};
use crate::processor::model::delivery::Received;
use crate::processor::model::error::ProcessorError;
use crate::processor::model::metrics::TransactionMetrics;
use crate::processor::model::settings::CLOSE_TIMEOUT;
use crate::processor::shared::completion::{Completion, Outputs};
use crate::processor::shared::{Shared, State};
use crate::{OffsetAndMetadata, Result, TopicPartition};

const LOOKUP_BACKOFF: Duration = Duration::from_millis(200);

pub(crate) struct Transactional;

impl Completion for Transactional {
    fn finish(
        &self,
        state: &mut State,
        work: Work<Arc<Received>>,
        how: Finish,
        outputs: &[Message],
        now: std::time::Instant,
    ) {
        state.scheduler.stage(work, outputs, how, now);
    }

    fn prepare(&self, state: &mut State, _: u64) {
        state.totals.transactions = Some(TransactionMetrics::default());
    }

    fn outputs(&self) -> Outputs {
        Outputs::Staged
    }
}

impl Commits for Transactional {
    fn run<'a>(&self, shared: &'a Arc<Shared>) -> LocalBoxFuture<'a, Infallible> {
        Box::pin(super::run(shared))
    }

    /// Without the metadata, outputs would be written twice, so this waits without a limit.
    fn restore<'a>(
        &self,
        shared: &'a Shared,
        partitions: &'a [TopicPartition],
        _: Duration,
    ) -> BoxFuture<'a, Restored> {
        Box::pin(async move {
            rebalances::settled(shared).await;
            loop {
                match shared.consumer.committed(partitions).await {
                    Ok(stored) => return unreadable(&stored).map_or(Ok(stored), Err),
                    Err(error) if error.needs_operator() => shared.fail(error.into()),
                    Err(error) => shared.tolerate(error),
                }
                sleep(LOOKUP_BACKOFF).await;
            }
        })
    }

    fn restored(&self, state: &mut State, stored: Stored) {
        let stored = stored
            .into_iter()
            .filter_map(|(partition, next)| Some((partition, next?)));
        for (partition, next) in stored {
            state.scheduler.resume_commits(&partition);
            state
                .commits
                .stored
                .insert(partition, BoundOffset::new(None, next));
        }
    }

    fn hasten<'a>(
        &self,
        shared: &'a Shared,
        _: &'a [TopicPartition],
        _: bool,
    ) -> BoxFuture<'a, bool> {
        shared.transactions.wanted.notify_one();
        Box::pin(ready(false))
    }

    fn commit_finally<'a>(
        &self,
        shared: &'a Shared,
        partitions: &'a [TopicPartition],
        deadline: Instant,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(rebalances::commit_finally(shared, partitions, deadline))
    }

    fn commit_at_shutdown<'a>(
        &self,
        shared: &'a Shared,
        partitions: Vec<TopicPartition>,
        close_at: Instant,
    ) -> LocalBoxFuture<'a, LastCommit<'a>> {
        Box::pin(async move {
            let committed = rebalances::commit_finally(shared, &partitions, close_at).await;
            LastCommit {
                result: Box::pin(ready(committed)),
                close_timeout: CLOSE_TIMEOUT,
            }
        })
    }

    fn released<'a>(&self, shared: &'a Shared) -> BoxFuture<'a, ()> {
        Box::pin(rebalances::revoke(shared))
    }
}

fn unreadable(committed: &Stored) -> Option<ProcessorError> {
    committed.iter().find_map(|(partition, next)| {
        let OffsetAndMetadata {
            offset, metadata, ..
        } = next.as_ref()?;
        let is_unreadable =
            Finished::is_ours(metadata) && Finished::decode(metadata, partition, *offset).is_err();
        is_unreadable.then(|| ProcessorError::UnreadableCommit {
            partition: partition.clone(),
            offset: *offset,
        })
    })
}
