//! The workloads whose growth is bounded.

use std::time::Duration;

use super::meter::Meter;
use super::workload::Workload::{Assign, Consume, CreateTopics};
use super::workload::{
    Activity, Api, Backlog, Call, Group, Layout, LongPoll, Rebalance, Spread, Workload,
};

pub(crate) struct Line {
    pub(crate) name: &'static str,
    /// The smaller size, and what it is the number of.
    pub(crate) n: (i32, &'static str),
    pub(crate) meter: Meter,
    /// The most that the count at 10 n may be, as a multiple of the count at n. Concurrent calls
    /// are compared per call.
    ///
    /// It is 3 where the job stays the same, 30 where the job grows tenfold, and 100 where a
    /// quadratic algorithm is accepted. Other bounds leave room for a part that must grow, such as
    /// the periodic commit of all offsets.
    pub(crate) bound: f64,
    pub(crate) workload: fn(i32) -> Workload,
}

/// A processor whose backlog waits for its rate limit.
pub(crate) const RATE_LIMITED: (Api, Activity) = (
    Api::RateLimited {
        calls_per_second: 1_000,
    },
    Activity::Sample {
        backlog: Backlog::even(600_000),
        after: Duration::from_secs(2),
        records: 4_000,
    },
);

pub(crate) const LINES: [Line; 15] = [
    Line {
        name: "sticky-racks-by-members",
        n: (40, "members"),
        meter: Meter::Instructions,
        bound: 100.0,
        workload: |n| growing_group(n, Rebalance::FirstWithRacks),
    },
    Line {
        name: "sticky-racks-by-topics",
        n: (10, "topics"),
        meter: Meter::Instructions,
        bound: 30.0,
        workload: |topics| {
            Assign(Group {
                members: 100,
                topics,
                partitions: 100,
                rebalance: Rebalance::FirstWithRacks,
            })
        },
    },
    Line {
        name: "sticky-rolling-deployment",
        n: (40, "members"),
        meter: Meter::Instructions,
        bound: 100.0,
        workload: |n| growing_group(n, Rebalance::RollingDeployment),
    },
    Line {
        name: "commit-of-one-active-partition",
        n: (100, "partitions"),
        meter: Meter::BytesSent,
        bound: 4.0,
        workload: |n| {
            Consume(
                Layout::one_topic(1, n),
                Api::PollAndCommit,
                trickle(150, 20),
            )
        },
    },
    Line {
        name: "rate-limited-backlog",
        n: (1_000, "partitions"),
        meter: Meter::Instructions,
        bound: 3.0,
        workload: |n| Consume(Layout::one_topic(3, n), RATE_LIMITED.0, RATE_LIMITED.1),
    },
    Line {
        name: "idle-exactly-once",
        n: (1_000, "partitions"),
        meter: Meter::Instructions,
        bound: 4.0,
        workload: |n| {
            let activity = Activity::Idle(Duration::from_secs(3));
            Consume(Layout::one_topic(3, n), Api::ExactlyOnce, activity)
        },
    },
    Line {
        name: "share-group-with-one-active-partition",
        n: (1_000, "partitions"),
        meter: Meter::Instructions,
        bound: 3.0,
        workload: |n| Consume(Layout::one_topic(3, n), Api::ShareGroup, trickle(30, 100)),
    },
    Line {
        name: "concurrent-end-offsets",
        n: (500, "calls"),
        meter: Meter::Instructions,
        bound: 3.0,
        workload: |n| lookups(n, Call::EndOffsets),
    },
    Line {
        name: "concurrent-rewinds",
        n: (1_000, "calls"),
        meter: Meter::Instructions,
        bound: 3.0,
        workload: |n| lookups(n, Call::SeekToBeginning),
    },
    Line {
        name: "routes-under-a-rate-limit",
        n: (6, "routes"),
        meter: Meter::Instructions,
        bound: 3.0,
        workload: |topics| {
            let layout = Layout {
                nodes: 1,
                topics,
                partitions: 2,
            };
            Consume(layout, Api::Router, Activity::Drain(Backlog::even(120_000)))
        },
    },
    Line {
        name: "concurrent-pauses",
        n: (1_000, "calls"),
        meter: Meter::Instructions,
        bound: 3.0,
        workload: |n| {
            let activity = Activity::Concurrently(Call::Pause);
            let api = Api::Assigned(LongPoll::Endless);
            Consume(Layout::one_topic(1, n), api, activity)
        },
    },
    Line {
        name: "hot-partition-among-idle-brokers",
        n: (20, "brokers"),
        meter: Meter::Fetches,
        bound: 3.0,
        workload: |n| {
            let activity = Activity::Drain(Backlog {
                records: 400_000,
                per_batch: 16,
                value_bytes: 1_000,
                spread: Spread::OnePartition,
            });
            let api = Api::Subscribed(LongPoll::Endless);
            Consume(Layout::one_topic(n, 600), api, activity)
        },
    },
    Line {
        name: "start-with-a-pattern",
        n: (1_200, "topics"),
        meter: Meter::Instructions,
        bound: 16.0,
        workload: |topics| {
            let layout = Layout {
                nodes: 3,
                topics,
                partitions: 1,
            };
            Consume(layout, Api::Pattern, Activity::Start)
        },
    },
    Line {
        name: "unused-handler-slots",
        n: (10_000, "slots"),
        meter: Meter::PeakMemory,
        bound: 2.0,
        workload: |n| {
            let concurrency = n as usize;
            let api = Api::Processor { concurrency };
            Consume(Layout::one_topic(1, 4), api, trickle(100, 10))
        },
    },
    Line {
        name: "topic-creation-in-the-embedded-broker",
        n: (400, "topics"),
        meter: Meter::Instructions,
        bound: 30.0,
        workload: CreateTopics,
    },
];

/// A group with ten partitions for each member.
fn growing_group(members: i32, rebalance: Rebalance) -> Workload {
    Assign(Group {
        members: members as usize,
        topics: 10,
        partitions: members as usize,
        rebalance,
    })
}

fn trickle(records: u64, interval_ms: u64) -> Activity {
    let interval = Duration::from_millis(interval_ms);
    Activity::Trickle { records, interval }
}

fn lookups(partitions: i32, call: Call) -> Workload {
    let layout = Layout::one_topic(3, partitions);
    let api = Api::Assigned(LongPoll::Default);
    Consume(layout, api, Activity::Concurrently(call))
}
