//! Helpers for group tests: members, request counts, a record tally and a recording listener.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::{
    Consumer, ConsumerBuilder, Error, RebalanceContext, RebalanceListener, TopicPartition,
};
use test_broker::{ApiKey, RequestSummary, TestBroker};

use crate::support::{builder, run, tp};

/// The rebalance protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// The classic protocol, in which every member revokes all of its partitions first.
    Eager,
    /// The classic protocol, in which only the partitions that move are revoked (KIP-429).
    Cooperative,
    /// The broker assigns (KIP-848).
    Consumer,
}

impl Protocol {
    /// The protocols in which a member computes the assignment.
    pub(crate) const CLASSIC: [Self; 2] = [Self::Eager, Self::Cooperative];
    /// The protocols in which a member keeps the partitions that do not move.
    pub(crate) const INCREMENTAL: [Self; 2] = [Self::Cooperative, Self::Consumer];
    pub(crate) const ALL: [Self; 3] = [Self::Eager, Self::Cooperative, Self::Consumer];

    /// Returns the APIs with which a member joins and stays in the group.
    pub(crate) const fn membership(self) -> &'static [ApiKey] {
        match self {
            Self::Eager | Self::Cooperative => {
                &[ApiKey::JoinGroup, ApiKey::SyncGroup, ApiKey::Heartbeat]
            }
            Self::Consumer => &[ApiKey::ConsumerGroupHeartbeat],
        }
    }
}

/// Runs a test with each protocol.
pub(crate) fn each<F: Future>(test: impl Fn(Protocol) -> F) {
    each_of(&Protocol::ALL, test);
}

/// Runs a test with some of the protocols.
pub(crate) fn each_of<F: Future>(protocols: &[Protocol], test: impl Fn(Protocol) -> F) {
    for protocol in protocols {
        // The output shows which protocol failed.
        println!("{protocol:?}");
        run(test(*protocol));
    }
}

/// Returns a builder for a member of group `g` without auto-commit.
pub(crate) fn manual(broker: &TestBroker, protocol: Protocol) -> ConsumerBuilder {
    automatic(broker, protocol).set("enable.auto.commit", "false")
}

/// Returns a builder for a member of group `g` that auto-commits every 5 s.
pub(crate) fn automatic(broker: &TestBroker, protocol: Protocol) -> ConsumerBuilder {
    let builder = builder(broker).group_id("g");
    match protocol {
        Protocol::Eager => builder.set("partition.assignment.strategy", "range"),
        Protocol::Cooperative => builder.set("partition.assignment.strategy", "cooperative-sticky"),
        Protocol::Consumer => builder.set("group.protocol", "consumer"),
    }
}

/// Returns the number of members in group `g`.
pub(crate) fn members(broker: &TestBroker) -> usize {
    broker.group("g").map_or(0, |group| group.members.len())
}

/// Counts the ConsumerGroupHeartbeat requests with this member epoch.
fn beats_at(broker: &TestBroker, sought: i32) -> usize {
    let beats = broker.requests_of(ApiKey::ConsumerGroupHeartbeat);
    let sought = beats.iter().filter(|beat| {
        matches!(beat.summary, RequestSummary::ConsumerGroupHeartbeat { epoch, .. } if epoch == sought)
    });
    sought.count()
}

/// Counts the requests to leave the group, under either protocol.
pub(crate) fn leaves(broker: &TestBroker) -> usize {
    beats_at(broker, -1) + request_count(broker, ApiKey::LeaveGroup)
}

/// Counts the requests to join or rejoin the group, under either protocol.
pub(crate) fn joins(broker: &TestBroker) -> usize {
    beats_at(broker, 0) + request_count(broker, ApiKey::JoinGroup)
}

/// Counts the heartbeats, under either protocol.
pub(crate) fn heartbeats(broker: &TestBroker) -> usize {
    request_count(broker, ApiKey::Heartbeat) + request_count(broker, ApiKey::ConsumerGroupHeartbeat)
}

/// Returns a member that is subscribed to `t`, owns `count` partitions, and receives one record per
/// poll.
pub(crate) async fn joined(builder: ConsumerBuilder, count: usize) -> Consumer {
    let mut consumer = builder.set("max.poll.records", "1").spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    owns(&mut consumer, count).await;
    consumer
}

/// Polls with a zero timeout until `count` partitions are assigned.
pub(crate) async fn owns(consumer: &mut Consumer, count: usize) {
    for _ in 0..300 {
        if consumer.assignment().len() == count {
            return;
        }
        let records = consumer.poll(Duration::ZERO).await.unwrap();
        assert!(records.is_empty(), "records before the assignment");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{:?}, not {count}", consumer.assignment());
}

/// Returns the group's committed offset for a partition of topic `t`.
pub(crate) fn committed(broker: &TestBroker, partition: i32) -> Option<i64> {
    let committed = broker.committed("g", "t", partition);
    committed.map(|committed| committed.offset)
}

/// Returns the offsets that OffsetCommit requests contained for a partition of topic `t`, in order.
pub(crate) fn commits_of(broker: &TestBroker, partition: i32) -> Vec<i64> {
    let requests = broker.requests_of(ApiKey::OffsetCommit);
    let offsets = requests
        .into_iter()
        .flat_map(|request| match request.summary {
            RequestSummary::OffsetCommit { offsets, .. } => offsets,
            other => panic!("{other:?}"),
        });
    let own = offsets.filter(|(name, _)| name.partition() == partition);
    own.map(|(_, offset)| offset).collect()
}

/// Counts the requests of one API that the broker has received.
pub(crate) fn request_count(broker: &TestBroker, api: ApiKey) -> usize {
    broker.requests_of(api).len()
}

/// Returns the sequence of FindCoordinator, OffsetCommit and OffsetFetch requests.
pub(crate) fn offset_requests(broker: &TestBroker) -> Vec<ApiKey> {
    let requests = broker.requests().into_iter().map(|request| request.api_key);
    let of_group = [
        ApiKey::FindCoordinator,
        ApiKey::OffsetCommit,
        ApiKey::OffsetFetch,
    ];
    requests.filter(|api| of_group.contains(api)).collect()
}

/// Unwraps a `GroupError`, and panics on any other result.
pub(crate) fn group_error<T: std::fmt::Debug>(
    result: Result<T, Error>,
) -> consumer_app::GroupError {
    match result {
        Err(Error::Group(error)) => *error,
        other => panic!("{other:?}"),
    }
}

/// Counts how often each offset of each partition was delivered, across all members.
#[derive(Debug, Default)]
pub(crate) struct Tally(BTreeMap<TopicPartition, BTreeMap<i64, usize>>);

impl Tally {
    pub(crate) fn take(&mut self, records: &consumer_app::Records) {
        for record in records {
            let offsets = self.0.entry(record.topic_partition().clone()).or_default();
            *offsets.entry(record.offset()).or_default() += 1;
        }
    }

    /// Returns the number of distinct records delivered.
    pub(crate) fn different(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    /// Returns the records that were delivered more than once.
    pub(crate) fn repeated(&self) -> Vec<(TopicPartition, i64)> {
        let all = self.0.iter().flat_map(|(name, offsets)| {
            let again = offsets.iter().filter(|(_, times)| **times > 1);
            again.map(|(offset, _)| (name.clone(), *offset))
        });
        all.collect()
    }
}

/// One listener call: the callback's name, and the partition numbers of topic `t`.
pub(crate) type Call = (&'static str, Vec<i32>);

/// A listener that records its calls, and optionally commits, seeks or pauses in them.
#[derive(Clone, Default)]
pub(crate) struct Listener {
    pub(super) calls: Arc<Mutex<Vec<Call>>>,
    /// The positions that `revoked` and `lost` saw for their partitions.
    pub(super) positions: Arc<Mutex<Vec<Option<i64>>>>,
    /// The results of the commits in `revoked` and `lost`.
    pub(super) commits: Arc<Mutex<Vec<Result<(), String>>>>,
    pub(crate) commits_on_revoke: bool,
    pub(crate) seeks_to: Option<i64>,
    pub(crate) pauses: bool,
    /// Whether the callbacks drop the futures of their seeks and commits instead of awaiting them.
    pub(crate) drops_futures: bool,
    /// If set, each callback waits for a permit of this semaphore.
    pub(crate) gate: Option<Arc<tokio::sync::Semaphore>>,
}

impl Listener {
    /// Returns the calls recorded so far, and clears the list.
    pub(crate) fn calls(&self) -> Vec<Call> {
        std::mem::take(&mut self.calls.lock().unwrap())
    }

    pub(crate) fn positions(&self) -> Vec<Option<i64>> {
        self.positions.lock().unwrap().clone()
    }

    pub(crate) fn commits(&self) -> Vec<Result<(), String>> {
        self.commits.lock().unwrap().clone()
    }

    async fn called(&self, what: &'static str, partitions: &[TopicPartition]) {
        let numbers = partitions.iter().map(TopicPartition::partition).collect();
        self.calls.lock().unwrap().push((what, numbers));
        if let Some(gate) = &self.gate {
            gate.acquire().await.unwrap().forget();
        }
    }

    async fn gone(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        let positions = partitions.iter().map(|name| context.position(name));
        self.positions.lock().unwrap().extend(positions);
        if self.commits_on_revoke && self.drops_futures {
            // The `resume` makes the commit queue behind an earlier call.
            drop(context.resume(&context.assignment()));
            drop(context.commit());
        } else if self.commits_on_revoke {
            let result = context.commit().await.map_err(|error| error.to_string());
            self.commits.lock().unwrap().push(result);
        }
    }
}

impl RebalanceListener for Listener {
    async fn assigned(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        self.called("assigned", partitions).await;
        if let Some(offset) = self.seeks_to {
            for partition in partitions {
                let sought = context.seek(partition, offset);
                if !self.drops_futures {
                    sought.await.unwrap();
                }
            }
        }
        if self.pauses {
            context.pause(partitions).await.unwrap();
        }
    }

    async fn revoked(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        self.called("revoked", partitions).await;
        self.gone(context, partitions).await;
    }

    async fn lost(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        self.called("lost", partitions).await;
        self.gone(context, partitions).await;
    }
}

/// Returns the id of the group's only member.
pub(crate) fn member_id(broker: &TestBroker) -> String {
    let group = broker.group("g").unwrap();
    group.members[0].member_id.clone()
}

/// Polls until `count` records have been delivered, and returns their partitions and offsets.
pub(crate) async fn read(consumer: &mut Consumer, count: usize) -> Vec<(TopicPartition, i64)> {
    let mut read = Vec::new();
    for _ in 0..200 {
        if read.len() >= count {
            break;
        }
        let records = consumer.poll(Duration::from_millis(200)).await.unwrap();
        let received = records.iter();
        read.extend(received.map(|record| (tp(record.partition()), record.offset())));
    }
    assert!(read.len() >= count, "only {} of {count}", read.len());
    read
}
