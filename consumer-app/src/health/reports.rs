//! Collects the state of the actors, the application and the processor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actix::WeakAddr;
use actor_kit::Inspect;
use buffer_actor::{BufferReport, Lane, ReadLimit};
use coordinator_actor::GroupReport;
use futures_util::future::{OptionFuture, join_all, join4};
use kafka_types::{NodeId, TopicPartition};
use kafka_wire::WireError;
use metadata_actor::MetadataReport;
use session_actor::LaneReport;
use share_actor::ShareReport;

use super::catch_up::Progress;
use super::{History, Problem};
use crate::Result;
use crate::config::ConsumerConfig;
use crate::facade::{Ports, read_limit};
use crate::reports::{HandlerReport, Stuck, TransactionTimes};
use crate::status::Mode;

/// Shorter failures, such as a reconnect or a coordinator move, are normal operation.
pub(super) const GRACE: Duration = Duration::from_secs(5);

/// The state from which a diagnosis is derived.
pub(super) struct Reports {
    pub(super) now: Instant,
    pub(super) mode: Mode,
    pub(super) read_limit: ReadLimit,
    pub(super) ages: super::Ages,
    pub(super) has_partition_streams: bool,
    pub(super) stuck_streams: BTreeMap<TopicPartition, Stuck>,
    /// The time since consumption began.
    pub(super) active: Duration,
    /// The time since the last poll ended, or since consumption began if that is later.
    pub(super) poll_idle: Duration,
    pub(super) buffer: BufferReport,
    pub(super) metadata: MetadataReport,
    pub(super) group: Option<GroupReport>,
    pub(super) share: Option<ShareReport>,
    pub(super) lanes: BTreeMap<(NodeId, Lane), LaneReport>,
    pub(super) handlers: HandlerReport,
    /// Present until a consumer with `ready.when.caught.up` has caught up.
    pub(super) catching_up: Option<Problem>,
    pub(super) job_wait: Option<(String, Instant)>,
    pub(super) transactions: TransactionTimes,
    /// The partitions that have work left, and have not advanced for
    /// [`STALL`](crate::reports::STALL).
    pub(super) standing_still: BTreeSet<TopicPartition>,
}

impl Reports {
    pub(super) async fn collect(
        ports: &Ports,
        config: &ConsumerConfig,
        history: &History,
    ) -> Result<Self> {
        let status = &ports.status;
        if status.is_closed() || status.has_failed() {
            return Err(status.gone());
        }
        ports.shared.commands().done().await;
        let lanes: Vec<_> = ports
            .registry
            .lanes()
            .iter()
            .filter_map(WeakAddr::upgrade)
            .collect();
        let coordinator = ports.coordinator.as_ref();
        let (buffer, metadata, group, lanes) = join4(
            ports.buffer.send(Inspect::default()),
            ports.metadata.send(Inspect::default()),
            OptionFuture::from(coordinator.map(|actor| actor.send(Inspect::default()))),
            join_all(lanes.iter().map(|lane| lane.send(Inspect::default()))),
        )
        .await;
        let share = ports.share_report().await?;
        // A lane may stop at any time.
        let lanes = lanes.into_iter().filter_map(|report| report.ok()?);
        let handlers = ports.registry.handlers();
        let now = actor_kit::now();
        let active = status
            .active_since()
            .map_or(Duration::ZERO, |since| now.saturating_duration_since(since));
        let buffer = buffer.map_err(|_| status.gone())?;
        let read_limit = read_limit(config);
        // This precedes the processor's report, or a record that arrives between the two would
        // count as handled.
        let progress = (config.ready_when_caught_up() && !history.has_caught_up())
            .then(|| Progress::of_all(&buffer, read_limit));
        let mut reports = Self {
            now,
            mode: status.mode(),
            read_limit,
            ages: super::Ages::new(&ports.registry),
            has_partition_streams: ports.streams.is_in_use(),
            stuck_streams: ports.streams.stuck().clone(),
            active,
            poll_idle: ports
                .application
                .idle(now)
                .map_or(active, |idle| idle.min(active)),
            buffer,
            metadata: metadata.map_err(|_| status.gone())?,
            group: group.transpose().map_err(|_| status.gone())?,
            share,
            lanes: lanes.map(|lane| ((lane.node, lane.lane), lane)).collect(),
            handlers: handlers
                .map(|handlers| handlers.report())
                .unwrap_or_default(),
            catching_up: None,
            job_wait: ports.registry.job_wait().clone(),
            transactions: *ports.registry.transactions(),
            standing_still: BTreeSet::new(),
        };
        history.standstills().check(&mut reports);
        reports.catching_up = progress.and_then(|progress| {
            let rest = super::rest::obstacle(ports, config, history, &reports, &progress);
            history.catch_up().check(&reports, &progress, rest)
        });
        Ok(reports)
    }

    pub(super) fn lanes_of(&self, node: NodeId) -> impl Iterator<Item = &LaneReport> {
        Lane::ALL
            .into_iter()
            .filter_map(move |lane| self.lanes.get(&(node, lane)))
    }

    pub(super) fn broker_failure(&self, node: NodeId) -> Option<&WireError> {
        self.lanes_of(node).find_map(|lane| lasting(&lane.failure))
    }

    pub(super) fn throttle(&self, node: NodeId) -> Option<Duration> {
        self.lanes_of(node).filter_map(|lane| lane.throttle).max()
    }
}

/// The cause of a failure that has outlasted the [`GRACE`] period.
pub(super) fn lasting(failure: &Option<(WireError, Duration)>) -> Option<&WireError> {
    let (cause, lasted) = failure.as_ref()?;
    (*lasted >= GRACE).then_some(cause)
}
