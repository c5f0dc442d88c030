//! The computation of one assignment, with all its inputs, so that it can run on any thread.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;

use super::{
    AssignError, Assignment, Assignor, CooperativeSticky, Member, Range, RebalanceProtocol,
    RoundRobin, Sticky, TopicsMetadata, verified,
};

/// The most members, subscribed topics, claimed partitions and partitions that a brief job has in
/// all. The built-in assignors need a few milliseconds at most for that many.
const BRIEF: usize = 1_000;

/// Each member's id and encoded assignment, for the SyncGroup request.
pub(crate) type Assignments = Vec<(Arc<str>, Bytes)>;

#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) assignor: Arc<dyn Assignor>,
    pub(crate) rebalances: RebalanceProtocol,
    pub(crate) cluster: TopicsMetadata,
    pub(crate) members: Arc<[Member]>,
}

impl Job {
    /// Whether the job is sure to end too soon to delay a heartbeat or a fetch. A custom assignor
    /// can take any time, even for a small group, for example if it looks up each partition's lag.
    pub(crate) fn is_brief(&self) -> bool {
        let assignor: &dyn Any = &*self.assignor;
        let is_built_in = assignor.is::<Range>()
            || assignor.is::<RoundRobin>()
            || assignor.is::<Sticky>()
            || assignor.is::<CooperativeSticky>();
        let members = self.members.iter().map(|Member { subscription, .. }| {
            // The user data of `sticky` has four bytes for each claimed partition.
            let claimed = subscription.user_data.as_ref().map_or(0, Bytes::len) / 4;
            1 + subscription.topics.len() + subscription.owned_partitions.len() + claimed
        });
        let partitions = self.cluster.iter().map(|(_, partitions)| partitions.len());
        is_built_in && members.chain(partitions).sum::<usize>() <= BRIEF
    }

    /// Runs the assignor, and validates and encodes its result.
    pub(crate) fn run(self) -> Result<Assignments, AssignError> {
        let assigned = verified::assign(
            &*self.assignor,
            self.rebalances,
            &self.cluster,
            &self.members,
        )?;
        let members = self.members.iter().zip(assigned);
        members
            .map(|(member, partitions)| {
                let assignment = Assignment::new(partitions).encode(Assignment::VERSION)?;
                Ok((member.id.as_str().into(), assignment))
            })
            .collect()
    }
}
