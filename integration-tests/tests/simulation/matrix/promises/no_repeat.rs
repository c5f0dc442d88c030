//! Promise 2: a graceful stop or rebalance repeats nothing if calls are shorter than the drain
//! timeout. Exactly-once repeats no output.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::explained::has_held;
use super::{Breach, Findings};
use crate::matrix::axes::{Api, Broker, Cluster, Commits, LastResort, Metadata, Order, Topic};
use crate::matrix::history::{Call, Effect, History, Input, Record, Sample, Trouble};
use crate::matrix::limits::Limit;
use crate::matrix::world::{
    LOCK_DURATION, POLL_TIMEOUT, POLLS_PER_SELDOM_COMMIT, REQUEST_TIMEOUT, SECOND,
};

const AUTO_COMMIT_INTERVAL: Duration = Duration::from_secs(5);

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
    commits_do_not_go_back(history, findings);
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
                record.letters.len() > 1
                    || record
                        .effects
                        .windows(2)
                        .any(|pair| !is_needed(history, record, pair[0], pair[1]))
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
                _ if scenario.topic == Topic::Mirrored && precedes_lost_record(history, record) => {
                    Some(Limit::LaggingMirror)
                }
                true => None,
                false if has_overtaking_letter(history, record) => Some(Limit::LetterInOrder),
                false if has_lost_its_commit(history, record) => Some(Limit::LostCommit),
                false if (scenario.topic, record.input) == (Topic::InputDenied, Input::Extra) => {
                    Some(Limit::InputDenied)
                }
                false if has_lost_its_lock(history, record) => Some(Limit::ShareLostLocks),

                false if shared_a_cancelled_call(history, record) => Some(Limit::CancelledBatch),
                false => is_beyond_metadata(history, record).then_some(Limit::MetadataFull),
            };
            findings.add(Breach::Repeated, limit, detail);
        }
    }
}

fn commits_do_not_go_back(history: &History, findings: &mut Findings) {
    for pair in (history.samples.windows(2)).filter(|_| !history.scenario.replaces_log()) {
        for input in Input::ALL {
            let (before, after, at) = (
                pair[0].of(input).committed,
                pair[1].of(input).committed,
                pair[1].at,
            );
            if after.is_some() && after < before {
                findings.add(
                    Breach::Repeated,
                    history.has_late_commit_at(at).then_some(Limit::LostCommit),
                    format_args!(
                        "the commit of {input:?} goes from {before:?} to {after:?} at {at:?}"
                    ),
                );
            }
        }
    }
}

/// Whether an owner, between the record's first finish and its repeat, left more ranges before it
/// than the broker's metadata holds.
fn is_beyond_metadata(history: &History, record: &Record) -> bool {
    let scenario = history.scenario;
    let (most_bytes, most_keys) = match scenario.cluster {
        _ if scenario.metadata == Metadata::Wait => return false,
        Cluster::ShortMetadata => (4, 0),
        // The broker does not report its limit, and a client that finds it by halving is sure of
        // only half of it.
        Cluster::KeyMetadata => (24, usize::from(scenario.order == Order::Key)),
        _ => return false,
    };
    let is_limited = scenario.api.is_processor() && !scenario.api.is_exactly_once();
    let Some((finished, _)) = record.finish.filter(|_| is_limited) else {
        return false;
    };
    handovers(history, record, finished)
        .into_iter()
        .any(|handover| {
            let is_hole = |other: &&Record| {
                other.committed.is_some() && other.finish.is_none_or(|(at, _)| at >= handover)
                    || awaits_rewrite(history, other, handover)
            };
            let earlier =
                (history.records_of(record.input)).filter(|other| other.offset < record.offset);
            let holes = Vec::from_iter(earlier.filter(is_hole));
            range_bytes(&holes, record.offset + 1) > most_bytes
                && BTreeSet::from_iter(holes.iter().map(|hole| hole.key)).len() > most_keys
        })
}

/// When the record's partition got each new assignment, until the record was repeated. The first
/// call of another process shows one, and so does the first call that repeats any record.
fn handovers(history: &History, record: &Record, finished: Duration) -> Vec<Duration> {
    let is_of_partition = |id: &usize| history.records[*id].input == record.input;
    let calls = (history.calls.iter()).filter(|call| call.records.iter().any(is_of_partition));
    let mut owner = (calls.clone())
        .rfind(|call| call.started <= finished && call.records.contains(&record.id))
        .map(|call| call.process);
    let mut times = Vec::new();
    for call in calls.filter(|call| call.started > finished) {
        let is_repeat =
            |id: &usize| (history.records[*id].finish).is_some_and(|(at, _)| at < call.started);
        if Some(call.process) != owner || times.is_empty() && call.records.iter().any(is_repeat) {
            times.push(call.started);
            owner = Some(call.process);
        }
        if call.records.contains(&record.id) {
            break;
        }
    }
    times
}

/// The size of the ranges between these holes and up to `end`. Each run of holes, and each range,
/// is a varint with its length.
fn range_bytes(holes: &[&Record], end: i64) -> u32 {
    let runs = holes.chunk_by(|one, next| one.offset + 1 == next.offset);
    let bounds = runs.flat_map(|run| [run[0].offset, run[0].offset + run.len() as i64]);
    let bounds = Vec::from_iter(bounds.chain([end]));
    let varint_bytes = |pair: &[i64]| (pair[1] - pair[0]).max(1).ilog2() / 7 + 1;
    bounds.windows(2).map(varint_bytes).sum()
}

/// Whether a sink's store has last taken the record ahead of a rejected one that it is ordered
/// after. It is then still unfinished.
fn awaits_rewrite(history: &History, record: &Record, at: Duration) -> bool {
    let precedes = |id: &usize| history.is_ordered(&history.records[*id], record);
    let mut calls = (record.effects.iter()).map(|effect| &history.calls[effect.call]);
    (calls.rfind(|call| call.started < at)).is_some_and(|call| call.failed.iter().any(precedes))
}

/// Whether a sink has stored each of the record's repeated letters while an earlier record kept it
/// from being committed.
fn has_overtaking_letter(history: &History, record: &Record) -> bool {
    let [.., repeated, _] = record.letters[..] else {
        return false;
    };
    // The history has only a record's first finish. If that was not committed, the record is
    // unfinished again for the next owner.
    let is_unfinished = |earlier: &Record| {
        earlier.is_open_at(repeated) || earlier.letters.last().is_some_and(|at| *at > repeated)
    };
    history.scenario.api == Api::ExactlyOnceInOrder
        && record.effects.len() <= 1
        && (history.records_of(record.input))
            .any(|earlier| earlier.offset < record.offset && is_unfinished(earlier))
}

/// Whether a finished record after this one is missing on the mirror.
fn precedes_lost_record(history: &History, record: &Record) -> bool {
    history.records_of(record.input).any(|other| {
        other
            .deleted
            .is_some_and(|at| other.is_finished_by(at) && record.is_finished_by(at))
    })
}

/// Whether a share group's partition has lost its leader or its session between the record's
/// acquisition and its acknowledgement.
fn has_lost_its_lock(history: &History, record: &Record) -> bool {
    let scenario = history.scenario;
    let Some((finished, _)) = record.finish.filter(|_| scenario.api.is_share()) else {
        return false;
    };
    // A sink renews the locks of the records that wait for its writes.
    let held = LOCK_DURATION * (1 + u32::from(scenario.api.is_sink()));
    // A processor also holds a record through its retries, and a poll loop through the earlier
    // calls of the same poll.
    let first = history
        .calls
        .iter()
        .find(|call| match scenario.api.is_processor() {
            true => call.records.contains(&record.id),
            false => {
                call.is_long
                    && call
                        .ended
                        .is_some_and(|at| (at..at + 2 * SECOND).contains(&finished))
            }
        });
    let locked = finished
        .saturating_sub(held)
        .min(first.map_or(finished, |call| call.started))..finished + 2 * SECOND;
    let is_struck = |trouble: Trouble| trouble.began.is_some_and(|at| locked.contains(&at));
    history.requests_lost_in(locked.clone()) > 0
        || (scenario.topic, record.input) == (Topic::InputLeaderless, Input::Extra)
            && is_struck(history.topic_trouble)
        || (scenario.broker, record.input) == (Broker::FrozenNode, Input::Troubled)
            && is_struck(history.broker_trouble)
}

/// Whether the record's owner was cut off or lost a request, before it had one undisturbed commit
/// interval.
fn has_lost_its_commit(history: &History, record: &Record) -> bool {
    let scenario = history.scenario;
    let calls = || {
        history
            .calls
            .iter()
            .filter(|call| call.records.contains(&record.id))
    };
    let finished = record.finish.map_or(history.settled, |(at, _)| at);
    let first = match record.effects.first() {
        Some(effect) if record.letters.len() < 2 => Some(&history.calls[effect.call]),
        _ => calls().next(),
    };
    let (Some(first), Some(last)) = (first, calls().next_back()) else {
        return false;
    };
    let lost = |during: Range<Duration>| {
        history.has_lost_progress_in(during.start.saturating_sub(REQUEST_TIMEOUT)..during.end)
    };
    let cut_off = calls()
        .filter_map(|call| history.processes[call.process].cut_off())
        .min();
    let interval = match scenario.commits {
        _ if scenario.api.is_streams() => AUTO_COMMIT_INTERVAL,
        Commits::Seldom => POLLS_PER_SELDOM_COMMIT * POLL_TIMEOUT,
        Commits::EachPoll | Commits::Automatic => SECOND,
    };
    // A commit that has timed out may still arrive, after a later one.
    let is_stored = |sample: &Sample| sample.of(record.input).committed > Some(record.offset);
    let between = history.samples_in(finished..last.started);
    let is_overwritten = (between.iter().skip_while(|sample| !is_stored(sample)))
        .find(|sample| !is_stored(sample))
        .is_some_and(|sample| history.has_late_commit_at(sample.at));
    // The sample that shows a commit comes up to a second after it.
    let needed = interval + SECOND + 2 * scenario.request_time();
    let could_commit = between.iter().any(|sample| {
        let window = sample.at..sample.at + needed;
        // A loop commits only between its calls.
        let is_in_call = |call: &Call| {
            call.process == first.process
                && call.started < window.end
                && call.ended.is_none_or(|at| at > window.start)
                && call.is_long
        };
        is_stored(sample) && !is_overwritten && history.processes[last.process].cut_off().is_none()
            || window.end < cut_off.unwrap_or(last.started).min(last.started)
                && !lost(window.clone())
                && sample.view(first.process).is_none_or(|view| {
                    has_held(record.input, view, first.started, sample.at)
                        || !lost(first.started..sample.at)
                })
                && history.steady_owner(record.input, window.clone()) == Some(first.process)
                && history
                    .samples_in(window.clone())
                    .iter()
                    .all(|sample| sample.is_group_stable)
                && (scenario.api.is_processor() || !history.calls.iter().any(is_in_call))
    });
    (cut_off.is_some() || lost(first.started..last.started.max(finished))) && !could_commit
}

fn is_needed(history: &History, record: &Record, first: Effect, second: Effect) -> bool {
    let is_earlier = |id: &usize| history.is_ordered(&history.records[*id], record);
    // A sink's store has taken the record ahead of one that it rejected, so the order may need it
    // again.
    history.calls[first.call].failed.iter().any(is_earlier)
        || history.calls[first.call].is_long
        || history.calls[second.call].is_long
}

/// Whether the record's only needless repeat follows a call that also had a record which the
/// operator has given up.
fn shared_a_cancelled_call(history: &History, record: &Record) -> bool {
    let pairs = record.effects.windows(2);
    let [[first, _]] =
        Vec::from_iter(pairs.filter(|pair| !is_needed(history, record, pair[0], pair[1])))[..]
    else {
        return false;
    };
    let records = &history.calls[first.call].records;
    record.letters.is_empty()
        && history
            .dismissals
            .iter()
            .any(|dismissal| records.contains(&dismissal.record))
}
