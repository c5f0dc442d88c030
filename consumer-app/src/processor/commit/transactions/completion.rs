//! The completion of an exactly-once processor.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use coordinator_actor::BoundOffset;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use processor_machine::{Finish, Finished, Work};
use producer_actor::Message;
use tokio::time::Instant;

use super::rebalances;
use crate::metrics::handlers::TransactionMetrics;
use crate::processor::commit::{Commits, LastCommit, Restored, Stored, read_stored};
use crate::processor::model::delivery::Received;
use crate::processor::model::error::ProcessorError;
use crate::processor::model::settings::CLOSE_TIMEOUT;
use crate::processor::shared::completion::{Completion, Outputs};
use crate::processor::shared::{Shared, State};
use crate::{OffsetAndMetadata, Result, TopicPartition};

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

    fn restore<'a>(
        &self,
        shared: &'a Shared,
        partitions: &'a [TopicPartition],
    ) -> BoxFuture<'a, Restored> {
        Box::pin(async move {
            rebalances::settled(shared).await;
            let stored = read_stored(shared, partitions).await;
            unreadable(&stored).map_or(Ok(stored), Err)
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
