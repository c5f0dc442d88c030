//! The client side of an incremental fetch session (KIP-227), as a state machine without clock or I/O. It computes what each
//! request must list so that the broker's cached partitions equal the granted ones.
//!
//! The broker fetches a partition that an incremental request omits *at the offset last sent* (measured on Kafka 4.4). A request
//! therefore forgets every partition that the grant lacks, and lists every partition whose values changed.
//!
//! # Inputs and outputs
//!
//! [`build`](FetchSession::build), [`touch`](FetchSession::touch) and [`close`](FetchSession::close) return the [`Plan`] of a
//! request. [`receive`](FetchSession::receive) takes its response and returns a [`Verdict`].
//!
//! # The caller must
//!
//! - Send each planned request, and report its outcome before planning the next one: with `receive`,
//!   [`lost`](FetchSession::lost) or [`skipped`](FetchSession::skipped). Only `close` may be called at any time.
//! - Discard all of a rejected response.
//! - After an accepted response, pass its watermarks to [`observe`](FetchSession::observe), then send the buffer the
//!   watermarks that [`untold`](FetchSession::untold) returns.

mod build;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Derived};
use buffer_actor::{Ask, FetchEpoch, PartitionId};
use kafka_types::ErrorCode;

use self::build::Base;
use self::plan::next_epoch;
pub use self::plan::{AnswerHead, Forgotten, Named, Plan, Sent, SessionState, Verdict, Watermarks};
use kafka_types::Topic;
use kafka_wire::fetch::{IsolationLevel, TopicKey};

use crate::table::{Located, PartitionTable};

/// The session epoch of a request that creates a session.
const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a sessionless request, and of the request that closes a session.
const FINAL_EPOCH: i32 = -1;

/// The backoff before a fetch session is requested again from a broker whose session cache was full. The Java client
/// retries with every fetch, which makes the broker search for a session to evict each time; franz-go never retries.
const REFUSED: Backoff = Backoff {
    base: Duration::from_secs(1),
    max: Duration::from_secs(60),
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Next {
    /// A full request, which lists every partition. It also closes session `closes`, unless that is 0.
    Full { closes: i32 },
    /// An incremental request, which lists only the changes.
    Incremental { id: i32, epoch: i32 },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Entry {
    located: Located,
    sent: Sent,
    /// The fetch offset that the buffer granted. For a parked partition, the request may carry a different offset; see
    /// [`Entry::parking`].
    granted: i64,
    /// The fetch epoch under which the current request fetches the partition.
    epoch: FetchEpoch,
    /// Whether the current request only keeps the partition in the session, without fetching it.
    parked: bool,
    watermarks: Watermarks,
    isolation: IsolationLevel,
    /// The sequence number of the last request whose grant included this partition. After all partitions of a grant
    /// have been compared with the session, an older number means that the grant omits this partition, which must then
    /// be forgotten.
    request: Derived<u64>,
    /// The sequence number of the last response that included the partition.
    response: u64,
}

/// The state of one fetch session. The [module documentation](self) states its contract.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FetchSession {
    wants_session: bool,
    isolation: IsolationLevel,
    next: Next,
    /// Whether the last full request tried to create a session.
    creates_session: bool,
    /// Whether the session identifies topics by id. This cannot change within a session.
    topic_ids: bool,
    /// The partitions of the fetch session, indexed by `PartitionId::slot`, the small integer that the buffer gives
    /// each assigned partition.
    entries: Vec<Option<Entry>>,
    /// The number of partitions in the fetch session.
    len: usize,
    /// The lookup table for the partitions in a Fetch response. It maps a topic id or name, and then a partition index,
    /// to the `PartitionId`.
    names: BTreeMap<Box<[u8]>, BTreeMap<i32, PartitionId>>,
    refusals: u32,
    retry_session_at: Option<Instant>,
    /// Whether the response to a touch was discarded unread, so that the next request for records must be a full one.
    /// The broker would not repeat the watermarks of that response, and has moved the partitions whose records it
    /// contained to the end of its serving order.
    has_missed_response: bool,
    /// The partitions whose cached watermarks may have to be sent to the buffer again, because the buffer may not have
    /// received them since the partition's fetch epoch changed or while it was parked.
    renewed: Vec<PartitionId>,
    /// The parked partitions whose fetch offset must be updated in the next request. That offset follows the
    /// partition's watermarks, which a response has moved.
    misparked: Derived<Vec<PartitionId>>,
    /// The grant and the partition table from which the last request was built. If it is `None`, the next request
    /// compares every partition with the session.
    base: Derived<Option<Base>>,
    requests: u64,
    responses: u64,
    /// A fault that tests inject: the session does not record the offsets and limits that a touch sent, so the next
    /// request omits changes that the broker needs (I5).
    #[cfg(feature = "mutants")]
    forgets_touches: bool,
}

impl FetchSession {
    /// Injects a fault: the session no longer records the offsets and limits that a touch sent. Only the model checker
    /// in `fetch-actor/tests/explorer` calls this.
    #[cfg(feature = "mutants")]
    pub const fn forget_touches(&mut self) {
        self.forgets_touches = true;
    }

    /// Creates the state for lane 1, which requests a session.
    pub const fn incremental() -> Self {
        Self::new(true)
    }

    /// Creates the state for lane 2, whose requests never create a fetch session at the broker.
    pub const fn sessionless() -> Self {
        Self::new(false)
    }

    /// Sets the `isolation.level` of the requests.
    #[must_use]
    pub const fn isolated(mut self, isolation: IsolationLevel) -> Self {
        self.isolation = isolation;
        self
    }

    const fn new(wants_session: bool) -> Self {
        Self {
            wants_session,
            isolation: IsolationLevel::ReadUncommitted,
            next: Next::Full { closes: 0 },
            creates_session: false,
            topic_ids: false,
            entries: Vec::new(),
            len: 0,
            names: BTreeMap::new(),
            refusals: 0,
            retry_session_at: None,
            has_missed_response: false,
            renewed: Vec::new(),
            misparked: Derived(Vec::new()),
            base: Derived(None),
            requests: 0,
            responses: 0,
            #[cfg(feature = "mutants")]
            forgets_touches: false,
        }
    }

    /// Returns the id of the live session.
    pub const fn id(&self) -> Option<i32> {
        match self.next {
            Next::Incremental { id, .. } => Some(id),
            Next::Full { .. } => None,
        }
    }

    pub(crate) const fn id_and_epoch(&self) -> Option<(i32, i32)> {
        match self.next {
            Next::Incremental { id, epoch } => Some((id, epoch)),
            Next::Full { .. } => None,
        }
    }

    /// Returns whether the broker has a session for this lane, or has refused one.
    pub const fn state(&self) -> SessionState {
        match (self.next, self.retry_session_at) {
            (Next::Incremental { .. }, _) => SessionState::Live,
            (Next::Full { .. }, Some(_)) => SessionState::Refused,
            (Next::Full { .. }, None) => SessionState::None,
        }
    }

    /// Returns when the lane will next try to create a fetch session, after the broker refused one. Returns `None` if
    /// the broker has not refused, or if the request that was just built is that next attempt.
    #[doc(alias = "next_session_attempt")]
    pub fn asks_again_at(&self) -> Option<Instant> {
        self.retry_session_at.filter(|_| !self.creates_session)
    }

    /// Builds a request that only keeps the fetch session alive: it sets every partition to its high watermark, with a
    /// byte limit of 0. The next request for records restores the real offsets and limits. Returns `None` if there is
    /// no session.
    pub fn touch(&mut self) -> Option<Plan> {
        let Next::Incremental { id, epoch } = self.next else {
            return None;
        };
        self.requests += 1;
        // The touch overwrites the offsets and limits of the last grant, so the next request cannot rely on a list of
        // changes and must compare every partition.
        self.base.0 = None;
        self.misparked.clear();
        let mut named = Vec::new();
        #[cfg(feature = "mutants")]
        let forgets = self.forgets_touches;
        for entry in self.entries.iter_mut().flatten() {
            #[cfg(feature = "mutants")]
            let before = entry.sent;
            entry.parked = true;
            let parked = Sent {
                offset: entry.sent.offset.max(entry.watermarks.high),
                max_bytes: 0,
                ..entry.sent
            };
            if entry.sent != parked {
                entry.sent = parked;
                named.push(entry.named());
            }
            #[cfg(feature = "mutants")]
            if forgets {
                entry.sent = before;
            }
        }
        Some(Plan {
            session_id: id,
            session_epoch: epoch,
            topic_ids: self.topic_ids,
            named,
            forgotten: Vec::new(),
        })
    }

    /// Builds the request that closes the fetch session. Returns `None` if there is no session, for example because it
    /// was already closed.
    pub fn close(&mut self) -> Option<Plan> {
        let id = match self.next {
            Next::Incremental { id, .. } => id,
            Next::Full { closes } => closes,
        };
        self.next = Next::Full { closes: 0 };
        self.clear();
        (id != 0).then_some(Plan {
            session_id: id,
            session_epoch: FINAL_EPOCH,
            topic_ids: self.topic_ids,
            named: Vec::new(),
            forgotten: Vec::new(),
        })
    }

    /// Returns the session's partitions of one topic, by partition index. The decoder uses them to identify the
    /// partitions in a response.
    pub fn topic(&self, key: TopicKey<'_>) -> Option<&BTreeMap<i32, PartitionId>> {
        match key {
            TopicKey::Name(name) => self.names.get(name),
            TopicKey::Id(id) => self.names.get(id.as_bytes().as_slice()),
        }
    }

    /// Returns the fetch epoch under which the current request fetches a partition; `None` if the partition is absent or parked.
    #[doc(alias = "requested_epoch")]
    pub fn asked(&self, partition: PartitionId) -> Option<FetchEpoch> {
        self.entry(partition)
            .filter(|entry| !entry.parked)
            .map(|entry| entry.epoch)
    }

    /// Returns the offset at which the current request fetches a partition; `None` as for [`asked`](Self::asked).
    #[doc(alias = "fetch_offset")]
    pub fn asked_offset(&self, partition: PartitionId) -> Option<i64> {
        self.entry(partition)
            .filter(|entry| !entry.parked)
            .map(|entry| entry.sent.offset)
    }

    /// Returns the number of partitions in the fetch session, which is the most that a valid response can include.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether the session has no partitions.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Records the watermarks that a response returned for a partition.
    pub fn observe(&mut self, partition: PartitionId, watermarks: Watermarks) {
        if let Some(entry) = self.entry_mut(partition) {
            let is_new = std::mem::replace(&mut entry.watermarks, watermarks) != watermarks;
            let is_withheld = is_new && entry.parked;
            if entry.parked && entry.parking() != entry.sent.offset {
                self.misparked.push(partition);
            }
            if is_withheld {
                self.renewed.push(partition);
            }
        }
    }

    /// Returns the cached watermarks that the buffer still needs: those of partitions whose fetch epoch has changed,
    /// for example by a seek, and that the last response omitted. The buffer needs them under the new fetch epoch, but
    /// a broker does not repeat unchanged values.
    #[doc(alias = "unreported_watermarks")]
    pub fn untold(&mut self) -> Vec<(PartitionId, FetchEpoch, Watermarks)> {
        let mut renewed = std::mem::take(&mut self.renewed);
        renewed.sort_unstable();
        renewed.dedup();
        let mut unreported = Vec::new();
        for id in renewed {
            match self.entry(id) {
                // The other lane is fetching this parked partition, but its request may fail. The watermarks therefore
                // stay queued, to be reported once this lane fetches the partition again.
                Some(entry) if entry.parked => self.renewed.push(id),
                Some(entry) if entry.response != self.responses && entry.watermarks.high >= 0 => {
                    unreported.push((id, entry.epoch, entry.watermarks));
                }
                _ => {}
            }
        }
        unreported
    }

    /// Validates the response to the last request, and advances the session epoch. `partitions` are the partitions in
    /// the response, with `None` for any that was not requested.
    pub fn receive(
        &mut self,
        now: Instant,
        head: AnswerHead,
        partitions: impl IntoIterator<Item = Option<PartitionId>>,
    ) -> Verdict {
        let reject = |reason| Verdict::Rejected {
            reason,
            refresh_metadata: false,
        };
        match ErrorCode(head.error_code) {
            ErrorCode::NONE => {}
            ErrorCode::FETCH_SESSION_ID_NOT_FOUND => {
                self.next = Next::Full { closes: 0 };
                return reject("the broker has evicted the session");
            }
            code => {
                self.next = Next::Full {
                    closes: self.id().unwrap_or(0),
                };
                return Verdict::Rejected {
                    reason: "the broker rejected the fetch session request",
                    refresh_metadata: matches!(
                        code,
                        ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR | ErrorCode::INCONSISTENT_TOPIC_ID
                    ),
                };
            }
        }
        self.responses += 1;
        let response = self.responses;
        let (mut mentioned, mut unexpected) = (0, 0);
        for partition in partitions {
            match partition.and_then(|partition| self.entry_mut(partition)) {
                Some(entry) if entry.response != response => {
                    entry.response = response;
                    mentioned += 1;
                }
                Some(_) => {}
                None => unexpected += 1,
            }
        }
        match self.next {
            Next::Full { .. } => {
                let requested = self.len;
                if mentioned == 0 && head.throttled {
                    self.next = Next::Full { closes: 0 };
                    return reject("throttled");
                }
                if mentioned != requested || unexpected > 0 {
                    self.next = Next::Full { closes: 0 };
                    return reject(
                        "the full Fetch response does not match the requested partitions",
                    );
                }
                // No session exists if the broker returned session id 0. A nonzero id is ignored too if the request did
                // not try to create a session, because no broker keeps a session in that case.
                if head.session_id == 0 || !self.creates_session {
                    self.refused(now);
                } else {
                    self.refusals = 0;
                    self.retry_session_at = None;
                    self.next = Next::Incremental {
                        id: head.session_id,
                        epoch: 1,
                    };
                }
            }
            Next::Incremental { id, epoch } => {
                if unexpected > 0 {
                    self.next = Next::Full { closes: id };
                    return reject("the response has a partition that is not in the session");
                }
                self.next = if head.session_id == id {
                    Next::Incremental {
                        id,
                        epoch: next_epoch(epoch),
                    }
                } else {
                    // The broker closed the session, which it signals with id 0.
                    Next::Full { closes: 0 }
                };
            }
        }
        Verdict::Accepted
    }

    /// Records that the response to the last request was lost or not read. The state of the broker's session is then
    /// unknown, so the next request is a full one.
    pub fn lost(&mut self) {
        if let Some(id) = self.id() {
            self.next = Next::Full { closes: id };
        }
    }

    /// Records that the response to a touch was too large and was discarded unread. A response with a session error is
    /// small, so the session is still valid and further touches can use it. The next request for records is a full one,
    /// which replaces the session.
    pub fn skipped(&mut self) {
        self.has_missed_response = true;
        match self.next {
            Next::Incremental { id, epoch } => {
                self.next = Next::Incremental {
                    id,
                    epoch: next_epoch(epoch),
                };
            }
            Next::Full { .. } => self.next = Next::Full { closes: 0 },
        }
    }

    fn refused(&mut self, now: Instant) {
        self.next = Next::Full { closes: 0 };
        if self.creates_session {
            // The second argument of `delay` is the random input for jitter, and 200 yields no jitter. Jitter is
            // unnecessary, because the next attempt to create a session is part of a Fetch request that is sent anyway.
            self.retry_session_at = Some(now + REFUSED.delay(self.refusals, 200));
            self.refusals = self.refusals.saturating_add(1);
        }
    }

    fn entry(&self, partition: PartitionId) -> Option<&Entry> {
        self.entries
            .get(partition.slot())?
            .as_ref()
            .filter(|entry| entry.located.partition == partition)
    }

    fn entry_mut(&mut self, partition: PartitionId) -> Option<&mut Entry> {
        self.entries
            .get_mut(partition.slot())?
            .as_mut()
            .filter(|entry| entry.located.partition == partition)
    }

    fn enter(&mut self, ask: &Ask, located: &Located) -> Named {
        let slot = ask.partition.slot();
        let entry = Entry {
            located: located.clone(),
            sent: sent(ask),
            granted: ask.offset,
            epoch: ask.epoch,
            parked: ask.parked,
            watermarks: Watermarks::UNKNOWN,
            isolation: self.isolation,
            request: Derived(self.requests),
            response: self.responses,
        };
        if ask.parked {
            self.renewed.push(ask.partition);
        }
        let named = entry.named();
        self.names
            .entry(self.key(&located.topic))
            .or_default()
            .insert(located.index, ask.partition);
        if self.entries.len() <= slot {
            self.entries.resize(slot + 1, None);
        }
        let former = self.entries[slot].replace(entry);
        self.len += usize::from(former.is_none());
        named
    }

    fn clear(&mut self) {
        self.entries.clear();
        self.len = 0;
        self.names.clear();
        self.renewed.clear();
        self.misparked.clear();
        self.base.0 = None;
    }

    /// Removes the unassigned partition whose index in `entries` is now reused by `partition`, and returns it for the
    /// request's list of forgotten partitions.
    fn evict_from_slot(&mut self, partition: PartitionId) -> Option<Forgotten> {
        let former = self.entries.get(partition.slot())?.as_ref()?;
        let former = former.located.partition;
        self.remove(former).map(|entry| entry.forgotten())
    }

    fn remove(&mut self, partition: PartitionId) -> Option<Entry> {
        self.entry(partition)?;
        self.remove_name(partition);
        self.len -= 1;
        self.entries.get_mut(partition.slot())?.take()
    }

    fn remove_name(&mut self, partition: PartitionId) {
        let Some(entry) = self.entry(partition) else {
            return;
        };
        let (key, index) = (self.key(&entry.located.topic), entry.located.index);
        if let Some(indices) = self.names.get_mut(&key) {
            if indices.get(&index) == Some(&partition) {
                indices.remove(&index);
            }
            if indices.is_empty() {
                self.names.remove(&key);
            }
        }
    }

    fn key(&self, topic: &Topic) -> Box<[u8]> {
        if self.topic_ids {
            topic.id.as_bytes().as_slice().into()
        } else {
            topic.name.as_bytes().into()
        }
    }
}

impl Entry {
    fn named(&self) -> Named {
        Named {
            topic: Arc::clone(&self.located.topic),
            index: self.located.index,
            sent: self.sent,
        }
    }

    /// Returns the fetch offset to send for a parked partition. It is normally at least the high watermark, because
    /// records available at a lower offset would end every long poll at once. With `read_committed` and an open
    /// transaction it is the last stable offset, because the broker treats a higher offset as a truncated log and also
    /// responds at once.
    fn parking(&self) -> i64 {
        let Watermarks {
            high, last_stable, ..
        } = self.watermarks;
        let is_hidden = self.isolation == IsolationLevel::ReadCommitted;
        if is_hidden && (0..high).contains(&last_stable) {
            last_stable
        } else {
            self.granted.max(high)
        }
    }

    fn forgotten(&self) -> Forgotten {
        Forgotten {
            topic: Arc::clone(&self.located.topic),
            index: self.located.index,
        }
    }
}

const fn sent(ask: &Ask) -> Sent {
    Sent {
        offset: ask.offset,
        leader_epoch: ask.leader_epoch,
        max_bytes: ask.max_bytes,
    }
}
