//! Divides a poll's demand among the leaders.
//!
//! A round is one ShareFetch to each of some leaders, and the poll waits for all of them. If it
//! returned at the first response, the other requests would acquire records that the application
//! may never poll for.
//!
//! A round delays one leader's records by the others' responses. A caller that always polls again
//! can use [`independent`](super::independent) requests instead.
//!
//! A leader is *idle* if its latest response had no records; see [`pace`](super::pace). Beside a
//! leader with a backlog, an idle one is *probed*: the round asks it for only one record.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_types::NodeId;

use super::context::Context;
use super::pace::SHORT_WAIT;
use super::session::Session;
use crate::Demand;

/// How late a response may be before the poll continues without it.
pub(super) const GRACE: Duration = Duration::from_millis(500);

/// Starts a round, unless the poll still waits for a response. Returns whether the poll has now had
/// its round. It has not if a request [omits partitions](super::selection).
pub(super) fn start(
    sessions: &mut BTreeMap<NodeId, Session>,
    demand: &Demand,
    cx: &mut Context,
) -> bool {
    let mut limits = demand.limits;
    if limits.max_records == 0 || sessions.values().any(|session| session.is_awaited(cx)) {
        return false;
    }
    let has_one_leader = sessions.len() == 1;
    let mut ready: Vec<_> = sessions
        .values_mut()
        .filter(|session| session.can_fetch(cx))
        .collect();
    let Some(first) = ready.first() else {
        return false;
    };
    let is_hurried = !has_one_leader && ready.iter().any(|session| session.pace.is_promising());
    let time_left = demand.deadline.saturating_duration_since(cx.now);
    let mut max_wait = limits.max_wait.min(time_left);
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
        session.fetch(limits, cx);
        omits_partitions |= session.selection.omits_partitions();
    }
    !omits_partitions
}
