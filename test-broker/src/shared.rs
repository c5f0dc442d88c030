use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::futures::OwnedNotified;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::cluster::Cluster;
use crate::link::Links;
use crate::settings::Settings;

/// The run state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Running,
    /// The node accepts connections but never responds.
    Frozen,
    Down,
}

/// A node's tasks: one per listener and one per connection.
#[derive(Debug)]
pub(crate) struct NodeTasks {
    phase: Mutex<Phase>,
    /// Wakes the tasks that wait while the node is frozen. A `watch` would wake them in random
    /// order.
    thawed: Notify,
    tasks: Mutex<JoinSet<()>>,
    /// The address of the node's TCP listener, which a restart binds again.
    bound: Mutex<Option<SocketAddr>>,
    /// Held during a kill or a restart. A restart that overtook a kill would leave a running node
    /// that the cluster takes for dead.
    pub(crate) transition: tokio::sync::Mutex<()>,
}

/// The state shared by all tasks of a broker.
///
/// No timer has a task of its own, because an in-memory broker's tasks end with the runtime of
/// their client. A caller that reads the state or waits for it fires the timers.
#[derive(Debug)]
pub(crate) struct Shared {
    cluster: Mutex<Cluster>,
    started: Instant,
    nodes: BTreeMap<i32, NodeTasks>,
    /// The number of requests received by all nodes.
    pub(crate) arrived: watch::Sender<u64>,
    connections: Mutex<u64>,
    pub(crate) links: Links,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning is ignored: a panic under the lock is a bug in the test or the broker, and is
    // reported by itself.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    pub(crate) fn new(settings: Settings) -> Arc<Self> {
        let nodes = settings.nodes.keys().map(|id| {
            let tasks = NodeTasks {
                phase: Mutex::new(Phase::Running),
                thawed: Notify::new(),
                tasks: Mutex::default(),
                bound: Mutex::default(),
                transition: tokio::sync::Mutex::default(),
            };
            (*id, tasks)
        });
        Arc::new(Self {
            nodes: nodes.collect(),
            cluster: Mutex::new(Cluster::new(settings)),
            started: Instant::now(),
            arrived: watch::Sender::new(0),
            connections: Mutex::new(0),
            links: Links::default(),
        })
    }

    /// Locks the cluster, and ends the transactions that are due. Their markers change the logs and
    /// the groups' offsets.
    pub(crate) fn cluster(&self) -> MutexGuard<'_, Cluster> {
        let mut cluster = lock(&self.cluster);
        if cluster.transactions.has_deadlines() {
            cluster.advance_transactions(self.now());
        }
        cluster
    }

    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn instant(&self, since_start: Duration) -> Instant {
        self.started + since_start
    }

    /// Waits for the earliest group deadline and fires the timers that are due. Returns early if
    /// that deadline changes.
    pub(crate) async fn fire_next_group_timers(&self) {
        let (first, changed) = self.cluster().groups.next();
        if self.reaches(first, changed).await {
            let now = self.now();
            self.cluster().groups.advance(now);
        }
    }

    /// Ends each transaction on time. A fetch runs this while it waits, because markers must wake
    /// it even if no request arrives.
    pub(crate) async fn fire_transaction_timers(&self) -> Infallible {
        loop {
            let (first, changed) = self.cluster().transactions.next();
            self.reaches(first, changed).await;
        }
    }

    /// Waits for a deadline. Returns `false` if it is `changed` first.
    async fn reaches(&self, deadline: Option<Duration>, changed: OwnedNotified) -> bool {
        let happens = async {
            match deadline.and_then(|time| self.started.checked_add(time)) {
                Some(instant) => sleep_until(instant).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            // A random branch order would make seeded runs irreproducible.
            biased;
            () = changed => false,
            () = happens => true,
        }
    }

    pub(crate) fn node(&self, id: i32) -> Option<&NodeTasks> {
        self.nodes.get(&id)
    }

    pub(crate) fn next_connection(&self) -> u64 {
        let mut next = lock(&self.connections);
        let number = *next;
        *next += 1;
        number
    }

    pub(crate) fn abort_all(&self) {
        for node in self.nodes.values() {
            node.abort();
        }
    }

    /// Aborts all tasks and waits until they have released their resources.
    pub(crate) async fn shutdown(&self) {
        for node in self.nodes.values() {
            node.set_phase(Phase::Down);
            node.shutdown().await;
        }
    }
}

impl NodeTasks {
    pub(crate) fn phase(&self) -> Phase {
        *lock(&self.phase)
    }

    pub(crate) fn set_phase(&self, phase: Phase) {
        *lock(&self.phase) = phase;
        if phase != Phase::Frozen {
            self.thawed.notify_waiters();
        }
    }

    /// Waits while the node is frozen.
    pub(crate) async fn thawed(&self) {
        loop {
            // The future is created before the check, so that no notification in between is missed.
            let thawed = self.thawed.notified();
            if self.phase() != Phase::Frozen {
                return;
            }
            thawed.await;
        }
    }

    /// Runs a task until the node stops. A stopped node drops the task.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = lock(&self.tasks);
        if self.phase() == Phase::Down {
            return;
        }
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task);
    }

    fn abort(&self) {
        lock(&self.tasks).abort_all();
    }

    /// Aborts the node's tasks and waits until its listeners and connections are closed.
    pub(crate) async fn shutdown(&self) {
        let mut tasks = std::mem::take(&mut *lock(&self.tasks));
        tasks.shutdown().await;
    }

    pub(crate) fn bound(&self) -> Option<SocketAddr> {
        *lock(&self.bound)
    }

    pub(crate) fn set_bound(&self, address: SocketAddr) {
        *lock(&self.bound) = Some(address);
    }
}
