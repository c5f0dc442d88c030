//! The diagnosis of a share consumer. Its responses carry no log offsets, so positions and lag are
//! unknown.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_types::{NodeId, TopicPartition};
use share_actor::{PartitionReport, SessionReport, ShareError, ShareReport};

use super::HealthStatus::{Degraded, NotReady};
use super::partition::Diagnosis;
use super::reports::{GRACE, Reports};
use super::{
    BrokerSnapshot, FetchSessionSnapshot, GroupSnapshot, PartitionSnapshot, PartitionStatus,
    Problem, ProblemKind,
};

pub(super) fn problems(reports: &Reports) -> Vec<Problem> {
    let Some(share) = &reports.share else {
        return Vec::new();
    };
    let membership = match lasting(&share.failure) {
        Some(error) => Some(Problem::new(ProblemKind::GroupUnavailable, NotReady, error)),
        None if share.member.is_none() => Some(Problem::new(
            ProblemKind::Joining,
            NotReady,
            format!("joining share group {}", share.group_id),
        )),
        None => None,
    };
    let severity = if share.partitions.is_empty() {
        NotReady
    } else {
        Degraded
    };
    let missing = reports.metadata.cluster.missing.iter();
    let missing = missing.map(|(topic, code)| {
        Problem::new(
            ProblemKind::TopicUnavailable,
            severity,
            format!("topic {topic}: Metadata returned {code}"),
        )
    });
    let throttled = share.sessions.iter().filter_map(|(node, session)| {
        let message = format!(
            "broker {} throttled a ShareFetch, which spends delivery attempts and can drop records; fetching at most {} bytes/s \
             from it; raise or remove this client's quota",
            node.0, session.rate_limit?
        );
        Some(Problem::new(ProblemKind::ShareFetchThrottled, Degraded, message))
    });
    let unstable = share.sessions.iter().filter_map(|(node, session)| {
        // A failure that lasts is reported with the partitions that it stalls.
        if lasting(&session.failure).is_some() {
            return None;
        }
        let (error, lasted) = session.recurring_failure.as_ref()?;
        let message = format!(
            "the share session with broker {} has failed repeatedly for {} s, which spends delivery attempts and delays \
             other records; last error: {error}",
            node.0,
            lasted.as_secs()
        );
        Some(Problem::new(ProblemKind::ShareSessionsFailing, Degraded, message))
    });
    membership
        .into_iter()
        .chain(missing)
        .chain(throttled)
        .chain(unstable)
        .collect()
}

pub(super) fn is_fetching(reports: &Reports) -> bool {
    reports
        .share
        .iter()
        .flat_map(|share| share.sessions.values())
        .any(|session| session.epoch > 0)
}

pub(super) fn group(share: &ShareReport) -> GroupSnapshot {
    let (member_id, generation) = share
        .member
        .as_ref()
        .map(|(id, epoch)| (id.to_string(), *epoch))
        .unzip();
    GroupSnapshot {
        id: share.group_id.to_string(),
        member_id,
        generation,
        coordinator: share.coordinator,
        is_rebalancing: false,
        rebalances: Vec::new(),
    }
}

pub(super) fn with_session(broker: BrokerSnapshot, reports: &Reports) -> BrokerSnapshot {
    let Some(session) = session(reports, NodeId(broker.id)) else {
        return broker;
    };
    let SessionReport {
        epoch, partitions, ..
    } = *session;
    BrokerSnapshot {
        connections: session.is_connected.into(),
        session: (epoch > 0).then_some(FetchSessionSnapshot {
            id: 0,
            epoch,
            partitions,
        }),
        throttle: session.throttle,
        error: lasting(&session.failure).map(ToString::to_string),
        ..broker
    }
}

pub(super) fn partitions(reports: &Reports) -> impl Iterator<Item = PartitionSnapshot> {
    let assigned = reports.share.iter().flat_map(|share| &share.partitions);
    assigned.map(|partition| {
        let diagnosis = diagnose(reports, partition);
        snapshot(reports, &partition.name, partition.leader, diagnosis)
    })
}

/// The partitions that the group has revoked, but in which a record of this member is stuck. A lock
/// outlasts the assignment, so such a record still holds its slot and delays its partition.
pub(super) fn stuck_revoked_partitions(reports: &Reports) -> Vec<PartitionSnapshot> {
    let Some(share) = &reports.share else {
        return Vec::new();
    };
    let assigned = BTreeSet::from_iter(share.partitions.iter().map(|partition| &partition.name));
    let mut partitions = Vec::new();
    for (name, record) in &reports.handlers.unfinished {
        if record.is_stuck
            && !assigned.contains(name)
            && let Some(diagnosis) = record.halt()
        {
            partitions.push(snapshot(reports, name, None, diagnosis));
        }
    }
    partitions
}

fn snapshot(
    reports: &Reports,
    name: &TopicPartition,
    leader: Option<NodeId>,
    (status, detail): Diagnosis,
) -> PartitionSnapshot {
    let unfinished = reports.handlers.unfinished.get(name);
    PartitionSnapshot {
        topic: name.topic().to_owned(),
        partition: name.partition(),
        status,
        detail,
        broker: leader.map(|node| node.0),
        oldest_unfinished: unfinished.map(|record| record.offset),
        committed: None,
        position: None,
        fetch_position: None,
        log_start_offset: None,
        last_stable_offset: None,
        high_watermark: None,
        lag: None,
        committed_lag: None,
        lag_seconds: None,
        buffered_records: 0,
        buffered_bytes: 0,
    }
}

fn diagnose(reports: &Reports, partition: &PartitionReport) -> Diagnosis {
    let unfinished = reports.handlers.unfinished.get(&partition.name);
    match unfinished.and_then(|record| record.halt()) {
        // A member can read neither the group's setting nor the partition's end, so it cannot know
        // whether the broker is withholding records yet.
        Some((status @ PartitionStatus::HandlerStuck, Some(detail))) => {
            return status.because(format_args!(
                "{detail}; until it finishes, the broker delivers at most \
                 share.partition.max.record.locks offsets from there on"
            ));
        }
        Some(halt) => return halt,
        None => {}
    }
    let session = partition.leader.and_then(|node| session(reports, node));
    if let Some(error) = session.and_then(|session| lasting(&session.failure)) {
        return PartitionStatus::BrokerUnavailable.because(error);
    }
    match lasting(&partition.failure) {
        Some(ShareError::Partition { error, .. }) => {
            return PartitionStatus::of_code(*error).because(error);
        }
        Some(error) => return PartitionStatus::Failing.because(error),
        None => {}
    }
    let is_held_back = unfinished.is_some_and(|record| record.is_partition_full);
    let status = match session.filter(|session| session.epoch > 0) {
        _ if reports.poll_idle >= GRACE => PartitionStatus::NotPolling,
        _ if reports.handlers.is_saturated || is_held_back => PartitionStatus::HandlersBusy,
        None => PartitionStatus::Starting,
        Some(session) if !session.throttle.is_zero() => PartitionStatus::Throttled,
        Some(session) if session.has_records || partition.has_locks => PartitionStatus::Consuming,
        Some(_) => PartitionStatus::CaughtUp,
    };
    (status, None)
}

pub(super) fn can_fetch(reports: &Reports, partition: &PartitionReport) -> bool {
    let session = partition.leader.and_then(|node| session(reports, node));
    partition.failure.is_none() && session.is_some_and(|session| session.epoch > 0)
}

fn session(reports: &Reports, node: NodeId) -> Option<&SessionReport> {
    reports.share.as_ref()?.sessions.get(&node)
}

fn lasting(failure: &Option<(ShareError, Duration)>) -> Option<&ShareError> {
    let (error, lasted) = failure.as_ref()?;
    (*lasted >= GRACE || !error.is_retriable()).then_some(error)
}
