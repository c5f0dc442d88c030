//! Collects the state of the actors, the application and the processor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

use actix::{Addr, WeakAddr};
use actor_kit::Inspect;
use buffer_actor::{BufferReport, Lane, ReadLimit};
use coordinator_actor::GroupReport;
use futures_util::future::{OptionFuture, join_all, join4};
use kafka_types::{NodeId, TopicPartition};
use kafka_wire::WireError;
use metadata_actor::MetadataReport;
use session_actor::{LaneReport, SessionActor};
use share_actor::ShareReport;

use super::Problem;
use super::catch_up::{CatchUp, Progress};
use super::standstill::Standstills;
use crate::backlog::SharedBacklog;
use crate::facade::read_limit;
use crate::reports::{HandlerReport, Handlers, Stuck};
use crate::status::Mode;
use crate::{ConsumerHandle, Result};

/// Shorter failures, such as a reconnect or a coordinator move, are normal operation.
pub(super) const GRACE: Duration = Duration::from_secs(5);

/// What an exactly-once processor's transactions have achieved lately.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TransactionTimes {
    /// When it began its first transaction since its last commit.
    pub(super) uncommitted_since: Option<Instant>,
    /// How long that commit may have preceded its confirmation.
    pub(super) confirmation: Duration,
}

/// The parts of a consumer that start after it, none of which the registry keeps alive, and what its health checks remember.
#[derive(Default)]
pub(crate) struct Registry {
    lanes: Mutex<Vec<WeakAddr<SessionActor>>>,
    handlers: OnceLock<Weak<dyn Handlers>>,
    catch_up: Mutex<CatchUp>,
    /// For `ready.when.caught.up`; set by the first subscription.
    pub(super) backlog: OnceLock<SharedBacklog>,
    /// What keeps a job from ending, and since when.
    job_wait: Mutex<Option<(String, Instant)>>,
    transactions: Mutex<TransactionTimes>,
    standstills: Mutex<Standstills>,
}

impl Registry {
    pub(crate) fn add_lane(&self, lane: &Addr<SessionActor>) {
        let mut lanes = self.lanes();
        lanes.retain(|lane| lane.upgrade().is_some());
        lanes.push(lane.downgrade());
    }

    pub(super) fn handlers(&self) -> Option<Arc<dyn Handlers>> {
        self.handlers.get()?.upgrade()
    }

    pub(crate) fn set_handlers(&self, handlers: &Arc<impl Handlers + 'static>) {
        let handlers = Arc::downgrade(handlers);
        self.handlers.get_or_init(|| handlers);
    }

    /// Records what keeps a job from ending. Returns for how long that has been unchanged.
    pub(crate) fn set_job_wait(&self, reason: Option<String>) -> Duration {
        let (mut wait, now) = (self.job_wait(), actor_kit::now());
        if wait.as_ref().map(|(known, _)| known) != reason.as_ref() {
            *wait = reason.map(|reason| (reason, now));
        }
        (wait.as_ref()).map_or(Duration::ZERO, |(_, since)| {
            now.saturating_duration_since(*since)
        })
    }

    /// Records that a transaction begins. The time of an earlier one remains, if that did not commit.
    pub(crate) fn begin_transaction(&self) {
        (self.transactions().uncommitted_since).get_or_insert_with(actor_kit::now);
    }

    /// Records that a transaction has committed within the past `confirmation`, or that nothing is left to commit.
    pub(crate) fn settle_transactions(&self, confirmation: Duration) {
        *self.transactions() = TransactionTimes {
            uncommitted_since: None,
            confirmation,
        };
    }

    fn transactions(&self) -> MutexGuard<'_, TransactionTimes> {
        self.transactions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn standstills(&self) -> MutexGuard<'_, Standstills> {
        self.standstills
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn job_wait(&self) -> MutexGuard<'_, Option<(String, Instant)>> {
        self.job_wait.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn catch_up(&self) -> MutexGuard<'_, CatchUp> {
        self.catch_up.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lanes(&self) -> MutexGuard<'_, Vec<WeakAddr<SessionActor>>> {
        self.lanes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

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
    /// The partitions that have work left, and have not advanced for [`STALL`](crate::reports::STALL).
    pub(super) standing_still: BTreeSet<TopicPartition>,
}

impl Reports {
    pub(super) async fn collect(handle: &ConsumerHandle) -> Result<Self> {
        let (ports, status) = (&handle.ports, &handle.ports.status);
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
        let read_limit = read_limit(&handle.config);
        // This precedes the processor's report, or a record that arrives between the two would count as handled.
        let progress = (handle.config.ready_when_caught_up()
            && !ports.registry.catch_up().is_done())
        .then(|| Progress::of_all(&buffer, read_limit));
        let mut reports = Self {
            now,
            mode: status.mode(),
            read_limit,
            ages: super::Ages::new(&ports.registry, read_limit),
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
        ports.registry.standstills().check(&mut reports);
        reports.catching_up = progress.and_then(|progress| {
            let rest = super::rest::obstacle(handle, &reports, &progress);
            ports.registry.catch_up().check(&reports, &progress, rest)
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
