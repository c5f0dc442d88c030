//! Why a partition is or is not advancing.

use processor_machine::Intent;
use std::fmt;
use std::time::Duration;

use buffer_actor::machine::{FetchReport, Reason};
use buffer_actor::{PartitionError, PartitionState, ReadLimit};
use kafka_types::ErrorCode;
use kafka_wire::WireError;
use serde::{Serialize, Serializer};

use super::reports::{GRACE, Reports, lasting};
use crate::reports::{STALL, Unfinished};

/// A partition whose latest failed fetch is older is no longer being retried, or its broker is
/// reported as silent.
const RECENT: Duration = Duration::from_secs(10);

/// An assigned partition. The log's offsets are those of the last Fetch response. While the
/// partition is paused or waits for memory, its end is looked up every `lag.refresh.interval.ms`.
/// Unknown values are `None`.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct PartitionSnapshot {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// Why it is or is not advancing.
    pub status: PartitionStatus,
    /// The error or offset behind the status, for people to read.
    pub detail: Option<String>,
    /// The broker that it is fetched from: the leader, or a follower (KIP-392).
    pub broker: Option<i32>,
    /// The last offset that this consumer committed since the partition was assigned.
    pub committed: Option<i64>,
    /// The lowest offset that a [processor](crate::processor) has received and not finished. In a
    /// share group, a stuck record takes precedence.
    pub oldest_unfinished: Option<i64>,
    /// The next offset to deliver.
    pub position: Option<i64>,
    /// The next offset to fetch.
    pub fetch_position: Option<i64>,
    /// The first offset of the log.
    pub log_start_offset: Option<i64>,
    /// The offset up to which `read_committed` can read.
    pub last_stable_offset: Option<i64>,
    /// The end of the log.
    pub high_watermark: Option<i64>,
    /// Offsets from the position to the high watermark.
    pub lag: Option<i64>,
    /// Offsets from the group's committed offset, also an earlier owner's, to that end: what the
    /// group's lag monitors show. It includes the records that are being processed, and those after
    /// a stuck one. Until the group has an offset, and after a seek back, it counts from the first
    /// uncommitted record. `None` without a group.
    pub committed_lag: Option<i64>,
    /// The age in seconds of the next unprocessed record, by its timestamp; 0 when there is none.
    ///
    /// In a processor, that is the lowest unfinished record. In a poll loop, the records of one
    /// poll all count as being as old as the first. If the record is not fetched yet, or has a
    /// missing or future timestamp, its age counts from the first snapshot or scrape that found it
    /// waiting.
    pub lag_seconds: Option<f64>,
    /// Bytes that are prefetched.
    pub buffered_bytes: u64,
    /// Offsets that are prefetched. Like the lag, they include markers, aborted records and gaps.
    pub buffered_records: u64,
}

/// Why a partition is or is not advancing. It is displayed and serialised in snake case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum PartitionStatus {
    /// Records are being fetched, delivered or handled.
    Consuming,
    /// The position is at the end of the log.
    CaughtUp,
    /// The leader, the position or the first Fetch response is awaited.
    Starting,
    /// The application has paused it.
    Paused,
    /// The broker enforces a quota.
    Throttled,
    /// `buffer.memory` has no room for the next response.
    BudgetFull,
    /// The application has not polled for 5 s, and there may be records to deliver.
    NotPolling,
    /// With `read_committed`: the position is at the first offset of an open transaction.
    OpenTransaction,
    /// The partition waits for handlers that are busy with other records.
    HandlersBusy,
    /// The record at [`oldest_unfinished`](PartitionSnapshot::oldest_unfinished) has blocked
    /// commits for 30 s, or the partition's [stream](crate::PartitionStream) has made no progress
    /// for as long.
    HandlerStuck,
    /// Metadata names no leader.
    NoLeader,
    /// The topic or the partition does not exist.
    UnknownPartition,
    /// The client lacks an ACL for the topic.
    Unauthorized,
    /// Requests to its broker keep failing.
    BrokerUnavailable,
    /// Any other error, such as a corrupt batch or an offset out of range.
    Failing,
    /// The next record waits for the processor's [delay](crate::processor::Processor::delay).
    Delayed,
}

impl PartitionStatus {
    /// All statuses.
    pub const ALL: &[Self] = &[
        Self::Consuming,
        Self::CaughtUp,
        Self::Starting,
        Self::Paused,
        Self::Throttled,
        Self::BudgetFull,
        Self::NotPolling,
        Self::OpenTransaction,
        Self::HandlersBusy,
        Self::HandlerStuck,
        Self::NoLeader,
        Self::UnknownPartition,
        Self::Unauthorized,
        Self::BrokerUnavailable,
        Self::Failing,
        Self::Delayed,
    ];

    /// Whether a fault stops the partition, as opposed to flow control or a lack of records.
    pub const fn is_stalled(self) -> bool {
        matches!(
            self,
            Self::HandlerStuck
                | Self::NoLeader
                | Self::UnknownPartition
                | Self::Unauthorized
                | Self::BrokerUnavailable
                | Self::Failing
        )
    }

    pub(super) const fn of_code(code: ErrorCode) -> Self {
        match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => Self::Unauthorized,
            ErrorCode::LEADER_NOT_AVAILABLE => Self::NoLeader,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => {
                Self::UnknownPartition
            }
            _ => Self::Failing,
        }
    }

    const fn of_error(error: &PartitionError) -> Self {
        match error {
            PartitionError::TopicAuthorizationFailed { .. } => Self::Unauthorized,
            PartitionError::UnknownPartition { .. } => Self::UnknownPartition,
            PartitionError::LeaderUnavailable { .. } => Self::NoLeader,
            PartitionError::UnexpectedError { error_code, .. }
            | PartitionError::FetchFailed { error_code, .. } => {
                Self::of_code(ErrorCode(*error_code))
            }
            _ => Self::Failing,
        }
    }

    pub(super) fn because(self, detail: impl ToString) -> Diagnosis {
        (self, Some(detail.to_string()))
    }
}

impl fmt::Display for PartitionStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Consuming => "consuming",
            Self::CaughtUp => "caught_up",
            Self::Starting => "starting",
            Self::Paused => "paused",
            Self::Throttled => "throttled",
            Self::BudgetFull => "budget_full",
            Self::NotPolling => "not_polling",
            Self::OpenTransaction => "open_transaction",
            Self::HandlersBusy => "handlers_busy",
            Self::HandlerStuck => "handler_stuck",
            Self::NoLeader => "no_leader",
            Self::UnknownPartition => "unknown_partition",
            Self::Unauthorized => "unauthorized",
            Self::BrokerUnavailable => "broker_unavailable",
            Self::Failing => "failing",
            Self::Delayed => "delayed",
        })
    }
}

impl Serialize for PartitionStatus {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl PartitionSnapshot {
    pub(super) fn new(reports: &Reports, state: &PartitionState, fetch: &FetchReport) -> Self {
        let name = state.name();
        // The offsets are read in ascending order, so that concurrent progress cannot make a lower
        // one overtake a higher one.
        let committed = state.last_committed();
        let backlog_start = state.backlog_start();
        let position = state.offsets().given;
        let known = |offset: i64| (offset >= 0).then_some(offset);
        let log_start_offset = known(state.log_start_offset());
        let last_stable_offset = known(state.last_stable_offset());
        let high_watermark = known(state.high_watermark());
        let lag_of = |offset: Option<i64>| state.lag_from(offset?);
        let unfinished = reports.handlers.unfinished.get(name).copied();
        let (status, detail) = Evidence {
            reports,
            state,
            fetch,
            position,
            unfinished,
        }
        .diagnose();
        let committed_lag = if reports.group.is_some() {
            lag_of(backlog_start)
        } else {
            None
        };
        let buffered_records = match (fetch.position, position) {
            (Some(fetched), Some(next)) if fetched > next => fetched.abs_diff(next),
            _ => 0,
        };
        Self {
            topic: name.topic().to_owned(),
            partition: name.partition(),
            status,
            detail,
            broker: fetch.node.map(|node| node.0),
            committed,
            oldest_unfinished: unfinished.map(|record| record.offset),
            position,
            fetch_position: fetch.position.max(position),
            log_start_offset,
            last_stable_offset,
            high_watermark,
            lag: lag_of(position),
            committed_lag,
            lag_seconds: reports.ages.seconds(state),
            buffered_bytes: fetch.buffered_bytes,
            buffered_records,
        }
    }
}

pub(super) type Diagnosis = (PartitionStatus, Option<String>);

impl Unfinished {
    /// The diagnosis of its partition, if the record is paused or stuck.
    pub(super) fn halt(self) -> Option<Diagnosis> {
        if self.intent == Some(Intent::Pause) {
            return Some(PartitionStatus::Paused.because("its handler is paused"));
        }
        let offset = self.offset;
        let seconds = self.age.as_secs();
        self.is_stuck.then(|| {
            PartitionStatus::HandlerStuck.because(format_args!(
                "offset {offset} is unfinished after {seconds} s"
            ))
        })
    }
}

struct Evidence<'a> {
    reports: &'a Reports,
    state: &'a PartitionState,
    fetch: &'a FetchReport,
    position: Option<i64>,
    unfinished: Option<Unfinished>,
}

impl Evidence<'_> {
    /// A cause precedes its symptoms: a stuck handler pauses the partition, and an application that
    /// does not poll fills the budget.
    fn diagnose(&self) -> Diagnosis {
        self.unfinished
            .and_then(Unfinished::halt)
            .or_else(|| self.stuck_stream())
            .or_else(|| self.held_back())
            .or_else(|| self.fault())
            .or_else(|| self.changing_faults())
            .unwrap_or_else(|| self.flow())
    }

    /// A fault comes first, because it may be what keeps the replacement of a dropped stream from
    /// receiving records.
    fn stuck_stream(&self) -> Option<Diagnosis> {
        let stuck = self.reports.stuck_streams.get(self.state.name());
        // The stream may have advanced since the driver's latest review.
        let stuck = stuck.filter(|stuck| self.state.next_unprocessed() <= Some(stuck.offset))?;
        self.fault()
            .or_else(|| Some(PartitionStatus::HandlerStuck.because(stuck)))
    }

    fn held_back(&self) -> Option<Diagnosis> {
        match self.unfinished {
            Some(record) if record.is_partition_full => Some((PartitionStatus::HandlersBusy, None)),
            // The processor pauses a delayed partition whose memory another one needs.
            _ if self.state.is_paused() => self.delayed().or(Some((PartitionStatus::Paused, None))),
            _ => None,
        }
    }

    fn delayed(&self) -> Option<Diagnosis> {
        let rest = self.reports.handlers.delayed.get(self.state.name())?;
        Some(PartitionStatus::Delayed.because(format_args!(
            "the next record is due in {} s",
            rest.as_secs()
        )))
    }

    fn fault(&self) -> Option<Diagnosis> {
        let metadata = &self.reports.metadata;
        let name = self.state.name();
        if self.fetch.reason == Reason::Blocked {
            return Some(
                PartitionStatus::Failing.because("a batch cannot be decoded; seek past it"),
            );
        }
        // A cached leader may keep serving a partition despite a Metadata error.
        if let Some(&code) = metadata.partition_errors.get(name)
            && (self.fetch.node.is_none() || self.fetch.keeps_failing || self.awaits_lookup())
        {
            return Some(
                PartitionStatus::of_code(code).because(format_args!("Metadata returned {code}")),
            );
        }
        let broker_failure = match self.fetch.node {
            Some(node) => self.reports.broker_failure(node),
            None => lasting(&metadata.outage),
        };
        if let Some(error) = broker_failure {
            return Some(PartitionStatus::BrokerUnavailable.because(error));
        }
        if let Some(error) = &self.fetch.error {
            return Some(PartitionStatus::of_error(error).because(error));
        }
        if let Some(code) = self.retried_fetch_error() {
            return Some(
                PartitionStatus::of_code(code).because(format_args!("Fetch returned {code}")),
            );
        }
        if !self.awaits_lookup() {
            return None;
        }
        let error = metadata.lookup_errors.get(name)?;
        Some(match error {
            WireError::Rejected { code, .. } => PartitionStatus::of_code(*code).because(error),
            _ => PartitionStatus::BrokerUnavailable.because(error),
        })
    }

    /// Diagnoses a series of failures in which no single broker or error lasts long enough to be a
    /// [`fault`](Self::fault).
    fn changing_faults(&self) -> Option<Diagnosis> {
        let failures = self.fetch.failures?;
        let age = |at| self.reports.now.saturating_duration_since(at);
        let is_starved = self.reports.standing_still.contains(self.state.name())
            && self.fetch.position <= self.position
            && !self.is_processing();
        if (age(failures.first) < STALL && !is_starved) || age(failures.latest) > RECENT {
            return None;
        }
        let summary = format!(
            "no Fetch has succeeded for {} s",
            age(failures.first).as_secs()
        );
        Some(match failures.code {
            Some(code) => PartitionStatus::of_code(code)
                .because(format_args!("{summary}; the latest returned {code}")),
            None => PartitionStatus::BrokerUnavailable
                .because(format_args!("{summary}; the latest request failed")),
        })
    }

    fn retried_fetch_error(&self) -> Option<ErrorCode> {
        if !self.fetch.keeps_failing {
            return None;
        }
        let node = self.fetch.node?;
        let errors = self
            .reports
            .lanes_of(node)
            .filter_map(|lane| lane.partition_errors.get(&self.fetch.id));
        errors.max_by_key(|(at, _)| at).map(|(_, code)| *code)
    }

    fn flow(&self) -> Diagnosis {
        let Self {
            reports,
            state,
            fetch,
            ..
        } = self;
        let at_end = state.is_at_limit(reports.read_limit);
        let is_buffered = fetch.position > self.position;
        // Without requests, the known end of the log may be stale.
        let may_have_records =
            at_end == Some(false) || matches!(fetch.reason, Reason::Budget | Reason::Credit);
        if may_have_records && reports.poll_idle >= GRACE {
            return PartitionStatus::NotPolling.because(format_args!(
                "no poll for {} s",
                reports.poll_idle.as_secs()
            ));
        }
        let is_queued = self
            .unfinished
            .is_some_and(|record| record.intent == Some(Intent::Turn) && record.age >= STALL);
        // Records that are due and wait for a slot matter more than the delay of the next record.
        if !is_queued && let Some(delayed) = self.delayed() {
            return delayed;
        }
        if is_queued || (may_have_records && reports.handlers.is_saturated) {
            return (PartitionStatus::HandlersBusy, None);
        }
        if is_buffered {
            return (PartitionStatus::Consuming, None);
        }
        if let Some(rest) = fetch.node.and_then(|node| reports.throttle(node)) {
            return PartitionStatus::Throttled
                .because(format_args!("for another {} ms", rest.as_millis()));
        }
        let stable = state.last_stable_offset();
        let has_open_transaction = reports.read_limit == ReadLimit::LastStableOffset
            && (0..state.high_watermark()).contains(&stable);
        match at_end {
            _ if fetch.reason == Reason::Budget => (PartitionStatus::BudgetFull, None),
            _ if self.awaits_lookup() => (PartitionStatus::Starting, None),
            None => (PartitionStatus::Starting, None),
            Some(true) if has_open_transaction => PartitionStatus::OpenTransaction
                .because(format_args!("a transaction is open at offset {stable}")),
            Some(true) if !self.is_processing() => (PartitionStatus::CaughtUp, None),
            Some(_) => (PartitionStatus::Consuming, None),
        }
    }

    /// Whether a handler or the partition's stream is still working on delivered records.
    fn is_processing(&self) -> bool {
        self.unfinished.is_some()
            || (self.reports.has_partition_streams && self.state.processed_end() < self.position)
    }

    const fn awaits_lookup(&self) -> bool {
        matches!(self.fetch.reason, Reason::NoPosition | Reason::Validation)
    }
}
