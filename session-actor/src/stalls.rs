//! The stall detector. It decides when Fetch requests have been failing for so long that the cause
//! must be reported to the application. It has no clock and does no I/O.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use actor_kit::Streak;
use buffer_actor::{FetchEpoch, Lane, PartitionId, PartitionReply};
use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, Peer};
use kafka_wire::WireError;
use metadata_actor::messages::FetchStalled;

/// A connection attempt counts as overdue after this time. A response counts as overdue this long
/// after its request's `max_wait_ms` has passed.
const GRACE: Duration = Duration::from_secs(1);

/// A connection or response that the lane is waiting for.
#[derive(Debug, Clone, Copy)]
struct BrokerWait {
    began: Instant,
    late_at: Instant,
}

/// Tracks how long the requests of one lane have been failing, for the broker as a whole and for
/// each partition.
#[derive(Debug)]
pub(crate) struct Stalls {
    peer: Peer,
    lane: Lane,
    interval: Duration,
    /// If the lane does not retry a failed request for this long, the earlier failures are
    /// forgotten. The partitions have then presumably been paused or moved to another broker, so
    /// there is nothing to report.
    max_gap: Duration,
    attempt: Option<BrokerWait>,
    last_attempt: Option<Instant>,
    /// A response has begun to arrive. Only its end shows whether the earlier failures are over.
    is_reading: bool,
    /// Whether the last response was throttled. A throttled response can be empty, so a partition
    /// that it omits has not necessarily recovered.
    pub(crate) is_throttled: bool,
    broker: Option<Streak<WireError>>,
    partitions: BTreeMap<PartitionId, Streak<(FetchEpoch, ErrorCode)>>,
}

impl Stalls {
    pub(crate) const fn new(
        peer: Peer,
        lane: Lane,
        interval: Duration,
        max_backoff: Duration,
    ) -> Self {
        Self {
            peer,
            lane,
            interval,
            max_gap: max_backoff.saturating_mul(2).saturating_add(GRACE),
            attempt: None,
            last_attempt: None,
            is_reading: false,
            is_throttled: false,
            broker: None,
            partitions: BTreeMap::new(),
        }
    }

    fn forget_abandoned(&mut self, now: Instant) {
        let max_gap = self.max_gap;
        self.last_attempt = Some(now);
        if !self.partitions.is_empty() {
            // A partition's failures are forgotten if it is not fetched again. They are kept for at
            // least `interval`, the time after which failures are reported, because a lack of
            // memory or a broker quota may delay the retry.
            let max_gap = max_gap.max(self.interval);
            self.partitions
                .retain(|_, streak| now - streak.last_failure() <= max_gap);
        }
    }

    /// Records that the lane begins to connect, or sends a request for which the broker may wait
    /// `max_wait`.
    pub(crate) fn waiting(&mut self, now: Instant, max_wait: Duration) {
        if self.attempt.is_none() {
            self.forget_abandoned(now);
        }
        self.attempt = Some(BrokerWait {
            began: now,
            late_at: now + max_wait + GRACE,
        });
    }

    /// Records that a response has begun to arrive. Time spent waiting for memory or reading a
    /// large body is no failure.
    pub(crate) const fn reading(&mut self) {
        self.attempt = None;
        self.is_reading = true;
    }

    /// Records that the lane is idle.
    pub(crate) const fn stop_waiting(&mut self) {
        self.attempt = None;
        self.is_reading = false;
    }

    /// Records that the connection or the whole request failed.
    pub(crate) fn failed(&mut self, now: Instant, cause: WireError) -> Option<FetchStalled> {
        let attempt = self.attempt.take();
        // Failures of the quick lane are not reported, because the session lane takes over its
        // partitions.
        if self.lane == Lane::Quick {
            return None;
        }
        let began = match (attempt, &cause) {
            (Some(attempt), _) if attempt.late_at <= now => attempt.began,
            // The timeout occurred while the response body was being read. The broker counts as
            // failing since the start of that wait, and not only from now.
            (None, WireError::Timeout { after, .. }) => now.checked_sub(*after).unwrap_or(now),
            _ => now,
        };
        let streak = self
            .broker
            .get_or_insert_with(|| Streak::new(cause.clone(), began, self.interval));
        streak.record(cause, now);
        streak
            .take_due(now)
            .then(|| FetchStalled::Broker(streak.cause().clone()))
    }

    /// Records a usable response, after which the broker no longer counts as failing. Returns a
    /// `Recovered` report if its requests had been failing.
    pub(crate) fn succeeded(&mut self) -> Option<FetchStalled> {
        self.broker
            .take()
            .map(|_| FetchStalled::Recovered(self.peer.clone()))
    }

    /// Records the partition errors of an accepted response, and returns a report of the partitions
    /// that have been failing for too long. A requested partition that the response omits has no
    /// error (KIP-227).
    pub(crate) fn responded<D>(
        &mut self,
        now: Instant,
        replies: &[PartitionReply<D>],
        was_requested: impl Fn(PartitionId) -> bool,
    ) -> Option<FetchStalled> {
        if self.partitions.is_empty() && replies.iter().all(|reply| reply.error_code == 0) {
            return None;
        }
        let mut before = std::mem::take(&mut self.partitions);
        let retried_at = self.last_attempt.unwrap_or(now);
        let mut stalled = Vec::new();
        for reply in replies {
            let code = ErrorCode(reply.error_code);
            if !is_retried_silently(code) {
                continue;
            }
            // An offset reset normally resolves `OFFSET_OUT_OF_RANGE`, so repetitions under the
            // same fetch epoch do not count as a persistent failure. They count only if the error
            // recurs after a reset, which gives the partition a new fetch epoch.
            let earlier = before.remove(&reply.partition).filter(|streak| {
                if streak.cause().0 == reply.epoch {
                    code != ErrorCode::OFFSET_OUT_OF_RANGE
                } else {
                    retried_at - streak.last_failure() <= self.max_gap
                }
            });
            let cause = (reply.epoch, code);
            let mut streak = earlier.unwrap_or_else(|| Streak::new(cause, now, self.interval));
            streak.record(cause, now);
            if streak.take_due(now) {
                stalled.push((reply.partition, code));
            }
            self.partitions.insert(reply.partition, streak);
        }
        before.retain(|partition, _| {
            (self.is_throttled && replies.is_empty()) || !was_requested(*partition)
        });
        self.partitions.append(&mut before);
        (!stalled.is_empty()).then_some(FetchStalled::Partitions(stalled))
    }

    /// Returns why requests to the broker are failing, and for how long. An overdue response counts
    /// as a failure even before the request times out.
    pub(crate) fn failure(&self, now: Instant) -> Option<(WireError, Duration)> {
        if let Some(streak) = &self.broker {
            return Some((streak.cause().clone(), now - streak.began()));
        }
        let attempt = self.attempt.filter(|attempt| attempt.late_at <= now)?;
        let cause = WireError::NoResponse {
            peer: self.peer.clone(),
            api: ApiKey::Fetch,
            after: Duration::from_secs((now - attempt.began).as_secs()),
            limit: "still waiting",
        };
        Some((cause, now - attempt.late_at + GRACE))
    }

    /// Returns the time and code of the last error of each failing partition. Only errors that the
    /// buffer retries silently are included, because `poll` returns the others at once.
    pub(crate) fn partition_errors(&self) -> BTreeMap<PartitionId, (Instant, ErrorCode)> {
        let streaks = self.partitions.iter();
        streaks
            .map(|(id, streak)| (*id, (streak.last_failure(), streak.cause().1)))
            .collect()
    }

    /// Returns when `timeout` must be called next. While the lane waits for the broker, this is
    /// when a failure report is due, so that the report need not wait for `request.timeout.ms`.
    /// Otherwise it is when earlier failures are forgotten because no retry has followed.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        if self.lane == Lane::Session
            && let Some(BrokerWait { began, late_at }) = self.attempt
        {
            let due = match &self.broker {
                Some(streak) => streak.next_report(),
                None => began.checked_add(self.interval)?,
            };
            return Some(due.max(late_at));
        }
        if self.is_reading {
            return None;
        }
        let streak = self.broker.as_ref()?;
        streak.last_failure().checked_add(self.max_gap)
    }

    pub(crate) fn timeout(&mut self, now: Instant) -> Option<FetchStalled> {
        self.poll_timeout().filter(|due| *due <= now)?;
        let Some(attempt) = self.attempt else {
            // The lane has stopped fetching from this broker, so its earlier failures are treated
            // as resolved.
            return self.succeeded();
        };
        let no_response = WireError::NoResponse {
            peer: self.peer.clone(),
            api: ApiKey::Fetch,
            after: self.interval,
            limit: "default.api.timeout.ms",
        };
        let is_first = self.broker.is_none();
        let streak = self
            .broker
            .get_or_insert_with(|| Streak::new(no_response.clone(), attempt.began, self.interval));
        // An ambiguous error is final once it is reported, and a missing response does not show
        // that it has lasted.
        if is_first || streak.cause().is_ambiguous() {
            streak.record(no_response, now);
        }
        streak.reported(now);
        Some(FetchStalled::Broker(streak.cause().clone()))
    }
}

/// Whether the buffer retries a partition with this error code without notifying the application.
/// The buffer reports all other codes at once.
const fn is_retried_silently(code: ErrorCode) -> bool {
    match code {
        ErrorCode::OFFSET_OUT_OF_RANGE => true,
        ErrorCode::CORRUPT_MESSAGE => false,
        _ => code.is_retried(),
    }
}
