//! Divides a processor's free slots among the leaders, none of which waits for another.
//!
//! Each leader has at most one ShareFetch, which *reserves* a slot for each record that it
//! requests. A poll returns with the first records and leaves the other requests open, so the
//! caller must poll again. Its demand always counts all free slots, including the reserved ones.
//!
//! A reservation ends with its response, or when that is overdue, because a frozen broker could
//! otherwise keep every slot until its request times out.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_types::NodeId;

use super::context::Context;
use super::pace::{BRIEF_WAIT, SHORT_WAIT};
use super::session::Session;
use crate::{Demand, Leaders};

/// The leaders that compete for slots, because they can fetch or are about to respond.
#[derive(Debug, Default)]
struct Competitors {
    idle: usize,
    promising: usize,
    has_backlog: bool,
}

impl Competitors {
    fn of(sessions: &BTreeMap<NodeId, Session>, cx: &mut Context) -> Self {
        let mut competitors = Self::default();
        for session in sessions.values() {
            let is_responding = session.is_awaited(cx) && session.selection.wants_any();
            if !is_responding && !session.can_fetch(cx) {
                continue;
            }
            if session.pace.is_promising() {
                competitors.promising += 1;
            } else {
                competitors.idle += 1;
            }
            competitors.has_backlog |= session.pace.has_backlog();
        }
        competitors
    }
}

/// Sends a ShareFetch to each leader that can have one, while slots are unreserved.
pub(super) fn start(sessions: &mut BTreeMap<NodeId, Session>, demand: &Demand, cx: &mut Context) {
    let slots = demand.limits.max_records;
    let awaited = sessions.values().filter(|session| session.is_awaited(cx));
    let reserved: usize = awaited.map(Session::requested_records).sum();
    let unreserved = slots.saturating_sub(reserved);
    if unreserved == 0 {
        return;
    }
    let competitors = Competitors::of(sessions, cx);
    let leaders = competitors.idle + competitors.promising;
    let is_scarce = slots < leaders;
    // Whether the slot of an idle leader's request is one that another leader could fill.
    let is_contended = competitors.has_backlog || (is_scarce && competitors.promising > 0);
    // With fewer slots than idle leaders, it takes several turns to visit them all.
    let turns = competitors.idle.div_ceil(slots).max(1) as f64;
    let idle_wait = if is_contended {
        BRIEF_WAIT.div_f64(turns)
    } else if is_scarce {
        SHORT_WAIT.div_f64(turns)
    } else {
        Duration::MAX
    };
    let time_left = demand.deadline.saturating_duration_since(cx.now);
    // Requests that hardly wait would follow each other at network speed.
    let is_spaced = is_contended || time_left.is_zero();

    let mut ready = Vec::new();
    for session in sessions.values_mut() {
        let turn = session.pace.next_turn(cx.now);
        if session.can_fetch(cx) && (!is_spaced || cx.is_due(turn)) {
            ready.push(session);
        }
    }
    // If there are too few slots, the leaders that have waited longest go first.
    ready.sort_by_key(|session| session.pace.last_request);
    ready.truncate(unreserved);
    let mut promising = ready.iter().filter(|it| it.pace.is_promising()).count();
    let mut rest = unreserved - (ready.len() - promising);
    for session in ready {
        let mut limits = demand.limits;
        limits.max_bytes /= leaders as u64;
        limits.max_wait = limits.max_wait.min(time_left);
        if session.pace.is_promising() {
            // A leader gets at most its equal part, because its response may be slow.
            let equal_part = slots.div_ceil(competitors.promising);
            limits.max_records = rest.div_ceil(promising).min(equal_part);
            limits.max_wait = limits.max_wait.min(session.pace.least_wait());
            rest -= limits.max_records;
            promising -= 1;
        } else {
            limits.max_records = 1;
            limits.max_wait = limits.max_wait.min(idle_wait);
        }
        session.fetch(limits, cx);
    }
}

/// Whether a poll without records outlasts its deadline, because a leader is likely to return some.
/// A poll with a timeout of zero would otherwise never have any.
pub(super) fn expects_records(
    sessions: &BTreeMap<NodeId, Session>,
    demand: &Demand,
    cx: &mut Context,
) -> bool {
    let mut promising = sessions.values().filter(|it| it.pace.is_promising());
    demand.limits.max_records > 0 && promising.any(|session| session.is_awaited(cx))
}

/// What the caller needs to know about the leaders; `None` if there is only one.
pub(super) fn summary(sessions: &BTreeMap<NodeId, Session>, cx: &mut Context) -> Option<Leaders> {
    if sessions.len() < 2 {
        return None;
    }
    let round_trips = sessions
        .values()
        .filter_map(|session| session.selection.fairness.round_trip());
    Some(Leaders {
        has_backlog: Competitors::of(sessions, cx).has_backlog,
        round_trip: round_trips.min(),
    })
}
