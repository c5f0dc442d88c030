//! What the coordinator starts with: its configuration, from the group keys and the builder's
//! settings, and its connection to the reader.

use std::sync::Arc;
use std::time::Duration;

use consumer_config::internal::ConfigExt;
use coordinator_actor::assign::{Assignor, CooperativeSticky, Range, RoundRobin, Sticky};
use coordinator_actor::messages::Rebalance;
use coordinator_actor::{GroupConfig, GroupProtocol, LastingFailure, PollClock};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::Plan;
use super::settings::{bootstrap, reconnect, retry};
use crate::config::{self, ConsumerConfig};

/// The builder's group settings that have no configuration key.
#[derive(Clone, Default)]
pub(crate) struct Membership {
    /// Custom assignors. If there are any, they replace `partition.assignment.strategy`.
    pub(crate) assignors: Vec<Arc<dyn Assignor>>,
    /// Makes `group.id` a share group.
    pub(crate) share: Option<UnboundedSender<share_actor::Event>>,
    pub(crate) renews_locks: bool,
}

/// The reader's connection to the coordinator.
pub(crate) struct GroupPort {
    pub(crate) events: UnboundedReceiver<Rebalance>,
    pub(crate) poll_clock: PollClock,
    pub(crate) failure: LastingFailure,
}

impl GroupPort {
    pub(crate) fn new() -> (UnboundedSender<Rebalance>, Self) {
        let (sender, events) = unbounded_channel();
        let port = Self {
            events,
            poll_clock: PollClock::new(actor_kit::now()),
            failure: LastingFailure::default(),
        };
        (sender, port)
    }
}

/// The coordinator's configuration; `None` without a consumer group.
pub(crate) fn group_config(plan: &Plan) -> Option<GroupConfig> {
    let config = &plan.config;
    let membership = &plan.membership;
    if membership.share.is_some() {
        return None;
    }
    Some(GroupConfig {
        group_id: config.group_id()?.into(),
        instance_id: config.group_instance_id().map(Into::into),
        protocol: protocol(config, membership),
        max_poll_interval: config.max_poll_interval(),
        rack: Some(config.client_rack())
            .filter(|rack| !rack.is_empty())
            .map(Into::into),
        auto_commit: config.enable_auto_commit().then(|| commit_interval(config)),
        has_listener: plan.has_listener,
        exclude_internal_topics: config.exclude_internal_topics(),
        retry: retry(config),
        reconnect: reconnect(config),
        request_timeout: config.request_timeout(),
        api_timeout: config.default_api_timeout(),
        bootstrap: bootstrap(config),
        first_start: plan.first_start,
    })
}

fn commit_interval(config: &ConsumerConfig) -> Duration {
    /// A century: `Duration::MAX` would overflow a deadline.
    const NEVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
    if config.commits_periodically() {
        config.auto_commit_interval()
    } else {
        NEVER
    }
}

fn protocol(config: &ConsumerConfig, membership: &Membership) -> GroupProtocol {
    match config.group_protocol() {
        config::GroupProtocol::Classic => GroupProtocol::Classic {
            assignors: if membership.assignors.is_empty() {
                let named = config.partition_assignment_strategy().iter();
                named.map(|name| assignor(*name)).collect()
            } else {
                membership.assignors.clone()
            },
            session_timeout: config.session_timeout(),
            heartbeat_interval: config.heartbeat_interval(),
        },
        config::GroupProtocol::Consumer => GroupProtocol::Consumer {
            remote_assignor: config.group_remote_assignor().map(Into::into),
        },
        other => config::unmapped(other),
    }
}

fn assignor(name: config::Assignor) -> Arc<dyn Assignor> {
    match name {
        config::Assignor::Range => Arc::new(Range),
        config::Assignor::RoundRobin => Arc::new(RoundRobin),
        config::Assignor::Sticky => Arc::new(Sticky),
        config::Assignor::CooperativeSticky => Arc::new(CooperativeSticky),
        other => config::unmapped(other),
    }
}
