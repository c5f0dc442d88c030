//! The broker, the clock and the history of one run, and the settings on which its parts agree.

use std::cell::Cell;
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use test_broker::{
    ApiKey, Clock, Fault, ShareAssignor, ShareGroupConfig, ShareOffsetReset, TestBroker,
};
use tokio::time::{Instant, sleep};

use super::axes::{
    Api, Broker, Cluster, Damage, Fetches, LastResort, Life, Link, Load, Member, Scenario, Start,
};
use super::handler::FAN_OUT_BYTES;
use super::history::{EXTRA, History, Input, LATE, MAIN, SIDE};

pub(super) const GROUP: &str = "g";
pub(super) const USER: &str = "user";
pub(super) const PASSWORD: &str = "secret";
/// The outputs of the troubled partition.
pub(super) const TROUBLED_OUTPUTS: &str = "out-troubled";
/// The outputs of the other inputs, with a partition for each, so that no open transaction hides
/// those of another member.
pub(super) const OUTPUTS: &str = "out-others";
pub(super) const LETTERS: &str = "letters";

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Under KIP-848 a processor assumes nine heartbeat intervals.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(18);
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The processor's default.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const POLLS_PER_SELDOM_COMMIT: u32 = 5;
/// The maximum of the processors' `retry_backoff`. No other backoff or refresh interval of the
/// members is longer.
pub(super) const MAX_BACKOFF: Duration = Duration::from_secs(10);
pub(super) const LOCK_DURATION: Duration = Duration::from_secs(15);
pub(super) const RETENTION: Duration = Duration::from_secs(60);
/// How long an application without a processor sleeps after a failure.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(500);
pub(super) const RETRY_FOR: Duration = Duration::from_secs(20);
/// It exceeds the time between two records, so a partition with traffic always has one that is not
/// due.
pub(super) const DELAY: Duration = Duration::from_secs(3);
pub(super) const CONCURRENCY: usize = 16;
pub(super) const BATCH_RECORDS: usize = 20;
/// Calls per second, under a rate limit.
pub(super) const RATE: u32 = 20;
/// `max.message.bytes` of the troubled outputs.
pub(super) const MAX_OUTPUT_BYTES: usize = 100_000;
/// `max.request.size`.
pub(super) const MAX_REQUEST_BYTES: usize = 65_536;
/// The largest request that a broker with a low limit reads.
const REQUEST_LIMIT: usize = 150_000;
/// Of three brokers, the one that is slow or frozen.
pub(super) const TROUBLED_NODE: i32 = 3;
/// Those of the brokers, if members read from followers.
pub(super) const RACKS: [&str; 3] = ["a", "b", "c"];
/// How long a slow broker takes for each write.
pub(super) const SLOW_WRITE: Duration = Duration::from_millis(500);

thread_local! {
    /// The start of the run on this thread.
    static START: Cell<Instant> = Cell::new(Instant::now());
}

/// The clock of the records' timestamps. Like the broker's, it starts at 1970.
pub(super) fn wall_time() -> SystemTime {
    UNIX_EPOCH + START.get().elapsed()
}

pub(super) struct World {
    pub(super) scenario: Scenario,
    pub(super) broker: TestBroker,
    history: Mutex<History>,
}

impl World {
    pub(super) fn new(scenario: Scenario) -> Arc<Self> {
        let mut builder = TestBroker::builder()
            .nodes(match scenario.broker {
                Broker::SlowNode | Broker::FrozenNode => TROUBLED_NODE,
                _ if scenario.fetches == Fetches::FromFollowers => RACKS.len() as i32,
                Broker::Failovers => 2,
                _ if scenario.damage != Damage::Responses => 2,
                _ => 1,
            })
            .auto_create_topics(false)
            .seed(fastrand::u64(..))
            .clock(Clock::starting_at(0))
            .request_log(if scenario.member == Member::CrashInTransaction {
                64
            } else {
                0
            })
            .share_assignor(ShareAssignor::Simple)
            .group_consumer_session_timeout(SESSION_TIMEOUT)
            .group_consumer_heartbeat_interval(HEARTBEAT_INTERVAL);
        if scenario.fetches == Fetches::FromFollowers {
            builder =
                (builder.replication_factor(RACKS.len() as i16)).rack_aware_replica_selector(true);
            builder = (1..)
                .zip(RACKS)
                .fold(builder, |builder, (node, rack)| builder.rack(node, rack));
        }
        if scenario.broker == Broker::ShortRetention {
            builder = builder.offsets_retention(RETENTION);
        }
        if scenario.broker == Broker::RefusedLogins {
            builder = builder.sasl(["PLAIN"]);
        }
        builder = builder.offset_metadata_max_bytes(scenario.cluster.metadata_bytes());
        builder = match scenario.cluster {
            Cluster::Current => builder.transaction_version(2),
            Cluster::OldTransactions => builder
                .transaction_version(1)
                .transaction_partition_verification(false),
            Cluster::LastEpochs => builder.first_producer_epoch(i16::MAX - 8),
            Cluster::KeyMetadata | Cluster::ShortMetadata => builder,
            Cluster::RequestLimit => builder.max_request_bytes(REQUEST_LIMIT),
        };
        START.set(Instant::now());
        let world = Self {
            scenario,
            broker: builder.start_in_memory().unwrap(),
            history: Mutex::new(History::new(scenario)),
        };
        world.broker.set_link(scenario.link.to_broker());
        world.broker.set_user(USER, PASSWORD);
        if scenario.link == Link::Storage {
            for api in [ApiKey::Fetch, ApiKey::ShareFetch, ApiKey::Produce] {
                world
                    .broker
                    .inject(Fault::delay(scenario.link.storage_time()).on(api));
            }
        }
        if scenario.broker.is_of_one_node() {
            world.broker.move_coordinator(GROUP, 1).unwrap();
            // These ids reach all 50 partitions of the transaction log.
            (0..500).for_each(|id| {
                world
                    .broker
                    .move_transaction_coordinator(&id.to_string(), 1)
                    .unwrap()
            });
        }
        for topic in [MAIN, SIDE, EXTRA, LATE, TROUBLED_OUTPUTS, OUTPUTS, LETTERS] {
            world.create_topic(topic);
        }
        if scenario.api.is_share() {
            let config = ShareGroupConfig::default()
                .offset_reset(ShareOffsetReset::Earliest)
                .read_committed(true);
            let config = config
                .heartbeat_interval(HEARTBEAT_INTERVAL)
                .session_timeout(SESSION_TIMEOUT);
            world
                .broker
                .configure_share_group(GROUP, config.lock_duration(LOCK_DURATION));
        } else if scenario.start != Start::NewGroup {
            let is_resumed = |input: &Input| !scenario.start.is_at_end() || *input == Input::Late;
            for input in Input::ALL.into_iter().filter(is_resumed) {
                (world
                    .broker
                    .set_committed(GROUP, input.topic(), input.partition(), 0))
                .unwrap();
            }
            if scenario.last_resort == LastResort::RetryRoute {
                world.broker.set_committed(GROUP, LETTERS, 0, 0).unwrap();
            }
        }
        Arc::new(world)
    }

    pub(super) fn create_topic(&self, topic: &str) {
        let partitions = match topic {
            MAIN => 3,
            SIDE if self.scenario.load == Load::Wide => 1_000,
            OUTPUTS => Input::ALL.len() as i32,
            _ => 1,
        };
        let limit = MAX_OUTPUT_BYTES.to_string();
        let configs = (topic == TROUBLED_OUTPUTS).then_some(("max.message.bytes", limit.as_str()));
        self.broker
            .create_topic_with(topic, partitions, configs)
            .unwrap();
        if self.scenario.broker.is_of_one_node() {
            for partition in 0..partitions {
                let node = match Input::named(topic, partition) {
                    Some(Input::Troubled) => TROUBLED_NODE,
                    Some(Input::Side) => 2,
                    _ => 1,
                };
                self.broker.move_leader(topic, partition, node).unwrap();
            }
        }
    }

    pub(super) fn now(&self) -> Duration {
        START.get().elapsed()
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn take_history(&self) -> History {
        std::mem::replace(&mut self.history(), History::new(self.scenario))
    }

    pub(super) fn note(&self, line: impl Display) {
        tracing::info!(at = ?self.now(), "{line}");
        self.history().notes.push((self.now(), line.to_string()));
    }

    /// Checks a condition at each `interval`, and returns whether it came to hold within `limit`.
    pub(super) async fn until(
        &self,
        limit: Duration,
        interval: Duration,
        mut condition: impl FnMut() -> bool,
    ) -> bool {
        let deadline = self.now() + limit;
        while !condition() {
            if self.now() >= deadline {
                return false;
            }
            sleep(interval).await;
        }
        true
    }
}

impl Scenario {
    /// `buffer.memory`.
    pub(super) const fn budget(&self) -> u64 {
        match self.load {
            Load::FanOut | Load::SmallBudget | Load::Flood | Load::Wide => 1 << 20,
            _ => 8 << 20,
        }
    }

    /// Whether the requests for this many outputs of one input alone take longer than a transaction
    /// may.
    pub(super) fn cannot_commit(&self, outputs: usize) -> bool {
        let requests = (outputs * FAN_OUT_BYTES).div_ceil(MAX_REQUEST_BYTES) as u32;
        self.api.is_exactly_once() && self.request_time() * requests > self.transaction_timeout()
    }

    /// The time from a write to its response, without trouble that passes. No read takes longer.
    pub(super) fn request_time(&self) -> Duration {
        self.link.round_trip()
            + self.link.storage_time()
            + SLOW_WRITE * u32::from(self.broker == Broker::Slow)
    }

    /// The settings of [`Fetches::Limited`]. They depend only on the seed, so that the twin has the
    /// same.
    pub(super) fn fetch_limits(&self) -> [(&'static str, u32); 5] {
        let mut random = fastrand::Rng::with_seed(self.seed);
        [
            ("fetch.max.wait.ms", 10_u32.pow(random.u32(1..=3))),
            ("fetch.min.bytes", [1, 1, 5_000][random.usize(..3)]),
            ("fetch.max.bytes", 1 << random.u32(12..20)),
            ("max.partition.fetch.bytes", 1 << random.u32(10..20)),
            ("max.poll.records", random.u32(20..200)),
        ]
    }

    /// How long a broker may hold back a record, in order to reach `fetch.min.bytes`.
    pub(super) fn fetch_delay(&self) -> Duration {
        let [(_, wait), (_, min_bytes), ..] = self.fetch_limits();
        Duration::from_millis(wait.into())
            * u32::from(self.fetches == Fetches::Limited && min_bytes > 1)
    }

    /// How many messages a `recv` loop processes at once. For the readiness, a message is processed
    /// when the next `recv` begins.
    pub(super) const fn messages_per_call(&self) -> usize {
        match (self.api, self.life) {
            (Api::Recv, Life::Ready) => 1,
            _ => BATCH_RECORDS,
        }
    }

    pub(super) const fn transaction_timeout(&self) -> Duration {
        Duration::from_secs(match self.member {
            Member::CrashInTransaction => 45,
            _ => 6,
        })
    }
}

pub(super) fn millis(range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(fastrand::u64(range))
}

pub(crate) fn one_of<T: Copy, const N: usize>(choices: [T; N]) -> T {
    choices[fastrand::usize(..N)]
}
