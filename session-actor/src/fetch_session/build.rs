//! Builds the Fetch request that updates the broker's fetch session to hold exactly the partitions,
//! offsets and limits of a grant.

use std::sync::Arc;
use std::time::Instant;

use buffer_actor::{Ask, Changes, Grant, PartitionId, TicketId};

use super::{
    FINAL_EPOCH, FetchSession, Forgotten, INITIAL_EPOCH, Named, NextFetch, PartitionTable, Plan,
    sent,
};

/// Identifies the grant from which the last request was built, and the mapping from `PartitionId`
/// to topic that was used. A grant can list its differences from the previous grant. If that
/// previous grant is this one, only the listed partitions need to be compared with the session.
#[derive(Debug, Clone)]
pub(super) struct Base {
    grant: TicketId,
    table: Arc<PartitionTable>,
}

/// The changes that an incremental request must carry.
#[derive(Default)]
struct Difference {
    added: Vec<Named>,
    altered: Vec<Named>,
    forgotten: Vec<Forgotten>,
    renewed: Vec<PartitionId>,
}

impl FetchSession {
    /// Builds the Fetch request for a grant. `ids_allowed` is true if the broker supports Fetch
    /// v13, which identifies topics by id.
    pub fn build(
        &mut self,
        now: Instant,
        grant: &Grant,
        table: &Arc<PartitionTable>,
        ids_allowed: bool,
    ) -> Plan {
        self.requests += 1;
        if std::mem::take(&mut self.has_missed_response) {
            self.lost();
        }
        let base = self.base.0.replace(Base {
            grant: grant.ticket,
            table: Arc::clone(table),
        });
        // A new `PartitionTable` may have new topic ids. The shortcut of comparing only the
        // partitions that changed since the previous grant is therefore taken only if the table is
        // the same.
        let base = base.filter(|base| Arc::ptr_eq(&base.table, table));
        if let NextFetch::Incremental { id, epoch } = self.next
            && let Some(changes) = &*grant.changes
            && base.is_some_and(|base| base.grant == changes.since)
            && self.topic_ids == ids_allowed
            && (!ids_allowed || has_ids(&changes.asks, table))
        {
            let difference = self.difference_of(changes, table);
            let plan = self.plan_of(id, epoch, difference);
            debug_assert!(self.matches_grant(&grant.asks, table));
            return plan;
        }
        let topic_ids = ids_allowed && has_ids(&grant.asks, table);
        if let NextFetch::Incremental { id, .. } = self.next
            && topic_ids != self.topic_ids
        {
            self.next = NextFetch::Full { closes: id };
        }
        self.topic_ids = topic_ids;
        match self.next {
            NextFetch::Full { closes } => self.build_full(now, closes, &grant.asks, table),
            NextFetch::Incremental { id, epoch } => {
                let difference = self.difference(&grant.asks, table);
                self.plan_of(id, epoch, difference)
            }
        }
    }

    fn build_full(
        &mut self,
        now: Instant,
        closes: i32,
        asks: &[Ask],
        table: &PartitionTable,
    ) -> Plan {
        let base = self.base.0.take();
        self.clear();
        self.base.0 = base;
        self.creates_session =
            self.wants_session && self.retry_session_at.is_none_or(|at| at <= now);
        let mut order: Vec<&Ask> = asks.iter().collect();
        // The partition that has gone longest without records is listed first, so that none
        // starves. A broker serves a full request in the order listed (KAFKA-12330), and only the
        // first partition with records may exceed the byte limits with an oversized batch.
        order.sort_by_key(|ask| ask.served);
        let mut named = Vec::with_capacity(asks.len());
        for ask in order {
            if let Some(located) = table.get(ask.partition) {
                named.push(self.enter(ask, located));
            }
        }
        Plan {
            session_id: closes,
            session_epoch: if self.creates_session {
                INITIAL_EPOCH
            } else {
                FINAL_EPOCH
            },
            topic_ids: self.topic_ids,
            named,
            forgotten: Vec::new(),
        }
    }

    /// Compares the session's partitions with every partition of the grant, updates the session and
    /// returns the changes that the request must carry.
    fn difference(&mut self, asks: &[Ask], table: &PartitionTable) -> Difference {
        let mut difference = Difference::default();
        self.misparked.clear();
        for ask in asks {
            self.compare(ask, table, &mut difference);
        }
        let entries = self.entries.iter().flatten();
        let gone = entries.filter(|entry| *entry.request != self.requests);
        let gone: Vec<PartitionId> = gone.map(|entry| entry.located.partition).collect();
        self.forget(&gone, &mut difference);
        difference
    }

    /// Like [`difference`](Self::difference), returns the changes that an incremental request must
    /// carry. It compares only the partitions that changed since the previous grant, and the parked
    /// partitions whose log end has moved.
    fn difference_of(&mut self, changes: &Changes, table: &PartitionTable) -> Difference {
        if changes.asks.is_empty() && changes.gone.is_empty() && self.misparked.is_empty() {
            return Difference::default();
        }
        let mut difference = Difference {
            altered: self.spare_named.take(changes.asks.len()),
            ..Difference::default()
        };
        for ask in &changes.asks {
            self.compare(ask, table, &mut difference);
        }
        self.forget(&changes.gone, &mut difference);
        for partition in std::mem::take(&mut *self.misparked) {
            if let Some(entry) = self.entry_mut(partition)
                && entry.parked
                && entry.sent.offset != entry.parking()
            {
                entry.sent.offset = entry.parking();
                difference.altered.push(entry.named());
            }
        }
        difference
    }

    fn compare(&mut self, ask: &Ask, table: &PartitionTable, difference: &mut Difference) {
        let Some(located) = table.get(ask.partition) else {
            return;
        };
        let request = self.requests;
        match self.entry_mut(ask.partition) {
            Some(entry) if entry.located.topic.id == located.topic.id => {
                *entry.request = request;
                if entry.epoch != ask.epoch {
                    entry.epoch = ask.epoch;
                    difference.renewed.push(ask.partition);
                }
                entry.parked = ask.parked;
                entry.granted = ask.offset;
                let mut sent = sent(ask);
                if ask.parked {
                    sent.offset = entry.parking();
                }
                if entry.sent != sent {
                    entry.sent = sent;
                    difference.altered.push(entry.named());
                }
            }
            Some(entry) => {
                // The topic was recreated with a new id (KIP-516). The partition is removed from
                // the broker's session under the old id, and added under the new one.
                difference.forgotten.push(entry.forgotten());
                self.remove(ask.partition);
                difference.added.push(self.enter(ask, located));
            }
            None => {
                let former = self.evict_from_slot(ask.partition);
                difference.forgotten.extend(former);
                difference.added.push(self.enter(ask, located));
            }
        }
    }

    fn forget(&mut self, gone: &[PartitionId], difference: &mut Difference) {
        let gone = gone.iter().filter_map(|&partition| self.remove(partition));
        difference
            .forgotten
            .extend(gone.map(|entry| entry.forgotten()));
    }

    fn plan_of(&mut self, id: i32, epoch: i32, difference: Difference) -> Plan {
        let Difference {
            added: mut named,
            altered,
            mut forgotten,
            renewed,
        } = difference;
        self.renewed.extend(renewed);
        // A partition that was unassigned and assigned again has a new `PartitionId`, so the
        // request would both add it to the session and remove it. The broker applies removals last
        // and would lose the partition, so the removal is omitted.
        forgotten.retain(|gone| {
            let indices = self.names.get(&self.key(&gone.topic));
            indices.is_none_or(|indices| !indices.contains_key(&gone.index))
        });
        match named.is_empty() {
            true => named = altered,
            false => named.extend(altered),
        }
        Plan {
            session_id: id,
            session_epoch: epoch,
            topic_ids: self.topic_ids,
            named,
            forgotten,
        }
    }

    /// Whether the session's partitions, offsets and limits equal those of the grant. Debug builds
    /// check this after building a request from only the partitions that changed since the previous
    /// grant.
    fn matches_grant(&self, asks: &[Ask], table: &Arc<PartitionTable>) -> bool {
        let mut whole = self.clone();
        whole.requests += 1;
        let found = whole.difference(asks, table);
        found.added.is_empty()
            && found.altered.is_empty()
            && found.forgotten.is_empty()
            && found.renewed.is_empty()
    }
}

fn has_ids(asks: &[Ask], table: &PartitionTable) -> bool {
    let mut located = asks.iter().filter_map(|ask| table.get(ask.partition));
    located.all(|located| !located.topic.id.is_nil())
}
