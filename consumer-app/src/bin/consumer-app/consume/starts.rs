//! Turns `--from` into an offset for each partition, and applies it to a group's assignments.

use std::collections::BTreeMap;
use std::sync::Arc;

use consumer_app::{
    Consumer, OffsetReset, OffsetSpec, RebalanceContext, RebalanceListener, Result, TopicPartition,
};
use tokio::sync::Mutex;
use tracing::warn;

use super::Arguments;
use crate::start_from::StartFrom;

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::cli::consume::starts";

pub(super) type Starts = BTreeMap<TopicPartition, i64>;

/// Where a start at the end begins. The end offsets would skip an open transaction's first records.
pub(super) async fn latest(consumer: &Consumer, partitions: &[TopicPartition]) -> Result<Starts> {
    let wanted = partitions
        .iter()
        .map(|partition| (partition.clone(), OffsetSpec::Latest));
    let listed = consumer.list_offsets(wanted).await?.into_iter();
    Ok(listed
        .filter_map(|(partition, found)| Some((partition, found?.offset)))
        .collect())
}

/// Looks up each partition's start offset. For [`StartFrom::Stored`], the partitions must be
/// assigned.
pub(super) async fn look_up(
    consumer: &Consumer,
    from: StartFrom,
    partitions: &[TopicPartition],
) -> Result<Starts> {
    let each = |value| {
        partitions
            .iter()
            .map(move |partition| (partition.clone(), value))
    };
    match from {
        StartFrom::Beginning => consumer.beginning_offsets(partitions).await,
        StartFrom::Latest => latest(consumer, partitions).await,
        // kcat moves an offset that is out of range to the end. The consumer would replay the log.
        StartFrom::Offset(offset)
            if consumer.config().auto_offset_reset() == OffsetReset::Latest =>
        {
            let log_starts = consumer.beginning_offsets(partitions).await?;
            let mut starts = latest(consumer, partitions).await?;
            for (partition, start) in &mut starts {
                if (log_starts[partition]..*start).contains(&offset) {
                    *start = offset;
                }
            }
            Ok(starts)
        }
        StartFrom::Offset(offset) => Ok(each(offset).collect()),
        StartFrom::Stored => {
            let mut starts = Starts::new();
            for partition in partitions {
                starts.insert(partition.clone(), consumer.await_position(partition).await?);
            }
            Ok(starts)
        }
        StartFrom::BeforeEnd(count) => {
            let mut starts = consumer.beginning_offsets(partitions).await?;
            for (partition, end) in latest(consumer, partitions).await? {
                starts
                    .entry(partition)
                    .and_modify(|start| *start = end.saturating_sub(count).max(*start));
            }
            Ok(starts)
        }
        StartFrom::Time(time) => {
            // The ends come first, so that a record produced between the two requests is not
            // skipped.
            let mut starts = latest(consumer, partitions).await?;
            let found = consumer.offsets_for_times(each(time)).await?.into_iter();
            starts.extend(found.filter_map(|(partition, found)| Some((partition, found?.offset))));
            Ok(starts)
        }
    }
}

/// Seeks the partitions that a group assigns, where `auto.offset.reset` cannot express the start.
#[derive(Debug, Clone)]
pub(super) struct SeekOnAssignment {
    from: StartFrom,
    overrides_committed: bool,
    starts: Arc<Mutex<Starts>>,
}

impl SeekOnAssignment {
    pub(super) fn if_needed(arguments: &Arguments) -> Option<Self> {
        let from = arguments.group().and(arguments.start())?;
        let overrides_committed = arguments.kcat_group.is_some();
        let is_needed = match from {
            StartFrom::Stored => false,
            StartFrom::Beginning | StartFrom::Latest => overrides_committed,
            StartFrom::Offset(_) | StartFrom::BeforeEnd(_) | StartFrom::Time(_) => true,
        };
        is_needed.then(|| Self {
            from,
            overrides_committed,
            starts: Arc::default(),
        })
    }

    /// Looks up the offsets. Call it before subscribing.
    pub(super) async fn prepare(
        &self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<()> {
        *self.starts.lock().await = look_up(consumer, self.from, partitions).await?;
        Ok(())
    }

    async fn seek(&self, context: &RebalanceContext, partitions: &[TopicPartition]) -> Result<()> {
        let mut starts = self.starts.lock().await;
        if !self.overrides_committed {
            let committed = context.committed(partitions).await?;
            starts.retain(|partition, _| !matches!(committed.get(partition), Some(Some(_))));
        }
        for partition in partitions {
            if let Some(&offset) = starts.get(partition) {
                context.seek(partition, offset).await?;
            }
            if self.overrides_committed {
                // A later assignment must not undo the progress that the group has made since.
                starts.remove(partition);
            }
        }
        Ok(())
    }
}

impl RebalanceListener for SeekOnAssignment {
    async fn assigned(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        if let Err(error) = self.seek(context, partitions).await {
            warn!(target: LOG, %error, "cannot apply --from; starting at the committed offsets or by auto.offset.reset");
        }
    }
}
