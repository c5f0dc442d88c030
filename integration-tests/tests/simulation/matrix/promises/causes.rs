//! Promise 8, second half: the health names no cause that is not true. Each trouble lists the
//! problems that it can cause.

use std::time::Duration;

use consumer_app::health::{PartitionStatus, ProblemKind};

use super::{Breach, Findings, STALL};
use crate::matrix::axes::{Broker, Cluster, Damage, Group, Handler, Identity, Member, Topic};
use crate::matrix::history::{Finish, History, Sample, Trouble, View};
use crate::matrix::world::{DRAIN_TIMEOUT, SECOND};

/// A problem in the health. A stalled partition counts with its status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Problem(ProblemKind),
    Partition(PartitionStatus),
}

pub(super) fn check(history: &History, findings: &mut Findings) {
    for (name, run) in [("run", Some(history)), ("twin", history.twin.as_deref())] {
        let Some(run) = run else { continue };
        for sample in &run.samples {
            for view in &sample.views {
                if let Some(cause) = named(view).find(|cause| {
                    !is_true(run, sample, *cause)
                        && !quotes_true_error(run, sample, view, *cause)
                        && !is_of_actor_restart(run, sample, view, *cause)
                }) {
                    findings.add(
                        Breach::FalseCause,
                        None,
                        format_args!(
                            "{cause:?} in the {name} at {:?}: {}",
                            sample.at, view.snapshot.health
                        ),
                    );
                }
            }
        }
    }
}

pub(super) fn named(view: &View) -> impl Iterator<Item = Cause> {
    view.snapshot
        .health
        .problems
        .iter()
        .flat_map(|problem| match problem.kind {
            ProblemKind::PartitionsStalled => {
                let statuses = view.snapshot.partitions.iter().map(|found| found.status);
                statuses
                    .filter(|status| status.is_stalled())
                    .map(Cause::Partition)
                    .collect()
            }
            kind => vec![Cause::Problem(kind)],
        })
}

pub(super) fn is_recent(trouble: Trouble, now: Duration) -> bool {
    trouble.began.is_some_and(|at| at <= now) && trouble.ended.is_none_or(|at| now <= at + STALL)
}

fn has_given_up(history: &History, now: Duration) -> bool {
    history
        .finished_in(now.saturating_sub(STALL)..now + 2 * SECOND)
        .any(|how| how != Finish::Handled)
}

fn is_true(history: &History, sample: &Sample, cause: Cause) -> bool {
    use ProblemKind as Kind;
    let (scenario, now) = (history.scenario, sample.at);
    let has_waited = |time| {
        history.records.iter().any(|record| {
            history.is_subscribed(record.input)
                && record.written + time <= now
                && record.committed.is_some()
                && sample.of(record.input).committed <= Some(record.offset)
        })
    };
    let is_observed = match cause {
        // These describe the member's life, and blame nothing.
        Cause::Problem(
            Kind::Starting
            | Kind::NothingAssigned
            | Kind::Connecting
            | Kind::Joining
            | Kind::CatchingUp
            | Kind::Stopping
            | Kind::Closed,
        ) => true,
        // A process that is stopping accepts no resume.
        Cause::Problem(Kind::Paused) => history
            .pauses
            .iter()
            .any(|pause| pause.during.start <= now && now <= pause.during.end + DRAIN_TIMEOUT),
        Cause::Problem(Kind::WaitingForEnd) => scenario.life.is_job(),
        Cause::Problem(Kind::Rebalancing) => {
            // The member takes its partitions over just after the group has become stable.
            (history
                .samples_in(now.saturating_sub(2 * SECOND)..now + SECOND / 2)
                .iter())
            .any(|sample| !sample.is_group_stable)
        }
        // SyncGroup times out while the group waits for a static leader that has stopped.
        Cause::Problem(Kind::GroupUnavailable) => {
            !sample.is_group_stable
                && scenario.identity == Identity::Static
                && scenario.group != Group::Kip848
        }
        Cause::Problem(Kind::RecordsGivenUp) => {
            history.records.iter().any(|record| record.failures > 0) || has_given_up(history, now)
        }
        Cause::Problem(Kind::CommitMetadataFull) => has_waited(Duration::ZERO),
        Cause::Problem(Kind::PartitionMemoryFull | Kind::MemoryHeld) => {
            history.totals.produced_bytes > scenario.budget() / 16 && has_waited(Duration::ZERO)
        }
        Cause::Problem(Kind::ShareFetchThrottled) => scenario.broker == Broker::Quota,
        Cause::Problem(Kind::TransactionsAborting | Kind::TransactionsStalled) => history
            .records
            .iter()
            .any(|record| scenario.cannot_commit(record.outputs)),
        // After a lost response, the member does not know that its commit has succeeded.
        Cause::Partition(PartitionStatus::HandlerStuck) => {
            has_waited(STALL) || history.requests_lost_in(now.saturating_sub(STALL)..now) > 0
        }
        _ => false,
    };
    is_observed
        || is_recent(history.handler_trouble, now) && is_of_handler(scenario.handler, cause)
        || is_recent(history.topic_trouble, now) && is_of_topic(scenario.topic, cause)
        || is_recent(history.broker_trouble, now) && is_of_broker(scenario.broker, cause)
        || is_recent(history.broker_trouble, now)
            && scenario.damage == Damage::Reads
            && is_of_reads(cause)
        || is_recent(history.member_trouble, now) && is_of_member(scenario.member, cause)
}

/// Some causes are true of a trouble only if the health gives that trouble's own error.
fn quotes_true_error(history: &History, sample: &Sample, view: &View, cause: Cause) -> bool {
    let (scenario, text) = (history.scenario, view.snapshot.health.to_string());
    match cause {
        Cause::Problem(ProblemKind::TransactionsStalled) => {
            // The first closes do not show yet that the size is the cause.
            let causes = ["closed the connection", "set max.request.size"];
            scenario.cluster == Cluster::RequestLimit && causes.iter().any(|it| text.contains(it))
        }
        Cause::Partition(PartitionStatus::Failing) => {
            scenario.topic == Topic::InputLeaderless
                && is_recent(history.topic_trouble, sample.at)
                && (text.contains("NOT_LEADER_OR_FOLLOWER") || text.contains("FENCED_LEADER_EPOCH"))
        }
        // A listing of all topics omits one that is denied.
        Cause::Partition(PartitionStatus::UnknownPartition) => {
            scenario.topic == Topic::InputDenied
                && scenario.subscription.has_pattern()
                && is_recent(history.topic_trouble, sample.at)
        }
        _ => false,
    }
}

/// A restart fails several calls at once, which opens the process's breaker until a probe has
/// succeeded.
pub(super) fn is_of_actor_restart(
    history: &History,
    sample: &Sample,
    view: &View,
    cause: Cause,
) -> bool {
    let mut restarts = history.processes[view.process].actor_restarts.iter();
    matches!(cause, Cause::Problem(ProblemKind::BreakerOpen))
        && history.scenario.controls.has_breaker()
        && restarts.any(|at| (*at..*at + 2 * SECOND).contains(&sample.at))
}

fn is_of_handler(handler: Handler, cause: Cause) -> bool {
    let Cause::Problem(kind) = cause else {
        return false;
    };
    let is_outage = handler.is_full_outage()
        || matches!(
            handler,
            Handler::SomeKeysDown | Handler::TwoDependencies | Handler::Quota | Handler::FifthDown
        );
    match kind {
        ProblemKind::HandlerOutage => is_outage,
        ProblemKind::BreakerOpen => is_outage || handler == Handler::PoisonRun,
        ProblemKind::ConcurrencyAtMinimum => {
            is_outage || handler.has_long_calls() || handler == Handler::CacheHits
        }
        ProblemKind::FailingCalls => handler != Handler::CacheHits,
        ProblemKind::NotPolling => handler.has_long_calls(),
        _ => false,
    }
}

fn is_of_topic(topic: Topic, cause: Cause) -> bool {
    use ProblemKind as Kind;
    match cause {
        Cause::Partition(PartitionStatus::NoLeader) => topic == Topic::InputLeaderless,
        Cause::Partition(PartitionStatus::UnknownPartition) => {
            matches!(topic, Topic::InputMissing | Topic::Recreated)
        }
        Cause::Partition(PartitionStatus::Unauthorized)
        | Cause::Problem(Kind::GroupUnavailable | Kind::GroupFailed) => topic == Topic::InputDenied,
        Cause::Problem(Kind::TopicUnavailable | Kind::CommitsFailing) => topic.hides_input(),
        Cause::Problem(
            Kind::WritesFailing | Kind::TransactionsAborting | Kind::TransactionsStalled,
        ) => topic.blocks_outputs() || topic.blocks_letters() || topic == Topic::RejectedOutputs,
        _ => false,
    }
}

pub(super) fn is_of_broker(broker: Broker, cause: Cause) -> bool {
    use ProblemKind as Kind;
    let fails_any = broker.loses_requests() || broker == Broker::AmbiguousCodes;
    match cause {
        Cause::Partition(PartitionStatus::BrokerUnavailable)
        | Cause::Problem(Kind::ShareSessionsFailing) => {
            fails_any || broker.is_of_one_node() || broker == Broker::LowBandwidth
        }
        Cause::Partition(PartitionStatus::NoLeader) => broker == Broker::Failovers,
        Cause::Partition(PartitionStatus::Failing)
        | Cause::Problem(Kind::Unreachable | Kind::GroupFailed) => fails_any,
        Cause::Problem(
            Kind::GroupUnavailable | Kind::CommitsFailing | Kind::Joining | Kind::Rebalancing,
        ) => fails_any || matches!(broker, Broker::SlowAssignment | Broker::LoadingOffsets),
        Cause::Problem(
            Kind::WritesFailing | Kind::TransactionsAborting | Kind::TransactionsStalled,
        ) => {
            fails_any
                || matches!(
                    broker,
                    Broker::Quota | Broker::LowBandwidth | Broker::SlowAssignment
                )
        }
        _ => false,
    }
}

const fn is_of_reads(cause: Cause) -> bool {
    use PartitionStatus::{NoLeader, Unauthorized, UnknownPartition};
    matches!(
        cause,
        Cause::Partition(NoLeader | UnknownPartition | Unauthorized)
    )
}

pub(super) fn is_of_member(member: Member, cause: Cause) -> bool {
    use ProblemKind as Kind;
    match cause {
        // A process that has been frozen finds its requests timed out.
        Cause::Partition(PartitionStatus::BrokerUnavailable)
        | Cause::Problem(Kind::Unreachable) => member == Member::Freeze,
        Cause::Problem(
            Kind::GroupUnavailable
            | Kind::CommitsFailing
            | Kind::Joining
            | Kind::Rebalancing
            | Kind::TransactionsAborting
            | Kind::TransactionsStalled,
        ) => !member.is_graceful(),
        _ => false,
    }
}
