//! The client side of an incremental fetch session (KIP-227), as a state machine without clock or
//! I/O. It computes what each request must list so that the broker's cached partitions equal the
//! granted ones.
//!
//! When an incremental request omits a partition of the session, the broker still fetches it, *at
//! the offset last sent* (measured on Kafka 4.4). A request therefore removes from the session
//! every partition that the grant lacks, and lists every partition whose offset, leader epoch or
//! byte limit has changed.
//!
//! # Inputs and outputs
//!
//! [`build`](FetchSession::build), [`touch`](FetchSession::touch) and
//! [`close`](FetchSession::close) return the [`Plan`] of a request.
//! [`receive`](FetchSession::receive) takes its response and returns a [`Verdict`].
//!
//! # The caller must
//!
//! - Send each planned request, and report its outcome before planning the next one: with
//!   `receive`, [`lost`](FetchSession::lost) or [`skipped`](FetchSession::skipped). Only `close`
//!   may be called at any time.
//! - Discard all of a rejected response.
//! - After an accepted response, pass its watermarks to [`observe`](FetchSession::observe), then
//!   send the buffer the watermarks that [`untold`](FetchSession::untold) returns.

mod build;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Derived, Spare};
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

/// The backoff before a fetch session is requested again from a broker whose session cache was
/// full. The Java client retries with every fetch, which makes the broker search for a session to
/// evict each time; franz-go never retries.
const REFUSED: Backoff = Backoff {
    base: Duration::from_secs(1),
    max: Duration::from_secs(60),
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum NextFetch {
    /// The next request is a full Fetch request, which lists every partition. If `closes` is not 0,
    /// the request also closes the earlier session with that id.
    Full { closes: i32 },
    /// An incremental request, which lists only the changes.
    Incremental { id: i32, epoch: i32 },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Entry {
    located: Located,
    sent: Sent,
    /// The fetch offset that the buffer granted. For a parked partition, the request may carry the
    /// high watermark or last stable offset instead; see [`Entry::parking`].
    granted: i64,
    /// The fetch epoch under which the current request fetches the partition.
    epoch: FetchEpoch,
    /// Whether the current request only keeps the partition in the session, without fetching it.
    parked: bool,
    watermarks: Watermarks,
    isolation: IsolationLevel,
    /// The sequence number of the last request whose grant included this partition. It identifies
    /// the partitions that a new grant omits: they keep an older number, and are then removed from
    /// the session.
    request: Derived<u64>,
    /// The sequence number of the last response that included the partition.
    response: u64,
}

/// The state of one fetch session. The [module documentation](self) states its contract.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FetchSession {
    wants_session: bool,
    isolation: IsolationLevel,
    next: NextFetch,
    /// Whether the last full request tried to create a session.
    creates_session: bool,
    /// Whether the session identifies topics by id. This cannot change within a session.
    topic_ids: bool,
    /// The partitions of the fetch session, indexed by `PartitionId::slot`, the small integer that
    /// the buffer gives each assigned partition.
    entries: Vec<Option<Entry>>,
    /// The number of partitions in the fetch session.
    len: usize,
    /// The lookup table for the partitions in a Fetch response. It maps a topic id or name, and
    /// then a partition index, to the `PartitionId`.
    names: BTreeMap<Box<[u8]>, BTreeMap<i32, PartitionId>>,
    refusals: u32,
    retry_session_at: Option<Instant>,
    /// Whether the response to a touch was discarded unread. The next request for records must then
    /// be a full one, for two reasons. An incremental response would not repeat the watermarks that
    /// were discarded. The broker has also moved the partitions whose records were discarded to the
    /// end of the order in which it serves the session.
    has_missed_response: bool,
    /// Whether a full response with records has omitted a partition, which Apache Kafka never does.
    broker_omits_partitions: bool,
    /// The partitions whose cached watermarks the buffer may lack. A partition is added when its
    /// fetch epoch changes, because the buffer needs the watermarks again under the new epoch. It
    /// is also added when it receives watermarks while parked, because results for parked
    /// partitions are not passed to the buffer.
    renewed: Vec<PartitionId>,
    /// The parked partitions whose fetch offset must be updated in the next request. A parked
    /// partition is fetched at the end of its log, so that it returns no records, and a response
    /// has shown that this end has moved.
    misparked: Derived<Vec<PartitionId>>,
    /// Identifies the grant from which the last request was built. If the next grant lists its
    /// differences from that one, only those partitions are compared with the session. If this is
    /// `None`, all partitions are compared.
    base: Derived<Option<Base>>,
    pub(crate) spare_named: Spare<Named>,
    requests: u64,
    responses: u64,
    /// Enables a deliberate bug for tests: the session does not record the offsets and byte limits
    /// that a touch sent. The next request then fails to restore the real ones at the broker, which
    /// violates invariant I5.
    #[cfg(feature = "mutants")]
    forgets_touches: bool,
}

impl FetchSession {
    /// Enables a deliberate bug: the session no longer records the offsets and byte limits that a
    /// touch sent. The model checker in `fetch-actor/tests/explorer` calls this to prove that it
    /// detects the bug.
    #[cfg(feature = "mutants")]
    pub const fn forget_touches(&mut self) {
        self.forgets_touches = true;
    }

    /// Creates the state for the session lane, which requests an incremental fetch session.
    pub const fn incremental() -> Self {
        Self::new(true)
    }

    /// Creates the state for the quick lane, whose requests never create a fetch session at the
    /// broker.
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
            next: NextFetch::Full { closes: 0 },
            creates_session: false,
            topic_ids: false,
            entries: Vec::new(),
            len: 0,
            names: BTreeMap::new(),
            refusals: 0,
            retry_session_at: None,
            has_missed_response: false,
            broker_omits_partitions: false,
            renewed: Vec::new(),
            misparked: Derived(Vec::new()),
            base: Derived(None),
            spare_named: Spare::new(),
            requests: 0,
            responses: 0,
            #[cfg(feature = "mutants")]
            forgets_touches: false,
        }
    }

    /// Returns the id of the fetch session, or `None` if no session is established.
    pub const fn id(&self) -> Option<i32> {
        match self.next {
            NextFetch::Incremental { id, .. } => Some(id),
            NextFetch::Full { .. } => None,
        }
    }

    pub(crate) const fn id_and_epoch(&self) -> Option<(i32, i32)> {
        match self.next {
            NextFetch::Incremental { id, epoch } => Some((id, epoch)),
            NextFetch::Full { .. } => None,
        }
    }

    /// Returns whether the broker has a session for this lane, or has refused one.
    pub const fn state(&self) -> SessionState {
        match (self.next, self.retry_session_at) {
            (NextFetch::Incremental { .. }, _) => SessionState::Live,
            (NextFetch::Full { .. }, Some(_)) => SessionState::Refused,
            (NextFetch::Full { .. }, None) => SessionState::None,
        }
    }

    /// Returns when the lane will next try to create a fetch session, after the broker refused one.
    /// Returns `None` if the broker has not refused, or if the request that was just built is that
    /// next attempt.
    #[doc(alias = "next_session_attempt")]
    pub fn asks_again_at(&self) -> Option<Instant> {
        if self.creates_session {
            return None;
        }
        self.retry_session_at
    }

    /// Builds a request that only keeps the fetch session alive: it sets every partition to its
    /// high watermark, with a byte limit of 0. The next request for records restores the real
    /// offsets and limits. Returns `None` if there is no session.
    pub fn touch(&mut self) -> Option<Plan> {
        let NextFetch::Incremental { id, epoch } = self.next else {
            return None;
        };
        self.requests += 1;
        // The touch changes the offsets and byte limits of the whole session. The next request must
        // therefore compare every partition with its grant, and not only those that changed since
        // the previous grant.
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

    /// Builds the request that closes the fetch session. Returns `None` if there is no session, for
    /// example because it was already closed.
    pub fn close(&mut self) -> Option<Plan> {
        let id = match self.next {
            NextFetch::Incremental { id, .. } => id,
            NextFetch::Full { closes } => closes,
        };
        self.next = NextFetch::Full { closes: 0 };
        self.clear();
        if id == 0 {
            return None;
        }
        Some(Plan {
            session_id: id,
            session_epoch: FINAL_EPOCH,
            topic_ids: self.topic_ids,
            named: Vec::new(),
            forgotten: Vec::new(),
        })
    }

    /// Returns the session's partitions of one topic, by partition index. The decoder uses them to
    /// identify the partitions in a response.
    pub fn topic(&self, key: TopicKey<'_>) -> Option<&BTreeMap<i32, PartitionId>> {
        match key {
            TopicKey::Name(name) => self.names.get(name),
            TopicKey::Id(id) => self.names.get(id.as_bytes().as_slice()),
        }
    }

    /// Returns the fetch epoch under which the current request fetches a partition; `None` if the
    /// partition is absent or parked.
    #[doc(alias = "requested_epoch")]
    pub fn asked(&self, partition: PartitionId) -> Option<FetchEpoch> {
        self.entry(partition)
            .filter(|entry| !entry.parked)
            .map(|entry| entry.epoch)
    }

    /// Returns the offset at which the current request fetches a partition, or `None` if the
    /// partition is parked or not in the session.
    #[doc(alias = "fetch_offset")]
    pub fn asked_offset(&self, partition: PartitionId) -> Option<i64> {
        self.entry(partition)
            .filter(|entry| !entry.parked)
            .map(|entry| entry.sent.offset)
    }

    /// Returns the number of partitions in the fetch session, which is the most that a valid
    /// response can include.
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
            let is_new = entry.watermarks != watermarks;
            entry.watermarks = watermarks;
            let is_withheld = is_new && entry.parked;
            if entry.parked && entry.parking() != entry.sent.offset {
                self.misparked.push(partition);
            }
            if is_withheld {
                self.renewed.push(partition);
            }
        }
    }

    /// Returns the cached watermarks to send to the buffer in addition to the last response. After
    /// a partition's fetch epoch changes, as by a seek, the buffer needs its watermarks again. An
    /// incremental response omits a partition whose watermarks are unchanged, so the cached values
    /// fill that gap.
    #[doc(alias = "unreported_watermarks")]
    pub fn untold(&mut self) -> Vec<(PartitionId, FetchEpoch, Watermarks)> {
        if self.renewed.is_empty() {
            return Vec::new();
        }
        let mut renewed = std::mem::take(&mut self.renewed);
        renewed.sort_unstable();
        renewed.dedup();
        let mut unreported = Vec::new();
        for id in renewed {
            match self.entry(id) {
                // The partition is parked, so its watermarks are not sent to the buffer now. It
                // stays on the list until this lane fetches it again, because the other lane's
                // request for it may fail and deliver no watermarks.
                Some(entry) if entry.parked => self.renewed.push(id),
                Some(entry) if entry.response != self.responses && entry.watermarks.high >= 0 => {
                    unreported.push((id, entry.epoch, entry.watermarks));
                }
                _ => {}
            }
        }
        unreported
    }

    /// Validates the response to the last request, and advances the session epoch. `partitions` are
    /// the partitions in the response, with `None` for any that was not requested.
    pub fn receive(
        &mut self,
        now: Instant,
        head: AnswerHead,
        partitions: impl IntoIterator<Item = Option<PartitionId>>,
    ) -> Verdict {
        self.validate(now, head, partitions, || false)
    }

    /// Like [`receive`](Self::receive), but accepts a full response that has records and omits
    /// partitions, unless it is the first such response. Some brokers end a response at its byte
    /// limit, and do the same on every retry.
    pub(crate) fn validate(
        &mut self,
        now: Instant,
        head: AnswerHead,
        partitions: impl IntoIterator<Item = Option<PartitionId>>,
        has_records: impl FnOnce() -> bool,
    ) -> Verdict {
        let reject = |reason| Verdict::Rejected {
            reason,
            refresh_metadata: false,
        };
        match ErrorCode(head.error_code) {
            ErrorCode::NONE => {}
            ErrorCode::FETCH_SESSION_ID_NOT_FOUND => {
                self.next = NextFetch::Full { closes: 0 };
                return reject("the broker has evicted the session");
            }
            code => {
                self.next = NextFetch::Full {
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
        let mut mentioned = 0;
        let mut unexpected = 0;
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
            NextFetch::Full { .. } => {
                let is_partial = mentioned != self.len;
                if mentioned == 0 && head.throttled {
                    self.next = NextFetch::Full { closes: 0 };
                    return reject("throttled");
                }
                let mut may_be_partial = false;
                if is_partial && has_records() {
                    may_be_partial = self.broker_omits_partitions;
                    self.broker_omits_partitions = true;
                }
                if unexpected > 0 || (is_partial && !may_be_partial) {
                    self.next = NextFetch::Full { closes: 0 };
                    return reject(
                        "the full Fetch response does not match the requested partitions",
                    );
                }
                // Session id 0 means that the broker created no session. If the request did not try
                // to create one, any returned id is ignored, because brokers keep no session for
                // such a request.
                if head.session_id == 0 || !self.creates_session {
                    self.refused(now);
                } else {
                    self.refusals = 0;
                    self.retry_session_at = None;
                    let id = head.session_id;
                    // An incremental response might never report the omitted partitions. Another
                    // full request lists them first.
                    self.next = if is_partial {
                        NextFetch::Full { closes: id }
                    } else {
                        NextFetch::Incremental { id, epoch: 1 }
                    };
                }
            }
            NextFetch::Incremental { id, epoch } => {
                if unexpected > 0 {
                    self.next = NextFetch::Full { closes: id };
                    return reject("the response has a partition that is not in the session");
                }
                self.next = if head.session_id == id {
                    NextFetch::Incremental {
                        id,
                        epoch: next_epoch(epoch),
                    }
                } else {
                    // The broker closed the session, which it signals with id 0.
                    NextFetch::Full { closes: 0 }
                };
            }
        }
        Verdict::Accepted
    }

    /// Records that the response to the last request was lost or not read. The state of the
    /// broker's session is then unknown, so the next request is a full one.
    pub fn lost(&mut self) {
        if let Some(id) = self.id() {
            self.next = NextFetch::Full { closes: id };
        }
    }

    /// Records that the response to a touch was too large and was discarded unread. A response with
    /// a session error is small, so a large one implies that the session is still valid, and
    /// further touches can use it. The next request for records is a full one, because the broker
    /// would not repeat the discarded watermarks.
    pub fn skipped(&mut self) {
        self.has_missed_response = true;
        match self.next {
            NextFetch::Incremental { id, epoch } => {
                self.next = NextFetch::Incremental {
                    id,
                    epoch: next_epoch(epoch),
                };
            }
            NextFetch::Full { .. } => self.next = NextFetch::Full { closes: 0 },
        }
    }

    fn refused(&mut self, now: Instant) {
        self.next = NextFetch::Full { closes: 0 };
        if self.creates_session {
            // The second argument of `delay` is the random input for jitter, and 200 yields no
            // jitter. Jitter is unnecessary, because the next attempt to create a session is part
            // of a Fetch request that is sent anyway.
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
        if former.is_none() {
            self.len += 1;
        }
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

    /// Frees the index in `entries` that the newly assigned `partition` needs. If a partition that
    /// is no longer assigned still occupies it, that partition is removed and returned, so that the
    /// request can remove it from the broker's session too.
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
        let key = self.key(&entry.located.topic);
        let index = entry.located.index;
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

    /// Returns the fetch offset to send for a parked partition. It is normally at least the high
    /// watermark, because records available at a lower offset would end every long poll at once.
    /// With `read_committed` and an open transaction it is the last stable offset, because the
    /// broker treats a higher offset as a truncated log and also responds at once.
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
