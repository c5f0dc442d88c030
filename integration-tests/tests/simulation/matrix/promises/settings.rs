//! The promises would be easy to keep by ignoring the settings, so this checks that each process
//! obeys its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consumer_app::processor::ProcessorError;

use super::recovery::is_chosen_stop;
use super::{Breach, Findings};
use crate::matrix::axes::{
    Broker, Controls, Handler, LastResort, Life, Load, Member, Records, Timing, Topic, Unwritable,
    WhenFull,
};
use crate::matrix::handler::FAN_OUT_BYTES;
use crate::matrix::history::{Call, End, Finish, History, Input, Pause, Record, RecordId};
use crate::matrix::world::{CONCURRENCY, DELAY, RATE, RETRY_FOR, SECOND};

pub(super) fn check(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    let mut broken =
        |detail: &dyn std::fmt::Display| findings.add(Breach::SettingIgnored, None, detail);
    history
        .wrong_deliveries
        .iter()
        .for_each(|line| broken(line));
    if let Some(record) = history
        .records
        .iter()
        .find(|record| record.committed.is_none() && record.calls > 0)
    {
        broken(&format_args!(
            "{record} of an aborted transaction is delivered"
        ));
    }
    if !scenario.api.is_processor() {
        return;
    }
    let mut early_letters = (history.records.iter()).filter(|record| {
        record
            .letters
            .first()
            .is_some_and(|at| Some(*at) < history.burst)
    });
    if scenario.last_resort == LastResort::RetryRoute
        && let Some(record) = early_letters.find(|record| !record.is_retried)
    {
        broken(&format_args!(
            "the letter of {record} never reaches the retry route"
        ));
    }
    let slots = if scenario.api.is_sink() {
        1
    } else {
        CONCURRENCY
    };
    let mut by_process: BTreeMap<_, Vec<&Call>> = BTreeMap::new();
    let mut running: BTreeMap<_, Vec<&Call>> = BTreeMap::new();
    for call in (history.calls.iter()).filter(|call| !is_exempt(history, call)) {
        let (process, at, topic) = (
            call.process,
            call.started,
            history.records[call.records[0]].input.topic(),
        );
        let is_within = |pause: &Pause| {
            pause.topic.is_none_or(|own| own == topic)
                && pause.during.start < at
                && at < pause.during.end
        };
        // A process that is stopping accepts no control.
        if history.pauses.iter().any(|pause| {
            is_within(pause)
                && !pause.refused_by.contains(&process)
                && history.processes[process]
                    .is_working_at(pause.during.start.max(history.processes[process].started))
        }) {
            broken(&format_args!(
                "process {process} starts a call for {topic} at {at:?}, during a pause"
            ));
        }
        let mut records = call.records.iter().map(|id| &history.records[*id]);
        if scenario.timing == Timing::Delayed
            && let Some(record) =
                records.find(|record| at.as_millis() < (record.written + DELAY).as_millis())
        {
            broken(&format_args!("{record} starts at {at:?}, before it is due"));
        }
        let earlier = by_process.entry(process).or_default();
        if scenario.controls == Controls::RateLimit
            && earlier
                .iter()
                .rev()
                .nth(RATE as usize - 1)
                .is_some_and(|first| at < first.started + SECOND)
        {
            broken(&format_args!(
                "process {process} exceeds its rate limit at {at:?}"
            ));
        }
        earlier.push(call);
        let others = running
            .entry((process, scenario.subscription.has_routes().then_some(topic)))
            .or_default();
        others.retain(|other| other.ended.is_none_or(|ended| ended > at));
        others.push(call);
        if others.len() > slots {
            broken(&format_args!(
                "process {process} runs {} calls at {at:?}",
                others.len()
            ));
        }
    }
    if ignores_unwritable_topic(history) {
        broken(&format_args!("{:?} has had no effect", scenario.unwritable));
    }
    // Delays and deadlines begin again with each assignment.
    if history.processes.len() > 1
        || scenario.member != Member::None
        || scenario.topic != Topic::None
        || scenario.broker != Broker::None
    {
        return;
    }
    for (id, until, after) in history
        .calls
        .iter()
        .filter_map(|call| Some((call.delayed?.0, call.delayed?.1, call.started)))
    {
        if history
            .calls
            .iter()
            .any(|call| after < call.started && call.started < until && call.records == [id])
        {
            broken(&format_args!(
                "{} is retried before its RetryAfter ends at {until:?}",
                history.records[id]
            ));
        }
    }
    if scenario.records == Records::Undecodable {
        let mut failed = BTreeSet::new();
        for call in &history.calls {
            if let ([id], [_]) = (&call.records[..], &call.failed[..])
                && !failed.insert(id)
            {
                broken(&format_args!("{} is decoded again", history.records[*id]));
            }
        }
    } else if scenario.controls.has_deadline() && scenario.handler.is_poison() {
        for record in history.records.iter().filter(|record| record.failures > 0) {
            let first = history
                .calls
                .iter()
                .find(|call| call.failed.contains(&record.id))
                .map(|call| {
                    let received = history.processes[call.process].received.get(&record.id);
                    received.copied().unwrap_or(call.started)
                });
            if let (Some((at, Finish::GivenUp)), Some(first)) = (record.finish, first)
                && at < first + RETRY_FOR
                && !(scenario.when_full == WhenFull::GiveUp && is_crowded_at(history, record, at))
            {
                broken(&format_args!(
                    "{record} is given up at {at:?}, before its deadline"
                ));
            }
        }
    }
}

/// A stop starts a share group's last deliveries despite a pause or a limit, because the broker
/// would drop them.
fn is_exempt(history: &History, call: &Call) -> bool {
    let lately = call.started.saturating_sub(SECOND)..call.started;
    let is_last =
        |id: &RecordId| history.has_last_delivery(history.records[*id].input, lately.clone());
    (history.processes[call.process].signalled).is_some_and(|at| at <= call.started)
        && call.records.iter().all(is_last)
}

/// Whether the open records of the record's partition may take most of its commit metadata or of
/// its memory.
fn is_crowded_at(history: &History, record: &Record, at: Duration) -> bool {
    let scenario = history.scenario;
    let open = (history.records_of(record.input)).filter(|other| other.is_open_at(at));
    // The prefix, the checksum and the header take 40 characters, and a hole at most four.
    let holes = (scenario.cluster.metadata_bytes() * 3 / 4).saturating_sub(40) / 4;
    // The shares are at least an eighth of the budget. Half of one is gone before a record is given
    // up.
    let partitions = match scenario.load {
        Load::Wide => 1_000,
        _ => Input::ALL.len(),
    };
    let share = scenario.budget() as usize / 8 / partitions;
    let open = Vec::from_iter(open.chain([record]));
    open.len() >= holes || open.into_iter().map(most_memory).sum::<usize>() >= share / 2
}

/// The memory of a record with its outputs and their overheads.
const fn most_memory(record: &Record) -> usize {
    const OVERHEAD: usize = 500;
    match record.outputs {
        0 | 1 => record.bytes + 2 * OVERHEAD,
        outputs => record.bytes + outputs * (FAN_OUT_BYTES + OVERHEAD),
    }
}

/// Whether the processor has only waited for a missing or denied topic, although it was set to stop
/// or to fail the record. Other troubles and restarts can use up the time after which a topic
/// counts as missing.
fn ignores_unwritable_topic(history: &History) -> bool {
    let scenario = history.scenario;
    let is_undisturbed = (scenario.handler, scenario.broker, scenario.member)
        == (Handler::None, Broker::None, Member::None)
        && scenario.life != Life::Restarts;
    let mut errors = (history.processes.iter()).filter_map(|process| match &process.end {
        Some((at, End::Failed(error))) => Some((error, *at)),
        _ => None,
    });
    let has_effect = match scenario.unwritable {
        Unwritable::Stop => errors.any(|(error, at)| is_chosen_stop(history, error, at)),
        _ if scenario.fails_unwritable_outputs() => {
            errors.any(|(error, _)| matches!(error, ProcessorError::RecordFailed { .. }))
                || (history.records_of(Input::Troubled))
                    .any(|record| matches!(record.finish, Some((_, Finish::GivenUp))))
        }
        Unwritable::Wait | Unwritable::FailRecord => true,
    };
    is_undisturbed && !has_effect
}
