//! The group metrics: counts and latencies of requests and rebalances.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use actor_kit::{Sampled, Samples};
use kafka_types::ErrorCode;
use kafka_wire::WireError;

use crate::model::{Request, RequestId, Response};

/// An operation's count and latency.
#[derive(Debug, Clone, Copy, Default)]
pub struct Timing {
    /// How many times the operation has completed since the consumer was created.
    pub total: u64,
    /// Latency over the last minute, in milliseconds.
    pub recent: Sampled,
}

/// A snapshot of the group metrics.
#[derive(Debug, Clone, Copy, Default)]
pub struct GroupCounts {
    /// The count and latency of heartbeat responses, under either group protocol.
    pub heartbeats: Timing,
    /// The count and latency of successful JoinGroup requests (classic protocol).
    pub joins: Timing,
    /// The count and latency of successful SyncGroup requests (classic protocol).
    pub syncs: Timing,
    /// The count and latency of OffsetCommit responses.
    pub commits: Timing,
    /// The count and duration of successful rebalances. A classic rebalance lasts from the first
    /// JoinGroup request to the SyncGroup response. Under KIP-848 it lasts from when the member
    /// starts to apply a new target assignment until the application has handled the change.
    pub rebalances: Timing,
    /// The total duration of all successful rebalances.
    pub rebalance_time: Duration,
    /// Rebalances that failed on an error response or a disconnect.
    pub failed_rebalances: u64,
    /// The rebalances that failed in the last minute; [`Sampled::frequency`] returns their rate.
    pub recent_failed_rebalances: Sampled,
    /// Time since the last heartbeat was sent.
    pub since_heartbeat: Option<Duration>,
    /// Time since the last rebalance ended.
    pub since_rebalance: Option<Duration>,
}

#[derive(Debug, Default)]
struct Timed {
    total: u64,
    recent: Samples,
}

impl Timed {
    fn record(&mut self, now: Instant, time: Duration) {
        self.total += 1;
        self.recent.record_time(now, time);
    }

    fn read(&self, now: Instant) -> Timing {
        Timing {
            total: self.total,
            recent: self.recent.read(now),
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum TimedApi {
    Heartbeat,
    Join,
    Sync,
    Commit,
}

/// Collects the group metrics. No protocol decision depends on them.
#[derive(Debug, Default)]
pub(crate) struct GroupStats {
    sent: BTreeMap<RequestId, (TimedApi, Instant)>,
    heartbeats: Timed,
    joins: Timed,
    syncs: Timed,
    commits: Timed,
    rebalances: Timed,
    rebalance_time: Duration,
    failed_rebalances: u64,
    recent_failed_rebalances: Samples,
    last_heartbeat: Option<Instant>,
    /// The start of the rebalance in progress.
    rebalance_began: Option<Instant>,
    rebalance_ended: Option<Instant>,
}

impl GroupStats {
    /// Records that a request was sent.
    pub(crate) fn sent(&mut self, now: Instant, id: RequestId, request: &Request) {
        let kind = match request {
            Request::Heartbeat(_) | Request::ConsumerHeartbeat(_) => TimedApi::Heartbeat,
            Request::JoinGroup(_) => TimedApi::Join,
            Request::SyncGroup(_) => TimedApi::Sync,
            Request::OffsetCommit { .. } => TimedApi::Commit,
            Request::FindCoordinator
            | Request::DescribeGroups
            | Request::TopicIds(_)
            | Request::LeaveGroup { .. }
            | Request::OffsetFetch { .. } => {
                return;
            }
        };
        match kind {
            TimedApi::Heartbeat => self.last_heartbeat = Some(now),
            TimedApi::Join => self.rebalance_begins(now),
            TimedApi::Sync | TimedApi::Commit => {}
        }
        self.sent.insert(id, (kind, now));
    }

    /// Records a request's response or failure.
    pub(crate) fn handle_response(
        &mut self,
        now: Instant,
        id: RequestId,
        response: &Result<Response, WireError>,
    ) {
        let Some((kind, sent)) = self.sent.remove(&id) else {
            return;
        };
        let time = now.saturating_duration_since(sent);
        match (kind, response) {
            (TimedApi::Heartbeat, Ok(_)) => self.heartbeats.record(now, time),
            (TimedApi::Commit, Ok(_)) => self.commits.record(now, time),
            (TimedApi::Join, Ok(Response::JoinGroup(Ok(_)))) => self.joins.record(now, time),
            (TimedApi::Sync, Ok(Response::SyncGroup(Ok(_)))) => {
                self.syncs.record(now, time);
                self.rebalance_ends(now);
            }
            // MEMBER_ID_REQUIRED is a normal step of joining, not a failure (KIP-394).
            (TimedApi::Join, Ok(Response::JoinGroup(Err((ErrorCode::MEMBER_ID_REQUIRED, _))))) => {}
            (TimedApi::Join | TimedApi::Sync, _) => self.rebalance_fails(now),
            (TimedApi::Heartbeat | TimedApi::Commit, Err(_)) => {}
        }
    }

    /// Starts timing a rebalance, unless one is already in progress.
    pub(crate) fn rebalance_begins(&mut self, now: Instant) {
        self.rebalance_began.get_or_insert(now);
    }

    pub(crate) fn rebalance_ends(&mut self, now: Instant) {
        if let Some(began) = self.rebalance_began.take() {
            let time = now.saturating_duration_since(began);
            self.rebalances.record(now, time);
            self.rebalance_time += time;
            self.rebalance_ended = Some(now);
        }
    }

    /// Counts a failed rebalance attempt. The next attempt belongs to the same rebalance, so the
    /// rebalance's duration keeps being measured.
    pub(crate) fn rebalance_fails(&mut self, now: Instant) {
        self.failed_rebalances += 1;
        self.recent_failed_rebalances.record(now, 1.0);
    }

    /// Stops timing the rebalance in progress, without counting it.
    pub(crate) const fn discard_rebalance(&mut self) {
        self.rebalance_began = None;
    }

    pub(crate) fn read(&self, now: Instant) -> GroupCounts {
        let since = |at: Option<Instant>| at.map(|at| now.saturating_duration_since(at));
        GroupCounts {
            heartbeats: self.heartbeats.read(now),
            joins: self.joins.read(now),
            syncs: self.syncs.read(now),
            commits: self.commits.read(now),
            rebalances: self.rebalances.read(now),
            rebalance_time: self.rebalance_time,
            failed_rebalances: self.failed_rebalances,
            recent_failed_rebalances: self.recent_failed_rebalances.read(now),
            since_heartbeat: since(self.last_heartbeat),
            since_rebalance: since(self.rebalance_ended),
        }
    }
}
