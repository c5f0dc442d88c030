//! Promise 4: if all members of a job return `Ok`, or a member is ready, every record that was
//! committed to its topics before the start is processed. Lag is never below the unprocessed
//! records, and reaches 0.

use std::ops::Range;
use std::time::Duration;

use super::explained::has_held;
use super::{Breach, Findings, is_owed, may_be_passed_over};
use crate::matrix::axes::{Api, Client, Damage, LastResort, Life, Load};
use crate::matrix::history::{EXTRA, History, Input, Process, Record, View};
use crate::matrix::limits::Limit;
use crate::matrix::world::{MAX_BACKOFF, SECOND};

pub(super) fn check(history: &History, findings: &mut Findings) {
    for job in &history.jobs {
        let last = history
            .processes
            .iter()
            .rfind(|process| process.started <= job.end)
            .unwrap();
        // Outputs and letters are seen only at the next sample.
        let seen = job.end + SECOND;
        all_done(
            history,
            findings,
            Breach::JobEndedEarly,
            last,
            job.clone(),
            seen,
        );
    }
    if history.scenario.life == Life::Ready {
        for (id, process) in history.processes.iter().enumerate() {
            let is_ready = |view: &View| view.snapshot.health.is_ready();
            if let Some(sample) =
                (history.samples.iter()).find(|sample| sample.view(id).is_some_and(is_ready))
            {
                all_done(
                    history,
                    findings,
                    Breach::ReadyEarly,
                    process,
                    process.started..sample.at,
                    sample.at,
                );
            }
        }
    }
    if !history.scenario.api.is_share() {
        lag_covers_the_unprocessed(history, findings);
        lag_reaches_zero(history, findings);
        age_matches_the_timestamps(history, findings);
    }
}

/// A skipped record counts as unfinished until its commit is seen.
fn is_unprocessed(history: &History, record: &Record, time: Duration) -> bool {
    let may_be_skipped = history.scenario.last_resort == LastResort::Skip && record.failures > 0;
    record.is_open_at(time) && !may_be_skipped && record.passed.is_none_or(|(at, _)| at > time)
}

fn all_done(
    history: &History,
    findings: &mut Findings,
    breach: Breach,
    process: &Process,
    Range { start, end }: Range<Duration>,
    seen: Duration,
) {
    let scenario = history.scenario;
    let trouble = history.topic_trouble;
    let is_hidden = scenario.topic.hides_input() && trouble.is_active_at(start);
    if is_hidden
        && scenario.subscription.has_names()
        && trouble.ended.is_none_or(|ended| ended > end)
    {
        findings.add(
            breach,
            None,
            format_args!(
                "success at {end:?}, although {EXTRA} has been unavailable since the start"
            ),
        );
    }
    for record in history
        .records
        .iter()
        .filter(|record| process.reads(record.input))
    {
        if record.committed.is_some_and(|at| at <= start) && is_unprocessed(history, record, seen) {
            let is_unmatched = scenario.topic.hides_input()
                && record.input == Input::Extra
                && !scenario.subscription.has_names();
            let limit = is_unmatched.then_some(Limit::InputDenied);
            let detail = format_args!(
                "success at {end:?} after the start at {start:?}, although {record} is unprocessed"
            );
            findings.add(
                breach,
                limit.or(may_be_passed_over(history, record)),
                detail,
            );
        }
    }
}

/// The lag is measured up to the end that the member has last seen.
fn lag_covers_the_unprocessed(history: &History, findings: &mut Findings) {
    for input in Input::ALL {
        let records: Vec<_> = history.records_of(input).collect();
        for sample in &history.samples {
            let Some(view) = sample
                .of(input)
                .owner
                .and_then(|owner| sample.view(owner)?.of(input))
            else {
                continue;
            };
            let (Some(lag), Some(end)) = (
                view.committed_lag.or(view.lag),
                view.last_stable_offset.or(view.high_watermark),
            ) else {
                continue;
            };
            let unprocessed = records
                .iter()
                .filter(|record| record.offset < end && is_unprocessed(history, record, sample.at));
            let count = unprocessed.clone().count() as i64;
            if lag < count && !sample.of(input).has_hidden_results {
                let limit = unprocessed
                    .clone()
                    .find_map(|record| may_be_passed_over(history, record));
                let is_replaced = input == Input::Extra
                    && records.iter().any(|record| {
                        record.deleted.is_some_and(|at| {
                            sample.at < at + MAX_BACKOFF || is_cut_off(history, sample.at)
                        })
                    });
                if !is_replaced {
                    findings.add(
                        Breach::LagTooLow,
                        limit,
                        format_args!(
                            "{count} records are unprocessed at {:?}: {view:?}",
                            sample.at
                        ),
                    );
                }
            }
        }
    }
}

fn lag_reaches_zero(history: &History, findings: &mut Findings) {
    let is_unfinished = history
        .records
        .iter()
        .any(|record| is_owed(history, record) && record.passed.is_none());
    if history.scenario.life.is_job() || is_unfinished {
        return;
    }
    let Some(sample) = history.samples_in(history.settled..Duration::MAX).first() else {
        return;
    };
    // The commits have passed every record, so only markers and aborted records can remain.
    let scenario = history.scenario;
    let leaves_markers = (scenario.api, scenario.client, scenario.load)
        == (Api::StoringStreams, Client::Librdkafka, Load::Transactional);
    let limit = leaves_markers.then_some(Limit::LibrdkafkaMarkers);
    for input in Input::ALL
        .into_iter()
        .filter(|input| history.is_subscribed(*input))
    {
        if sample.of(input).committed != sample.of(input).end {
            findings.add(
                Breach::LagRemains,
                limit,
                format_args!("all is processed, and {input:?} has {:?}", sample.of(input)),
            );
        }
    }
    for view in sample
        .views
        .iter()
        .filter(|view| view.snapshot.committed_lag != 0)
    {
        findings.add(
            Breach::LagRemains,
            limit,
            format_args!(
                "all is processed, and the lag is {}",
                view.snapshot.committed_lag
            ),
        );
    }
}

/// The lag in seconds is at least the age of the next unprocessed record, once the member has
/// delivered that, and at most the age of the first uncommitted one.
fn age_matches_the_timestamps(history: &History, findings: &mut Findings) {
    let input = Input::Troubled;
    let records: Vec<_> = history.records_of(input).collect();
    let calls: Vec<_> = history
        .calls
        .iter()
        .filter(|call| call.is_long || !call.failed.is_empty())
        .collect();
    for sample in &history.samples {
        let found = sample.of(input);
        let Some((view, seconds)) = found
            .owner
            .and_then(|owner| sample.view(owner))
            .and_then(|view| Some((view, view.of(input)?.lag_seconds?)))
        else {
            continue;
        };
        // An age that comes from a timestamp includes the difference of the clocks.
        let reported = Duration::from_secs_f64(seconds) + 2 * SECOND;
        let reported = reported
            .checked_sub(history.clock_offset)
            .unwrap_or(reported);
        let age = |record: &&Record| sample.at.saturating_sub(record.written);
        let is_delivered = |record: &&&Record| {
            calls.iter().any(|call| {
                call.process == view.process
                    && call.started < sample.at
                    && call.records.contains(&record.id)
// After a reset, a loop cannot know that the offset still names this record.
&& (history.scenario.api.is_processor() || history.records[call.records[0]].deleted.is_none())
                    && has_held(input, view, call.started, sample.at)
            })
        };
        let next = records.iter().find(|record| {
            is_unprocessed(history, record, sample.at)
                && record.handled.is_none_or(|at| at > sample.at)
        });
        let uncommitted = records
            .iter()
            .find(|record| Some(record.offset) >= found.committed);
        if next
            .filter(|record| reported < age(record) && !found.has_hidden_results)
            .filter(is_delivered)
            .is_some()
            || uncommitted.is_some_and(|record| reported > age(record) + 4 * SECOND)
                && found.committed <= view.of(input).and_then(|own| own.committed)
        {
            let detail = format_args!(
                "the lag is {:?} at {:?}; the next record's age is {:?}, and the first uncommitted one's {:?}",
                reported.saturating_sub(2 * SECOND),
                sample.at,
                next.map(age),
                uncommitted.map(age)
            );
            findings.add(Breach::WrongAge, None, detail);
        }
    }
}

/// Whether a member's traffic was interrupted lately, so that no response may have shown it a
/// change.
fn is_cut_off(history: &History, now: Duration) -> bool {
    history.scenario.damage == Damage::Cuts
        && history.requests_lost_in(now.saturating_sub(SECOND)..now) > 0
}
