//! Promise 3: the last effect for a key is that of its highest offset, also after partial retries.
//!
//! Later traffic would hide a reversal, so the rule is applied to every two records of a key.

use std::collections::BTreeMap;
use std::time::Duration;

use consumer_app::health::RebalanceKind;

use super::{Breach, Findings};
use crate::matrix::axes::{Api, Broker, Member, Remedy};
use crate::matrix::history::{Call, Effect, History, Record};
use crate::matrix::limits::Limit;
use crate::matrix::world::{HEARTBEAT_INTERVAL, SECOND, SESSION_TIMEOUT};

pub(super) fn check(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    calls_do_not_overlap(history, findings);
    let mut previous: BTreeMap<_, (&Record, Effect)> = BTreeMap::new();
    for record in &history.records {
        let (Some(&last), Some(lane)) = (record.effects.last(), history.lane(record)) else {
            continue;
        };
        // What has been deleted cannot be written again.
        let lane = (lane, record.deleted);
        if let Some((earlier, effect)) = previous.insert(lane, (record, last))
            && effect.sequence > last.sequence
        {
            let call = &history.calls[effect.call];
            let limit = (is_of_former_owner(history, call) && !scenario.api.is_exactly_once())
                .then_some(Limit::FormerOwner);
            // A batch that fails is repeated as a whole.
            let ahead = &history.calls[last.call];
            let repeated = match scenario.api {
                Api::Batches if !ahead.failed.is_empty() => &ahead.records,
                _ => &ahead.failed,
            };
            let is_gone = record.deleted.is_some()
                && (scenario.member != Member::None || scenario.remedy == Remedy::Restart)
                && repeated.contains(&earlier.id);
            let is_batched = scenario.api.is_sink() || scenario.api == Api::Batches;
            let limit = limit.or((is_batched && is_gone).then_some(Limit::DeletedBeforeRewrite));
            let detail = format_args!(
                "{earlier} is written after {record}, by the call of process {} at {:?}",
                call.process, call.started
            );
            findings.add(Breach::Reordered, limit, detail);
        }
    }
}

/// Whether the call has outlasted its process's ownership, or began before the process could know
/// of its removal.
fn is_of_former_owner(history: &History, call: &Call) -> bool {
    let process = &history.processes[call.process];
    let unaware = match history.scenario.broker {
        Broker::None => HEARTBEAT_INTERVAL + SECOND,
        _ => SESSION_TIMEOUT,
    };
    let resumed = process
        .frozen
        .as_ref()
        .map(|frozen| frozen.end)
        .or(process.cut_off());
    let was_removed = process
        .cut_off()
        .is_some_and(|at| call.ended.is_none_or(|ended| ended >= at))
        && resumed.is_some_and(|at| call.started <= at + unaware);
    let api = history.scenario.api;
    // A loop learns of its removal only from its next poll.
    let continues_poll = api == Api::Poll
        && history.calls.iter().any(|earlier| {
            (earlier.process, earlier.ended) == (call.process, Some(call.started))
                && earlier.started < call.started
                && is_of_former_owner(history, earlier)
        });
    // Without a processor, calls continue after lost requests have let the session expire.
    let next = history
        .samples_in(call.ended.unwrap_or(history.settled)..Duration::MAX)
        .first();
    let has_expired = !api.is_processor()
        && history.scenario.broker.loses_requests()
        && next.is_some_and(|sample| {
            let group = sample
                .view(call.process)
                .and_then(|view| view.snapshot.group.as_ref());
            let mut changes = group.into_iter().flat_map(|group| &group.rebalances);
            changes.any(|change| {
                change.kind == RebalanceKind::Lost && call.started + change.age <= sample.at
            })
        });
    was_removed || continues_poll || has_expired || api.is_streams() && call.is_long
}

fn calls_do_not_overlap(history: &History, findings: &mut Findings) {
    let mut latest: BTreeMap<_, &Call> = BTreeMap::new();
    for call in &history.calls {
        for record in call.records.iter().map(|id| &history.records[*id]) {
            let is_running = |other: &Call| {
                let exit = history.processes[other.process]
                    .end
                    .as_ref()
                    .map(|(at, _)| *at);
                !std::ptr::eq(other, call)
                    && [other.ended, exit]
                        .iter()
                        .flatten()
                        .all(|end| *end > call.started)
            };
            if let Some(lane) = history.lane(record)
                && let Some(other) = latest.insert((lane, record.deleted), call)
                && is_running(other)
            {
                let is_former =
                    is_of_former_owner(history, other) || is_of_former_owner(history, call);
                let detail = format_args!(
                    "the call for {record} by process {} at {:?} overlaps one by process {} from {:?}",
                    call.process, call.started, other.process, other.started
                );
                findings.add(
                    Breach::Reordered,
                    is_former.then_some(Limit::FormerOwner),
                    detail,
                );
            }
        }
    }
}
