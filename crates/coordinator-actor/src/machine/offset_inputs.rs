//! The machine's inputs that commit, renew and fetch offsets.

use std::time::{Duration, Instant};

use buffer_actor::{FetchEpoch, PartitionId};
use kafka_types::TopicPartition;

use super::CoordinatorMachine;
use super::commits::Requester;
use super::offsets::Unstable;
use crate::commit::{BoundOffsets, Lookups};
use crate::model::{CallId, Effect};

impl CoordinatorMachine {
    /// Whether the metadata has another id than `id` for the topic.
    pub(crate) fn is_replaced(&self, topic: &str, id: uuid::Uuid) -> bool {
        super::commits::is_replaced(topic, id, &self.cluster)
    }

    /// Whether the cluster has reported the partition's topic as deleted.
    pub(crate) fn is_deleted(&self, name: &TopicPartition) -> bool {
        super::commits::is_deleted(name, &self.cluster)
    }

    /// Starts a commit for the application. It ends with an [`Effect::Committed`].
    pub(crate) fn commit(
        &mut self,
        now: Instant,
        call: CallId,
        offsets: BoundOffsets,
        timeout: Option<Duration>,
        effects: &mut Vec<Effect>,
    ) {
        let deadline = now
            + timeout
                .unwrap_or(Duration::MAX)
                .min(self.config.api_timeout);
        self.write_back.cancel(offsets.keys());
        let revoked = self.member.ownership().draining();
        self.commits
            .insert(Requester::Call(call), offsets, revoked, deadline);
        self.handle(now, effects, |_, _| ());
    }

    /// Forgets commits that no caller awaits and that a later one supersedes, so that they do not
    /// fill the memory while the coordinator is unavailable. The returned calls get no
    /// [`Effect::Committed`].
    pub(crate) fn prune_commits(&mut self, is_abandoned: impl Fn(CallId) -> bool) -> Vec<CallId> {
        self.commits
            .prune(is_abandoned, self.committed.earlier_commits())
    }

    /// Queues an automatic commit of `offsets`, which the shell has read in response to an
    /// [`Effect::Collect`]. `partitions` lists the partitions being revoked if the commit precedes
    /// a revocation, and is `None` for the periodic commit and the commit on close.
    pub(crate) fn collected(
        &mut self,
        now: Instant,
        partitions: Option<&[TopicPartition]>,
        offsets: BoundOffsets,
        effects: &mut Vec<Effect>,
    ) {
        self.write_back.cancel(offsets.keys());
        match (partitions, &mut self.closing) {
            (Some(_), closing) => {
                let until = self.member.ownership().deadline().unwrap_or(now);
                let deadline = closing.map_or(until, |closing| closing.until.min(until));
                self.write_back.hurry(now, deadline);
                self.commits
                    .insert(Requester::Handover, offsets, [], deadline);
            }
            (None, Some(closing)) => {
                closing.collects = false;
                self.write_back.hurry(now, closing.until);
                self.commits
                    .insert(Requester::Close, offsets, [], closing.until);
            }
            (None, None) => {
                let deadline = now + self.config.api_timeout;
                self.commits
                    .insert(Requester::Interval, offsets, [], deadline);
            }
        }
        self.handle(now, effects, |_, _| ());
    }

    /// Whether a commit of the application has this partition pending, so that a periodic automatic
    /// commit skips it.
    pub(crate) fn has_manual_commit(&self, name: &TopicPartition) -> bool {
        self.commits.has_manual_for(name)
    }

    /// Queues the renewals that need a lookup. The `commit` of this `call`, or else `collected`,
    /// must follow.
    pub(crate) fn renew(&mut self, now: Instant, call: Option<CallId>, lookups: Lookups) {
        self.write_back
            .insert(lookups, call, now, self.config.api_timeout);
    }

    /// Receives the result of an [`Effect::LookedUp`].
    pub(crate) fn write_back(
        &mut self,
        now: Instant,
        offsets: BoundOffsets,
        effects: &mut Vec<Effect>,
    ) {
        self.handle(now, effects, |parts, context| {
            parts.write_back(offsets, context)
        });
    }

    /// Fetches the committed offsets of these newly assigned partitions, which the buffer uses as
    /// their starting positions.
    pub(crate) fn look_up(
        &mut self,
        now: Instant,
        lookups: Vec<(PartitionId, FetchEpoch, TopicPartition)>,
        effects: &mut Vec<Effect>,
    ) {
        for (partition, epoch, name) in lookups {
            self.committed
                .look_up(partition, epoch, name, &self.commits);
        }
        self.handle(now, effects, |_, _| ());
    }

    /// Cancels the pending committed-offset lookups of partitions that are no longer assigned,
    /// whether the assignment comes from the group or is manual.
    pub(crate) fn assigned(&mut self, is_assigned: impl Fn(&TopicPartition) -> bool) {
        self.committed.retain(is_assigned);
    }

    /// Fetches committed offsets for the application. The call ends with an [`Effect::Fetched`].
    pub(crate) fn fetch_committed(
        &mut self,
        now: Instant,
        call: CallId,
        partitions: Option<Vec<TopicPartition>>,
        effects: &mut Vec<Effect>,
    ) {
        let deadline = now + self.config.api_timeout;
        self.committed
            .call(call, partitions, Unstable::Awaited, deadline, &self.commits);
        self.handle(now, effects, |_, _| ());
    }

    /// Like [`fetch_committed`](Self::fetch_committed) for all partitions, but does not wait for
    /// open transactions.
    pub(crate) fn list_committed(&mut self, now: Instant, call: CallId, effects: &mut Vec<Effect>) {
        let deadline = now + self.config.api_timeout;
        self.committed
            .call(call, None, Unstable::Listed, deadline, &self.commits);
        self.handle(now, effects, |_, _| ());
    }
}
