//! The share session with one leader. It has one request in flight, and its locks end with its
//! connection.
//!
//! A *ledger* holds one partition's locks and acknowledgements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::LinkLimit;
use kafka_protocol::messages::ApiKey;
use kafka_types::{Address, ErrorCode, NodeId, Peer};
use kafka_wire::WireError;
use kafka_wire::frame::PartialBody;
use kafka_wire::share::{
    FetchLimits, PartitionKey, PartitionResponse, RENEWAL_SINCE, ShareRequest, ShareResponse,
};

use super::context::{Context, Effect, count};
use super::ledger::Ledger;
use super::pace::{Found, Pace};
use super::quota::Quota;
use super::relapses::{RECOVERY, Relapses};
use super::retry::Retry;
use super::round::GRACE;
use super::routes::Routes;
use super::selection::Selection;
use super::sizing::{Reached, Sizes, Sizing};
use crate::{AcknowledgeError, Acquisition, Event, Fetched, SessionReport, ShareError};

/// The epoch of a request that opens a session. A session with this epoch is not open yet.
const OPEN: i32 = 0;
/// The epoch of a request that closes the session, which releases its locks.
const CLOSE: i32 = -1;

/// The lock duration for a broker that states none. It is Kafka's default.
const DEFAULT_LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The byte limit of a ShareFetch until the link's speed is known. At 100 kB/s, it takes a third of
/// the default lock duration.
const FIRST_LINK_LIMIT: u64 = 1 << 20;
/// A response should take at most this fraction of a lock's duration, which leaves most of it to
/// the application.
const LOCK_TO_READ_TIME: u32 = 6;

/// As in a consumer group, a broker that is this late triggers a metadata refresh, and another
/// after each further interval.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Disconnected,
    Connecting,
    Idle,
    Fetching(FetchLimits),
    Acknowledging,
}

/// What the application does, which decides what happens to its locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Application {
    Active,
    /// The application has exceeded `max.poll.interval.ms`.
    Absent,
    Closing,
}

#[derive(Debug)]
pub(super) struct Session {
    node: NodeId,
    pub(super) address: Address,
    state: State,
    /// When the last request or connection attempt began.
    started: Instant,
    /// When the session last requested metadata because the broker was late.
    refreshed_at: Instant,
    /// The response that is still arriving, with the time of its first bytes.
    arriving: Option<(ApiKey, PartialBody, Instant)>,
    /// The version of ShareFetch and ShareAcknowledge on the latest connection; 0 before the first.
    version: i16,
    /// The session epoch of the request in flight, or else of the next request.
    epoch: i32,
    /// The partitions to fetch, and those that the broker has in the session.
    pub(super) selection: Selection,
    /// Whether the broker leads an assigned partition, and the member is not closing.
    pub(super) is_needed: bool,
    pub(super) ledgers: BTreeMap<PartitionKey, Ledger>,
    /// The duration of a lock, as the broker last stated it.
    lock_timeout: Duration,
    /// The end of the throttle time in the latest response.
    throttled_until: Instant,
    /// Slows the session down after a throttled ShareFetch.
    quota: Quota,
    /// The most bytes to request, given the measured speed of the connection.
    link_limit: LinkLimit,
    sizing: Sizing,
    /// What the recent fetches returned, which decides the session's part of a poll's demand.
    pub(super) pace: Pace,
    pub(super) retry: Retry,
    /// The failures that recur between successes, for health checks.
    relapses: Relapses,
    /// The last failure was a request's, so a new connection does not prove a recovery.
    has_request_failed: bool,
}

impl Session {
    pub(super) fn new(node: NodeId, address: Address, now: Instant) -> Self {
        Self {
            node,
            address,
            state: State::Disconnected,
            started: now,
            refreshed_at: now,
            arriving: None,
            version: 0,
            epoch: OPEN,
            selection: Selection::default(),
            is_needed: false,
            ledgers: BTreeMap::new(),
            lock_timeout: DEFAULT_LOCK_TIMEOUT,
            throttled_until: now,
            quota: Quota::default(),
            link_limit: LinkLimit::new(FIRST_LINK_LIMIT),
            sizing: Sizing::default(),
            pace: Pace::default(),
            retry: Retry::default(),
            relapses: Relapses::default(),
            has_request_failed: false,
        }
    }

    fn peer(&self) -> Peer {
        Peer {
            node: Some(self.node.0),
            address: self.address.clone(),
        }
    }

    pub(super) const fn can_renew(&self) -> bool {
        self.version >= RENEWAL_SINCE
    }

    pub(super) const fn is_fetching(&self) -> bool {
        matches!(self.state, State::Fetching(_))
    }

    /// The record limit of the request in flight.
    pub(super) const fn requested_records(&self) -> usize {
        match self.state {
            State::Fetching(limits) => limits.max_records,
            _ => 0,
        }
    }

    /// Whether every acknowledgement has its result.
    pub(super) fn is_settled(&self) -> bool {
        self.ledgers.values().all(Ledger::is_settled)
    }

    /// Whether a request is in flight and not yet overdue.
    pub(super) fn is_awaited(&self, cx: &mut Context) -> bool {
        self.overdue_at().is_some_and(|at| !cx.is_due(at))
    }

    /// Whether a close can drop the connection: the broker's response is overdue, and no
    /// acknowledgement depends on it. The broker then releases the session's locks by itself.
    pub(super) fn is_dispensable(&self, cx: &mut Context) -> bool {
        self.is_settled() && self.overdue_at().is_some_and(|at| cx.is_due(at))
    }

    /// When a poll stops waiting for the request in flight; `None` if there is none.
    fn overdue_at(&self) -> Option<Instant> {
        match self.state {
            State::Fetching(limits) => Some(self.started + limits.max_wait + GRACE),
            State::Acknowledging => Some(self.started + GRACE),
            State::Disconnected | State::Connecting | State::Idle => None,
        }
    }

    /// Whether a ShareFetch may be sent now: the connection is idle, a partition is wanted, and no
    /// backoff or throttle is in effect.
    pub(super) fn can_fetch(&self, cx: &mut Context) -> bool {
        self.state == State::Idle
            && self.is_needed
            && self.selection.wants_any()
            && self.retry.is_due(cx)
            && cx.is_due(self.unthrottled_at())
            && self.pace.is_due(cx)
    }

    /// When both the broker's throttle time and the session's own slowdown allow a ShareFetch.
    fn unthrottled_at(&self) -> Instant {
        let paced = self.quota.next_fetch();
        paced.map_or(self.throttled_until, |at| at.max(self.throttled_until))
    }

    /// Whether the session is closed and no longer needed.
    pub(super) fn has_ended(&self) -> bool {
        !self.is_needed && self.ledgers.is_empty() && self.epoch == OPEN && !self.is_fetching()
    }

    /// Does everything that takes priority over fetching: expires, renews or releases locks,
    /// connects or closes the session, and sends the acknowledgements that cannot wait for a
    /// ShareFetch.
    pub(super) fn advance(&mut self, application: Application, cx: &mut Context) {
        let is_closing = application == Application::Closing;
        let renews =
            application == Application::Active && cx.config.renews_locks && self.can_renew();
        self.ledgers.retain(|key, ledger| {
            ledger.expire(cx);
            ledger.remind(self.lock_timeout, cx);
            match (is_closing, self.selection.requested(key).is_some()) {
                // The partition is in the broker's session, so closing that releases its locks.
                (true, true) => ledger.abandon_locks(),
                // Closing a session releases only the partitions in it.
                (true, false) => ledger.release_all(),
                (false, _) if renews => ledger.renew(self.lock_timeout, cx),
                (false, _) => {}
            }
            !ledger.is_empty()
        });
        match self.state {
            State::Disconnected if self.is_needed && self.retry.is_due(cx) => {
                self.state = State::Connecting;
                self.started = cx.now;
                cx.effects.push(Effect::Connect(self.node, self.peer()));
            }
            // The session is no longer needed, and closing it can lose no lock or acknowledgement.
            State::Idle if !self.is_needed && self.ledgers.is_empty() && self.epoch != OPEN => {
                self.epoch = CLOSE;
                self.send(ShareRequest::default(), cx);
            }
            State::Idle if !self.can_piggyback(cx) => self.flush(cx),
            _ => {}
        }
    }

    /// Requests metadata while the broker is late. It may be frozen, and the controller then moves
    /// its partitions long before the request times out.
    pub(super) fn refresh_if_late(&mut self, cx: &mut Context) {
        let expected_at = match self.state {
            State::Fetching(limits) => self.started + limits.max_wait,
            State::Connecting | State::Acknowledging => self.started,
            State::Disconnected | State::Idle => return,
        };
        // After a refresh, the second test of the condition sets the timer for the next one.
        while self.is_needed && cx.is_due(expected_at.max(self.refreshed_at) + REFRESH_INTERVAL) {
            self.refreshed_at = cx.now;
            cx.refresh_metadata(Some(self.node));
        }
    }

    /// Whether the queued acknowledgements can go with the next ShareFetch. A ShareFetch that
    /// acquires cannot renew, and would add an unwanted partition to the session by acknowledging
    /// it. Its long poll would not notice the records that it releases.
    fn can_piggyback(&self, cx: &mut Context) -> bool {
        self.ledgers.iter().all(|(key, ledger)| {
            !ledger.can_send(cx)
                || (self.epoch != OPEN
                    && self.is_needed
                    && self.selection.wants(key)
                    && !ledger.has_renewals()
                    && !ledger.has_releases())
        })
    }

    /// Sends the queued acknowledgements without acquiring anything.
    pub(super) fn flush(&mut self, cx: &mut Context) {
        let has_queued = self.ledgers.values().any(|ledger| ledger.can_send(cx));
        if self.state == State::Idle && has_queued && self.retry.is_due(cx) {
            let mut request = ShareRequest::default();
            // Only a ShareFetch opens a session, and it must carry no acknowledgements.
            request.fetch = (self.epoch == OPEN).then(FetchLimits::default);
            self.send(request, cx);
        }
    }

    /// Sends a ShareFetch within `limits`, which the link's speed, the quota and the sizes in the
    /// latest response may lower.
    pub(super) fn fetch(&mut self, mut limits: FetchLimits, cx: &mut Context) {
        limits.max_bytes = limits.max_bytes.min(self.link_limit.bytes()).max(1);
        self.quota.restrict(&mut limits, cx.now);
        let most = cx.config.max_partition_bytes;
        let narrowing = self.sizing.narrowing(limits.max_bytes, most);
        let mut request = self.selection.next_request(narrowing, cx.now);
        let room = self
            .sizing
            .room(limits.max_records, self.selection.scope(), most);
        let total_room = room.saturating_mul(self.selection.requested_count() as u64);
        limits.max_bytes = limits.max_bytes.min(total_room.max(1));
        limits.min_bytes = limits.min_bytes.min(limits.max_bytes);
        if self.sizing.is_cut() {
            limits.max_wait = Duration::ZERO;
        }
        if self.selection.omits_partitions() {
            // The omitted partitions may have records, so the broker must not wait for these.
            limits.max_wait = Duration::ZERO;
            // An acknowledgement adds its partition to the session, unless the same request forgets
            // it.
            for (key, ledger) in &self.ledgers {
                let is_acknowledged = self.epoch != OPEN && ledger.can_send(cx);
                if is_acknowledged && self.selection.requested(key).is_none() {
                    request.forgotten.insert(*key);
                }
            }
        }
        request.fetch = Some(limits);
        self.send(request, cx);
        self.pace.last_request = cx.traffic.fetch_requests;
    }

    /// Sends a request with all acknowledgements that are ready. A request that opens the session
    /// must have none.
    fn send(&mut self, mut request: ShareRequest, cx: &mut Context) {
        request.epoch = self.epoch;
        if self.epoch != OPEN {
            for (key, ledger) in &mut self.ledgers {
                if ledger.can_send(cx) {
                    request.partitions.insert(*key, ledger.send());
                }
            }
        }
        self.state = match request.fetch {
            Some(limits) => State::Fetching(limits),
            None => State::Acknowledging,
        };
        self.started = cx.now;
        if self.is_fetching() {
            cx.traffic.fetch_requests += 1;
        }
        cx.effects.push(Effect::Send(self.node, request));
    }

    /// Notes that the connection is open, and uses `version` for its requests.
    pub(super) fn connected(&mut self, version: i16, cx: &mut Context) {
        // The warning is not repeated for each reconnection to the same old broker.
        if version < RENEWAL_SINCE && version != self.version {
            cx.effects.push(Effect::OldBroker(self.peer()));
        }
        self.state = State::Idle;
        self.version = version;
        cx.traffic.connections += 1;
        if !self.has_request_failed {
            self.retry.end_outage();
        }
    }

    /// Notes the progress of a response that has arrived in part.
    pub(super) fn arriving(&mut self, api: ApiKey, body: PartialBody, now: Instant) {
        let since = self.arriving.map_or(now, |(.., since)| since);
        self.arriving = Some((api, body, since));
    }

    /// Handles the loss of the connection, with which the broker has released the session's locks.
    pub(super) fn disconnected(&mut self, error: WireError, cx: &mut Context) {
        self.arriving = None;
        let state = std::mem::replace(&mut self.state, State::Disconnected);
        // An idle connection has no attempt in progress, so its failure begins now.
        let started = if state == State::Idle {
            cx.now
        } else {
            self.started
        };
        self.has_request_failed = !matches!(state, State::Idle | State::Connecting);
        self.lose_locks(&AcknowledgeError::Disconnected(error.clone().into()), cx);
        self.reset(cx);
        let error = ShareError::of_request(error, &cx.config.group_id, ShareError::Session);
        self.relapses.fail(&error, started, cx.now);
        self.retry.fail(error, started, cx.config.reconnect, cx);
        cx.refresh_metadata(Some(self.node));
    }

    /// Reports all locks as lost, and fails the pending acknowledgements with `error`.
    pub(super) fn lose_locks(&mut self, error: &AcknowledgeError, cx: &mut Context) {
        for ledger in std::mem::take(&mut self.ledgers).into_values() {
            ledger.lose(error, cx);
        }
    }

    /// Makes the next ShareFetch open a new session.
    fn reset(&mut self, cx: &mut Context) {
        if self.epoch > OPEN {
            cx.traffic.sessions_lost += 1;
        }
        self.epoch = OPEN;
        self.selection.reset();
    }

    /// Applies a response: first the results of the acknowledgements, and then the acquired
    /// records.
    pub(super) fn responded(
        &mut self,
        response: ShareResponse,
        routes: &mut Routes,
        cx: &mut Context,
    ) {
        let api = if self.is_fetching() {
            ApiKey::ShareFetch
        } else {
            ApiKey::ShareAcknowledge
        };
        let state = std::mem::replace(&mut self.state, State::Idle);
        // The time from the response's first bytes to its last shows the speed of the connection.
        let read_time = self
            .arriving
            .take()
            .map_or(Duration::ZERO, |(.., since)| cx.now - since);
        self.throttled_until = cx.now + response.throttle;
        cx.traffic.throttle.record_time(cx.now, response.throttle);
        let is_throttled = !response.throttle.is_zero();
        if is_throttled && api == ApiKey::ShareFetch {
            self.quota
                .exceeded(response.throttle, self.lock_timeout, cx.now);
            cx.report_throttle(self.peer(), response.throttle);
        }
        // A close is not retried, whatever its result.
        if self.epoch == CLOSE {
            return self.reset(cx);
        }
        if !response.error.is_ok() {
            return self.rejected(api, response.error, cx);
        }
        self.retry.succeed();
        self.relapses.succeed();
        // The epoch wraps to 1, because 0 would open a new session.
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.lock_timeout = response.lock_timeout.unwrap_or(self.lock_timeout);
        let partitions: BTreeMap<_, _> = response
            .partitions
            .into_iter()
            .map(|partition| (partition.key, partition))
            .collect();
        for (key, ledger) in &mut self.ledgers {
            // An omitted partition has confirmed nothing.
            let code = partitions
                .get(key)
                .map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |partition| {
                    partition.acknowledge_error
                });
            ledger.responded(code, self.lock_timeout, cx);
        }
        let State::Fetching(limits) = state else {
            return;
        };
        let is_requested = |key: &_| self.selection.requested(key).is_some();
        routes.fetched(self.node, is_requested, &partitions, cx);
        if is_throttled || limits.max_records == 0 {
            // The broker empties a throttled response, and a request for no records only opens the
            // session or tests the quota. Neither says whether the partitions have records.
            self.pace.fetched(Found::Nothing, cx.now);
        } else {
            self.note_records(limits, &partitions, cx.now);
        }
        let mut bytes = 0;
        for partition in partitions.into_values() {
            bytes += self.acquire(partition, cx);
        }
        if !is_throttled {
            self.quota.passed(bytes, cx.now);
            self.link_limit
                .observe(bytes, read_time, self.lock_timeout / LOCK_TO_READ_TIME);
        }
        cx.traffic.fetched(bytes, self.started, cx.now);
    }

    /// Notes what a ShareFetch with these `limits` has found, which shapes the next ones.
    fn note_records(
        &mut self,
        limits: FetchLimits,
        partitions: &BTreeMap<PartitionKey, PartitionResponse>,
        now: Instant,
    ) {
        let is_served = |found: &&PartitionResponse| {
            found.fetch_error.is_ok()
                && !found.acquired.is_empty()
                && self.selection.requested(&found.key).is_some()
        };
        let served = Vec::from_iter(partitions.values().filter(is_served));
        let sizes = Sizes::of(&served, limits, self.selection.requested_count());
        let is_limited = sizes.is_some_and(|sizes| sizes.reached != Reached::Neither);
        // Other responses may have waited for records, so their time is not the round trip.
        if is_limited && self.pace.is_promising() {
            self.selection.fairness.measured(now - self.started);
        }
        let omits_partitions = self.selection.omits_partitions();
        // An error also ends the broker's wait.
        let is_early = now < self.started + limits.max_wait / 2
            && partitions.values().all(|found| found.fetch_error.is_ok());
        match sizes {
            Some(_) if is_limited || omits_partitions => self.pace.fetched(Found::Part, now),
            Some(_) => self.pace.fetched(Found::All, now),
            // The omitted partitions may have records, so the leader is not idle.
            None if omits_partitions => {}
            None if is_early => self.pace.fetched(Found::NothingEarly, now),
            None => self.pace.fetched(Found::Nothing, now),
        }
        self.sizing.responded(sizes, self.selection.scope(), limits);
        let keys = served.iter().map(|found| found.key).collect();
        self.selection.responded(keys, is_limited, now);
    }

    /// Handles an error of the whole request. The broker's epoch is then unknown, so the session is
    /// opened again. That keeps the locks, unless the broker has lost the session or has refused to
    /// open it.
    fn rejected(&mut self, api: ApiKey, code: ErrorCode, cx: &mut Context) {
        // An unexplained code has no meaning in the protocol. The request may have had any effect,
        // so such a code does not prove a refusal.
        if code == ErrorCode::SHARE_SESSION_NOT_FOUND
            || (self.epoch == OPEN && !code.is_unexplained())
        {
            self.lose_locks(&AcknowledgeError::Rejected(code), cx);
        }
        for ledger in self.ledgers.values_mut() {
            // A request that opens the session carries no acknowledgements. Its failure counts as
            // an attempt of the queued ones, so that they too are retried only while locks last.
            if self.epoch == OPEN {
                ledger.send();
            }
            ledger.responded(code, self.lock_timeout, cx);
        }
        self.reset(cx);
        self.has_request_failed = true;
        let error = WireError::Rejected {
            peer: self.peer(),
            api,
            code,
        };
        let error = ShareError::of_request(error, &cx.config.group_id, ShareError::Session);
        self.relapses.fail(&error, self.started, cx.now);
        self.retry.fail(error, self.started, cx.config.retry, cx);
    }

    /// Records the locks of one partition's response, and emits its records. Returns their size in
    /// bytes, or 0 if the partition has failed, has no acquired record or is not in the session.
    fn acquire(&mut self, response: PartitionResponse, cx: &mut Context) -> u64 {
        let PartitionResponse {
            key,
            records,
            acquired: ranges,
            fetch_error,
            ..
        } = response;
        if !fetch_error.is_ok() || ranges.is_empty() {
            return 0;
        }
        let Some(name) = self.selection.requested(&key) else {
            return 0;
        };
        let acquisition = Arc::new(Acquisition {
            partition: name.clone(),
            key,
            node: self.node,
            is_lost: false.into(),
            has_reminder: false.into(),
        });
        let ledger = self.ledgers.entry(key).or_default();
        for range in &ranges {
            ledger.acquire(&acquisition, range.offsets.clone(), self.lock_timeout, cx);
            if range.delivery_count > 1 {
                count(&mut cx.metrics.redelivered, &range.offsets);
            }
        }
        let bytes = records.len() as u64;
        let deliver_by = if cx.config.renews_locks && self.can_renew() {
            None
        } else {
            // The locks began between request and response. The second term covers a long poll that
            // exceeds their duration.
            Some((self.started + self.lock_timeout).max(cx.now + self.lock_timeout / 2))
        };
        cx.emitted += 1;
        cx.effects.push(Effect::Emit(Event::Fetched(Fetched {
            acquisition,
            records,
            ranges,
            deliver_by,
            round_trip: self.selection.fairness.round_trip(),
        })));
        bytes
    }

    /// The session's state at `now`, for metrics and health checks.
    pub(super) fn report(&self, now: Instant) -> SessionReport {
        SessionReport {
            is_connected: !matches!(self.state, State::Disconnected | State::Connecting),
            epoch: self.epoch.max(OPEN),
            partitions: self.selection.requested_count(),
            has_records: self.pace.has_records(),
            is_empty: self.is_empty(),
            is_fetching: self.is_fetching(),
            throttle: self.unthrottled_at().saturating_duration_since(now),
            rate_limit: self.quota.rate(now),
            failure: self.slow_response(now).or_else(|| self.retry.failure()),
            recurring_failure: self.relapses.report(
                self.worked_until(now),
                self.overdue_at().is_some_and(|at| at <= now),
            ),
        }
    }

    /// Whether the latest ShareFetch has found no records. That says nothing about the partitions
    /// that were added later, which a request in flight may have.
    fn is_empty(&self) -> bool {
        self.pace.is_empty() && !self.selection.has_additions() && !self.is_fetching()
    }

    /// The failure to report if a response has been arriving for too long, with that time.
    fn slow_response(&self, now: Instant) -> Option<(ShareError, Duration)> {
        let (api, body, since) = self.arriving?;
        let cause = body.overdue(&self.peer(), api, now - since)?;
        Some((ShareError::Session(cause), now - since))
    }

    /// Until when the session is known or assumed to have worked. One that does not fetch, for
    /// example while a record's last delivery runs alone, gives no evidence, and is assumed to have
    /// worked until [`RECOVERY`] ago.
    fn worked_until(&self, now: Instant) -> Instant {
        let assumed = now.checked_sub(RECOVERY);
        let shown = self.pace.fetched_at.max(assumed).unwrap_or(now);
        self.overdue_at().map_or(shown, |at| at.min(shown))
    }
}
