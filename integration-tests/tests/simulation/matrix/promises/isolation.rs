//! Promise 5: trouble delays only the work that is ordered after it or needs the same thing. The
//! bystander keeps half its rate in the twin. Good records become no dead letters.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use consumer_app::health::{PartitionStatus, ProblemKind};

use super::no_loss::has_spent_its_deliveries;
use super::{Breach, Findings, STALL};
use crate::matrix::axes::{
    Api, Broker, Cluster, Group, Handler, Identity, Keys, Load, Member, Metadata, Order, Scenario,
    Topic,
};
use crate::matrix::history::{Call, Finish, History, Input, Process, Record, Sample, Trouble};
use crate::matrix::limits::Limit;
use crate::matrix::traffic::INTERVAL;
use crate::matrix::twin::jitter;
use crate::matrix::world::{DRAIN_TIMEOUT, MAX_BACKOFF, SECOND, SESSION_TIMEOUT};

/// The time over which a rate is measured. A broker fills each ShareFetch response from the next
/// partition in turn, and a sink that takes whole batches from a slow one needs 15 s to visit all
/// partitions.
fn window_length(scenario: Scenario) -> Duration {
    let has_slow_turns = scenario.api == Api::ShareSink && scenario.broker == Broker::Slow;
    Duration::from_secs(if has_slow_turns { 24 } else { 12 })
}

pub(super) fn check(history: &History, findings: &mut Findings) {
    for input in Input::BYSTANDERS {
        keeps_half_its_rate(history, findings, input, |_| true);
    }
    backlog_keeps_half_its_rate(history, findings);
    if has_independent_keys(history.scenario) {
        let troubled = history
            .calls
            .iter()
            .filter(|call| call.is_long || !call.failed.is_empty());
        let keys = BTreeSet::from_iter(troubled.map(|call| history.records[call.records[0]].key));
        keeps_half_its_rate(history, findings, Input::Troubled, |record| {
            record.calls > 0 && !keys.contains(&record.key)
        });
    }
    gives_up_no_good_record(history, findings);
}

fn gives_up_no_good_record(history: &History, findings: &mut Findings) {
    let mut given_up = Vec::new();
    for record in history.records.iter().filter(|record| !record.is_bad) {
        let Some((at, Finish::GivenUp)) = record.finish else {
            continue;
        };
        if is_last_delivery_at_stop(history, record, at) {
            let detail = format_args!("a stop has given up {record} at {at:?}");
            let limit = Some(Limit::ShareDeliveries);
            findings.add(Breach::GoodRecordGivenUp, limit, detail);
        } else {
            given_up.push(record);
        }
    }
    let count = given_up.len();
    let breakers = history.processes.len()
        * if history.scenario.subscription.has_routes() {
            3
        } else {
            1
        };
    let limit =
        (lacks_evidence(history) && count <= 2 * breakers).then_some(Limit::BreakerNeedsEvidence);
    if let Some(first) = given_up.first() {
        findings.add(
            Breach::GoodRecordGivenUp,
            limit,
            format_args!(
                "{count} good records are given up, first {first}: {:?}",
                first.finish
            ),
        );
    }
}

/// Whether the broker would have dropped the record, had a stopping member released it.
fn is_last_delivery_at_stop(history: &History, record: &Record, at: Duration) -> bool {
    // The observer notices a letter up to a second after its write.
    let is_stopping = |process: &Process| {
        let end = process.end.as_ref().map(|(end, _)| *end + SECOND);
        process.signalled.is_some_and(|signal| signal <= at) && end.is_none_or(|end| at <= end)
    };
    history.scenario.api.is_share()
        && history.processes.iter().any(is_stopping)
        && has_spent_its_deliveries(history, record, at)
}

/// A route or a member with few partitions and light traffic may have no third record that would
/// open its breaker. Nor has a share member while it holds two last deliveries.
pub(super) fn lacks_evidence(history: &History) -> bool {
    let scenario = history.scenario;
    let is_divided = scenario.first_members() > 1
        || matches!(
            scenario.member,
            Member::Join | Member::Standbys | Member::Churn
        );
    let Trouble { began, ended, .. } = history.handler_trouble;
    let outage = began.unwrap_or(history.settled)..ended.unwrap_or(history.settled);
    // A quota keeps the other partitions' records from arriving.
    let has_one_lane = scenario.broker == Broker::Quota
        && (scenario.keys == Keys::Null || scenario.order == Order::Partition);
    let has_last_deliveries = |input| history.has_last_delivery(input, outage.clone());
    scenario.controls.has_breaker()
        && scenario.handler.is_full_outage()
        && (scenario.subscription.has_routes()
            || is_divided
            || has_one_lane
            || Input::ALL.into_iter().any(has_last_deliveries))
}

/// Whether the trouble concerns single keys of its partition, and nothing orders the other keys
/// after them.
fn has_independent_keys(scenario: Scenario) -> bool {
    matches!(scenario.api, Api::Run | Api::Stream | Api::Transform | Api::ExactlyOnce) && matches!(scenario.handler, Handler::Poison | Handler::RetryAfter | Handler::Hang | Handler::Slow | Handler::RareTimeouts | Handler::FifthDown)
&& scenario.order != Order::Partition && !scenario.topic.blocks_outputs()
// An open transaction hides all later records of the partition.
&& scenario.load != Load::Transactional
// All keys wait for the same slow writes, whose outputs fill the memory.
&& (scenario.load, scenario.broker) != (Load::FanOut, Broker::Slow)
}

fn backlog_keeps_half_its_rate(history: &History, findings: &mut Findings) {
    let time = |run: &History| run.time_for(&run.backlogs.bystander);
    let (Some(own), Some(twin)) = (time(history), history.twin.as_deref().and_then(time)) else {
        return;
    };
    let window = own.start..own.start + 2 * (twin.end - twin.start + jitter(history.scenario));
    if own.end > window.end && !needs_the_same_thing(history, Input::Neighbour, &window) {
        let detail = format_args!(
            "a bystander's backlog takes {own:?}, and {:?} in the twin",
            twin.end - twin.start
        );
        findings.add(
            Breach::BystanderSlowed,
            // A shorter window can lie between two samples.
            exception(
                history,
                Input::Neighbour,
                &(window.start..window.end.max(window.start + SECOND)),
            ),
            detail,
        );
    }
}

/// Without a backlog, the undisturbed rate is that of the traffic.
fn keeps_half_its_rate(
    history: &History,
    findings: &mut Findings,
    input: Input,
    is_bystander: impl Fn(&Record) -> bool,
) {
    let is_job = history.scenario.life.is_job();
    let records = (history.records_of(input))
        .filter(|record| !is_job || record.committed == Some(Duration::ZERO));
    let (records, deleted): (Vec<_>, Vec<_>) = records
        .filter(|record| is_bystander(record))
        .partition(|record| record.deleted.is_none());
    let length = window_length(history.scenario);
    let undisturbed = (length.as_secs() / INTERVAL.as_secs()) as usize;
    for sample in history.samples_in(Duration::ZERO..history.settled.saturating_sub(length)) {
        let window = sample.at..sample.at + length;
        // The broker offers a record to no other member until its lock expires.
        let locks = Vec::from_iter(
            history
                .samples_in(window.clone())
                .iter()
                .flat_map(|sample| &sample.of(input).frozen_locks),
        );
        let is_offered = |record: &&&Record| {
            record
                .committed
                .is_some_and(|at| at < window.start + length / 2)
                && !record.is_finished_by(window.start)
                && record.passed.is_none()
                && !locks.contains(&&record.offset)
        };
        let offered = records.iter().filter(is_offered);
        // A record that was fetched before its deletion is not owed, but its call is progress.
        let prefetched = deleted.iter().filter(is_offered);
        let finished = (offered.clone().chain(prefetched))
            .filter(|record| record.is_finished_by(window.end))
            .count();
        if finished < offered.clone().count().min(undisturbed / 2)
            && !needs_the_same_thing(history, input, &window)
        {
            let health = (history.samples_in(window.clone()).last()).and_then(|last| {
                Some(
                    last.view(last.of(input).owner?)?
                        .snapshot
                        .health
                        .to_string(),
                )
            });
            let detail = format_args!(
                "{input:?} finishes {finished} of {} records in {window:?}; health: {health:?}",
                offered.count()
            );
            findings.add(
                Breach::BystanderStarved,
                exception(history, input, &window),
                detail,
            );
        }
    }
}

fn overlaps(trouble: Trouble, window: &Range<Duration>, aftermath: Duration) -> bool {
    trouble.began.is_some_and(|at| at < window.end)
        && trouble.ended.is_none_or(|at| at + aftermath > window.start)
}

pub(super) fn needs_the_same_thing(
    history: &History,
    input: Input,
    window: &Range<Duration>,
) -> bool {
    let scenario = history.scenario;
    let backoff = MAX_BACKOFF;
    let shares_broker =
        scenario.shares_broker() || scenario.broker.is_of_one_node() && input == Input::Troubled;
    history.is_paused(input, window)
        || scenario.shares_handler() && overlaps(history.handler_trouble, window, backoff)
        || shares_broker && overlaps(history.broker_trouble, window, backoff)
}

pub(super) fn exception(
    history: &History,
    input: Input,
    window: &Range<Duration>,
) -> Option<Limit> {
    let (scenario, samples) = (history.scenario, history.samples_in(window.clone()));
    let is_classic = scenario.group != Group::Kip848 && !scenario.api.is_share();
    let is_rebalancing = samples.iter().any(|sample| !sample.is_group_stable);
    // The broker counts a restarted static member as the owner before the rebalance lets it begin.
    let is_taking_over = scenario.identity == Identity::Static
        && samples.iter().any(|sample| {
            let owner = sample.of(input).owner.and_then(|owner| sample.view(owner));
            !sample.is_group_stable && owner.is_some_and(|view| view.of(input).is_none())
        });
    // Only a single poll of each partition shows that its last deliveries are over, so their effect
    // outlasts them.
    let lately = history.samples_in(window.start.saturating_sub(MAX_BACKOFF)..window.end);
    let last_deliveries = lately.iter().filter(|sample| {
        sample
            .partitions
            .iter()
            .any(|found| found.has_last_delivery)
    });
    let is_timing_out = |record: &Record| {
        let is_tried = |call: &Call| call.records == [record.id] && call.started < window.end;
        scenario.cannot_commit(record.outputs)
            && record.is_open_at(window.start)
            && history.calls.iter().any(is_tried)
    };
    // The other partitions have filled a response each, and this one's turn follows.
    let has_turn_soon = || {
        let length = window.end - window.start;
        let turn = window.end..window.end + length + INTERVAL;
        let calls = |during: Range<Duration>| {
            (history.calls.iter()).filter(move |call| during.contains(&call.started))
        };
        calls(window.clone()).count() as u64 >= length.as_secs()
            && calls(turn).any(|call| history.records[call.records[0]].input == input)
    };
    // A bound of this client is an exception only if the health reports it, which may take as long
    // as for a stall.
    let is_reported = |kind| {
        let views = history
            .samples_in(window.start..window.end + STALL)
            .iter()
            .flat_map(|sample| &sample.views);
        input == Input::Troubled
            && views
                .flat_map(|view| &view.snapshot.health.problems)
                .any(|problem| problem.kind == kind)
    };
    if scenario.api.is_exactly_once() && is_reported(ProblemKind::CommitMetadataFull) {
        Some(Limit::MetadataFull)
    } else if scenario.metadata == Metadata::Wait
        && (is_reported(ProblemKind::CommitMetadataFull)
            || input == Input::Troubled && scenario.cluster == Cluster::ShortMetadata)
    {
        Some(Limit::MetadataWait)
    } else if is_reported(ProblemKind::PartitionMemoryFull) {
        Some(Limit::PartitionMemory)
    } else if scenario.api.is_share() && scenario.broker == Broker::Quota {
        Some(Limit::ShareQuota)
    } else if is_classic
        && is_rebalancing
        && (scenario.group == Group::Range || scenario.api.is_exactly_once() || is_taking_over)
    {
        Some(Limit::ClassicRebalance)
    } else if scenario.api == Api::ShareSink && 2 * last_deliveries.count() > samples.len() {
        Some(Limit::ShareLastDeliveries)
    } else if scenario.api == Api::SharePoll && scenario.broker == Broker::Slow && has_turn_soon() {
        Some(Limit::ShareTurns)
    } else if history.records.iter().any(is_timing_out) {
        Some(Limit::TransactionTimesOut)
    } else if scenario.topic == Topic::InputDenied
        && overlaps(history.topic_trouble, window, Duration::ZERO)
    {
        Some(Limit::InputDenied)
    } else if scenario.member == Member::CrashInTransaction
        && overlaps(history.member_trouble, window, Duration::ZERO)
        && history.in_open_transaction.contains(&input)
    {
        Some(Limit::OpenTransaction)
    } else {
        is_handed_over(history, input, window).then_some(Limit::Handover)
    }
}

/// Whether the partition is between two owners, for no longer than a session and a drain after the
/// event that moves it.
fn is_handed_over(history: &History, input: Input, window: &Range<Duration>) -> bool {
    let during = window.start.saturating_sub(2 * SECOND)..window.end;
    let is_received = |sample: &Sample| {
        sample
            .of(input)
            .owner
            .and_then(|owner| sample.view(owner)?.of(input))
            .is_some_and(|own| own.status != PartitionStatus::Starting)
    };
    let is_steady = history.steady_owner(input, during.clone()).is_some()
        && history.samples_in(during).iter().all(is_received);
    // A rebalance restarts the session of a static member that has stopped.
    let sessions = 1 + u32::from(history.scenario.identity == Identity::Static);
    let recently = window
        .start
        .saturating_sub(sessions * SESSION_TIMEOUT + DRAIN_TIMEOUT)
        ..window.end + DRAIN_TIMEOUT;
    let events = history.processes.iter().flat_map(|process| {
        [
            Some(process.started),
            process.signalled,
            process.end.as_ref().map(|(at, _)| *at),
            process.cut_off(),
            process.frozen.as_ref().map(|frozen| frozen.end),
        ]
    });
    let is_slow = history.scenario.broker == Broker::SlowAssignment
        && overlaps(history.broker_trouble, window, Duration::ZERO);
    !is_steady && (is_slow || events.flatten().any(|at| recently.contains(&at)))
}
