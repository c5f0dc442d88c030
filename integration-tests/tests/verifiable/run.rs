//! One run of a scenario: its client, cluster, topic, producer and files.

use std::fmt::Display;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::kafka::{Cluster, Offset, Partitioning, ProduceSpec, Production};

use crate::clients::Client;
use crate::clusters::{Brokers, CONTROLLER};
use crate::cohort::Rendezvous;

/// The limit of every wait. It only ends a test that hangs.
pub(crate) const LIMIT: Duration = Duration::from_secs(300);
/// The session timeout of the groups that must notice a dead member.
pub(crate) const SHORT_SESSION_MS: &str = "10000";
/// The session timeout of the other groups, so that a slow restart does not cause a rebalance.
pub(crate) const LONG_SESSION_MS: &str = "240000";
/// The number of records that the producer writes at a time.
pub(crate) const ROUND: u64 = 200;
const MIN_IN_SYNC: (&str, &str) = ("min.insync.replicas", "2");

/// How a member or a broker ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    /// SIGTERM.
    Clean,
    /// SIGKILL.
    Hard,
}

/// How the members are restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bounce {
    /// One at a time.
    Rolling,
    /// All stop before the first one starts again.
    All,
}

pub(crate) struct Run<'a> {
    pub(crate) client: Client,
    pub(crate) brokers: &'a Brokers,
    rendezvous: &'a Rendezvous,
    /// The name of the topic and of the group.
    pub(crate) name: String,
    pub(crate) folder: PathBuf,
}

impl<'a> Run<'a> {
    /// Runs `test`. After a failure, the error names a folder with all events and logs.
    pub(crate) fn execute(
        client: Client,
        brokers: &'a Brokers,
        rendezvous: &'a Rendezvous,
        test: impl FnOnce(&Self) -> Result<()>,
    ) -> Result<()> {
        static RUNS: AtomicU32 = AtomicU32::new(0);
        let run = Self {
            client,
            brokers,
            rendezvous,
            name: format!("run{}", RUNS.fetch_add(1, Ordering::Relaxed)),
            folder: tempfile::tempdir()?.keep(),
        };
        if let Err(error) = test(&run) {
            for node in 1..=*run.brokers.nodes().end() {
                let copy = run.folder.join(format!("node-{node}.log"));
                fs::copy(run.kafka().log(node)?, copy)?;
            }
            return Err(error.context(format!("events and logs are in {}", run.folder.display())));
        }
        Ok(fs::remove_dir_all(run.folder)?)
    }

    pub(crate) fn kafka(&self) -> &Cluster {
        &self.brokers.kafka
    }

    /// Creates the topic on all brokers. The group coordinator leads partition 0, so that one
    /// failure hits both.
    pub(crate) fn create_topic(&self, partitions: usize) -> Result<()> {
        self.create(&self.name, partitions, &[])
    }

    /// Like [`create_topic`](Self::create_topic), for a topic whose writes need two replicas.
    pub(crate) fn create_durable_topic(&self, topic: &str, partitions: usize) -> Result<()> {
        self.create(topic, partitions, &[MIN_IN_SYNC])
    }

    fn create(&self, topic: &str, partitions: usize, configs: &[(&str, &str)]) -> Result<()> {
        let mut order = self.brokers.coordinator_first()?;
        let mut replicas = Vec::new();
        for _ in 0..partitions {
            replicas.push(order.clone());
            order.rotate_left(1);
        }
        let replicas = Vec::from_iter(replicas.iter().map(Vec::as_slice));
        Ok(self.kafka().create_topic_on(topic, &replicas, configs)?)
    }

    /// Passes `properties` to a tool in a file. `name` is its client id and names the file.
    pub(crate) fn configure(
        &self,
        command: &mut Command,
        name: &str,
        properties: &str,
    ) -> Result<()> {
        let config = self.folder.join(format!("{name}.properties"));
        fs::write(&config, format!("client.id={name}\n{properties}"))?;
        command.arg("--command-config").arg(config);
        Ok(())
    }

    /// Waits until `topic` has no open transaction. A commit returns before its markers are
    /// written.
    pub(crate) fn await_markers(&self, topic: &str) -> Result<()> {
        wait(format_args!("the markers in {topic}"), || {
            let stable = self.kafka().list_offsets(topic, Offset::LatestStable)?;
            Ok(stable == self.kafka().list_offsets(topic, Offset::Latest)?)
        })
    }

    /// Starts to produce up to 500 records per second, the rate of the original.
    pub(crate) fn start_producer(&self) -> Production {
        let spec = ProduceSpec {
            partitioning: Partitioning::RoundRobin,
            linger_ms: 20,
            batch_size: 4096,
            ..ProduceSpec::new(&self.name, ROUND)
        };
        Production::start(
            Arc::clone(&self.brokers.kafka),
            spec,
            Duration::from_millis(400),
        )
    }

    /// Starts the producer, and waits until it has written a backlog.
    pub(crate) fn start_producer_with_backlog(&self) -> Result<Production> {
        let producer = self.start_producer();
        wait("1000 produced records", || Ok(producer.records() >= 1000))?;
        Ok(producer)
    }

    /// Stops the group coordinator, once all runs of the cohort are ready for that.
    pub(crate) fn stop_coordinator(&self, shutdown: Shutdown) -> Result<()> {
        self.rendezvous
            .together(|| self.stop_broker(self.brokers.coordinator_first()?[0], shutdown))
    }

    /// Restarts a broker, once all runs of the cohort are ready for that, and waits until it is in
    /// sync.
    pub(crate) fn restart_broker(&self, node: i32, shutdown: Shutdown) -> Result<()> {
        self.rendezvous.together(|| {
            self.stop_broker(node, shutdown)?;
            Ok(self.kafka().start_node(node)?)
        })?;
        self.brokers.await_in_sync(&self.name)
    }

    /// Waits for the other runs of the cohort.
    pub(crate) fn await_cohort(&self) -> Result<()> {
        self.rendezvous.together(|| Ok(()))
    }

    /// Stops a node, once all runs of the cohort are ready for that, and waits until its
    /// partitions have new leaders.
    pub(crate) fn take_down(&self, node: i32, shutdown: Shutdown) -> Result<()> {
        self.rendezvous
            .together(|| self.stop_broker(node, shutdown))?;
        self.brokers.await_in_sync(&self.name)
    }

    /// Starts a node again, once all runs of the cohort are ready for that, and waits until it is
    /// in sync. The run's topic must be [durable](Self::create_durable_topic).
    pub(crate) fn bring_up(&self, node: i32) -> Result<()> {
        self.rendezvous
            .together(|| Ok(self.kafka().start_node(node)?))?;
        if node == CONTROLLER {
            // Only an active controller accepts a configuration, even an unchanged one.
            let (key, value) = MIN_IN_SYNC;
            let configs = [(key, Some(value))];
            wait("the controller", || {
                let altered = self.kafka().alter_topic_configs(&self.name, &configs);
                Ok(altered.is_ok())
            })?;
        }
        self.brokers.await_in_sync(&self.name)
    }

    fn stop_broker(&self, node: i32, shutdown: Shutdown) -> Result<()> {
        match shutdown {
            Shutdown::Clean => self.kafka().stop(node)?,
            Shutdown::Hard => self.kafka().kill(node)?,
        }
        Ok(())
    }
}

/// The number of times that a scenario restarts each member or broker: `BOUNCES`, or else 2. The
/// original uses 5.
pub(crate) fn bounces() -> Result<u32> {
    Ok(std::env::var("BOUNCES").map_or(Ok(2), |text| text.parse())?)
}

pub(crate) fn wait(what: impl Display, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while !is_done()? {
        ensure!(Instant::now() < end, "timed out waiting for {what}");
        thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}
