//! A service that is started, stopped and killed, with a tally of the records that it handled in
//! all its runs.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration_tests::kafka::{Cluster, Jars, ProduceSpec};
use integration_tests::{Client, Member};
use tempfile::TempDir;

use super::member::LIMIT;
use super::shared::Settings;

/// The README's processor or, as the control, a Java poll loop with automatic commits.
pub(crate) struct Service {
    pub(crate) kafka: &'static Cluster,
    /// The name of the group and of its first topic.
    pub(crate) name: String,
    /// The subscription of the next run.
    pub(crate) topics: Vec<String>,
    client: Client,
    settings: Settings<'static>,
    folder: TempDir,
    runs: usize,
    child: Option<Member>,
    /// Partitions and offsets by label, since a recreated topic repeats offsets.
    handled: BTreeMap<String, BTreeSet<String>>,
}

impl Service {
    /// Creates the topic, and starts nothing yet.
    pub(crate) fn new(
        kafka: &'static Cluster,
        name: &str,
        partitions: i32,
        client: Client,
        settings: Settings<'static>,
    ) -> Result<Self> {
        kafka.create_topic(name, partitions, 1, &[])?;
        Ok(Self {
            kafka,
            name: name.to_owned(),
            topics: vec![name.to_owned()],
            client,
            settings,
            folder: tempfile::tempdir()?,
            runs: 0,
            child: None,
            handled: BTreeMap::new(),
        })
    }

    /// Produces small records to the first topic.
    pub(crate) fn produce(&self, label: &str, records: u64) -> Result<()> {
        self.produce_as(label, ProduceSpec::new(&self.name, records))
    }

    pub(crate) fn produce_as(&self, label: &str, mut spec: ProduceSpec) -> Result<()> {
        spec.headers = vec![("label".to_owned(), Some(label.into()))];
        self.kafka.produce(spec)?;
        Ok(())
    }

    /// Starts a run with this `auto.offset.reset` and time per record, and waits for its
    /// assignment.
    pub(crate) fn start(&mut self, reset: &str, delay: Duration) -> Result<()> {
        self.wait_for_empty_group()?;
        let (servers, topics) = (self.kafka.bootstrap_servers(), self.topics.join(","));
        let mut command;
        if self.client == Client::Java {
            command = Jars::fetch()?.java();
            command.args(["Service", servers, &topics, &self.name]);
        } else {
            command = Member::command(servers, &topics, &self.name)?;
        }
        let settings = self.settings.iter();
        command
            .args(settings.map(|(key, value)| format!("{key}={value}")))
            .arg(format!("auto.offset.reset={reset}"))
            .arg(format!("service.delay.ms={}", delay.as_millis()));
        self.runs += 1;
        let run = format!("{}-{}", self.name, self.runs);
        self.child = Some(Member::spawn(
            &command,
            self.client,
            self.folder.path(),
            &run,
        )?);
        self.wait_for("an assignment", |service| {
            // The group does not exist before its first member has joined.
            let group = service.kafka.describe_group(&service.name);
            Ok(group.is_ok_and(|group| group.members.iter().any(|member| member.partitions > 0)))
        })
    }

    /// A member that did not leave keeps its partitions until its session expires.
    pub(crate) fn wait_for_empty_group(&mut self) -> Result<()> {
        self.wait_for("an empty group", |service| {
            // A group without members and offsets does not exist.
            let group = service.kafka.describe_group(&service.name);
            Ok(!group.is_ok_and(|group| !group.members.is_empty()))
        })
    }

    /// Sends SIGTERM. Fails unless the run ends without an error.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.end(|child| child.terminate().and_then(|()| child.left()))
    }

    pub(crate) fn kill(&mut self) -> Result<()> {
        self.end(|child| child.kill())
    }

    fn end(&mut self, end: impl FnOnce(&mut Member) -> Result<()>) -> Result<()> {
        let result = end(self.child.as_mut().context("no run")?);
        self.read()?;
        self.child = None;
        if result.is_err() {
            // The error names the run's log.
            self.folder.disable_cleanup(true);
        }
        result
    }

    fn read(&mut self) -> Result<()> {
        let Some(child) = &mut self.child else {
            return Ok(());
        };
        for line in child.lines()? {
            let (label, record) = line.split_once(' ').context("no label")?;
            let records = self.handled.entry(label.to_owned()).or_default();
            records.insert(record.to_owned());
        }
        Ok(())
    }

    /// The number of distinct records with this label that were handled.
    pub(crate) fn handled(&self, label: &str) -> u64 {
        self.handled
            .get(label)
            .map_or(0, |records| records.len() as u64)
    }

    /// Whether the group has committed the end of its first topic's partition 0.
    pub(crate) fn is_caught_up(&self) -> Result<bool> {
        let end = self.kafka.end_offsets(&self.name)?[&0];
        let committed = self.kafka.committed(&self.name)?;
        Ok(committed
            .iter()
            .any(|next| next.topic == self.name && (next.partition, next.offset) == (0, end)))
    }

    /// Returns whether the condition came true in time.
    pub(crate) fn within(
        &mut self,
        limit: Duration,
        condition: impl Fn(&Self) -> Result<bool>,
    ) -> Result<bool> {
        let start = Instant::now();
        while start.elapsed() < limit {
            self.read()?;
            if condition(self)? {
                return Ok(true);
            }
            thread::sleep(Duration::from_millis(250));
        }
        Ok(false)
    }

    pub(crate) fn wait_for(
        &mut self,
        what: &str,
        condition: impl Fn(&Self) -> Result<bool>,
    ) -> Result<()> {
        let is_met = self.within(LIMIT, condition)?;
        self.folder.disable_cleanup(!is_met);
        ensure!(
            is_met,
            "waited {LIMIT:?} for {what}; see {}",
            self.folder.path().display()
        );
        Ok(())
    }
}
