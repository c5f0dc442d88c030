//! Schedules a classic member's heartbeats, and detects a coordinator that has stopped responding.

use std::time::{Duration, Instant};

use crate::model::{Connection, RequestId};

/// The heartbeat interval while another rebalance is expected.
const FOLLOW_UP_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct Heartbeat {
    interval: Duration,
    /// Until this time, the member expects another rebalance.
    follow_up_until: Option<Instant>,
    session_timeout: Duration,
    next: Option<Instant>,
    in_flight: Option<(RequestId, Connection, Instant)>,
    /// The time at which `session.timeout.ms` expires. If no heartbeat has succeeded by then, the
    /// member treats the coordinator as dead and looks for it again.
    session_end: Option<Instant>,
}

/// The next action: wait, send a heartbeat, or treat the coordinator as dead.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Beat {
    Wait,
    Due,
    Dead,
}

impl Heartbeat {
    pub(super) const fn new(interval: Duration, session_timeout: Duration) -> Self {
        Self {
            interval,
            follow_up_until: None,
            session_timeout,
            next: None,
            in_flight: None,
            session_end: None,
        }
    }

    /// `heartbeat.interval.ms`.
    pub(super) const fn interval(&self) -> Duration {
        self.interval
    }

    /// Starts the heartbeat and session timers for a new generation. If the member was already
    /// sending heartbeats while it joined, the time of the next heartbeat is unchanged.
    pub(super) fn begin(&mut self, now: Instant) {
        self.abandon();
        self.next.get_or_insert(now + self.interval);
        self.session_end = Some(now + self.session_timeout);
    }

    /// Sends heartbeats more often, for one interval. A cooperative rebalance moves a partition in
    /// two rounds (KIP-429), between which it has no owner. Only a heartbeat response tells a
    /// member that the second has begun, and the round waits for all members.
    pub(super) fn expect_follow_up(&mut self, now: Instant) {
        self.follow_up_until = Some(now + self.interval);
        self.next = self.next.map(|next| next.min(now + FOLLOW_UP_INTERVAL));
    }

    fn interval_after(&self, sent: Instant) -> Duration {
        match self.follow_up_until {
            Some(until) if sent < until => self.interval.min(FOLLOW_UP_INTERVAL),
            _ => self.interval,
        }
    }

    /// Stops the heartbeats and the session timer.
    pub(super) const fn end(&mut self) {
        self.next = None;
        self.in_flight = None;
        self.session_end = None;
    }

    /// Stops waiting for the response to the heartbeat in flight, so that a new heartbeat can be
    /// sent at once.
    pub(super) const fn abandon(&mut self) {
        self.in_flight = None;
    }

    pub(super) fn next(&mut self, now: Instant) -> Beat {
        if self.session_end.is_some_and(|end| end <= now) {
            self.session_end = None;
            self.in_flight = None;
            Beat::Dead
        } else if self.in_flight.is_none() && self.next.is_none_or(|next| next <= now) {
            Beat::Due
        } else {
            Beat::Wait
        }
    }

    pub(super) const fn sent(&mut self, id: RequestId, connection: Connection, now: Instant) {
        self.in_flight = Some((id, connection, now));
    }

    /// The connection to the coordinator on which the heartbeat in flight was sent, or `None` if no
    /// heartbeat is in flight.
    pub(super) fn connection(&self) -> Option<Connection> {
        self.in_flight.map(|(_, connection, _)| connection)
    }

    /// When the heartbeat in flight was sent.
    pub(super) fn sent_at(&self) -> Option<Instant> {
        self.in_flight.map(|(_, _, sent)| sent)
    }

    pub(super) fn awaits(&self, id: RequestId) -> bool {
        self.in_flight.is_some_and(|(sent, ..)| sent == id)
    }

    /// Records a heartbeat response and schedules the next heartbeat. `is_member` is true if the
    /// response shows that the coordinator knows this member, which renews the session timer.
    pub(super) fn handle_response(&mut self, now: Instant, is_member: bool) {
        if let Some((_, _, sent)) = self.in_flight.take() {
            // The next heartbeat is never scheduled in the past, so that a slow response does not
            // cause a burst of heartbeats.
            self.next = Some((sent + self.interval_after(sent)).max(now));
            if is_member {
                self.session_end = Some(sent + self.session_timeout);
            } else {
                self.next = Some(now + self.interval);
            }
        }
    }

    /// Records that the heartbeat request failed without a response. The next heartbeat is due as
    /// soon as a coordinator is known.
    pub(super) const fn handle_no_response(&mut self) {
        self.in_flight = None;
        self.next = None;
    }

    /// The time of the next timer: the session's expiry or the next heartbeat, whichever is
    /// earlier. The next heartbeat counts only if a coordinator is known and no heartbeat is in
    /// flight.
    pub(super) fn due(&self, has_coordinator: bool) -> Option<Instant> {
        if !has_coordinator || self.in_flight.is_some() {
            return self.session_end;
        }
        self.next.into_iter().chain(self.session_end).min()
    }
}
