//! The broker and the clock of one run, and the rules that all workloads share:
//!
//! - The run ends once its faults have stopped.
//! - The broker never receives other records under a sequence number that it has acknowledged.
//! - No transaction stays open.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use consumer_app::testing;
use test_broker::{ApiKey, Link, ShareAssignor, TestBroker};
use tokio::sync::SetOnce;
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{Instant, sleep, sleep_until};

use super::draw::{self, one_in, one_of};
use super::faults::{ClusterFault, Faults, Kind};
use super::other_cluster::OtherCluster;
use super::settings::Settings;
use super::shares::{self, LastDeliveries, Queue, Slots};
use super::states::RareState;
use super::{
    Workload, copies, loops, processor, producer, steady_processor, steady_producer, transactions,
};
use crate::matrix::world::SECOND;
use crate::seeds;

pub(super) const GROUP: &str = "g";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Clock {
    /// Everything runs on one thread, so the seed determines the run. Waiting is free.
    Paused,
    /// Each client has its own thread, and the application and the broker share two more.
    Real,
}

impl Clock {
    pub(super) fn choose<T>(self, paused: T, real: T) -> T {
        match self {
            Self::Paused => paused,
            Self::Real => real,
        }
    }

    /// For how long a run may go without a fault and without progress. It exceeds every timeout of
    /// the clients.
    fn patience(self) -> Duration {
        self.choose(400, 120) * SECOND
    }
}

/// The bounds of a run's traffic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scale {
    pub(super) records: usize,
    pub(super) bytes: usize,
    pub(super) partitions: usize,
    /// The time over which a task spreads its work.
    pub(super) time: Duration,
}

impl Scale {
    /// Small limits reach most states of a large load at a fraction of its cost, so few runs have a
    /// deployment's size.
    fn draw(clock: Clock) -> Self {
        let (records, bytes, partitions) = match clock {
            _ if one_in(200) => (20_000, 100 << 20, 100),
            Clock::Paused if one_in(10) => (1_000, 4 << 20, 12),
            Clock::Paused => (400, 300 << 10, 6),
            Clock::Real => (2_000, 8 << 20, 8),
        };
        Self {
            records,
            bytes,
            partitions,
            time: clock.choose(20, 2) * SECOND,
        }
    }

    pub(super) fn draw_records(&self) -> usize {
        draw::size(self.records / 40..=self.records)
    }
}

#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) nodes: i32,
    pub(super) round_trip: Duration,
    pub(super) bytes_per_second: Option<usize>,
    transaction_version: i16,
    /// `offset.metadata.max.bytes`.
    pub(super) metadata_bytes: usize,
}

impl Cluster {
    fn draw(clock: Clock, scale: Scale, workload: Workload) -> Self {
        // With the shortest metadata, `give_up_when_full` admits only one record at a time.
        let short_metadata = match workload.is_steady() {
            true => 64..=96,
            false => 16..=64,
        };
        let bandwidths = match workload {
            // A member downloads a batch again for every few of its records.
            Workload::Shares => 20 * scale.bytes..=100 * scale.bytes,
            _ => scale.bytes..=100 * scale.bytes,
        };
        let may_be_narrow = workload != Workload::SteadyShares;
        Self {
            nodes: one_of([1, 2, 3, 3]),
            round_trip: match one_in(clock.choose(10, 2)) {
                true => Duration::ZERO,
                false => draw::millis(1..=clock.choose(300, 10)),
            },
            bytes_per_second: (may_be_narrow && one_in(5)).then(|| draw::size(bandwidths)),
            transaction_version: one_of([1, 2]),
            metadata_bytes: one_of([4_096, draw::size(short_metadata)]),
        }
    }

    fn start(&self, settings: &Settings) -> TestBroker {
        let mut builder = TestBroker::builder()
            .nodes(self.nodes)
            .replication_factor(one_of([1, self.nodes as i16]))
            .auto_create_topics(false)
            .transaction_version(self.transaction_version)
            .offset_metadata_max_bytes(self.metadata_bytes)
            .share_assignor(ShareAssignor::Simple)
            .seed(fastrand::u64(..))
            .clock(test_broker::Clock::starting_at(0))
            .request_log(0);
        if let Some(timeouts) = &settings.timeouts {
            builder = builder
                .group_session_timeouts(timeouts.session..=timeouts.session)
                .group_consumer_session_timeout(timeouts.session)
                .group_consumer_heartbeat_interval(timeouts.heartbeat);
        }
        let broker = builder.start_in_memory().unwrap();
        broker.set_link(self.link(self.round_trip));
        broker
    }

    fn link(&self, round_trip: Duration) -> Link {
        let link = Link::default().round_trip(round_trip);
        link.bytes_per_second(self.bytes_per_second.unwrap_or(0) as u64)
    }
}

pub(super) struct World {
    pub(super) clock: Clock,
    pub(super) scale: Scale,
    pub(super) cluster: Cluster,
    pub(super) settings: Settings,
    pub(super) broker: TestBroker,
    pub(super) other_cluster: Option<OtherCluster>,
    pub(super) faults: Faults,
    pub(super) queue: Queue,
    pub(super) slots: Slots,
    pub(super) last_deliveries: LastDeliveries,
    start: Instant,
    partitions: Mutex<Vec<(String, i32)>>,
    latest_progress: Mutex<Instant>,
    /// For the report of a hang, which a seed may not repeat on threads.
    latest_events: Mutex<VecDeque<String>>,
    reached: Mutex<BTreeSet<RareState>>,
    trace: Mutex<DefaultHasher>,
    breach: SetOnce<String>,
}

impl World {
    fn new(clock: Clock, workload: Workload) -> Arc<Self> {
        let scale = Scale::draw(clock);
        let cluster = Cluster::draw(clock, scale, workload);
        let settings = Settings::draw(clock, scale, cluster.round_trip);
        let broker = cluster.start(&settings);
        let faults = Faults::draw(workload, clock);
        let has_restarts = faults.plan.has(Kind::Cluster(ClusterFault::BrokerRestart));
        let reuses_addresses = has_restarts && !one_in(4);
        let world = Self {
            clock,
            scale,
            broker,
            other_cluster: reuses_addresses.then(|| OtherCluster::start(cluster.nodes)),
            faults,
            queue: Queue::default(),
            slots: Slots::default(),
            last_deliveries: LastDeliveries::default(),
            cluster,
            settings,
            start: Instant::now(),
            partitions: Mutex::default(),
            latest_progress: Mutex::new(Instant::now()),
            latest_events: Mutex::default(),
            reached: Mutex::default(),
            trace: Mutex::default(),
            breach: SetOnce::new(),
        };
        world.note(format_args!("{workload:?}, {scale:?}, {:?}", world.cluster));
        world.note(format_args!("{:?}", world.settings));
        world.note(format_args!("{:?}", world.faults.plan));
        Arc::new(world)
    }

    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Waits until [`now`](Self::now) returns `time`.
    pub(super) async fn sleep_until(&self, time: Duration) {
        sleep_until(self.start + time).await;
    }

    pub(super) fn note(&self, line: impl Display) {
        tracing::info!(at = ?self.now(), "{line}");
        self.remember(line);
    }

    fn remember(&self, event: impl Display) {
        const KEPT: usize = 40;
        let mut events = self.latest_events.lock().unwrap();
        if events.len() == KEPT {
            events.pop_front();
        }
        events.push_back(format!("{:?}: {event}", self.now()));
    }

    pub(super) fn reach(&self, state: RareState) {
        self.reached.lock().unwrap().insert(state);
    }

    /// Ends the run, unless `rule` is `Ok`.
    pub(super) fn check(&self, rule: Result<()>) {
        if let Err(breach) = rule {
            // Only the first breach is kept.
            drop(self.breach.set(format!("{breach:#}")));
        }
    }

    /// Postpones the verdict that the run hangs. A run must have only a finite number of such
    /// events.
    pub(super) fn progress(&self) {
        self.excuse_stall(Duration::ZERO);
    }

    /// Counts the coming `time` as progress, because a fault lasts that long.
    pub(super) fn excuse_stall(&self, time: Duration) {
        let mut latest = self.latest_progress.lock().unwrap();
        *latest = (*latest).max(Instant::now() + time);
    }

    pub(super) fn on_request(&self, node: i32, api: ApiKey, bytes: usize) {
        tracing::debug!(at = ?self.now(), node, ?api, bytes, "request");
        self.remember(format_args!("{api:?} to broker {node}"));
        (self.now(), node, api as i16).hash(&mut *self.trace.lock().unwrap());
        self.faults.on_request(self, node, api);
    }

    pub(super) fn create_topic(&self, name: &str, partitions: i32, max_message_bytes: usize) {
        let limit = max_message_bytes.to_string();
        let configs = [("max.message.bytes", limit.as_str())];
        (self.broker.create_topic_with(name, partitions, configs)).unwrap();
        if let Some(other) = &self.other_cluster {
            other.broker.create_topic(name, partitions).unwrap();
        }
        let all = (0..partitions).map(|partition| (name.to_owned(), partition));
        self.partitions.lock().unwrap().extend(all);
    }

    pub(super) fn any_partition(&self) -> (String, i32) {
        let partitions = self.partitions.lock().unwrap();
        fastrand::choice(&*partitions).unwrap().clone()
    }

    /// Adds nothing while too few brokers are running for the new replicas.
    pub(super) fn add_partitions(&self, topic: &str, total: i32) {
        if let Err(error) = self.broker.add_partitions(topic, total) {
            return self.note(format_args!("{error}"));
        }
        self.note(format_args!("{topic} now has {total} partitions"));
        self.reach(RareState::AddedPartition);
        let added = self.partition_count(topic)..total;
        let added = added.map(|partition| (topic.to_owned(), partition));
        self.partitions.lock().unwrap().extend(added);
    }

    pub(super) fn partition_count(&self, topic: &str) -> i32 {
        let partitions = self.partitions.lock().unwrap();
        partitions.iter().filter(|(name, _)| name == topic).count() as i32
    }

    pub(super) fn any_partition_of(&self, topic: &str) -> i32 {
        fastrand::i32(0..self.partition_count(topic))
    }

    pub(super) fn any_node(&self) -> i32 {
        fastrand::i32(1..=self.cluster.nodes)
    }

    /// The leader of a partition that has one.
    pub(super) fn leader(&self, topic: &str, partition: i32) -> i32 {
        let (leader, _) = self.broker.leader(topic, partition).unwrap();
        leader.unwrap()
    }

    pub(super) fn leaders(&self) -> BTreeSet<i32> {
        let partitions = self.partitions.lock().unwrap();
        let leader = |(topic, partition): &(String, i32)| self.leader(topic, *partition);
        partitions.iter().map(leader).collect()
    }

    /// Gives each broker a round trip of its own, so that their responses can pass each other.
    /// Returns the longest.
    pub(super) fn draw_distances(&self, most_millis: usize) -> Duration {
        // The timeouts leave room only for a little more than the cluster's round trip.
        let limit = match self.settings.timeouts {
            Some(_) => most_millis.min(self.cluster.round_trip.as_millis() as usize + 10),
            None => most_millis,
        };
        let mut longest = Duration::ZERO;
        for node in 1..=self.cluster.nodes {
            let round_trip = draw::millis(limit.div_ceil(50)..=limit);
            self.note(format_args!("broker {node} is {round_trip:?} away"));
            let link = self.cluster.link(round_trip);
            self.broker.set_node_link(node, link).unwrap();
            longest = longest.max(round_trip);
        }
        longest
    }

    /// Starts a task of the application. On the paused clock it belongs to the current process, and
    /// ends with a crash.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        match self.clock {
            Clock::Paused => tokio::task::spawn_local(task),
            Clock::Real => tokio::spawn(task),
        }
    }

    /// Waits for a condition. If it never holds, the run fails as one that hangs.
    pub(super) async fn until(&self, mut condition: impl FnMut() -> bool) {
        while !condition() {
            sleep(Duration::from_millis(self.clock.choose(250, 10))).await;
        }
    }

    /// Waits until `read_committed` consumers can read all logs to their ends.
    pub(super) async fn transactions_ended(&self) {
        let has_ended = |(topic, partition): &(String, i32)| {
            let offsets = self.broker.offsets(topic, *partition).unwrap();
            offsets.last_stable_offset == offsets.log_end_offset
        };
        self.note("waiting for the end of all transactions");
        self.until(|| self.partitions.lock().unwrap().iter().all(has_ended))
            .await;
    }

    async fn stalled(&self) {
        loop {
            let patience = self.clock.patience() + self.faults.join_timeouts();
            let deadline = *self.latest_progress.lock().unwrap() + patience;
            if Instant::now() >= deadline {
                return;
            }
            sleep_until(deadline).await;
        }
    }

    async fn direct(self: &Arc<Self>, workload: Workload) -> Result<()> {
        let work = async {
            match workload {
                Workload::Producer => producer::run(self).await,
                Workload::Copies => copies::run(self).await,
                Workload::Transactions => transactions::run(self).await,
                Workload::Loops => loops::run(self).await,
                Workload::Processor => processor::run(self).await,
                Workload::SteadyProducer => steady_producer::run(self).await,
                Workload::SteadyProcessor => steady_processor::run(self).await,
                Workload::Shares => shares::run(self).await,
                Workload::SteadyShares => shares::steady::run(self).await,
            }
        };
        tokio::select! {
            biased;
            breach = self.breach.wait() => return Err(anyhow!("{breach}")),
            result = Box::pin(work) => result?,
            () = self.stalled() => return Err(anyhow!(
                "the run hangs: no fault and no progress for {:?}; the group has {:?}; the latest events are {:#?}",
                self.clock.patience(),
                self.broker.committed_offsets(GROUP),
                self.latest_events.lock().unwrap(),
            )),
        }
        let reused = self.broker.counters().reused_sequences;
        ensure!(reused == 0, "{reused} batches have reused a sequence");
        Ok(())
    }
}

pub(super) struct Report {
    pub(super) breach: Option<String>,
    pub(super) reached: BTreeSet<RareState>,
    /// A hash of the time, the broker and the API of each request.
    pub(super) trace: u64,
}

pub(super) fn run(seed: u64, workload: Workload, clock: Clock) -> Report {
    let run = async {
        fastrand::seed(workload.own_seed(seed));
        let world = World::new(clock, workload);
        let result = world.direct(workload).await;
        if let Some(other) = &world.other_cluster {
            world.check(other.check_requests());
            other.broker.shutdown().await;
        }
        world.check(result);
        world.broker.shutdown().await;
        Report {
            breach: world.breach.get().cloned(),
            reached: world.reached.lock().unwrap().clone(),
            trace: world.trace.lock().unwrap().finish(),
        }
    };
    match clock {
        Clock::Paused => testing::run(run),
        Clock::Real => {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .thread_name(seeds::WORKER_THREAD)
                .enable_all()
                .build();
            LocalSet::new().block_on(&runtime.unwrap(), run)
        }
    }
}
