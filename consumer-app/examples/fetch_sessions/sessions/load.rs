//! The loads under which the policies are compared.

use std::time::Duration;

pub(super) struct Load {
    pub(super) name: &'static str,
    /// The round trip to each broker.
    pub(super) round_trips: &'static [Duration],
    pub(super) partitions: i32,
    pub(super) supply: Supply,
    /// Each consumer reads all records of all partitions.
    pub(super) consumers: usize,
    pub(super) max_poll_records: usize,
    pub(super) work_per_record: Duration,
}

/// How the records reach the topic.
#[derive(Clone, Copy)]
pub(super) enum Supply {
    /// Each period begins with a burst of `records`, which go to the partitions in turn.
    Bursts {
        bursts: usize,
        records: usize,
        period: Duration,
    },
    /// All records are there from the start.
    Backlog { records_per_partition: usize },
}

/// The load of KAFKA-17182: some partitions have buffered records whenever a request is due. A
/// broker may replace a session that is older than 120 s with a larger one.
const TRICKLE: Load = Load {
    name: "trickle",
    round_trips: &[Duration::from_millis(2)],
    partitions: 12,
    supply: Supply::Bursts {
        bursts: 150,
        records: 6,
        period: Duration::from_millis(2_100),
    },
    consumers: 3,
    max_poll_records: 1,
    work_per_record: Duration::from_millis(300),
};

/// Processing the brokers' responses takes about as long as fetching them, so the rate shows how
/// far the two overlap. The round trips differ, because responses that always arrive together would
/// hide how the policies treat single brokers. The run ends before a session is old enough to be
/// evicted.
const BACKLOG: Load = Load {
    name: "backlog",
    round_trips: &[
        Duration::from_millis(10),
        Duration::from_millis(40),
        Duration::from_millis(70),
    ],
    partitions: 6,
    supply: Supply::Backlog {
        records_per_partition: 6_000,
    },
    consumers: 1,
    max_poll_records: 500,
    work_per_record: Duration::from_micros(100),
};

pub(super) static LOADS: [Load; 2] = [TRICKLE, BACKLOG];

impl Load {
    pub(super) const fn total_records(&self) -> usize {
        match self.supply {
            Supply::Bursts {
                bursts, records, ..
            } => bursts * records,
            Supply::Backlog {
                records_per_partition,
            } => records_per_partition * self.partitions as usize,
        }
    }

    pub(super) fn describe_cluster(&self) -> String {
        let supply = match self.supply {
            Supply::Bursts {
                bursts,
                records,
                period,
            } => format!("{bursts} bursts of {records} records, {period:?} apart"),
            Supply::Backlog { .. } => format!("{} waiting records", self.total_records()),
        };
        format!(
            "{supply}; partitions: {}, round trip to each broker: {:?}",
            self.partitions, self.round_trips
        )
    }

    pub(super) fn describe_application(&self) -> String {
        format!(
            "{:?} of work per record; consumers: {}, max.poll.records: {}",
            self.work_per_record, self.consumers, self.max_poll_records
        )
    }
}
