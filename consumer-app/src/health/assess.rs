//! The rules that turn reports into problems. No clock, no I/O.
//!
//! A problem's severity decides liveness and readiness.

use std::time::Duration;

use coordinator_actor::{GroupReport, RebalanceWait};

use super::HealthStatus::{Degraded, Down, NotReady};
use super::reports::{Reports, lasting};
use super::{Health, MemorySnapshot, PartitionSnapshot, PartitionStatus, Problem, ProblemKind};
use crate::backlog::open_transaction;
use crate::reports::STALL;
use crate::status::Mode;
use crate::{Error, TopicPartition};

/// A handover, and a few commit intervals of another member, take less.
const LASTING_JOB_WAIT: Duration = Duration::from_secs(20);

pub(super) fn assess(
    reports: &Reports,
    partitions: &[PartitionSnapshot],
    memory: &MemorySnapshot,
    max_poll_interval: Duration,
) -> Health {
    let mut problems = Vec::from_iter(application(reports, max_poll_interval));
    if reports.mode != Mode::Idle {
        problems.extend(cluster(reports));
        problems.extend(group(reports));
        problems.extend(super::share::problems(reports));
        problems.extend(super::processor::problems(reports));
        let revoked = super::share::stuck_revoked_partitions(reports);
        let watched = Vec::from_iter(partitions.iter().chain(&revoked));
        problems.extend(stalls(reports, &watched));
        problems.extend(open_transactions(reports));
        problems.extend(super::bounds::problems(&reports.handlers));
        problems.extend(reports.catching_up.clone());
        problems.extend(job(reports));
        problems.extend(held_memory(memory));
    }
    Health::new(problems)
}

fn application(reports: &Reports, max_poll_interval: Duration) -> Option<Problem> {
    if reports.handlers.is_stopping {
        Some(Problem::new(
            ProblemKind::Stopping,
            NotReady,
            "the processor is shutting down",
        ))
    } else if reports.mode == Mode::Idle {
        Some(Problem::new(
            ProblemKind::NothingAssigned,
            NotReady,
            Error::NothingAssigned,
        ))
    } else if reports.poll_idle > max_poll_interval {
        let seconds = reports.poll_idle.as_secs();
        let message = format!("no poll for {seconds} s, which exceeds max.poll.interval.ms");
        Some(Problem::new(ProblemKind::NotPolling, Down, message))
    } else {
        None
    }
}

fn cluster(reports: &Reports) -> Option<Problem> {
    if let Some(cause) = lasting(&reports.metadata.outage) {
        let is_fetching = reports.lanes.values().any(|lane| lane.is_fetching)
            || super::share::is_fetching(reports);
        let severity = if is_fetching { Degraded } else { NotReady };
        let message = format!("Metadata requests are failing: {cause}");
        return Some(Problem::new(ProblemKind::Unreachable, severity, message));
    }
    // A member whose pattern the broker resolves needs no metadata until it is assigned a topic.
    let is_waiting =
        reports.metadata.cluster.brokers.is_empty() && !reports.buffer.partitions.is_empty();
    is_waiting.then(|| {
        Problem::new(
            ProblemKind::Connecting,
            NotReady,
            "no broker has responded yet",
        )
    })
}

fn group(reports: &Reports) -> Vec<Problem> {
    let Some(group) = &reports.group else {
        return Vec::new();
    };
    let is_subscribed = reports.mode == Mode::Subscribed;
    if is_subscribed && let Some(error) = &group.fatal {
        return vec![Problem::new(ProblemKind::GroupFailed, Down, error)];
    }
    let id = &group.member.group_id;
    let mut problems = Vec::new();
    if let Some(cause) = lasting(&group.failure) {
        let message = format!("group {id}: coordinator requests are failing: {cause}");
        problems.push(Problem::new(
            ProblemKind::GroupUnavailable,
            NotReady,
            message,
        ));
    } else if is_subscribed && group.member.generation_id < 0 {
        problems.push(Problem::new(
            ProblemKind::Joining,
            NotReady,
            format!("joining group {id}"),
        ));
    } else {
        problems.extend(rebalance(reports, group));
    }
    if let Some(cause) = lasting(&group.commit_failure) {
        let message = format!("group {id}: commits are failing: {cause}");
        problems.push(Problem::new(ProblemKind::CommitsFailing, Degraded, message));
    }
    let severity = if reports.buffer.partitions.is_empty() {
        NotReady
    } else {
        Degraded
    };
    // A member whose pattern the broker resolves never learns the name of a denied topic (KIP-848).
    let unresolved = reports.metadata.unresolved_topic.iter();
    let missing = group.missing_topics.iter();
    problems.extend(missing.chain(unresolved).map(|(topic, code)| {
        let message = format!("topic {topic}: Metadata returned {code}");
        Problem::new(ProblemKind::TopicUnavailable, severity, message)
    }));
    problems
}

/// Reports a rebalance that has stalled. The member stays ready, because a rolling deployment would
/// otherwise take the whole group out of service.
fn rebalance(reports: &Reports, group: &GroupReport) -> Option<Problem> {
    let (wait, lasted) = group.rebalance_wait?;
    if lasted < STALL {
        return None;
    }
    let cause = match wait {
        RebalanceWait::Handover => "this member is still handing over its revoked partitions",
        RebalanceWait::Assignment => {
            "this member is waiting for its assignment; another member may be busy or have crashed"
        }
        RebalanceWait::Takeover if reports.handlers.metrics.is_some() => {
            "the processor is still taking over its new partitions, whose offsets it must look up"
        }
        // An application's listener may take its time to load the state of new partitions.
        _ => return None,
    };
    let id = &group.member.group_id;
    let seconds = lasted.as_secs();
    let message = format!("group {id} has been rebalancing for {seconds} s: {cause}");
    Some(Problem::new(ProblemKind::Rebalancing, Degraded, message))
}

/// One problem per status, however many partitions have it.
fn stalls<'a>(
    reports: &Reports,
    partitions: &'a [&'a PartitionSnapshot],
) -> impl Iterator<Item = Problem> + use<'a> {
    let works = |status: PartitionStatus| !status.is_stalled() && status != PartitionStatus::Paused;
    // A stuck record stops the commits of its partition, but not necessarily the other keys.
    let mut unfinished = reports.handlers.unfinished.iter();
    let with_slots = reports.handlers.with_slots.as_ref();
    let has_slots = |name: &TopicPartition| with_slots.is_none_or(|names| names.contains(name));
    // A stream may only be slow with a large item, which must not fail readiness.
    let may_be_slow =
        |status| reports.has_partition_streams && status == PartitionStatus::HandlerStuck;
    let any_works = partitions
        .iter()
        .filter(|partition| works(partition.status) || may_be_slow(partition.status))
        .any(|partition| has_slots(&TopicPartition::new(&*partition.topic, partition.partition)))
        || unfinished
            .any(|(name, record)| record.is_stuck && record.is_overtaken && has_slots(name));
    let severity = if any_works { Degraded } else { NotReady };
    let stalled = PartitionStatus::ALL
        .iter()
        .filter(|status| status.is_stalled());
    stalled.filter_map(move |status| {
        let mut affected = partitions
            .iter()
            .filter(|partition| partition.status == *status);
        let first = affected.next()?;
        let name = format!("{}-{}", first.topic, first.partition);
        let detail = first.detail.as_deref().unwrap_or_default();
        let message = match affected.count() {
            0 => format!("{name} is stalled: {detail}"),
            more => format!("{name} and {more} more are stalled: {detail}"),
        };
        Some(Problem::new(
            ProblemKind::PartitionsStalled,
            severity,
            message,
        ))
    })
}

/// It never fails readiness, because no other member could read the partition either.
fn open_transactions(reports: &Reports) -> Option<Problem> {
    let mut waiting = reports.buffer.partitions.iter().filter_map(|(state, _)| {
        let since = state.transaction_open_since()?;
        let waited = reports.now.saturating_duration_since(since);
        if waited < STALL || state.is_paused() {
            return None;
        }
        Some((
            open_transaction(state, reports.read_limit)?,
            waited.as_secs(),
        ))
    });
    let (cause, seconds) = waiting.next()?;
    let others = match waiting.count() {
        0 => String::new(),
        more => format!(", and {more} more partitions wait too"),
    };
    let message = format!(
        "{cause} that has held its later records back for {seconds} s{others}; check that transaction's producer"
    );
    Some(Problem::new(
        ProblemKind::OpenTransaction,
        Degraded,
        message,
    ))
}

fn job(reports: &Reports) -> Option<Problem> {
    let (reason, since) = reports.job_wait.as_ref()?;
    (reports.now.saturating_duration_since(*since) >= LASTING_JOB_WAIT).then(|| {
        let message = format!("the job cannot end yet: {reason}");
        Problem::new(ProblemKind::WaitingForEnd, Degraded, message)
    })
}

fn held_memory(memory: &MemorySnapshot) -> Option<Problem> {
    let MemorySnapshot { held, limit, .. } = *memory;
    (held >= limit).then(|| {
        let message = format!("the application holds {held} bytes of records, and buffer.memory is {limit}; drop or copy them");
        Problem::new(ProblemKind::MemoryHeld, Degraded, message)
    })
}
