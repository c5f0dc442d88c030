//! Promise 2: a graceful stop or rebalance repeats nothing if calls are shorter than the drain timeout. Exactly-once repeats no output.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Breach, Findings};
use crate::matrix::axes::{Cluster, LastResort, Member, Order, Topic};
use crate::matrix::history::{Call, Effect, End, History, Input, Record};
use crate::matrix::limits::Limit;
use crate::matrix::world::SECOND;

pub(super) fn check(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    if let Some(record) = history.records[..history.earlier_records]
        .iter()
        .find(|record| record.calls > 0)
    {
        findings.add(
            Breach::Repeated,
            None,
            format_args!("{record} is delivered, although it precedes the start"),
        );
    }
    for record in &history.records {
        let is_atomic = scenario.api.is_exactly_once()
            && (record.letters.is_empty()
                || matches!(
                    scenario.last_resort,
                    LastResort::LetterTopic | LastResort::RetryRoute
                ));
        let is_repeated = match is_atomic {
            true => record.effects.len() + record.letters.len() > 1,
            false => {
                is_graceful(history, record)
                    && (record.letters.len() > 1
                        || record
                            .effects
                            .windows(2)
                            .any(|pair| !is_needed(history, record, pair[0], pair[1])))
            }
        };
        if is_repeated {
            let calls = record
                .effects
                .iter()
                .map(|effect| &history.calls[effect.call]);
            let calls: Vec<_> = calls.map(|call| (call.process, call.started)).collect();
            let detail = format_args!(
                "{record} has effects by (process, time) {calls:?}, and letters at {:?}",
                record.letters
            );
            let limit = match is_atomic {
                true => None,
                false if scenario.topic == Topic::InputDenied => Some(Limit::InputDenied),
                false if has_lost_leader(history, record) => Some(Limit::ShareLostLocks),
                false if shared_a_cancelled_call(history, record) => Some(Limit::CancelledBatch),
                false => is_beyond_metadata(history, record).then_some(Limit::MetadataFull),
            };
            findings.add(Breach::Repeated, limit, detail);
        }
    }
}

/// Whether the owner that first finished the record left more holes before it than the broker's metadata has room for.
fn is_beyond_metadata(history: &History, record: &Record) -> bool {
    let scenario = history.scenario;
    let (most_ranges, most_keys) = match scenario.cluster {
        Cluster::ShortMetadata => (2, 0),
        // The broker does not report its limit, and a client that finds it by halving is sure of only half of it.
        Cluster::KeyMetadata => (12, usize::from(scenario.order == Order::Key)),
        _ => return false,
    };
    let is_limited = scenario.api.is_processor() && !scenario.api.is_exactly_once();
    let Some((finished, _)) = record.finish.filter(|_| is_limited) else {
        return false;
    };
    let calls = history.calls.iter();
    let calls = calls.filter(|call| {
        call.records
            .iter()
            .any(|id| history.records[*id].input == record.input)
    });
    let mut own = calls
        .clone()
        .filter(|call| call.records.contains(&record.id));
    let owner = own
        .rfind(|call| call.started <= finished)
        .map(|call| call.process);
    // The partition has been handed over by the first call of another process, or the first that repeats a record.
    let handover = calls.filter(|call| call.started > finished).find(|call| {
        let is_repeat = |id: &usize| {
            history.records[*id]
                .finish
                .is_some_and(|(at, _)| at < call.started)
        };
        Some(call.process) != owner || call.records.iter().any(is_repeat)
    });
    let Some(handover) = handover else {
        return false;
    };
    let earlier = (history.records.iter())
        .filter(|other| other.input == record.input && other.offset < record.offset);
    let is_hole = |other: &Record| {
        other.committed.is_some() && other.finish.is_none_or(|(at, _)| at >= handover.started)
            || awaits_rewrite(history, other, handover.started)
    };
    let holes = Vec::from_iter(earlier.filter(|other| is_hole(other)));
    let runs = holes.chunk_by(|one, next| one.offset + 1 == next.offset);
    runs.count() > most_ranges
        && BTreeSet::from_iter(holes.iter().map(|hole| hole.key)).len() > most_keys
}

/// Whether a sink's store has last taken the record ahead of a rejected one that it is ordered after. It is then still unfinished.
fn awaits_rewrite(history: &History, record: &Record, at: Duration) -> bool {
    let precedes = |id: &usize| {
        let other = &history.records[*id];
        let is_ordered = match history.scenario.order {
            Order::Key => other.key == record.key,
            Order::NonNullKey => other.key == record.key && record.key.is_some(),
            Order::Partition => true,
            Order::Unordered => false,
        };
        is_ordered && other.input == record.input && other.offset < record.offset
    };
    let mut calls = (record.effects.iter()).map(|effect| &history.calls[effect.call]);
    (calls.rfind(|call| call.started < at)).is_some_and(|call| call.failed.iter().any(precedes))
}

/// Whether a share group's partition has lost its leader between the record's first call and its acknowledgement.
fn has_lost_leader(history: &History, record: &Record) -> bool {
    let scenario = history.scenario;
    let is_around = |lost: Duration| {
        record
            .finish
            .is_some_and(|(at, _)| at.abs_diff(lost) < 2 * SECOND)
    };
    scenario.api.is_share()
        && (scenario.topic, record.input) == (Topic::InputLeaderless, Input::Extra)
        && history.topic_trouble.began.is_some_and(is_around)
}

/// Whether every owner of the record could finish its calls and commit.
fn is_graceful(history: &History, record: &Record) -> bool {
    let scenario = history.scenario;
    // Such a call includes the wait for the broker's acknowledgement.
    let waits_for_topic = record.input == Input::Troubled
        && (scenario.topic.blocks_outputs() || scenario.topic.blocks_letters());
    let has_failed = |call: &Call| {
        let process = &history.processes[call.process];
        process.frozen.is_some() || matches!(process.end, Some((_, End::Crashed)))
    };
    let has_lost_owner = scenario.member == Member::Expelled
        || (history.calls.iter()).any(|call| has_failed(call) && call.records.contains(&record.id));
    !has_lost_owner && !scenario.broker.loses_requests() && !waits_for_topic
}

fn is_needed(history: &History, record: &Record, first: Effect, second: Effect) -> bool {
    let is_earlier = |id: &usize| {
        let other = &history.records[*id];
        other.input == record.input && other.offset < record.offset
    };
    // A sink's store has taken the record ahead of one that it rejected, so the order may need it again.
    history.calls[first.call].failed.iter().any(is_earlier)
        || history.calls[first.call].is_long
        || history.calls[second.call].is_long
}

/// Whether the record's only repeat follows a call that also had a record which the operator has given up.
fn shared_a_cancelled_call(history: &History, record: &Record) -> bool {
    let [first, _] = record.effects[..] else {
        return false;
    };
    let records = &history.calls[first.call].records;
    record.letters.is_empty()
        && history
            .dismissals
            .iter()
            .any(|dismissal| records.contains(&dismissal.record))
}
