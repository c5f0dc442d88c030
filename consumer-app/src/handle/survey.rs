//! Makes the requests that keep a [`Backlog`](crate::backlog::Backlog) current.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::Inspect;
use coordinator_actor::Subscription;
use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use metadata_actor::messages::LeaderUnknown;
use metadata_actor::{MetadataReport, OffsetSpec};
use regex::Regex;
use tokio::time::{Instant, sleep};

use crate::backlog::{END_SPEC, Outline, Outlines, SharedBacklog};
use crate::status::Inputs;
use crate::{ConsumerHandle, Error, Result};

/// The time between rounds doubles from the first to the second.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// How often a waiting member checks that the records of other members still exist.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Survey<'a> {
    consumer: &'a ConsumerHandle,
    backlog: &'a SharedBacklog,
    next_recheck: Instant,
}

impl<'a> Survey<'a> {
    pub(crate) fn new(consumer: &'a ConsumerHandle, backlog: &'a SharedBacklog) -> Self {
        Self {
            consumer,
            backlog,
            next_recheck: Instant::now(),
        }
    }

    /// Looks up the ends at once, and the progress of other members only while `is_waiting` holds.
    pub(crate) async fn run(
        mut self,
        is_waiting: impl Fn() -> bool,
        failed: impl Fn(Error),
    ) -> Infallible {
        let (mut interval, longest) = INTERVALS;
        loop {
            let inputs = self.consumer.ports.status.inputs();
            self.backlog.lock().follow(inputs.clone());
            if let Some(inputs) = inputs
                && let Err(error) = self.round(&inputs, is_waiting()).await
            {
                self.check_deletion(&inputs, &error).await;
                failed(error);
            }
            sleep(interval).await;
            interval = longest.min(interval * 2);
        }
    }

    async fn round(&mut self, inputs: &Arc<Inputs>, is_waiting: bool) -> Result<()> {
        let needs_listing = self.backlog.lock().needs_listing();
        self.describe(inputs, needs_listing.then_some(&[])).await?;
        let unknown = self.backlog.lock().select(|_, state| !state.has_end());
        self.look_up(unknown, END_SPEC).await?;
        if !is_waiting {
            return Ok(());
        }
        let own = BTreeSet::from_iter(self.consumer.assignment());
        let others = || self.backlog.lock().select(|name, _| !own.contains(name));
        // OffsetFetch would wait behind a classic member's JoinGroup request, and its timeout would
        // abandon the join.
        if others().is_empty() || self.consumer.are_commits_held().await {
            return Ok(());
        }
        let committed = self.consumer.committed(&others()).await;
        if self.same_cluster().await?.is_none() {
            return Ok(());
        }
        for (name, next) in committed.iter().flatten() {
            let offset = next.as_ref().map(|next| next.offset);
            self.backlog.lock().found_commit(name, offset);
        }
        // A lookup also follows a failure, because only its error names a denied topic.
        let is_due = committed.is_err() || Instant::now() >= self.next_recheck;
        if is_due && !others().is_empty() {
            self.next_recheck = Instant::now() + RECHECK_INTERVAL;
            self.consumer.ports.metadata.do_send(LeaderUnknown);
            self.describe(inputs, Some(&[])).await?;
            self.look_up(others(), END_SPEC).await?;
            self.look_up(others(), OffsetSpec::Earliest).await?;
        } else {
            let in_doubt = self
                .backlog
                .lock()
                .select(|_, state| state.is_commit_in_doubt());
            self.look_up(in_doubt, END_SPEC).await?;
        }
        committed.map(drop)
    }

    /// The cached metadata; `None` if a failover has made the backlog start again. It must be called
    /// between a response and its use, because offsets of two clusters cannot be compared.
    async fn same_cluster(&self) -> Result<Option<Arc<ClusterSnapshot>>> {
        let ports = &self.consumer.ports;
        let report = ports.metadata.send(Inspect::<MetadataReport>::default());
        let cluster = report.await.map_err(|_| ports.status.gone())?.cluster;
        let id = cluster.cluster_id.as_ref();
        let has_moved = self.backlog.lock().follow_cluster(id);
        Ok((!has_moved).then_some(cluster))
    }

    /// Checks whether a lookup has failed because its topic was deleted.
    async fn check_deletion(&self, inputs: &Arc<Inputs>, failure: &Error) {
        if let Error::OffsetsUnknown { partitions, error } = failure
            && *error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        {
            // The next round repeats the lookup, and then this request.
            drop(self.describe(inputs, Some(partitions)).await);
        }
    }

    /// Reads the named topics from the cached metadata. With `unknown`, which has the partitions
    /// that ListOffsets has not found, it also requests the topics of a pattern.
    async fn describe(
        &self,
        inputs: &Arc<Inputs>,
        unknown: Option<&[TopicPartition]>,
    ) -> Result<()> {
        let listed = match (&inputs.subscription, unknown) {
            (Subscription::Pattern(pattern), Some(_)) => Some(self.matching(pattern).await?),
            _ => None,
        };
        // After a failover, a listing may be missing or from the former cluster. The next round
        // requests one.
        let Some(cluster) = self.same_cluster().await? else {
            return Ok(());
        };
        let mut outlines = listed.clone().unwrap_or_default();
        for name in &inputs.named {
            if let Some(known) = cluster.topics.get(name) {
                let id = known.topic.id;
                let partitions = known.partitions.len();
                outlines.insert(Arc::clone(name), Ok(Outline { id, partitions }));
            } else if let Some(error) = cluster.missing.get(name) {
                outlines.insert(Arc::clone(name), Err(*error));
            }
        }
        let mut backlog = self.backlog.lock();
        // A reader may have followed a newer subscription meanwhile.
        if backlog.follows(inputs) {
            backlog.described(&outlines, actor_kit::now());
            if let Some(listed) = listed
                && let Some(unknown) = unknown
            {
                backlog.forget_deleted(&listed, unknown);
            }
        }
        Ok(())
    }

    /// The topics that match the pattern, including those with an error.
    async fn matching(&self, pattern: &str) -> Result<Outlines> {
        // Only the broker can evaluate a pattern that is invalid in Rust, so its topics are known
        // only from the assignment.
        let Ok(pattern) = Regex::new(&format!("^(?:{pattern})$")) else {
            return Ok(Outlines::new());
        };
        let listing = self.consumer.survey_topics().await?;
        let excludes_internal = self.consumer.config().exclude_internal_topics();
        let matching = listing.ids.iter().filter_map(|(name, id)| {
            let info = listing.topics.get(name);
            let is_excluded = (excludes_internal && info.is_some_and(|info| info.internal))
                || *id == Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
            let partitions = info.map_or(0, |info| info.partitions.len());
            (pattern.is_match(name) && !is_excluded)
                .then(|| (Arc::clone(name), id.map(|id| Outline { id, partitions })))
        });
        Ok(matching.collect())
    }

    /// Applies each offset as it arrives, so that a partition without a leader does not delay the
    /// others.
    async fn look_up(&self, mut wanted: Vec<TopicPartition>, spec: OffsetSpec) -> Result<()> {
        while !wanted.is_empty() {
            let found = self.consumer.available_offsets(&wanted, spec).await?;
            if found.is_empty() || self.same_cluster().await?.is_none() {
                break;
            }
            wanted.retain(|name| !found.contains_key(name));
            let mut backlog = self.backlog.lock();
            let now = actor_kit::now();
            for (name, offset) in found {
                match spec {
                    OffsetSpec::Earliest => backlog.found_log_start(&name, offset),
                    _ => backlog.found_end(&name, offset, now),
                }
            }
        }
        Ok(())
    }
}
