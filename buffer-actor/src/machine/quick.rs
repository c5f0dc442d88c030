//! Chooses the partitions and the maximum wait of the next request on a node's lane 2.

use std::sync::Arc;

use kafka_types::NodeId;

use super::partition::Partition;
use super::quick_view::SessionActivity;
use super::reserve::{Node, Verdict, Wait};
use super::session_view::in_order;
use super::{BufferMachine, Readiness};
use crate::ids::{Lane, PartitionId};
use crate::model::MaxWait;

impl<D> BufferMachine<D> {
    /// Whether lane 2 must send ordinary long polls for the partitions that lane 1 is not fetching.
    /// That is the case while lane 1 sends nothing because a partition has reached its prefetch
    /// limit or a burst has used up a quota, and while lane 1 is in a poll longer than
    /// `fetch.max.wait.ms`.
    fn substitutes_for_session(&self, node: &Node) -> bool {
        node.wait(Lane::Session) == Some(Wait::Credit)
            || node.is_yielding.0
            || (self.wait_of(node, Lane::Session) == Some(MaxWait::Patient)
                && !mutated!(self, NobodyStandsIn))
    }

    /// Decides what lane 2 could request now.
    ///
    /// Lane 2 fetches two kinds of partitions with a maximum wait of zero: those that became
    /// fetchable while lane 1 is busy, and those that are retried after an error. If a partition
    /// has no records, lane 2 keeps polling for it until lane 1's long poll ends. These polls are
    /// short, so that lane 2 is soon free for the next seek or resume. They last
    /// `fetch.max.wait.ms` only if lane 1 cannot take the partitions over soon.
    pub(super) fn consider_quick(&mut self, id: NodeId) -> Verdict {
        self.propagate_changes();
        let Some(node) = self.nodes.get(&id) else {
            return Verdict::Wait(Wait::Partitions);
        };
        if let Some(asks) = self.passed_over_request(id) {
            let max_wait = MaxWait::Zero;
            return Verdict::Ask { asks, max_wait };
        }
        let activity = SessionActivity {
            request: node.ticket(Lane::Session),
            needs_substitute: self.substitutes_for_session(node),
        };
        // Normally lane 2 fetches only partitions that changed since lane 1's last request or are
        // retried after an error. If lane 1 is held up by a prefetch limit or is in an extended
        // long poll, lane 2 may have to fetch any partition, so all are scanned once.
        let stale = if activity.needs_substitute {
            None
        } else {
            node.view.stale()
        };
        if stale.is_some_and(<[_]>::is_empty) {
            let verdict = Verdict::Wait(Wait::Partitions);
            debug_assert_eq!(verdict, self.quick_verdict(id, node, node.candidates()));
            return verdict;
        }
        let known = node.view.quick.partitions(activity).or(stale);
        let mut examined = std::mem::take(&mut *self.examined);
        match known {
            Some(partitions) => {
                examined.extend_from_slice(partitions);
                examined = in_order(examined);
            }
            None => examined.extend(node.candidates()),
        }
        let verdict = self.quick_verdict(id, node, examined.iter().copied());
        #[cfg(debug_assertions)]
        debug_assert_eq!(verdict, self.quick_verdict(id, node, node.candidates()));
        #[cfg(test)]
        super::tests::count_visits(examined.len());
        // The next change of these partitions must be recorded, although lane 1 has not seen the
        // previous one yet.
        while let Some(partition) = examined.pop() {
            self.set_changed(id, partition, false);
        }
        *self.examined = examined;
        if let Some(node) = self.nodes.get_mut(&id) {
            let asks = match &verdict {
                Verdict::Ask { asks, .. } => asks.as_slice(),
                Verdict::Wait(_) => &[],
            };
            let candidates = node.candidates().len();
            node.view.quick.examined(activity, asks, candidates);
            node.view.bound_stale();
        }
        verdict
    }

    fn quick_verdict(
        &self,
        id: NodeId,
        node: &Node,
        candidates: impl Iterator<Item = PartitionId>,
    ) -> Verdict {
        let lane_1_busy = node.ticket(Lane::Session).is_some();
        let mut asks = Vec::new();
        let mut at_once = false;
        for candidate in candidates {
            // The partition may have moved to another node since the planner listed it.
            let found = self.partitions.get(candidate);
            let Some(partition) = found.filter(|found| found.home == Some(id)) else {
                continue;
            };
            if !self.is_for_quick(node, partition) {
                continue;
            }
            if let Readiness::Ready(offset) = self.readiness(partition) {
                // The request gets a maximum wait of zero in three cases. First, a partition is
                // retried after an error. Second, a partition has just become fetchable while lane
                // 1 is busy. Third, it has just become fetchable and its high watermark is unknown:
                // lane 1 needs that offset to park the partition, and can send nothing until this
                // response brings it.
                let is_event = lane_1_busy || partition.high_watermark < 0;
                at_once |= partition.is_recovering || (partition.eager && is_event);
                asks.push(self.ask(candidate, partition, offset));
            }
        }
        if asks.is_empty() {
            return Verdict::Wait(Wait::Partitions);
        }
        let max_wait = if at_once {
            MaxWait::Zero
        } else if self.substitutes_for_session(node) {
            MaxWait::Full
        } else {
            MaxWait::Short
        };
        let asks = Arc::new(asks);
        Verdict::Ask { asks, max_wait }
    }

    /// Whether lane 2, rather than lane 1's next request, should fetch a partition that is ready to
    /// be fetched.
    pub(super) fn is_for_quick(&self, node: &Node, partition: &Partition<D>) -> bool {
        if partition.is_recovering {
            return partition.eager;
        }
        self.substitutes_for_session(node)
            || match self.wait_of(node, Lane::Session) {
                Some(_) if partition.eager => true,
                Some(MaxWait::Full) => !partition.quick_failed && !mutated!(self, LeavesToLongPoll),
                _ => false,
            }
    }
}
