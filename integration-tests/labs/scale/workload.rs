//! Describes the work that `verdict`, `steps` and `metrics` measure.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) const GROUP: &str = "scale";
/// The topic that an exactly-once processor writes to.
pub(crate) const OUTPUT: &str = "output";
/// Matches every [`topic`].
pub(crate) const PATTERN: &str = "t[0-9]+";

pub(crate) fn topic(index: i32) -> String {
    format!("t{index}")
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Workload {
    /// One call of the cooperative sticky assignor.
    Assign(Group),
    /// The embedded broker creates this many topics.
    CreateTopics(i32),
    /// One client works against the embedded broker.
    Consume(Layout, Api, Activity),
    /// One producer works against the embedded broker, after it has written to every topic once.
    Produce(Layout, Production),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Production {
    /// In each round, the producer writes one record to every topic, and flushes.
    Rounds(u32),
    /// The producer's inspector serves `/metrics` once.
    Scrape,
}

impl Workload {
    pub(crate) const fn concurrent_calls(self) -> Option<i32> {
        match self {
            Self::Consume(layout, _, Activity::Concurrently(_)) => {
                Some(layout.topics * layout.partitions)
            }
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) members: usize,
    pub(crate) topics: i32,
    /// The partitions of each topic.
    pub(crate) partitions: usize,
    pub(crate) rebalance: Rebalance,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Rebalance {
    /// The first assignment of members in three racks. Each partition has replicas in two of them.
    FirstWithRacks,
    /// A member joins a balanced group, in which every second member has just subscribed to one
    /// more topic.
    RollingDeployment,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) nodes: i32,
    pub(crate) topics: i32,
    /// The partitions of each topic.
    pub(crate) partitions: i32,
}

impl Layout {
    pub(crate) const fn one_topic(nodes: i32, partitions: i32) -> Self {
        Self {
            nodes,
            topics: 1,
            partitions,
        }
    }

    pub(crate) fn topic_names(self) -> Vec<String> {
        (0..self.topics).map(topic).collect()
    }

    pub(crate) fn all_partitions(self) -> Vec<consumer_app::TopicPartition> {
        let of = |topic: String| integration_tests::lab::partitions(&topic, self.partitions);
        (0..self.topics).map(topic).flat_map(of).collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Api {
    /// A poll loop with manual assignment.
    Assigned(LongPoll),
    /// A poll loop that subscribes to the topics by name.
    Subscribed(LongPoll),
    /// A poll loop that subscribes to [`PATTERN`].
    Pattern,
    /// A loop that commits after each poll.
    PollAndCommit,
    /// A task for the stream of each partition.
    Streams,
    Processor {
        concurrency: usize,
    },
    RateLimited {
        calls_per_second: u32,
    },
    /// A route for each topic, under a common rate limit that is never reached.
    Router,
    Sink,
    ExactlyOnce,
    ShareGroup,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LongPoll {
    Default,
    /// An empty fetch outlasts the measurement, however slowly the client runs.
    Endless,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Activity {
    /// The client starts, until every partition has a position.
    Start,
    /// No records arrive for this long.
    Idle(Duration),
    /// Records arrive on one partition. Each is produced only after the one before it was handled,
    /// so that a slow client cannot save work by fetching several at once.
    Trickle { records: u64, interval: Duration },
    /// The client starts, and reads the whole backlog.
    Drain(Backlog),
    /// The client handles `records` of the backlog, beginning `after` its first record.
    Sample {
        backlog: Backlog,
        after: Duration,
        records: u64,
    },
    /// The application makes one call for each partition, all at once.
    Concurrently(Call),
}

/// Records that are in the log before the client starts.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Backlog {
    pub(crate) records: u64,
    pub(crate) per_batch: u64,
    pub(crate) value_bytes: usize,
    pub(crate) spread: Spread,
}

impl Backlog {
    /// Small records, spread evenly over all partitions.
    pub(crate) const fn even(records: u64) -> Self {
        Self {
            records,
            per_batch: 20,
            value_bytes: 40,
            spread: Spread::AllPartitions,
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Spread {
    AllPartitions,
    OnePartition,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Call {
    EndOffsets,
    SeekToBeginning,
    Pause,
}
