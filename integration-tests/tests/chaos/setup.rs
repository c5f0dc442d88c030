//! The setup of a run: its seed, its cluster, the proxies to the brokers, and the logs that a failure leaves.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use integration_tests::Line;
use integration_tests::kafka::Cluster;
use tempfile::TempDir;
use tracing_subscriber::EnvFilter;

#[cfg(target_os = "linux")]
use super::namespace::Namespace;
use super::pipeline::PROMPT_ABORTS;

pub(crate) const NODES: i32 = 3;
pub(crate) const TOPIC: &str = "chaos";
pub(crate) const PARTITIONS: i32 = 6;
/// The topic that holds the groups' offsets.
pub(crate) const OFFSETS: &str = "__consumer_offsets";
pub(crate) const OFFSETS_PARTITIONS: i32 = 4;
const LISTENER: &str = "LINE";
const USUAL: Duration = Duration::from_secs(22);

/// Returns a group's partition of the offsets topic, from Java's hash of the group id. That partition's leader is the
/// group's coordinator.
pub(crate) fn offsets_partition_of(group: &str) -> i32 {
    let hash = group.bytes().fold(0i32, |hash, byte| {
        hash.wrapping_mul(31).wrapping_add(i32::from(byte))
    });
    (hash % OFFSETS_PARTITIONS).abs()
}

/// The parameters of a run. They fix its random choices, but not its timing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seed {
    pub(crate) seed: u64,
    /// How long faults are injected.
    pub(crate) length: Duration,
}

impl Seed {
    /// Reads `CHAOS_SEED` and `CHAOS_SECONDS`. The defaults are a random seed and the usual length.
    pub(crate) fn from_environment() -> Result<Self> {
        let number = |name: &str| match std::env::var(name) {
            Ok(number) => number.parse().map(Some).context(name.to_owned()),
            Err(_) => Ok(None),
        };
        Ok(Self {
            seed: number("CHAOS_SEED")?.unwrap_or_else(|| fastrand::u64(..1_000_000)),
            length: number("CHAOS_SECONDS")?.map_or(USUAL, Duration::from_secs),
        })
    }

    pub(crate) fn rng(self, subject: u64) -> fastrand::Rng {
        fastrand::Rng::with_seed(self.seed << 8 | subject)
    }
}

/// How clients reach the brokers.
pub(crate) enum Network {
    /// Clients connect to proxies on the loopback interface.
    Lines,
    /// Clients run in their own network namespace, and reach each proxy over a link that can be taken down.
    #[cfg(target_os = "linux")]
    Namespace(Namespace),
}

impl Network {
    /// Returns the address of a node's proxy.
    fn address(&self, node: i32) -> IpAddr {
        match self {
            Self::Lines => Ipv4Addr::LOCALHOST.into(),
            #[cfg(target_os = "linux")]
            Self::Namespace(namespace) => namespace.address(node).into(),
        }
    }

    /// Moves this thread, and the threads that it starts, into this network.
    pub(crate) fn enter(&self) -> Result<()> {
        match self {
            Self::Lines => Ok(()),
            #[cfg(target_os = "linux")]
            Self::Namespace(namespace) => namespace.enter(),
        }
    }

    /// Brings the link to a node up or down. Only a namespace has links.
    pub(crate) fn set_plugged(&self, node: i32, plugged: bool) -> Result<()> {
        match self {
            Self::Lines => {
                bail!("cannot set the link to node {node} (up: {plugged}) without a namespace")
            }
            #[cfg(target_os = "linux")]
            Self::Namespace(namespace) => namespace.set_plugged(node, plugged),
        }
    }
}

/// The cluster, its proxies, and the faults in progress.
pub(crate) struct World {
    pub(crate) kafka: Arc<Cluster>,
    pub(crate) network: Network,
    lines: BTreeMap<i32, Line>,
    pub(crate) affected_brokers: Affected<i32>,
    pub(crate) affected_lines: Affected<i32>,
    /// The partitions whose leader is being moved.
    pub(crate) affected_partitions: Affected<(&'static str, i32)>,
    begin: Instant,
}

impl World {
    pub(crate) fn start(network: Network) -> Result<Self> {
        let mut lines = BTreeMap::new();
        let mut builder = Cluster::builder()
            .nodes(3)
            // Short timeouts make the cluster notice and readmit failed brokers and members quickly.
            .property("broker.session.timeout.ms", "3000")
            .property("broker.heartbeat.interval.ms", "300")
            .property("replica.socket.timeout.ms", "3000")
            .property("replica.lag.time.max.ms", "5000")
            .property("group.min.session.timeout.ms", "1000")
            .property("group.consumer.min.session.timeout.ms", "1000")
            .property("group.consumer.session.timeout.ms", "6000")
            .property("group.consumer.min.heartbeat.interval.ms", "300")
            .property("group.consumer.heartbeat.interval.ms", "500")
            .property(
                "offsets.topic.num.partitions",
                &OFFSETS_PARTITIONS.to_string(),
            )
            .property(PROMPT_ABORTS.0, PROMPT_ABORTS.1)
            .listener(LISTENER, "PLAINTEXT");
        for node in 1..=NODES {
            let line = Line::open(network.address(node))?;
            builder = builder.advertised(node, LISTENER, &line.address().to_string());
            lines.insert(node, line);
        }
        let kafka = builder.start()?;
        for (node, line) in &lines {
            let target = kafka.listener_address(*node, LISTENER)?;
            line.connect_to(target.context("the listener is missing")?);
        }
        kafka.create_topic(TOPIC, PARTITIONS, 3, &[("min.insync.replicas", "2")])?;
        Ok(Self {
            kafka: Arc::new(kafka),
            network,
            lines,
            affected_brokers: Affected::default(),
            affected_lines: Affected::default(),
            affected_partitions: Affected::default(),
            begin: Instant::now(),
        })
    }

    pub(crate) fn line(&self, node: i32) -> Result<&Line> {
        self.lines
            .get(&node)
            .context("there is a line to each node")
    }

    /// Returns the proxies' addresses as `bootstrap.servers`.
    pub(crate) fn bootstrap_servers(&self) -> String {
        let addresses = self.lines.values().map(|line| line.address().to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Writes an event to stdout and to the consumers' log.
    pub(crate) fn log(&self, what: &str) {
        println!("{:8.3} {what}", self.begin.elapsed().as_secs_f64());
        tracing::info!("{what}");
    }
}

/// The brokers, proxies or partitions that a fault currently affects.
pub(crate) struct Affected<T>(Mutex<BTreeSet<T>>);

impl<T> Default for Affected<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Copy + Ord> Affected<T> {
    /// Claims `one` until the guard is dropped. Returns `None` if it is already claimed, or if `at_most` others are.
    pub(crate) fn take(&self, one: T, at_most: usize) -> Option<Taken<'_, T>> {
        let mut taken = self.lock();
        (taken.len() < at_most && taken.insert(one)).then(|| Taken { of: self, one })
    }

    /// Whether at most one item is claimed.
    pub(crate) fn is_alone(&self) -> bool {
        self.lock().len() <= 1
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct Taken<'a, T: Copy + Ord> {
    of: &'a Affected<T>,
    one: T,
}

impl<T: Copy + Ord> Drop for Taken<'_, T> {
    fn drop(&mut self) {
        self.of.lock().remove(&self.one);
    }
}

/// The log directory of a run, which is kept if the run fails.
pub(crate) struct Logs(TempDir);

impl Logs {
    /// Sends our consumers' log to a file, filtered by `RUST_LOG`.
    pub(crate) fn begin() -> Result<Self> {
        let mut folder = tempfile::tempdir()?;
        folder.disable_cleanup(true);
        let file = File::create(folder.path().join("consumers.log"))?;
        let filter = EnvFilter::try_from_default_env().or_else(|_| EnvFilter::try_new("debug"))?;
        let subscriber = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_writer(Mutex::new(file))
            // Each consumer has its own thread, so the thread id identifies it.
            .with_thread_ids(true)
            .with_ansi(false);
        // If another run in this process has set the subscriber, its file receives both logs.
        let _ = subscriber.try_init();
        Ok(Self(folder))
    }

    pub(crate) fn folder(&self) -> &Path {
        self.0.path()
    }

    /// Copies the brokers' logs, which would otherwise be deleted with the cluster.
    pub(crate) fn keep(&self, kafka: &Cluster) -> Result<()> {
        for node in 1..=NODES {
            fs::copy(
                kafka.log(node)?,
                self.folder().join(format!("broker-{node}.log")),
            )?;
        }
        Ok(())
    }

    pub(crate) fn remove(mut self) {
        self.0.disable_cleanup(false);
    }
}
