//! Promise 8: after 30 s without progress, the health names the true cause, and `skip`,
//! `dead_letter` and a shutdown work.

use std::ops::Range;
use std::time::Duration;

use consumer_app::health::{PartitionStatus, ProblemKind};
use consumer_app::processor::ControlError;

use super::causes::{self, Cause, is_of_broker, is_of_member, named};
use super::recovery::has_stale_pattern;
use super::{Breach, Findings};
use crate::matrix::axes::{Api, Broker, Handler, LastResort, Remedy, Topic};
use crate::matrix::history::{EXTRA, Finish, History, Input, Sample, Trouble, View};
use crate::matrix::limits::Limit;
use crate::matrix::world::{
    DRAIN_TIMEOUT, LETTERS, MAX_BACKOFF, REQUEST_TIMEOUT, SECOND, TROUBLED_OUTPUTS,
};

pub(in crate::matrix) const STALL: Duration = Duration::from_secs(30);

/// The history knows the start and the end of a stall only to the second.
const DETECTION: Duration = Duration::from_secs(2);

/// What the guide allows a shutdown beyond `drain_timeout`, and a millisecond for each of its
/// timers.
const SHUTDOWN_MARGIN: Duration = Duration::from_millis(10_010);

pub(super) fn check(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    for sample in history.samples_in(STALL + DETECTION..Duration::MAX) {
        let since = sample.at - STALL - DETECTION;
        // The cause of a stall is gone before the next retry finds that out.
        let has_just_ended = |trouble: &Trouble| {
            trouble
                .ended
                .is_some_and(|at| (at..at + MAX_BACKOFF).contains(&sample.at))
        };
        if history.troubles().iter().any(has_just_ended) {
            continue;
        }
        // A broker's restart can elect a leader before the trouble is due to end.
        let previous = &history.samples_in(sample.at - DETECTION..sample.at)[0];
        let is_elected = |input| sample.of(input).has_leader && !previous.of(input).has_leader;
        for input in Input::ALL.into_iter().filter(|input| !is_elected(*input)) {
            if let Some(view) = sample.of(input).owner.and_then(|owner| sample.view(owner))
                && is_stalled(history, input, since, sample.at)
                && history.steady_owner(input, since..sample.at) == Some(view.process)
                && !names_a_cause(history, sample, view, input)
                // A cause ends a few requests before the progress that follows it.
                && !(previous.view(view.process)).is_some_and(|then| names_a_cause(history, previous, then, input))
            {
                let is_own_loop =
                    scenario.api.is_loop() && history.handler_trouble.is_active_at(since);
                let detail = format_args!(
                    "{input:?} has stalled since {since:?}: {:?}; {}",
                    view.of(input).map(|found| found.status),
                    view.snapshot.health
                );
                let limit = is_own_loop
                    .then_some(Limit::OwnLoop)
                    .or((!has_held(input, view, since, sample.at)).then_some(Limit::Handover))
                    .or(queues_after_trouble(history, view, input, since..sample.at)
                        .then_some(Limit::SinkTurns))
                    .or(awaits_lost_request(history, view, input, sample.at)
                        .then_some(Limit::SilentLookup));
                let breach = if sample.is_group_stable {
                    Breach::StallUnexplained
                } else {
                    Breach::RebalanceUnexplained
                };
                findings.add(breach, limit, detail);
            }
        }
        let trouble = history.topic_trouble;
        if scenario.topic.hides_input()
            && scenario.subscription.has_names()
            && trouble.is_active_at(since)
            && trouble.is_active_at(sample.at)
        {
            let mut views = sample
                .views
                .iter()
                .filter(|view| history.processes[view.process].started <= since);
            if let Some(view) = views.find(|view| !view.snapshot.health.to_string().contains(EXTRA))
            {
                let detail = format_args!(
                    "{EXTRA} has been unavailable since {since:?}, and process {} is {}",
                    view.process, view.snapshot.health
                );
                let is_not_polling =
                    view.snapshot.poll_idle >= STALL && !scenario.api.is_processor();
                findings.add(
                    Breach::StallUnexplained,
                    is_not_polling.then_some(Limit::OwnLoop),
                    detail,
                );
            }
        }
    }
    remedies_work(history, findings);
    reports_given_up_records(history, findings);
}

/// Whether the partition has no position yet, and a lost request has not had the time to fail.
fn awaits_lost_request(history: &History, view: &View, input: Input, now: Duration) -> bool {
    view.of(input)
        .is_some_and(|own| own.status == PartitionStatus::Starting)
        && history.requests_lost_in(now - REQUEST_TIMEOUT..now) > 0
}

/// A sink that has recovered writes one batch at a time, so some partition is the last. Promise 7
/// requires the member to be healthy meanwhile, and judges that partition's rate.
fn queues_after_trouble(
    history: &History,
    view: &View,
    input: Input,
    stall: Range<Duration>,
) -> bool {
    let scenario = history.scenario;
    let mut slow_calls = history
        .calls
        .iter()
        .filter(|call| call.is_long && call.process == view.process);
    let has_recovered = history
        .handler_trouble
        .ended
        .is_some_and(|at| stall.contains(&at))
        || slow_calls.any(|call| call.ended.is_some_and(|at| stall.contains(&at)));
    // A share member does not know of the records that it has yet to acquire.
    let is_queued = |status| {
        status == PartitionStatus::HandlersBusy
            || scenario.api.is_share() && status == PartitionStatus::Consuming
    };
    scenario.api.is_sink()
        && scenario.shares_handler()
        && has_recovered
        && view.of(input).is_some_and(|own| is_queued(own.status))
}

/// The history does not say which member has given a record up, so this judges the times at which
/// there is only one.
fn reports_given_up_records(history: &History, findings: &mut Findings) {
    for sample in history.samples_in(STALL..Duration::MAX) {
        let recently = sample.at - STALL / 2..sample.at;
        if let [view] = &sample.views[..]
            && view.snapshot.health.problems.is_empty()
            && history.processes.len() == 1
            && history
                .finished_in(recently.start..recently.end + 2 * SECOND)
                .all(|how| how == Finish::GivenUp)
            && history.finished_in(recently.clone()).count() >= 10
            // The member counts a dead letter only when it has the response.
            && history.requests_lost_in(recently) == 0
            // Promise 7 demands that the report ends within a backoff, and the health samples twice
            // in that time.
            && history.finished_in(sample.at - MAX_BACKOFF / 2..sample.at).count() > 0
        {
            findings.add(
                Breach::LossUnreported,
                None,
                format_args!("every record is given up at {:?}", sample.at),
            );
        }
    }
}

fn is_stalled(history: &History, input: Input, since: Duration, now: Duration) -> bool {
    let is_job = history.scenario.life.is_job();
    let mut records = history
        .records_of(input)
        .filter(|record| !is_job || record.committed == Some(Duration::ZERO));
    !records.clone().any(|record| {
        record
            .finish
            .is_some_and(|(at, _)| (since..=now).contains(&at))
            || record.passed.is_some()
            || record.deleted > Some(since)
// A member cannot tell a redelivery of a finished record from one that still needs its call.
|| history.scenario.api.is_share() && history.requests_lost_in(since..now) == 0 && record.effects.iter().any(|effect| (since..now).contains(&history.calls[effect.call].started))
    }) && records.any(|record| {
        record.is_open_at(since)
            && !(record.failures > 0 && history.scenario.last_resort == LastResort::Skip)
    }) && !history.is_paused(input, &(since..now))
        && (history.samples_in(since..now).windows(2)).all(|pair| {
            pair[0]
                .of(input)
                .committed
                .is_none_or(|before| Some(before) == pair[1].of(input).committed)
        })
        && !has_begun_since(history, input, since, now)
        && !has_skipped(history, input, since..now + SECOND)
}

/// A skip has no effect but its commit, which can be late or lost. It follows a failed call, and
/// raises the member's count.
fn has_skipped(history: &History, input: Input, during: Range<Duration>) -> bool {
    let mut failed = history.calls.iter().filter(|call| {
        call.failed
            .iter()
            .any(|id| history.records[*id].input == input)
    });
    history.scenario.last_resort == LastResort::Skip
        && failed.any(|call| {
            let skipped = |sample: &Sample| {
                Some(
                    sample
                        .view(call.process)?
                        .snapshot
                        .processor
                        .as_ref()?
                        .skipped,
                )
            };
            history.samples_in(during.clone()).windows(2).any(|pair| {
                call.ended
                    .is_some_and(|at| (pair[0].at..=pair[1].at).contains(&at))
                    && skipped(&pair[0]) < skipped(&pair[1])
            })
        })
}

/// Whether the owner has received the oldest unfinished record more recently. Its wait before that
/// has had another cause.
fn has_begun_since(history: &History, input: Input, since: Duration, now: Duration) -> bool {
    let Some(oldest) = history
        .records_of(input)
        .find(|record| record.is_open_at(now))
    else {
        return false;
    };
    let mut earlier = history.samples_in(Duration::ZERO..since).iter();
    let assigned = earlier
        .rfind(|sample| sample.of(input).owner.is_none())
        .map(|sample| sample.at);
    let mut calls = history
        .calls
        .iter()
        .filter(|call| Some(call.started) > assigned);
    match calls.find(|call| call.records.contains(&oldest.id)) {
        Some(first) if first.started <= now => first.started >= since,
        // A share member does not know of the records that it has failed to acquire.
        _ if history.scenario.api.is_share() => history.requests_lost_in(since..now) > 0,
        // The record may be queueing for its first call.
        _ => {
            oldest_held(history, input, since).is_none()
                && oldest_held(history, input, now) == Some(oldest.offset)
        }
    }
}

/// The lowest unfinished offset that the partition's owner has in its processor.
fn oldest_held(history: &History, input: Input, at: Duration) -> Option<i64> {
    let sample = history.samples_in(at..Duration::MAX).first()?;
    sample
        .view(sample.of(input).owner?)?
        .of(input)?
        .oldest_unfinished
}

/// An eager rebalance ends the assignment, even if it gives the partition back at once.
pub(super) fn has_held(input: Input, view: &View, since: Duration, now: Duration) -> bool {
    let changes = view
        .snapshot
        .group
        .iter()
        .flat_map(|group| &group.rebalances);
    let name = format!("{}-{}", input.topic(), input.partition());
    !changes
        .into_iter()
        .any(|change| change.age < now - since && change.partitions.contains(&name))
}

/// Whether the health names one of the troubles that are active.
fn names_a_cause(history: &History, sample: &Sample, view: &View, input: Input) -> bool {
    let (scenario, health) = (history.scenario, &view.snapshot.health);
    let (text, status) = (health.to_string(), view.of(input).map(|found| found.status));
    let has = |kind| health.problems.iter().any(|problem| problem.kind == kind);
    let is_recent = |trouble| causes::is_recent(trouble, sample.at);
    // A share member can be stuck in a revoked partition, which its snapshot does not list.
    let names_stuck_record = (scenario.api.is_share() && text.contains("is unfinished after"))
        || named(view).any(|cause| cause == Cause::Partition(PartitionStatus::HandlerStuck));
    // Another partition's stuck record explains only a wait for its slot or its dependency.
    let is_stuck = status == Some(PartitionStatus::HandlerStuck)
        || (status == Some(PartitionStatus::HandlersBusy) || scenario.shares_handler())
            && names_stuck_record;
    let of_handler = scenario.handler != Handler::None
        && (is_stuck
            || has(ProblemKind::BreakerOpen)
            || has(ProblemKind::NotPolling)
            || has(ProblemKind::FailingCalls))
        || scenario.handler.is_full_outage() && has(ProblemKind::HandlerOutage);
    let of_topic = match scenario.topic {
        // The broker reveals only the id of such a topic.
        Topic::InputDenied if has_stale_pattern(history) && status.is_none() => {
            text.contains("TOPIC_AUTHORIZATION_FAILED")
        }
        Topic::InputMissing | Topic::InputDenied | Topic::InputLeaderless => text.contains(EXTRA),
        topic if topic.blocks_outputs() => text.contains(TROUBLED_OUTPUTS),
        topic if topic.blocks_letters() => text.contains(LETTERS),
        _ => false,
    } && (scenario.topic.unwritable_error())
        .is_none_or(|code| text.contains(code) || !history.topic_trouble.is_active_at(sample.at));
    let of_broker = match scenario.broker {
        Broker::Quota => {
            text.contains("throttl")
                || text.contains("quota")
                || status == Some(PartitionStatus::Throttled)
        }
        Broker::LowBandwidth => {
            text.contains("arriving slowly") || has(ProblemKind::TransactionsStalled)
        }
        Broker::None | Broker::ShortRetention | Broker::Slow | Broker::AmbiguousCodes => false,
        broker => named(view).any(|cause| is_of_broker(broker, cause)),
    };
    let of_member = named(view).any(|cause| is_of_member(scenario.member, cause));
    let is_uncommittable = history
        .records_of(input)
        .any(|record| scenario.cannot_commit(record.outputs));
    has(ProblemKind::ShareFetchThrottled)
        || is_uncommittable && is_stuck
        || of_handler && is_recent(history.handler_trouble)
        || of_topic && is_recent(history.topic_trouble)
        || of_broker && is_recent(history.broker_trouble)
        || of_member && is_recent(history.member_trouble)
}

fn remedies_work(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    for dismissal in &history.dismissals {
        let needs_letters = scenario.remedy == Remedy::DeadLetter
            && (scenario.topic.blocks_letters() || !history.lost_requests.is_empty());
        let limit = match dismissal.result {
            // An error has just stopped the processor, which the other checkers judge.
            Some(Ok(()) | Err(ControlError::Stopped)) => continue,
            None | Some(Err(ControlError::NotWritten | ControlError::StillRunning { .. }))
                if needs_letters =>
            {
                Some(Limit::LetterWaits)
            }
            // The record was in a write or a transaction whose outcome was unknown, and which has
            // succeeded.
            Some(Err(ControlError::NotUnfinished { .. }))
                if scenario.api.has_outputs()
                    && !history.records[dismissal.record].effects.is_empty() =>
            {
                continue;
            }
            Some(Err(ControlError::StillRunning { .. })) if scenario.api == Api::Stream => {
                Some(Limit::OwnLoop)
            }
            Some(Err(ControlError::InTransaction { .. })) if scenario.broker.loses_requests() => {
                Some(Limit::TransactionInDoubt)
            }
            _ => None,
        };
        let detail = format_args!(
            "{:?} of {} returns {:?}",
            scenario.remedy, history.records[dismissal.record], dismissal.result
        );
        findings.add(Breach::RemedyFailed, limit, detail);
    }
    for (id, process) in history.processes.iter().enumerate() {
        let Some(signalled) = process.signalled else {
            continue;
        };
        let from = process
            .frozen
            .as_ref()
            .map_or(signalled, |frozen| frozen.end.max(signalled));
        let ended = process.end.as_ref().map(|(at, _)| *at);
        if ended.is_none_or(|at| at > from + DRAIN_TIMEOUT + SHUTDOWN_MARGIN) {
            findings.add(
                Breach::ShutdownLate,
                None,
                format_args!("process {id} is signalled at {signalled:?}, and ends at {ended:?}"),
            );
        }
    }
}
