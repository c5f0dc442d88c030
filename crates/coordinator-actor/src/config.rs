//! The coordinator actor's settings, with the Java client's keys.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::Backoff;
use kafka_types::Address;

use crate::assign::Assignor;

/// The configuration of a group member.
#[derive(Debug, Clone)]
pub struct GroupConfig {
    /// `group.id`.
    pub group_id: Arc<str>,
    /// `group.instance.id`: a static member (KIP-345).
    pub instance_id: Option<Arc<str>>,
    /// `group.protocol`.
    pub protocol: GroupProtocol,
    /// `max.poll.interval.ms`: the longest time between two polls, and how long a rebalance may
    /// take.
    pub max_poll_interval: Duration,
    /// The consumer's rack (`client.rack`). If set, it is not a blank string.
    pub rack: Option<Arc<str>>,
    /// The interval of automatic commits (`auto.commit.interval.ms`); `None` if
    /// `enable.auto.commit` is false.
    pub auto_commit: Option<Duration>,
    /// Whether the application has a rebalance listener.
    pub has_listener: bool,
    /// Whether pattern subscriptions skip Kafka's internal topics (`exclude.internal.topics`).
    pub exclude_internal_topics: bool,
    /// The backoff between retries, from `retry.backoff.ms` and `retry.backoff.max.ms`.
    pub retry: Backoff,
    /// The backoff between connection attempts, from `reconnect.backoff.ms` and
    /// `reconnect.backoff.max.ms`.
    pub reconnect: Backoff,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// `default.api.timeout.ms`.
    pub api_timeout: Duration,
    /// `bootstrap.servers`, which receive FindCoordinator before metadata is available or when no
    /// known broker responds.
    pub bootstrap: Vec<Address>,
    /// How the group starts on a topic for which it has no offsets.
    pub first_start: FirstStart,
}

/// How a group starts on a topic for which it has no offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstStart {
    /// `earliest` or `none`. Every partition without an offset is treated alike, so nothing needs
    /// to be committed or looked up.
    Fixed,
    /// `latest` or `by_duration`, whose result moves with time. The start of all partitions is
    /// committed, so a partition without an offset beside others was added since.
    Committed,
    /// The same in a consumer that leaves all commits to the application. A missing offset then
    /// proves nothing, so only a partition that this member saw appear counts as added.
    Uncommitted,
}

/// `group.protocol`, which decides where the assignment is computed.
#[derive(Clone)]
pub enum GroupProtocol {
    /// The member that leads the group computes the assignment.
    Classic {
        /// `partition.assignment.strategy`, the preferred one first; not empty.
        assignors: Vec<Arc<dyn Assignor>>,
        /// `session.timeout.ms`.
        session_timeout: Duration,
        /// `heartbeat.interval.ms`.
        heartbeat_interval: Duration,
    },
    /// The group coordinator computes the assignment (KIP-848).
    Consumer {
        /// The server-side assignor to request (`group.remote.assignor`); with `None`, the
        /// coordinator chooses.
        remote_assignor: Option<Arc<str>>,
    },
}

impl fmt::Debug for GroupProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Classic { assignors, .. } => {
                let names: Vec<_> = assignors.iter().map(|assignor| assignor.name()).collect();
                f.debug_tuple("Classic").field(&names).finish()
            }
            Self::Consumer { remote_assignor } => {
                f.debug_tuple("Consumer").field(remote_assignor).finish()
            }
        }
    }
}
