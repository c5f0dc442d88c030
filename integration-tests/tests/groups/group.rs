//! Runs a group whose members join and leave while records are produced, and tallies the
//! deliveries.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use integration_tests::kafka::{Cluster, Error, GroupDescription, Key, Partitioning, ProduceSpec};
use integration_tests::{Client, Member};
use tempfile::TempDir;

use super::member::LIMIT;

/// The interval at which the broker and the output files are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Members in processes of their own, and a producer that produces steadily.
pub(crate) struct Group {
    kafka: &'static Cluster,
    name: String,
    partitions: i32,
    producer: Producer,
    /// The running members.
    pub(crate) members: Vec<Member>,
    /// The members that have received SIGTERM.
    leaving: Vec<Member>,
    /// The members that have left or were killed.
    gone: Vec<Member>,
    deliveries: Deliveries,
    started: usize,
    /// The log directory, which is kept after a failure.
    folder: TempDir,
}

/// The deliveries and faults of a finished run.
pub(crate) struct Outcome {
    /// The number of produced records, all of which were delivered.
    pub(crate) produced: usize,
    /// The number of records that were delivered more than once.
    pub(crate) twice: usize,
    /// The number of repeated records that no Java member received.
    pub(crate) twice_to_ours: usize,
    /// The repeated records, by the members that received them.
    repeats: BTreeMap<Vec<String>, Vec<(i32, i64)>>,
    /// The faults that our members printed.
    pub(crate) faults: Vec<String>,
    /// The log directory, which is kept unless the checks pass.
    folder: TempDir,
}

impl Outcome {
    /// Checks a run with only graceful changes: no record was repeated, and no member printed a
    /// fault.
    pub(crate) fn ensure_each_once(self) -> Result<()> {
        ensure!(
            self.twice == 0,
            "{} records were repeated: {:?}",
            self.twice,
            self.repeats
        );
        self.ensure_each_once_to_ours()
    }

    /// Like [`ensure_each_once`](Self::ensure_each_once), but allows repeats that involve a Java
    /// member.
    pub(crate) fn ensure_each_once_to_ours(mut self) -> Result<()> {
        ensure!(self.faults.is_empty(), "{:#?}", self.faults);
        let twice = self.twice_to_ours;
        ensure!(
            twice == 0,
            "{twice} records were repeated among our members: {:?}",
            self.repeats
        );
        self.folder.disable_cleanup(false);
        Ok(())
    }

    /// Checks a run with kills and freezes. Failed commits and lost partitions are allowed, but no
    /// poll or close may have failed.
    pub(crate) fn ensure_none_failed(mut self) -> Result<()> {
        let failed = |fault: &&String| fault.contains(": poll: ") || fault.contains(": close: ");
        let failed: Vec<&String> = self.faults.iter().filter(failed).collect();
        ensure!(failed.is_empty(), "{failed:#?}");
        self.folder.disable_cleanup(false);
        Ok(())
    }
}

impl Group {
    /// Creates the topic, which has the group's name, and begins to produce.
    pub(crate) fn start(kafka: &'static Cluster, name: &str, partitions: i32) -> Result<Self> {
        kafka.create_topic(name, partitions, 1, &[])?;
        let mut folder = tempfile::tempdir()?;
        folder.disable_cleanup(true);
        println!("{name}: logs of members are in {}", folder.path().display());
        Ok(Self {
            kafka,
            name: name.to_owned(),
            partitions,
            producer: Producer::start(kafka, name),
            members: Vec::new(),
            leaving: Vec::new(),
            gone: Vec::new(),
            deliveries: Deliveries::default(),
            started: 0,
            folder,
        })
    }

    /// The directory of the members' logs, which is kept after a failure.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Starts a member.
    pub(crate) fn join(&mut self, client: Client, settings: &[(&str, &str)]) -> Result<()> {
        self.started += 1;
        let name = format!("{}-{client:?}", self.started);
        let folder = self.folder.path();
        let member = Member::start(self.kafka, &self.name, client, settings, folder, &name)?;
        self.members.push(member);
        Ok(())
    }

    /// Signals a member to leave, without waiting for it.
    pub(crate) fn leave(&mut self, member: usize) -> Result<()> {
        let mut member = self.members.remove(member);
        member.terminate()?;
        self.leaving.push(member);
        Ok(())
    }

    /// Kills a member.
    pub(crate) fn kill(&mut self, member: usize) -> Result<()> {
        let mut member = self.members.remove(member);
        member.kill()?;
        self.gone.push(member);
        Ok(())
    }

    /// Removes the members that exited after a freeze, and returns their number.
    pub(crate) fn remove_exited(&mut self) -> Result<usize> {
        let mut ended = 0;
        for mut member in std::mem::take(&mut self.members) {
            if member.has_exited_after_freeze()? {
                ended += 1;
                self.gone.push(member);
            } else {
                self.members.push(member);
            }
        }
        Ok(ended)
    }

    /// Waits until the leaving members have exited.
    pub(crate) fn await_left(&mut self) -> Result<()> {
        for mut member in self.leaving.drain(..) {
            member.left()?;
            self.gone.push(member);
        }
        Ok(())
    }

    /// Waits until the group is stable with exactly the running members, each member has
    /// partitions, all partitions are assigned, and `more` holds.
    pub(crate) fn await_settled(
        &self,
        what: &str,
        more: impl Fn(&GroupDescription) -> bool,
    ) -> Result<GroupDescription> {
        let begin = Instant::now();
        loop {
            let mut group = match self.kafka.describe_group(&self.name) {
                // The group does not exist before its first member has joined.
                Err(Error::Command { kind, .. }) if kind == "GroupIdNotFoundException" => None,
                group => Some(group?),
            };
            let is_settled = |group: &GroupDescription| {
                let partitions = group.members.iter().map(|member| member.partitions);
                group.state == "Stable"
                    && group.members.len() == self.members.len()
                    && partitions.clone().all(|count| count > 0)
                    && Ok(partitions.sum()) == usize::try_from(self.partitions)
                    && more(group)
            };
            if let Some(group) = group.take_if(|group| is_settled(group)) {
                return Ok(group);
            }
            if begin.elapsed() > LIMIT {
                bail!("{}: not {what} after {LIMIT:?}: {group:#?}", self.name);
            }
            thread::sleep(CHECK_INTERVAL);
        }
    }

    /// Stops the producer, waits until every record is delivered, and makes all members leave.
    pub(crate) fn end(mut self) -> Result<Outcome> {
        let produced = self.producer.end()?;
        let mut last_progress = Instant::now();
        loop {
            let delivered = self.deliveries.len();
            self.take_records()?;
            // On a busy machine, the backlog can take longer than the limit.
            if self.deliveries.len() > delivered {
                last_progress = Instant::now();
            }
            let missing = self
                .deliveries
                .missing(&self.kafka.end_offsets(&self.name)?);
            if missing.is_empty() {
                break;
            }
            ensure!(
                last_progress.elapsed() < LIMIT,
                "{}: of {produced} records {} were not delivered, including {:?}",
                self.name,
                missing.len(),
                &missing[..missing.len().min(20)]
            );
            thread::sleep(CHECK_INTERVAL);
        }
        while !self.members.is_empty() {
            self.leave(0)?;
        }
        self.await_left()?;
        self.take_records()?;
        ensure!(
            self.deliveries.len() == produced,
            "{} of {produced} were delivered",
            self.deliveries.len()
        );
        Ok(Outcome {
            produced,
            twice: self.deliveries.twice(),
            twice_to_ours: self.deliveries.twice_to_ours(),
            repeats: self.deliveries.repeats(),
            faults: self.gone.iter().flat_map(Member::faults).collect(),
            folder: self.folder,
        })
    }

    fn take_records(&mut self) -> Result<()> {
        let members = [&mut self.members, &mut self.leaving, &mut self.gone];
        for member in members.into_iter().flatten() {
            let records = member.records()?;
            let (client, name) = (member.client(), member.name());
            self.deliveries.add(client, name, records);
        }
        Ok(())
    }
}

/// The members that received each record.
#[derive(Default)]
pub(crate) struct Deliveries {
    members: Vec<(Client, String)>,
    /// Indexes into `members`, by partition and offset.
    to: BTreeMap<(i32, i64), Vec<usize>>,
}

impl Deliveries {
    pub(crate) fn add(
        &mut self,
        client: Client,
        name: &str,
        records: impl IntoIterator<Item = (i32, i64)>,
    ) {
        let known = self.members.iter().position(|(_, known)| known == name);
        let place = known.unwrap_or_else(|| {
            self.members.push((client, name.to_owned()));
            self.members.len() - 1
        });
        for record in records {
            self.to.entry(record).or_default().push(place);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.to.len()
    }

    /// Returns the number of records that were delivered more than once.
    pub(crate) fn twice(&self) -> usize {
        self.more_than_once().count()
    }

    fn twice_to_ours(&self) -> usize {
        let is_ours = |place: &usize| self.members[*place].0 == Client::Ours;
        self.more_than_once()
            .filter(|(_, places)| places.iter().all(is_ours))
            .count()
    }

    /// Groups the repeated records by the members that received them.
    fn repeats(&self) -> BTreeMap<Vec<String>, Vec<(i32, i64)>> {
        let mut repeats: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (record, places) in self.more_than_once() {
            let names = places.iter().map(|place| self.members[*place].1.clone());
            repeats.entry(names.collect()).or_default().push(*record);
        }
        repeats
    }

    fn more_than_once(&self) -> impl Iterator<Item = (&(i32, i64), &Vec<usize>)> {
        self.to.iter().filter(|(_, places)| places.len() > 1)
    }

    fn missing(&self, ends: &BTreeMap<i32, i64>) -> Vec<(i32, i64)> {
        let there = ends
            .iter()
            .flat_map(|(partition, end)| (0..*end).map(|offset| (*partition, offset)));
        there
            .filter(|record| !self.to.contains_key(record))
            .collect()
    }
}

/// Produces a few thousand records per second, round-robin over the partitions.
struct Producer {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<usize>>>,
}

impl Producer {
    const RECORDS: usize = 480;
    const PAUSE: Duration = Duration::from_millis(150);

    fn start(kafka: &'static Cluster, topic: &str) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let (over, topic) = (Arc::clone(&is_over), topic.to_owned());
        let thread = thread::spawn(move || {
            let mut produced = 0;
            while !over.load(Ordering::Relaxed) {
                kafka.produce(ProduceSpec {
                    topic: topic.clone(),
                    records: Self::RECORDS as u64,
                    keys: vec![Key::Numbered {
                        distinct: 37,
                        size: 2,
                    }],
                    partitioning: Partitioning::RoundRobin,
                    ..ProduceSpec::default()
                })?;
                produced += Self::RECORDS;
                thread::sleep(Self::PAUSE);
            }
            Ok(produced)
        });
        Self {
            is_over,
            thread: Some(thread),
        }
    }

    /// Stops the producer, and returns the number of records that it produced.
    fn end(&mut self) -> Result<usize> {
        self.is_over.store(true, Ordering::Relaxed);
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(produced)) => produced,
            _ => bail!("the producer panicked"),
        }
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        // The thread is still running if the test failed early.
        self.is_over.store(true, Ordering::Relaxed);
    }
}
