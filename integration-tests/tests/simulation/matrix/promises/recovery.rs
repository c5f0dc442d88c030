//! Promise 7: one maximum backoff after the trouble has ended, the rate is back at 90 % and the
//! health is `healthy`. A transient error never ends the processor.

use std::time::Duration;

use consumer_app::health::{HealthStatus, Problem, ProblemKind};
use consumer_app::processor::ProcessorError;

use super::causes::{Cause, is_of_actor_restart};
use super::isolation::{exception, lacks_evidence, needs_the_same_thing};
use super::no_loss::has_spent_its_deliveries;
use super::{Breach, Findings, is_owed};
use crate::matrix::axes::{
    Api, Broker, Cluster, Group, Handler, Identity, LastResort, Life, Link, Metadata, Order, Topic,
    Unwritable,
};
use crate::matrix::handler::{SHORT_OUTAGE, has_short_outage};
use crate::matrix::history::{
    Call, EXTRA, End, Finish, History, Input, Process, ProcessId, Record,
};
use crate::matrix::limits::Limit;
use crate::matrix::traffic::BURST;
use crate::matrix::twin::jitter;
use crate::matrix::world::{DRAIN_TIMEOUT, LETTERS, MAX_BACKOFF, SECOND, TROUBLED_OUTPUTS};

/// Without trouble, the slowest scenario needs nearly this long for the burst: one record at a
/// time, each written to a slow broker.
pub(in crate::matrix) const BURST_TIME: Duration = Duration::from_secs(24);

pub(super) fn check(history: &History, findings: &mut Findings) {
    for (id, process) in history.processes.iter().enumerate() {
        if let Some((at, End::Failed(error))) = &process.end
            && let Some((breach, limit)) = judge(history, process, error)
        {
            findings.add(
                breach,
                limit,
                format_args!("process {id} ends at {at:?}: {error}"),
            );
        }
    }
    recovered_keys_continue(history, findings);
    if let Some(record) = history
        .records
        .iter()
        .find(|record| stops_for_good(history, record))
    {
        // The trouble never ends, so there is no recovery to judge, and a job's other members must
        // keep waiting.
        findings.add(
            Breach::Hangs,
            Some(Limit::TransactionTimesOut),
            format_args!("{record} stops every process"),
        );
    } else if history.scenario.life.is_job() {
        let unended = (history.processes.iter()).position(|process| {
            process.end.as_ref().is_none_or(|(at, _)| {
                process
                    .signalled
                    .is_some_and(|signalled| signalled >= history.settled && *at >= signalled)
            })
        });
        if let Some(id) = unended {
            findings.add(
                Breach::Hangs,
                None,
                format_args!(
                    "process {id} of the job has not ended; {}",
                    last_health(history)
                ),
            );
        }
    } else if let Some(record) = history
        .records
        .iter()
        .find(|record| is_owed(history, record) && record.passed.is_none())
    {
        let is_unmatched = record.input == Input::Extra && has_stale_pattern(history);
        findings.add(
            Breach::Hangs,
            is_unmatched.then_some(Limit::InputDenied),
            format_args!("{record} is never finished; {}", last_health(history)),
        );
    } else if let Some(burst) = history.burst {
        has_recovered(history, findings, burst);
    }
    if history.scenario.life == Life::Ready {
        standbys_stay_ready(history, findings);
    }
}

/// Whether no transaction can commit the record, and the application has chosen that it stops each
/// process.
fn stops_for_good(history: &History, record: &Record) -> bool {
    is_owed(history, record) && stops_at(history, record) > 0
}

/// The processes that have stopped because no transaction can commit the record.
pub(super) fn stops_at(history: &History, record: &Record) -> usize {
    if !history.scenario.cannot_commit(record.outputs) {
        return 0;
    }
    let ends = history.processes.iter().flat_map(|process| &process.end);
    ends.filter(|(_, end)| is_stopped_by(end, record)).count()
}

fn is_stopped_by(end: &End, record: &Record) -> bool {
    matches!(end, End::Failed(ProcessorError::RecordFailed { partition, offset, .. })
        if (partition.topic(), partition.partition(), *offset) == (record.input.topic(), record.input.partition(), record.offset))
}

/// Under KIP-848 the broker resolves the pattern, and notices a new ACL only after ten minutes.
pub(super) fn has_stale_pattern(history: &History) -> bool {
    let scenario = history.scenario;
    scenario.topic == Topic::InputDenied
        && scenario.group == Group::Kip848
        && scenario.subscription.has_pattern()
}

fn last_health(history: &History) -> String {
    let view = history
        .samples
        .iter()
        .rev()
        .find_map(|sample| sample.views.first());
    view.map_or_else(String::new, |view| {
        format!("process {} is {}", view.process, view.snapshot.health)
    })
}

/// `None` if the error is the right result.
fn judge(
    history: &History,
    process: &Process,
    error: &ProcessorError,
) -> Option<(Breach, Option<Limit>)> {
    let (scenario, text) = (history.scenario, error.to_string());
    let ended_at = process.end.as_ref().map_or(history.settled, |(at, _)| *at);
    let is_disturbed = !scenario.member.is_graceful()
        || scenario.broker.loses_requests()
        || scenario.broker == Broker::SlowAssignment
        || scenario.broker == Broker::FrozenNode && scenario.api.is_share();
    let is_commit = matches!(
        error,
        ProcessorError::Consumer(_) | ProcessorError::CannotWrite(_)
    ) && (text.contains("commit")
        || text.contains("acknowledgement failed")
        || text.contains("final transaction"));
    let has_lost_locks = scenario.api.is_share()
        && matches!(
            scenario.topic,
            Topic::Recreated | Topic::InputMissing | Topic::InputLeaderless
        );
    let is_uncommittable = |record: &Record| {
        scenario.cannot_commit(record.outputs)
            && text.contains(&format!("at offset {}:", record.offset))
    };
    Some(match error {
        ProcessorError::RecordFailed {
            partition, offset, ..
        } if scenario.last_resort == LastResort::Stop => {
            let input = Input::named(partition.topic(), partition.partition());
            if history.records.iter().any(|record| {
                record.is_bad && (Some(record.input), record.offset) == (input, *offset)
            }) {
                return None;
            }
            (
                Breach::GoodRecordGivenUp,
                lacks_evidence(history).then_some(Limit::BreakerNeedsEvidence),
            )
        }
        _ if scenario.identity == Identity::Static
            && is_disturbed
            && is_replaced(history, &text) =>
        {
            (Breach::Ended, Some(Limit::StaticIdInUse))
        }
        // Credentials that have never worked are taken to be wrong.
        _ if scenario.broker == Broker::RefusedLogins
            && text.contains("that the user exists")
            && (process.end.as_ref()).is_some_and(|(at, _)| *at < process.started + 4 * SECOND) =>
        {
            (Breach::Ended, Some(Limit::FirstLogin))
        }
        // A shutdown reports that it could not commit.
        _ if process.signalled.is_some()
            && is_commit
            && (is_disturbed
                || has_lost_locks
                || history.records.iter().any(is_uncommittable)
                || scenario.topic.blocks_outputs()
                || scenario.topic.blocks_letters()) =>
        {
            (Breach::Ended, Some(Limit::LostCommit))
        }
        // A shutdown must end in time, however many outputs the quota has yet to admit.
        _ if is_commit && is_throttled_shutdown(history, process, &text) => {
            (Breach::Ended, Some(Limit::LostCommit))
        }
        _ if is_chosen_stop(history, error, ended_at) => return None,
        ProcessorError::CannotWrite(_)
            if scenario.topic.blocks_outputs() || scenario.topic.blocks_letters() =>
        {
            (Breach::StoppedForOneTopic, None)
        }
        ProcessorError::DeadLetterFailed { .. } if scenario.topic.blocks_letters() => {
            (Breach::StoppedForOneTopic, None)
        }
        // A job cannot succeed without one of its topics.
        _ if scenario.life.is_job()
            && scenario.topic == Topic::InputMissing
            && text.contains(EXTRA) =>
        {
            return None;
        }
        _ if scenario.topic == Topic::InputDenied
            && text.contains("TOPIC_AUTHORIZATION_FAILED") =>
        {
            (Breach::StoppedForOneTopic, Some(Limit::InputDenied))
        }
        _ => (Breach::Ended, None),
    })
}

/// Whether a quota has lasted for the whole drain of a shutdown, and the error names it.
fn is_throttled_shutdown(history: &History, process: &Process, error: &str) -> bool {
    history.scenario.broker == Broker::Quota
        && error.contains("a broker throttles Produce")
        && (process.signalled)
            .is_some_and(|at| history.broker_trouble.is_active_at(at + DRAIN_TIMEOUT))
}

/// Whether the application has chosen to stop for the unwritable topic, and the error names it, its
/// cause and a record that needs it.
pub(super) fn is_chosen_stop(history: &History, error: &ProcessorError, at: Duration) -> bool {
    let (scenario, text) = (history.scenario, error.to_string());
    let is_output = scenario.topic.blocks_outputs();
    let topic = if is_output { TROUBLED_OUTPUTS } else { LETTERS };
    // A transaction writes the letters among its outputs.
    let has_right_kind = match is_output || scenario.api.is_exactly_once() {
        true => matches!(error, ProcessorError::CannotWrite(_)),
        false => matches!(error, ProcessorError::DeadLetterFailed { .. }),
    };
    let names_its_input = history.records.iter().any(|record| {
        let needs_topic = match is_output {
            true => record.input == Input::Troubled && record.calls > 0,
            false => {
                let mut dismissed = history.dismissals.iter();
                let is_dismissed = dismissed.any(|it| it.record == record.id);
                // A stop gives up a last delivery even during an outage, which uses no attempt.
                let is_last_delivery =
                    scenario.api.is_share() && has_spent_its_deliveries(history, record, at);
                record.is_bad || record.failures > 0 || is_dismissed || is_last_delivery
            }
        };
        let (input, offset) = (record.input, record.offset);
        let (topic, partition) = (input.topic(), input.partition());
        needs_topic && text.contains(&format!("{topic}-{partition} at offset {offset}:"))
    });
    scenario.unwritable == Unwritable::Stop
        && has_right_kind
        && names_its_input
        && (scenario.topic.unwritable_error())
            .is_some_and(|code| text.contains(&format!("Produce to {topic} failed: {code}")))
}

/// The broker reports the same as it would for a second instance with the static id.
fn is_replaced(history: &History, error: &str) -> bool {
    let scenario = history.scenario;
    let is_unreleased = scenario.group == Group::Kip848
        && !scenario.api.is_processor()
        && error.contains("UNRELEASED_INSTANCE_ID");
    let is_fenced = scenario.broker.loses_requests()
        && (error.contains("PRODUCER_FENCED") || error.contains("FENCED_INSTANCE_ID"));
    is_unreleased || is_fenced
}

/// Judges the APIs in which a key's calls are independent of other keys, while nothing else
/// disturbs them.
fn recovered_keys_continue(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    let Some(began) = history.handler_trouble.began.filter(|_| {
        scenario.handler == Handler::TwoDependencies
            && scenario.order != Order::Partition
            && matches!(
                scenario.api,
                Api::Run | Api::Stream | Api::Transform | Api::ExactlyOnce
            )
    }) else {
        return;
    };
    let window = began + SHORT_OUTAGE..began + SHORT_OUTAGE + MAX_BACKOFF + jitter(scenario);
    let failed = history
        .calls
        .iter()
        .filter(|call| call.started < window.start)
        .flat_map(|call| &call.failed);
    let mut waiting = failed
        .map(|id| &history.records[*id])
        .filter(|record| has_short_outage(record) && !record.is_bad && record.deleted.is_none());
    if let Some(record) = waiting.find(|record| record.handled.is_none_or(|at| at > window.end))
        && !scenario.topic.blocks_outputs()
        && !needs_the_same_thing(history, Input::Troubled, &window)
    {
        let detail = format_args!(
            "the dependency of {record} recovers at {:?}, and it is handled at {:?}",
            window.start, record.handled
        );
        findings.add(
            Breach::KeyNotRecovered,
            exception(history, Input::Troubled, &window),
            detail,
        );
    }
}

/// The time in which the handler has returned for as many records as the burst has. Records that
/// the trouble has left count too, once for each of their outputs. If a record of the load takes
/// several times as long in the twin, it counts as that many.
fn burst_time(run: &History) -> Duration {
    let burst = &run.records[run.backlogs.burst.clone()];
    let load_weight = run.twin.as_deref().and_then(|twin| {
        let (load, time) = (&twin.backlogs.load, twin.time_for(&twin.backlogs.load)?);
        let per_record = (time.end - time.start).checked_div(load.len() as u32)?;
        Some((per_record * burst.len() as u32).div_duration_f64(burst_time(twin)) as usize)
    });
    let weight = |record: &Record| {
        let of_load = load_weight.filter(|_| run.backlogs.load.contains(&record.id));
        record.outputs.max(of_load.unwrap_or(0).min(burst.len()))
    };
    let mut times = Vec::from_iter(
        run.records
            .iter()
            .flat_map(|record| std::iter::repeat_n(record, weight(record)))
            .filter_map(|record| record.handled?.checked_sub(burst[0].written)),
    );
    times.sort_unstable();
    times.get(burst.len() - 1).copied().unwrap_or(Duration::MAX)
}

fn has_recovered(history: &History, findings: &mut Findings, burst: Duration) {
    let scenario = history.scenario;
    // Last deliveries that outlast the trouble prolong its backlog.
    let since = history.handler_trouble.ended.unwrap_or(burst);
    let has_last = |input| history.has_last_delivery(input, since..burst + BURST_TIME);
    let limit = if scenario.api.is_share() && scenario.broker == Broker::Quota {
        Some(Limit::ShareQuota)
    } else {
        let are_polls_slow = scenario.api == Api::ShareSink
            || scenario.api == Api::ShareRun && scenario.link != Link::Zone;
        (are_polls_slow && Input::ALL.into_iter().any(has_last))
            .then_some(Limit::ShareLastDeliveries)
    };
    if let Some(twin) = history.twin.as_deref().map(burst_time)
        && burst_time(history).saturating_sub(jitter(scenario)) / 10 > twin / 9
    {
        // The records of the burst may be ordered after the one that is sought.
        let is_held =
            (0..history.processes.len()).any(|id| is_searching(history, id, burst + twin));
        findings.add(
            Breach::SlowAfterTrouble,
            limit.or(is_held.then_some(Limit::SinkSearch)),
            format_args!(
                "the burst at {burst:?} takes {:?}, and {twin:?} in the twin",
                burst_time(history)
            ),
        );
    }
    for input in Input::ALL
        .into_iter()
        .filter(|input| history.scenario.has_traffic(*input))
    {
        let is_recent = |at| (burst..=burst + BURST_TIME).contains(&at);
        let finished = (history.records_of(input))
            .filter(|record| record.finish.is_some_and(|(at, _)| is_recent(at)))
            .count();
        if 10 * finished < 9 * BURST {
            findings.add(
                Breach::SlowAfterTrouble,
                limit,
                format_args!(
                    "{input:?} finishes {finished} records after a burst of {BURST} at {burst:?}"
                ),
            );
        }
    }
    // The retry after the last backoff takes its own time.
    for sample in history.samples_in(burst + scenario.call_time(false)..history.settled) {
        // A member that is working off the trouble's backlog is right to say so.
        let is_catching_up = history
            .records
            .iter()
            .any(|record| record.committed < Some(burst) && record.is_open_at(sample.at));
        // Bad records and their letters can outlast the trouble.
        let recently = sample.at - MAX_BACKOFF - SECOND..sample.at + SECOND;
        let is_justified = |problem: &&Problem| match problem.kind {
            ProblemKind::CatchingUp => is_catching_up,
            ProblemKind::RecordsGivenUp => {
                (history.finished_in(recently.clone())).any(|how| how != Finish::Handled)
            }
            ProblemKind::FailingCalls => (history.calls.iter()).any(|call| {
                !call.failed.is_empty()
                    && call
                        .ended
                        .is_some_and(|at| (at..at + 2 * SECOND).contains(&sample.at))
            }),
            _ => false,
        };
        for view in sample
            .views
            .iter()
            .filter(|view| view.snapshot.health.status != HealthStatus::Healthy)
        {
            let health = &view.snapshot.health;
            for problem in health
                .problems
                .iter()
                .filter(|problem| !is_justified(problem))
                .filter(|problem| {
                    !is_of_actor_restart(history, sample, view, Cause::Problem(problem.kind))
                })
            {
                let limit = match problem.kind {
                    ProblemKind::CommitMetadataFull => Some(Limit::MetadataFull),
                    ProblemKind::PartitionsStalled
                        if is_searching(history, view.process, sample.at) =>
                    {
                        Some(Limit::SinkSearch)
                    }
                    // Each write then has one record of a partition, so the partitions queue for
                    // many.
                    ProblemKind::PartitionsStalled
                        if scenario.api.is_sink()
                            && (scenario.metadata, scenario.cluster)
                                == (Metadata::Wait, Cluster::ShortMetadata) =>
                    {
                        Some(Limit::MetadataWait)
                    }
                    _ => health
                        .problems
                        .iter()
                        .any(|problem| problem.kind == ProblemKind::ShareFetchThrottled)
                        .then_some(Limit::ShareQuota),
                };
                findings.add(
                    Breach::UnhealthyAfterTrouble,
                    limit,
                    format_args!("process {} at {:?}: {health}", view.process, sample.at),
                );
            }
        }
    }
}

/// A record that is still bad after an outage can be distinguished from it only then, and a sink
/// needs several writes to find it.
fn is_searching(history: &History, process: ProcessId, now: Duration) -> bool {
    let scenario = history.scenario;
    let is_still_bad = |record: &Record| {
        let mut later = history
            .calls
            .iter()
            .filter(|call| Some(call.started) > history.handler_trouble.ended);
        record.is_bad
            && (scenario.handler != Handler::Unmarked
                || later.any(|call| call.failed.contains(&record.id)))
    };
    let is_sought = |record: &Record| {
        let is_found =
            |call: &Call| call.records == [record.id] && call.ended.is_some_and(|at| at <= now);
        let mut own = (history.calls.iter())
            .filter(|call| call.process == process && call.records.contains(&record.id));
        // After a lost lock, two members of a share group hold the record, and each must find it.
        let is_held = scenario.api.is_share()
            && own.clone().any(|call| call.started <= now)
            && own.clone().any(|call| call.ended > Some(now))
            && !own.any(is_found);
        // A new owner does not know what the previous one has found.
        let latest = (history.calls.iter())
            .rfind(|call| call.started <= now && call.records.contains(&record.id));
        let is_owners = |call: &&Call| latest.is_some_and(|latest| latest.process == call.process);
        is_held || record.is_open_at(now) && !history.calls.iter().filter(is_owners).any(is_found)
    };
    scenario.api.is_sink()
        && (scenario.handler.is_full_outage() || scenario.handler == Handler::Unmarked)
        && (history.records.iter()).any(|record| is_still_bad(record) && is_sought(record))
}

fn standbys_stay_ready(history: &History, findings: &mut Findings) {
    for id in 0..history.processes.len() {
        let views = history
            .samples
            .iter()
            .filter_map(|sample| Some((sample.at, &sample.view(id)?.snapshot)));
        let mut as_standby = views.take_while(|(_, snapshot)| snapshot.partitions.is_empty());
        if as_standby.any(|(_, snapshot)| snapshot.health.is_ready())
            && let Some((at, snapshot)) = as_standby.find(|(_, snapshot)| {
                snapshot
                    .health
                    .problems
                    .iter()
                    .any(|problem| problem.kind == ProblemKind::CatchingUp)
            })
        {
            findings.add(
                Breach::StandbyNotReady,
                None,
                format_args!(
                    "the standby {id} was ready, and at {at:?} is {}",
                    snapshot.health
                ),
            );
        }
    }
}
