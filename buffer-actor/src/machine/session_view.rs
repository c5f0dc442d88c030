//! The contents of the next request on a node's lane 1, maintained incrementally.
//!
//! A session's request covers all of the node's partitions, but even among thousands only a few
//! change between two requests. So each partition's entry is kept, and recomputed only after the
//! partition has changed. The cost of a request then depends on the number of changes, not on the
//! number of partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use actor_kit::Spare;
use kafka_types::NodeId;

use super::partition::{Custody, Partition};
use super::quick_view::QuickView;
use super::reserve::Wait;
use super::{BufferMachine, Readiness};
use crate::ids::{Lane, PartitionId, TicketId};
use crate::model::{Ask, Changes};
use crate::policy::{Policy, Treatment};

/// How lane 1's next Fetch request treats one partition: it lists the partition, leaves it out of
/// the fetch session, or cannot be sent because of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The partition is left out of the session.
    Nothing,
    /// The partition has reached its prefetch limit (its credit), so lane 1 sends nothing. Omitting
    /// the partition from an incremental request would not help, because the broker would fetch it
    /// again at its previous offset.
    AtCredit,
    /// Lane 2 is fetching the partition, so lane 1 should park it: list it at its high watermark
    /// with a byte limit of 0. That watermark is not known yet, so lane 1 must wait for lane 2's
    /// response.
    Unparkable,
    Ask(Ask),
}

/// The partitions and offsets of the next request on one node's lane 1, updated incrementally. See
/// the [module's documentation](self).
#[derive(Debug, Clone)]
pub(super) struct SessionView {
    /// The partitions and offsets of lane 1's next request, sorted by id. The list may be outdated
    /// while lane 1 cannot send a request, for example because a partition has reached its prefetch
    /// limit.
    asks: Arc<Vec<Ask>>,
    /// The number of parked entries in `asks`.
    parked: usize,
    at_credit: BTreeSet<PartitionId>,
    unparkable: BTreeSet<PartitionId>,
    /// The partitions that have changed since lane 1's next request was last updated. Partitions
    /// that are being retried after an error stay in the list, so that lane 2 finds them. The list
    /// may contain duplicates, and partitions that have left the node.
    stale: Vec<PartitionId>,
    /// The length of `stale` when its duplicates were last removed.
    distinct_stale: usize,
    /// The partitions to add to `asks` or to remove from it once no partition is at its prefetch
    /// limit.
    postponed: BTreeSet<PartitionId>,
    /// Lane 1's next Fetch request must be rebuilt from scratch, because the planner has sent a new
    /// partition list for the node.
    is_invalid: bool,
    /// The partitions whose offset, limit or presence in lane 1's next request may differ from its
    /// previous request. `None` means that any partition may differ.
    visited: Option<Vec<PartitionId>>,
    last_grant: Option<TicketId>,
    pub(super) quick: QuickView,
}

impl Default for SessionView {
    fn default() -> Self {
        Self {
            asks: Arc::default(),
            parked: 0,
            at_credit: BTreeSet::new(),
            unparkable: BTreeSet::new(),
            stale: Vec::new(),
            distinct_stale: 0,
            postponed: BTreeSet::new(),
            is_invalid: true,
            visited: None,
            last_grant: None,
            quick: QuickView::default(),
        }
    }
}

/// The partitions to add to lane 1's next request and to remove from it, each sorted by id.
#[derive(Debug, Default)]
struct EntryChanges {
    added: Vec<Ask>,
    removed: Vec<PartitionId>,
}

impl SessionView {
    /// Records that a partition has changed or left the node, so that lane 1's next Fetch request
    /// is updated for it.
    pub(super) fn mark_stale(&mut self, id: PartitionId) {
        self.stale.push(id);
        self.quick.changed(id);
    }

    /// Removes the duplicates of `stale` whenever it has doubled. A partition is listed again after
    /// lane 2 has examined it.
    pub(super) fn bound_stale(&mut self) {
        if self.stale.len() > 2 * self.distinct_stale.max(32) {
            self.stale = in_order(std::mem::take(&mut self.stale));
            self.distinct_stale = self.stale.len();
        }
    }

    /// Records that lane 1's next Fetch request must be rebuilt from scratch, because the planner
    /// has sent a new partition list for the node.
    pub(super) const fn invalidate(&mut self) {
        self.is_invalid = true;
        self.quick.invalidate();
    }

    /// The partitions that have changed since the lane's last grant or are recovering from an
    /// error. `None` if any partition may have changed.
    pub(super) fn stale(&self) -> Option<&[PartitionId]> {
        (!self.is_invalid).then_some(&self.stale)
    }

    pub(super) const fn asks(&self) -> &Arc<Vec<Ask>> {
        &self.asks
    }

    pub(super) const fn has_parked(&self) -> bool {
        self.parked > 0
    }

    /// Returns why lane 1 cannot send a request now, or `None` if it can.
    pub(super) fn wait(&self) -> Option<Wait> {
        if !self.at_credit.is_empty() {
            Some(Wait::Credit)
        } else if !self.unparkable.is_empty() {
            Some(Wait::Custody)
        } else if self.parked == self.asks.len() {
            Some(Wait::Partitions)
        } else {
            None
        }
    }

    fn place(&self, id: PartitionId) -> Result<usize, usize> {
        self.asks.binary_search_by_key(&id, |ask| ask.partition)
    }

    /// Updates how lane 1's next request treats one partition. An addition or removal is only
    /// collected in `pending`, so that [`apply`](Self::apply) can perform them all in one pass.
    fn set(&mut self, id: PartitionId, part: Part, pending: &mut EntryChanges) {
        if let Some(visited) = &mut self.visited {
            visited.push(id);
        }
        if !(self.at_credit.is_empty() && self.unparkable.is_empty()) {
            self.at_credit.remove(&id);
            self.unparkable.remove(&id);
        }
        match (part, self.place(id)) {
            // The partition's old offset may stay in `asks`. It is never sent, because lane 1 gets
            // no request while a partition is at its prefetch limit.
            (Part::AtCredit, _) => {
                self.at_credit.insert(id);
            }
            (Part::Unparkable, _) => {
                self.unparkable.insert(id);
            }
            (Part::Ask(ask), Ok(place)) => {
                let known = &mut Arc::make_mut(&mut self.asks)[place];
                self.parked += usize::from(ask.parked);
                self.parked -= usize::from(known.parked);
                *known = ask;
            }
            (Part::Ask(ask), Err(_)) => pending.added.push(ask),
            (Part::Nothing, Ok(_)) => pending.removed.push(id),
            (Part::Nothing, Err(_)) => {}
        }
    }

    /// Limits the memory used to track which partitions changed since lane 1's last request. If
    /// that list grows longer than the request itself, it is discarded and all partitions count as
    /// changed. It would otherwise grow without bound while lane 1 is waiting, because it gains an
    /// entry for every change.
    fn bound_visited(&mut self) {
        let most = self.asks.len().max(64);
        self.visited.take_if(|visited| visited.len() > most);
    }

    /// Adds partitions to lane 1's next request and removes others in one pass, because thousands
    /// may change together.
    fn apply(&mut self, EntryChanges { added, removed }: EntryChanges) {
        if added.is_empty() && removed.is_empty() {
            return;
        }
        // Lane 1 sends nothing now, so each of many single pauses would repeat this pass
        // needlessly.
        if !self.at_credit.is_empty() {
            self.postponed.extend(added.iter().map(|ask| ask.partition));
            self.postponed.extend(removed);
            return;
        }
        #[cfg(test)]
        super::tests::count_visits(self.asks.len());
        let asks = Arc::make_mut(&mut self.asks);
        asks.retain(|ask| removed.binary_search(&ask.partition).is_err());
        asks.extend(added);
        // The vector now consists of two sorted runs, which the stable sort merges in linear time.
        asks.sort_by_key(|ask| ask.partition);
        self.parked = asks.iter().filter(|ask| ask.parked).count();
    }

    /// Records that lane 1 was granted the request `ticket`. Returns how its partitions differ from
    /// those of the previous request, if that is known.
    #[inline]
    pub(super) fn grant(&mut self, ticket: TicketId, spare: &mut Spare<Ask>) -> Option<Changes> {
        self.quick.invalidate();
        let since = self.last_grant.replace(ticket);
        let visited = self.visited.replace(Vec::new());
        let mut visited = in_order(visited?);
        let since = since?;
        let mut changes = Changes {
            since,
            asks: spare.take(visited.len()),
            gone: Vec::new(),
        };
        for &id in &visited {
            match self.place(id) {
                Ok(place) => changes.asks.push(self.asks[place]),
                Err(_) => changes.gone.push(id),
            }
        }
        visited.clear();
        self.visited = Some(visited);
        Some(changes)
    }
}

impl<D> BufferMachine<D> {
    /// Moves each modified partition from the machine-wide list to its node's list, so that the
    /// node updates its next Fetch request on lane 1 for that partition.
    #[inline]
    pub(super) fn propagate_changes(&mut self) {
        if self.partitions.has_changed() {
            self.propagate_each_change();
        }
    }

    fn propagate_each_change(&mut self) {
        while let Some(id) = self.partitions.pop_changed() {
            let Some(partition) = self.partitions.get_mut_untracked(id) else {
                continue;
            };
            let home = partition.home.and_then(|home| self.nodes.get_mut(&home));
            match home {
                Some(home) => home.view.mark_stale(id),
                None => *partition.changed = false,
            }
        }
    }

    /// Sets the node that a partition is fetched from.
    pub(super) fn set_home(&mut self, id: PartitionId, home: Option<NodeId>) {
        let Some(partition) = self.partitions.get_mut_untracked(id) else {
            return;
        };
        let former = std::mem::replace(&mut partition.home, home);
        if former != home {
            // `get_mut` adds the partition to the list of modified partitions only if `changed` is
            // false. It must be added again, so that the new node includes it in its next request.
            *partition.changed = false;
            self.partitions.get_mut(id);
            self.leave(former, id);
        }
    }

    /// Records that a partition is no longer fetched from `node`, so that lane 1's next request to
    /// that node removes it.
    pub(super) fn leave(&mut self, node: Option<NodeId>, id: PartitionId) {
        if let Some(node) = node.and_then(|node| self.nodes.get_mut(&node)) {
            node.view.mark_stale(id);
        }
    }

    /// Updates the next Fetch request of the node's lane 1 for the partitions that have changed.
    /// That lane must be idle.
    pub(super) fn refresh_view(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        // The request is rebuilt from scratch if the planner has sent a new partition list. It is
        // also rebuilt under the benchmark policies (all but `ReadAhead`), where one partition's
        // buffered records can affect how the others are requested.
        if node.view.is_invalid || self.config.policy != Policy::ReadAhead {
            let former = std::mem::take(&mut node.view.0);
            self.rebuild_view(id, &former);
        } else if !node.view.stale.is_empty() {
            let stale = std::mem::take(&mut node.view.stale);
            self.update_view(id, in_order(stale));
        }
        #[cfg(debug_assertions)]
        if let Some(node) = self.nodes.get(&id) {
            self.assert_up_to_date(id, &node.view);
        }
    }

    #[cold]
    fn rebuild_view(&mut self, id: NodeId, former: &SessionView) {
        for &partition in &former.stale {
            self.set_changed(id, partition, false);
        }
        for ask in &*former.asks {
            self.take_custody_back(ask.partition, id);
        }
        let mut view = self.build_view(id);
        view.last_grant = former.last_grant;
        for &partition in &view.stale {
            self.set_changed(id, partition, true);
        }
        *self.view_mut(id) = view;
    }

    /// Updates the entries of the `stale` partitions in place, and returns the list to the view
    /// with those that are recovering.
    fn update_view(&mut self, id: NodeId, mut stale: Vec<PartitionId>) {
        let mut pending = EntryChanges::default();
        stale.retain(|&partition| {
            self.take_custody_back(partition, id);
            let part = self.part_of(id, partition);
            let is_recovering = self.is_recovering(id, partition);
            self.set_changed(id, partition, is_recovering);
            let view = self.view_mut(id);
            view.set(partition, part, &mut pending);
            if is_recovering {
                view.quick.changed(partition);
            }
            is_recovering
        });
        let mut view = self.view_mut(id);
        view.stale = stale;
        view.distinct_stale = 0;
        view.apply(pending);
        if !view.postponed.is_empty() && view.at_credit.is_empty() {
            let mut pending = EntryChanges::default();
            for partition in std::mem::take(&mut view.postponed) {
                let part = self.part_of(id, partition);
                self.view_mut(id).set(partition, part, &mut pending);
            }
            view = self.view_mut(id);
            view.apply(pending);
        }
        view.bound_visited();
    }

    fn view_mut(&mut self, id: NodeId) -> &mut SessionView {
        let node = self.nodes.get_mut(&id);
        &mut node.expect("`refresh_view` has found the node").view
    }

    /// Sets the partition's `changed` flag, which is true while the partition is in a list of
    /// modified partitions and prevents adding it twice. It does nothing if the partition is no
    /// longer fetched from `node`.
    pub(super) fn set_changed(&mut self, node: NodeId, id: PartitionId, changed: bool) {
        if let Some(partition) = self.partitions.get_mut_untracked(id)
            && partition.home == Some(node)
        {
            *partition.changed = changed;
        }
    }

    /// Computes the next request of the node's lane 1 from all of its partitions, without using
    /// earlier results.
    pub(super) fn build_view(&self, id: NodeId) -> SessionView {
        let mut view = SessionView {
            is_invalid: false,
            ..SessionView::default()
        };
        let Some(node) = self.nodes.get(&id) else {
            return view;
        };
        let mut pending = EntryChanges::default();
        for partition in node.candidates() {
            view.set(partition, self.part_of(id, partition), &mut pending);
            if self.is_recovering(id, partition) {
                view.mark_stale(partition);
            }
        }
        view.apply(pending);
        view
    }

    /// After a request of lane 1 has ended, ends its custody of the partitions that have moved to
    /// other nodes, so that those nodes can fetch them.
    pub(super) fn release_moved(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(&id) else {
            return;
        };
        let has_moved = |partition: &&PartitionId| {
            let found = self.partitions.get(**partition);
            found.is_some_and(|found| {
                found.home != Some(id) && found.custody == Custody::Session(id)
            })
        };
        let moved: Vec<PartitionId> = node.view.stale.iter().filter(has_moved).copied().collect();
        for partition in moved {
            if let Some(found) = self.partitions.get_mut(partition) {
                found.release();
            }
            self.check_partition(partition);
        }
    }

    /// Ends lane 1's custody of a partition, which otherwise lasts from one request to the next.
    /// Lane 1 of `node` is idle, and either lane may then fetch the partition.
    fn take_custody_back(&mut self, id: PartitionId, node: NodeId) {
        if let Some(partition) = self.partitions.get_mut_untracked(id)
            && partition.custody == Custody::Session(node)
        {
            partition.release();
        }
    }

    fn led(&self, id: NodeId, partition: PartitionId) -> Option<&Partition<D>> {
        let found = self.partitions.get(partition)?;
        (found.home == Some(id)).then_some(found)
    }

    fn is_recovering(&self, id: NodeId, partition: PartitionId) -> bool {
        self.led(id, partition)
            .is_some_and(|found| found.is_recovering)
    }

    /// Decides how lane 1's next request treats one partition. In an incremental fetch, the broker
    /// fetches an unlisted session partition again at the offset last sent for it (measured on
    /// Kafka 4.4). So each partition must be requested at a valid offset, parked or removed from
    /// the session; otherwise the lane sends no request (I5).
    fn part_of(&self, id: NodeId, partition_id: PartitionId) -> Part {
        let policy = self.config.policy;
        let Some(node) = self.nodes.get(&id) else {
            return Part::Nothing;
        };
        let Some(partition) = self.led(id, partition_id) else {
            return Part::Nothing;
        };
        if partition.is_recovering && policy.uses_quick_lane() {
            return Part::Nothing;
        }
        match self.readiness(partition) {
            Readiness::Excluded => Part::Nothing,
            Readiness::AtCredit if mutated!(self, LeavesOutAtCredit) => Part::Nothing,
            Readiness::AtCredit => Part::AtCredit,
            Readiness::Held(ticket) if Some(ticket) == node.ticket(Lane::Quick) => {
                if partition.high_watermark < 0 {
                    return Part::Unparkable;
                }
                Part::Ask(Ask {
                    max_bytes: 0,
                    parked: true,
                    ..self.ask(partition_id, partition, partition.high_watermark)
                })
            }
            // The partition's former node still has a request for it in flight. The new node
            // fetches the partition only after that request has ended.
            Readiness::Held(_) => Part::Nothing,
            Readiness::Ready(offset) => {
                let any_buffered = self.queued_bytes > 0 || self.leased_bytes > 0;
                let ask = self.ask(partition_id, partition, offset);
                match policy.treat(partition.is_buffered(), any_buffered) {
                    Treatment::HoldNode => Part::AtCredit,
                    Treatment::LeaveOut => Part::Nothing,
                    Treatment::AskOneByte => Part::Ask(Ask {
                        max_bytes: 1,
                        ..ask
                    }),
                    Treatment::Ask => Part::Ask(ask),
                }
            }
        }
    }

    pub(super) fn ask(&self, id: PartitionId, partition: &Partition<D>, offset: i64) -> Ask {
        Ask {
            partition: id,
            epoch: partition.epoch,
            offset,
            leader_epoch: partition.leader_epoch,
            max_bytes: i32::try_from(partition.size.request(offset)).unwrap_or(i32::MAX),
            parked: false,
            served: partition.served,
        }
    }

    /// Asserts that the incrementally updated next request of lane 1 equals one computed from
    /// scratch.
    #[cfg(debug_assertions)]
    fn assert_up_to_date(&self, id: NodeId, view: &SessionView) {
        let rebuilt = self.build_view(id);
        debug_assert_eq!(view.wait(), rebuilt.wait(), "{id}");
        if view.wait().is_none() {
            debug_assert_eq!(view.asks, rebuilt.asks, "{id}");
            debug_assert_eq!(view.parked, rebuilt.parked, "{id}");
        }
    }
}

#[inline]
pub(super) fn in_order(mut partitions: Vec<PartitionId>) -> Vec<PartitionId> {
    partitions.sort_unstable();
    partitions.dedup();
    partitions
}
