//! One start function per actor.
//!
//! They also pass on the keys that the settings do not map, such as `client.rack`.

use std::sync::Arc;

use actix::{Actor, Addr, Context, Handler, Message, Recipient};
use actor_kit::Vital;
use buffer_actor::{BufferActor, Lane, ReadLimit};
use coordinator_actor::assign::AssignError;
use coordinator_actor::{CoordinatorActor, GroupConfig, LinkOptions};
use fetch_actor::{FetchActor, LaneReports, OpenLane};
use kafka_types::{Address, NodeId, Peer};
use metadata_actor::MetadataActor;
use producer_actor::{Producer, ProducerActor};
use session_actor::{LaneNeighbours, LaneOptions, SessionActor};

use super::{GroupPort, Plan, Ports, TopicPolicy, settings};
use crate::producer_keys::Writes;

/// Selects the recipient of messages addressed to an actor. Test harnesses substitute a probe.
pub(crate) trait Route {
    /// Whether a lane connects before its first request. An actor in a harness acts only on the
    /// messages of its test.
    const CONNECTS_EARLY: bool = false;

    fn to<A, M>(&self, actor: &Addr<A>) -> Recipient<M>
    where
        A: Actor<Context = Context<A>> + Handler<M>,
        M: Message<Result = ()> + Send + 'static,
    {
        actor.clone().recipient()
    }
}

pub(super) struct Direct;

impl Route for Direct {
    const CONNECTS_EARLY: bool = true;
}

pub(crate) struct Wiring<R> {
    pub(crate) plan: Plan,
    pub(crate) ports: Ports,
    pub(crate) route: R,
}

impl<R: Route> Wiring<R> {
    pub(crate) fn start_coordinator(
        &self,
        context: Context<CoordinatorActor>,
        group: GroupConfig,
    ) -> Result<GroupPort, AssignError> {
        let config = &self.plan.config;
        let ports = &self.ports;
        let route = &self.route;
        let (events, port) = GroupPort::new();
        let link = self.link_options();
        let neighbours = coordinator_actor::Neighbours {
            assign: route.to(&ports.buffer),
            found: route.to(&ports.buffer),
            report: route.to(&ports.buffer),
            wake_reader: route.to(&ports.buffer),
            watch: route.to(&ports.metadata),
            failed: route.to(&ports.facade),
            lasting: port.failure.clone(),
            events,
        };
        // The member generates its own id (KIP-1082).
        let id = uuid::Builder::from_random_bytes(fastrand::u128(..).to_be_bytes());
        let id = id.into_uuid().to_string().into();
        let seed = fastrand::u64(..);
        let shared = ports.shared.clone();
        let clock = port.poll_clock.clone();
        let mut actor = CoordinatorActor::new(group, link, neighbours, shared, clock, id, seed)?
            .with_max_idle(config.connections_max_idle())
            .awaiting_metadata()
            .reporting_stale_metadata(route.to(&ports.metadata));
        if !config.enable_auto_offset_store() {
            actor.store_offsets_manually();
        }
        if config.commits_like_librdkafka() {
            actor.commit_like_librdkafka();
        }
        if consumer_config::internal::is_set(config, "session.timeout.ms") {
            actor.assume_session_timeout(config.session_timeout());
        }
        context.run(actor.watched(self.vital("coordinator")));
        Ok(port)
    }

    pub(crate) fn start_buffer(&self, context: Context<BufferActor>) -> Addr<BufferActor> {
        let config = &self.plan.config;
        let ports = &self.ports;
        let route = &self.route;
        let neighbours = buffer_actor::Neighbours {
            granted: route.to(&ports.fetch),
            read_from: route.to(&ports.fetch),
            assignment: vec![route.to(&ports.fetch), route.to(&ports.metadata)],
            look_up: route.to(&ports.metadata),
            look_up_committed: ports.coordinator.as_ref().map(|actor| route.to(actor)),
            metadata_stale: route.to(&ports.metadata),
        };
        let config = settings::buffer(config, self.plan.policy);
        let memory = ports.memory.clone();
        let shared = ports.shared.clone();
        let mut actor = BufferActor::new(config, fastrand::u64(..), memory, shared, neighbours);
        if !consumer_config::internal::is_set(&self.plan.config, "max.partition.fetch.bytes") {
            actor.size_fetches_automatically();
        }
        if settings::read_limit(&self.plan.config) == ReadLimit::LastStableOffset {
            actor.read_committed();
        }
        if let Some(ends) = &ports.ends {
            actor = actor.reporting_ends(ends.clone());
        }
        context.run(actor.watched(self.vital("buffer")))
    }

    pub(crate) fn start_fetch(&self, context: Context<FetchActor>, open: OpenLane) {
        let ports = &self.ports;
        let route = &self.route;
        let neighbours = fetch_actor::Neighbours {
            reserve: route.to(&ports.buffer),
            withdraw: route.to(&ports.buffer),
            leaders_changed: route.to(&ports.buffer),
            leader_unknown: route.to(&ports.metadata),
        };
        let mut actor = FetchActor::new(self.plan.policy.uses_quick_lane(), neighbours, open);
        if R::CONNECTS_EARLY {
            actor = actor.opening_early();
        }
        context.run(actor.watched(self.vital("fetch")));
    }

    pub(crate) fn start_session(
        &self,
        id: NodeId,
        lane: Lane,
        address: Address,
        reports: LaneReports,
    ) -> Addr<SessionActor> {
        let config = &self.plan.config;
        let ports = &self.ports;
        let route = &self.route;
        let options = LaneOptions {
            config: settings::session(config),
            client_id: config.client_id().into(),
            client_rack: config.client_rack().into(),
            fetch_min_bytes: config.fetch_min_bytes(),
            isolation_level: config.isolation_level(),
            setup_timeout: config.socket_connection_setup_timeout(),
            connector: Arc::clone(&self.plan.connector),
            memory: ports.memory.clone(),
            stats: Arc::clone(&ports.stats),
        };
        let neighbours = LaneNeighbours {
            done: route.to(&ports.buffer),
            need_memory: route.to(&ports.buffer),
            idle: reports.idle,
            unavailable: reports.unavailable,
            lost: reports.lost,
            refresh: route.to(&ports.metadata),
            leaders: route.to(&ports.metadata),
            reached: route.to(&ports.metadata),
        };
        let interval = metadata_actor::report_interval(config.default_api_timeout());
        let backoffs = [settings::retry(config), settings::reconnect(config)];
        let [retry, reconnect] = backoffs.map(|backoff| backoff.base.max(backoff.max));
        let node = Some(id.0);
        let status = ports.status.clone();
        let session = SessionActor::new(id, lane, Peer { node, address }, options, neighbours)
            .reporting_stalls(route.to(&ports.metadata), interval, retry.max(reconnect))
            .closing_promptly(move || status.is_closed())
            .reporting_throttles(route.to(&ports.buffer));
        let session = if R::CONNECTS_EARLY {
            session.start_connecting()
        } else {
            session.start()
        };
        ports.registry.add_lane(&session);
        session
    }

    pub(crate) fn start_metadata(&self, context: Context<MetadataActor>) -> Addr<MetadataActor> {
        let config = &self.plan.config;
        let ports = &self.ports;
        let route = &self.route;
        let options = metadata_actor::Options {
            client_id: config.client_id().into(),
            isolation_level: config.isolation_level(),
            auto_create: config.allow_auto_create_topics(),
            setup_timeout: config.socket_connection_setup_timeout(),
            request_timeout: config.request_timeout(),
            max_idle: config.connections_max_idle(),
            connector: Arc::clone(&self.plan.connector),
        };
        let coordinator = ports.coordinator.iter().map(|actor| route.to(actor));
        let share = ports.share.iter().map(|actor| route.to(actor));
        // The facade keeps the broker list for a producer that starts later.
        let others = [
            route.to(&ports.fetch),
            ports.facade.clone().recipient(),
            ports.buffer.clone().recipient(),
        ];
        let neighbours = metadata_actor::Neighbours {
            snapshot: coordinator.chain(share).chain(others).collect(),
            found: route.to(&ports.buffer),
            epochs_end: route.to(&ports.buffer),
            recreated: route.to(&ports.buffer),
            cluster_changed: route.to(&ports.buffer),
            report: route.to(&ports.buffer),
            wake_reader: match &ports.share {
                Some(share) => route.to(share),
                None => route.to(&ports.buffer),
            },
        };
        let status = Box::new(ports.status.clone());
        let actor = MetadataActor::new(settings::metadata(config), options, neighbours, status)
            .reporting_epochs(ports.buffer.clone().recipient());
        context.run(actor.watched(self.vital("metadata")))
    }

    pub(super) fn start_producer(&self, writes: Writes, topics: TopicPolicy) -> Producer {
        let mut config = settings::producer(&self.plan.config, writes);
        config.unwritable_topic = topics.unwritable;
        config.awaited_topics = topics.awaited;
        let actor = ProducerActor::new(config, self.link_options(), fastrand::u64(..));
        Producer::start(actor.watched(self.vital("producer")))
    }

    pub(super) fn link_options(&self) -> LinkOptions {
        self.plan.link_options()
    }

    pub(crate) fn vital(&self, actor: &'static str) -> Vital {
        Vital::new(actor, self.route.to(&self.ports.facade))
    }
}
