//! Divides a poll's demand among the leaders.
//!
//! A round is one ShareFetch to each of some leaders, and the poll waits for all of them. If it
//! returned at the first response, the other requests would acquire records that the application
//! may never poll for.
//!
//! A round delays one leader's records by the others' long polls. A caller that always polls again
//! can therefore have its idle leaders *watched*: each gets a long poll for one record, for which
//! no poll waits. That record counts against the demand of later polls, so the caller has room to
//! start it. A watch ends by the deadline of the poll that opened it.
//!
//! A leader is *idle* if its latest response had no records; see [`pace`](super::pace). Beside a
//! leader with a backlog, an idle one is *probed*: the round asks it for only one record.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_types::NodeId;
use kafka_wire::share::FetchLimits;

use super::context::Context;
use super::pace::SHORT_WAIT;
use super::session::{Purpose, Session};
use crate::{Demand, IdleLeaders};

/// How late a response may be before the poll continues without it.
pub(super) const GRACE: Duration = Duration::from_millis(500);

/// Whether the poll waits for the session's request in flight.
pub(super) fn awaits(demand: &Demand, session: &Session, cx: &mut Context) -> bool {
    let is_left_open = demand.idle_leaders == IdleLeaders::Watched && session.is_watching();
    !is_left_open && session.is_awaited(cx)
}

/// Starts a round, unless the poll still waits for a response. Returns whether the poll has now had
/// its round. It has not if a request [omits partitions](super::selection).
pub(super) fn start(
    sessions: &mut BTreeMap<NodeId, Session>,
    demand: &Demand,
    cx: &mut Context,
) -> bool {
    if sessions.values().any(|session| awaits(demand, session, cx)) {
        return false;
    }
    let mut limits = demand.limits;
    limits.max_wait = limits
        .max_wait
        .min(demand.deadline.saturating_duration_since(cx.now));
    if demand.idle_leaders == IdleLeaders::Watched {
        limits = watch_idle_leaders(sessions, limits, cx);
    }
    if limits.max_records == 0 {
        return false;
    }
    start_round(sessions, limits, cx)
}

/// Opens a watch at each idle leader, if the demand has room for that. Returns what all open
/// watches leave of the limits.
fn watch_idle_leaders(
    sessions: &mut BTreeMap<NodeId, Session>,
    mut limits: FetchLimits,
    cx: &mut Context,
) -> FetchLimits {
    let leaders = sessions.len();
    let mut watch = limits;
    watch.max_records = 1;
    watch.max_bytes /= leaders.max(1) as u64;
    // A backlog needs all the room that watches would keep idle.
    let has_backlog = sessions
        .values()
        .any(|session| session.pace.has_backlog() && session.can_fetch(cx));
    // A single leader delays no other, and the demand must have one record for each leader.
    let may_watch =
        (2..=limits.max_records).contains(&leaders) && !has_backlog && !watch.max_wait.is_zero();
    for session in sessions.values_mut() {
        if may_watch && !session.pace.is_promising() && session.can_fetch(cx) {
            session.fetch(watch, Purpose::Watch, cx);
        }
        // The watches of earlier polls count too, until their response is overdue.
        if session.is_watching() && session.is_awaited(cx) {
            limits.max_records = limits.max_records.saturating_sub(1);
            limits.max_bytes -= watch.max_bytes;
        }
    }
    limits
}

/// Divides the limits among the sessions that can fetch, and sends their requests. Returns whether
/// it has sent any, and none of them omits partitions.
fn start_round(
    sessions: &mut BTreeMap<NodeId, Session>,
    mut limits: FetchLimits,
    cx: &mut Context,
) -> bool {
    let has_one_leader = sessions.len() == 1;
    let mut ready: Vec<_> = sessions
        .values_mut()
        .filter(|session| session.can_fetch(cx))
        .collect();
    let Some(first) = ready.first() else {
        return false;
    };
    let is_hurried = !has_one_leader && ready.iter().any(|session| session.pace.is_promising());
    let mut max_wait = limits.max_wait;
    if is_hurried {
        // Records are likely, so an idle leader takes part only once per `SHORT_WAIT`.
        ready.retain(|session| session.pace.next_turn(cx.now) <= cx.now);
    } else if !has_one_leader {
        // With fewer records than leaders, it takes several rounds to visit them all.
        let rounds = ready.len().div_ceil(limits.max_records);
        max_wait = max_wait.min(SHORT_WAIT.div_f64(rounds as f64));
    } else if first.ledgers.values().any(|ledger| ledger.held() > 0) {
        // The acknowledgements of held records cannot be sent until this request has returned.
        max_wait = max_wait.min(SHORT_WAIT);
    }
    // Each request needs at least one record of the demand. If there are too few, the leaders that
    // have waited longest go first.
    ready.sort_by_key(|session| session.pace.last_request);
    ready.truncate(limits.max_records);
    // A backlog can use the whole demand, and one record suffices to find out whether another
    // leader has some too.
    let has_backlog = ready.iter().any(|session| session.pace.has_backlog());
    let is_probed = |session: &Session| has_backlog && !session.pace.is_promising();
    let probes = ready.iter().filter(|session| is_probed(session)).count();
    let mut records = limits.max_records - probes;
    let mut leaders = ready.len() - probes;
    limits.max_bytes /= ready.len() as u64;
    let mut omits_partitions = false;
    for session in ready {
        limits.max_records = 1;
        if !is_probed(session) {
            limits.max_records = records.div_ceil(leaders);
            records -= limits.max_records;
            leaders -= 1;
        }
        limits.max_wait = if is_hurried {
            max_wait.min(session.pace.least_wait())
        } else {
            max_wait
        };
        session.fetch(limits, Purpose::Round, cx);
        omits_partitions |= session.selection.omits_partitions();
    }
    !omits_partitions
}
