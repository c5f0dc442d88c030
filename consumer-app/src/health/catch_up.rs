//! `ready.when.caught.up`: readiness waits, once, until the backlog of the start is processed. No
//! clock, no I/O.
//!
//! The consumer must reach the log end that the first check saw, because a busy partition is rarely
//! at its current end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use buffer_actor::{BufferReport, ReadLimit};
use kafka_types::TopicPartition;

use super::HealthStatus::NotReady;
use super::reports::Reports;
use super::{Problem, ProblemKind};
use crate::backlog::{END, open_transaction};

/// A joining member has no partitions until the others have handed them over. One that stays
/// without is a standby.
const STANDBY_AFTER: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct CatchUp {
    /// Each partition's end at the first check that knew it. A busy partition is rarely at its
    /// current end when a probe arrives.
    targets: BTreeMap<TopicPartition, i64>,
    /// The id of the cluster that the targets are from.
    cluster: Option<Arc<str>>,
    stage: Stage,
}

#[derive(Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Waiting,
    /// The member is ready until it is assigned a partition.
    Standby,
    Done,
}

/// How far the application has got in an assigned partition.
pub(super) struct Progress {
    partition: TopicPartition,
    /// With a processor, the records before it have reached the scheduler.
    processed: Option<i64>,
    end: Option<i64>,
    open_transaction: Option<String>,
}

impl Progress {
    pub(super) fn of_all(buffer: &BufferReport, limit: ReadLimit) -> Vec<Self> {
        let states = buffer.partitions.iter();
        let progress = states.map(|(state, _)| Self {
            partition: state.name().clone(),
            // A processor forgets the unfinished records of a revoked partition.
            processed: if state.is_revoked() {
                None
            } else {
                state.processed_end()
            },
            end: state.known_end(END),
            open_transaction: open_transaction(state, limit),
        });
        progress.collect()
    }

    pub(super) const fn partition(&self) -> &TopicPartition {
        &self.partition
    }
}

impl CatchUp {
    pub(super) const fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    /// `rest` is what the partitions that are not assigned still lack.
    pub(super) fn check(
        &mut self,
        reports: &Reports,
        progress: &[Progress],
        rest: Option<String>,
    ) -> Option<Problem> {
        if self.is_done() {
            return None;
        }
        if !progress.is_empty() {
            self.stage = Stage::Waiting;
        }
        // An offset means nothing in another cluster.
        let cluster = &reports.metadata.cluster.cluster_id;
        if self.cluster != *cluster {
            self.cluster.clone_from(cluster);
            self.targets.clear();
        }
        let previous = std::mem::take(&mut self.targets);
        let mut behind = 0;
        let mut offsets = 0_i64;
        let mut blocked = None;
        for Progress {
            partition,
            processed,
            end,
            open_transaction,
        } in progress
        {
            // A truncation can put the end below the target.
            let target = end.map(|end| previous.get(partition).map_or(end, |old| end.min(*old)));
            if let Some(target) = target {
                self.targets.insert(partition.clone(), target);
            }
            let unfinished = reports.handlers.unfinished.get(partition);
            let handled =
                processed.map(|next| unfinished.map_or(next, |oldest| next.min(oldest.offset)));
            let missing = match (target, handled) {
                (Some(target), Some(handled)) => Some(target - handled),
                _ => None,
            };
            if missing.is_none_or(|missing| missing > 0) {
                behind += 1;
                blocked = blocked.or(open_transaction.as_ref());
                offsets = offsets.saturating_add(missing.unwrap_or(0));
            }
        }
        let group = reports.group.as_ref();
        let message = if behind > 0 {
            let assigned = progress.len();
            let cause = blocked.map_or_else(String::new, |cause| format!("; {cause}"));
            format!(
                "catching up in {behind} of {assigned} partitions; at least {offsets} offsets remain{cause}"
            )
        } else if group.is_some_and(|group| !group.missing_topics.is_empty()) {
            "cannot catch up while a subscribed topic is unavailable".to_owned()
        } else if let Some(rest) = rest {
            rest
        } else if progress.is_empty() {
            if self.stage == Stage::Standby || time_without_partitions(reports) >= STANDBY_AFTER {
                self.stage = Stage::Standby;
                return None;
            }
            "waiting for partitions in which to catch up".to_owned()
        } else {
            *self = Self {
                stage: Stage::Done,
                ..Self::default()
            };
            return None;
        };
        Some(Problem::new(ProblemKind::CatchingUp, NotReady, message))
    }
}

/// The time since the member's last revocation, or else since its first join. A classic rebalance
/// reports an empty assignment to every member, which must not restart the wait.
fn time_without_partitions(reports: &Reports) -> Duration {
    let since = reports.group.as_ref().and_then(|group| {
        let latest = group.changes.iter().find(|change| change.count > 0);
        latest.or(group.changes.back())
    });
    since.map_or(reports.active, |change| {
        reports.now.saturating_duration_since(change.at)
    })
}
