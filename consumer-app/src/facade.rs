//! Starts and connects the actors of one consumer.

mod cluster;
mod group;
mod log_ends;
mod producer;
mod settings;
mod share;
mod shutdown;
mod telemetry;
mod topic_status;
pub(crate) mod wiring;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use actix::{Addr, AsyncContext, Context};
use buffer_actor::{BufferActor, EndWatch, Memory, Policy, SharedState};
use coordinator_actor::assign::AssignError;
use coordinator_actor::{CoordinatorActor, FirstStart};
use fetch_actor::{FetchActor, LaneHandle};
use kafka_wire::connect::{Connect, Patience};
use kafka_wire::control::LinkOptions;
use metadata_actor::MetadataActor;
use metadata_actor::admin::ClusterConfig;
use session_actor::FetchStats;
use share_actor::ShareActor;
use tokio::sync::oneshot;

pub(crate) use self::cluster::{GetBroker, GroupOffsets, ListGroupOffsets};
pub(crate) use self::group::{GroupPort, Membership, group_config};
pub(crate) use self::producer::{GetProducer, TopicPolicy};
#[cfg(feature = "test-util")]
pub(crate) use self::settings::bootstrap;
pub(crate) use self::settings::{producer as producer_config, read_limit, retry};
pub(crate) use self::shutdown::{Close, FacadeActor, WakeAt};
pub(crate) use self::telemetry::TelemetryTask;
pub(crate) use self::topic_status::GetTopicStatus;
use self::wiring::{Direct, Wiring};
use crate::config::ConsumerConfig;
use crate::counters::application::ApplicationStats;
use crate::counters::network::{Metered, NetworkStats};
use crate::counters::telemetry::Telemetry;
use crate::reports::Registry;
use crate::status::Status;
use crate::stream_signals::Signals;

/// The validated configuration and the connector, from which the actors are started.
pub(crate) struct Plan {
    pub(crate) config: ConsumerConfig,
    pub(crate) policy: Policy,
    pub(crate) connector: Arc<dyn Connect>,
    pub(crate) membership: Membership,
    /// Whether the reader calls a rebalance listener.
    pub(crate) has_listener: bool,
    pub(crate) first_start: FirstStart,
}

impl Plan {
    /// Sets for how long the client retries credentials that are rejected after they have worked.
    pub(crate) fn set_patience(&self, patience: Patience) {
        if let Some(history) = self.connector.setup_history() {
            history.set_patience(patience);
        }
    }

    pub(crate) fn link_options(&self) -> LinkOptions {
        LinkOptions {
            client_id: self.config.client_id().into(),
            setup_timeout: self.config.socket_connection_setup_timeout(),
            connector: Arc::clone(&self.connector),
        }
    }

    pub(crate) fn cluster_config(&self) -> ClusterConfig {
        ClusterConfig {
            bootstrap: settings::bootstrap(&self.config),
            retry: retry(&self.config),
            request_timeout: self.config.request_timeout(),
            api_timeout: self.config.default_api_timeout(),
            max_idle: self.config.connections_max_idle(),
        }
    }
}

/// The addresses and shared state of a consumer, usable from any thread.
#[derive(Clone)]
pub(crate) struct Ports {
    pub(crate) facade: Addr<FacadeActor>,
    pub(crate) buffer: Addr<BufferActor>,
    pub(crate) fetch: Addr<FetchActor>,
    pub(crate) metadata: Addr<MetadataActor>,
    /// The coordinator actor; `None` outside a consumer group.
    pub(crate) coordinator: Option<Addr<CoordinatorActor>>,
    /// The share actor; `None` outside a share group. In one, the buffer and the planner have no
    /// partitions.
    pub(crate) share: Option<Addr<ShareActor>>,
    pub(crate) first_start: FirstStart,
    pub(crate) shared: SharedState,
    pub(crate) status: Status,
    pub(crate) memory: Memory,
    pub(crate) stats: Arc<FetchStats>,
    pub(crate) network: Arc<NetworkStats>,
    pub(crate) telemetry: Telemetry,
    pub(crate) streams: Arc<Signals>,
    /// The application's offset lookups. Thousands of them in the mailbox would be handled without
    /// yielding.
    pub(crate) lookups: actor_kit::Commands,
    pub(crate) application: ApplicationStats,
    pub(crate) registry: Arc<Registry>,
    /// Collects end-of-partition signals; `None` without `enable.partition.eof`.
    pub(crate) ends: Option<EndWatch>,
}

/// The addresses of a consumer's running actors, and the reader's connection to the group.
pub(crate) struct Started {
    pub(crate) ports: Ports,
    pub(crate) group: Option<GroupPort>,
}

/// The actors refer to each other in a cycle, so their mailboxes are created first.
pub(crate) struct Contexts {
    facade: Context<FacadeActor>,
    share: Context<ShareActor>,
    pub(crate) buffer: Context<BufferActor>,
    pub(crate) fetch: Context<FetchActor>,
    pub(crate) metadata: Context<MetadataActor>,
    pub(crate) coordinator: Context<CoordinatorActor>,
}

/// Creates the mailboxes and the shared state without starting an actor.
pub(crate) fn prepare<R>(mut plan: Plan, route: R) -> (Wiring<R>, Contexts) {
    let config = &plan.config;
    let contexts = Contexts {
        facade: Context::new(),
        share: Context::new(),
        buffer: Context::new(),
        fetch: Context::new(),
        metadata: Context::new(),
        coordinator: Context::new(),
    };
    let ends = || EndWatch::new(read_limit(config));
    let is_share = plan.membership.share.is_some();
    let has_consumer_group = config.group_id().is_some() && !is_share;
    let ports = Ports {
        facade: contexts.facade.address(),
        buffer: contexts.buffer.address(),
        fetch: contexts.fetch.address(),
        metadata: contexts.metadata.address(),
        coordinator: has_consumer_group.then(|| contexts.coordinator.address()),
        share: is_share.then(|| contexts.share.address()),
        first_start: plan.first_start,
        shared: SharedState::default(),
        status: Status::default(),
        memory: Memory::new(config.buffer_memory()),
        stats: Arc::default(),
        network: Arc::default(),
        telemetry: Telemetry::default(),
        streams: Arc::default(),
        lookups: actor_kit::Commands::default(),
        application: ApplicationStats::default(),
        registry: Arc::default(),
        ends: config.enable_partition_eof().then(ends),
    };
    plan.connector = Arc::new(Metered {
        below: plan.connector,
        stats: Arc::clone(&ports.network),
        receivers: ports.telemetry.receivers.clone(),
    });
    (Wiring { plan, ports, route }, contexts)
}

/// Starts the actors in the current `LocalSet` or arbiter. `ended` is dropped when the last one has
/// stopped. `start_telemetry` is called only with `enable.metrics.push`.
pub(crate) fn start(
    plan: Plan,
    start_telemetry: fn(&Ports, &Plan) -> TelemetryTask,
    ended: oneshot::Sender<()>,
) -> Result<Started, AssignError> {
    let group = group_config(&plan);
    let (wiring, contexts) = prepare(plan, Direct);
    let ports = wiring.ports.clone();
    let wiring = Rc::new(wiring);
    // Only the coordinator can fail to start. It goes first, so that a failure leaves nothing
    // running.
    let group = group.map(|group| wiring.start_coordinator(contexts.coordinator, group));
    let group = group.transpose()?;
    if let Some(events) = &wiring.plan.membership.share {
        wiring.start_share(contexts.share, events.clone());
    }
    wiring.start_buffer(contexts.buffer);
    let sessions = Rc::clone(&wiring);
    let open = move |node, lane, address, reports| {
        let session = sessions.start_session(node, lane, address, reports);
        let start = session.clone().recipient();
        let close = session.recipient();
        LaneHandle { start, close }
    };
    wiring.start_fetch(contexts.fetch, Box::new(open));
    wiring.start_metadata(contexts.metadata);
    let config = &wiring.plan.config;
    let telemetry = config
        .enable_metrics_push()
        .then(|| start_telemetry(&ports, &wiring.plan));
    contexts.facade.run(FacadeActor {
        telemetry,
        ports: ports.clone(),
        wiring,
        snapshot: None,
        producer: None,
        end_lookups: BTreeSet::new(),
        ended: Some(ended),
    });
    Ok(Started { ports, group })
}
