//! Promise 2: a graceful stop or rebalance repeats nothing if calls are shorter than the drain timeout. Exactly-once repeats no output.

use super::{Breach, Findings};
use crate::matrix::axes::{LastResort, Topic};
use crate::matrix::history::{Effect, History, Input, Record};
use crate::matrix::limits::Limit;

pub(super) fn check(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    for record in &history.records {
        let is_atomic = scenario.api.is_exactly_once()
            && (record.letters.is_empty() || scenario.last_resort == LastResort::LetterTopic);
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
            let limit =
                (!is_atomic && scenario.topic == Topic::InputDenied).then_some(Limit::InputDenied);
            findings.add(Breach::Repeated, limit, detail);
        }
    }
}

/// Whether every owner of the record could finish its calls and commit.
fn is_graceful(history: &History, record: &Record) -> bool {
    let scenario = history.scenario;
    // Such a call includes the wait for the broker's acknowledgement.
    let waits_for_topic = record.input == Input::Troubled
        && (scenario.topic.blocks_outputs() || scenario.topic.blocks_letters());
    scenario.member.is_graceful() && !scenario.broker.loses_requests() && !waits_for_topic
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
