//! Our share consumers and Java's read a compacted, transactional topic on three brokers, while
//! leaders move and processes die.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use integration_tests::faults::{Fault, Logs, NODES, Network, OFFSETS, World};
use integration_tests::kafka::Outcome::{self, Abort, Commit};
use integration_tests::kafka::{
    Cluster, Codec, ConsumeSpec, Isolation, Jars, Key, Partitioning, ProduceSpec, Transactions,
};
use integration_tests::{Client, Lines, Member};

/// The topic and the group.
const NAME: &str = "jobs";
/// Fewer than members, so that each partition is shared.
const PARTITIONS: i32 = 3;
const RECORDS: usize = 200_000;
/// The records accepted between two faults. At least as many again are waiting when a fault starts.
const STRIDE: usize = 10_000;
/// The longest wait for progress.
const LIMIT: Duration = Duration::from_secs(60);
const DELIVERY_LIMIT: u16 = 10;

#[derive(Debug, Clone, Copy)]
enum Step {
    MoveLeaders(&'static str),
    KillMembers,
    /// It lasts for a stride.
    Broker(Fault, i32),
}

const STEPS: [Step; 7] = [
    Step::MoveLeaders(NAME),
    Step::KillMembers,
    Step::Broker(Fault::Kill, 3),
    Step::MoveLeaders(OFFSETS),
    Step::MoveLeaders(NAME),
    Step::Broker(Fault::Restart, 2),
    Step::MoveLeaders(NAME),
];

#[test]
fn committed_records_are_accepted_and_never_delivered_after_the_confirmation() -> Result<()> {
    let brokers = World::brokers()
        .short_share_timeouts()
        .property("broker.session.timeout.ms", "6000")
        .property("log.cleaner.backoff.ms", "500")
        .property("min.insync.replicas", "2")
        .property("share.coordinator.state.topic.min.isr", "2");
    let world = World::start(brokers, "PLAINTEXT", Network::LOCAL)?;
    world.kafka.alter_group_configs(
        NAME,
        &[
            ("share.auto.offset.reset", Some("earliest")),
            ("share.isolation.level", Some("read_committed")),
            (
                "share.delivery.count.limit",
                Some(&DELIVERY_LIMIT.to_string()),
            ),
            ("share.session.timeout.ms", Some("6000")),
        ],
    )?;
    let logs = Logs::begin()?;
    let result = run(&world, logs.folder());
    logs.end(&world.kafka, result)
}

/// Waits until the group has accepted a further stride, and has as many records left.
fn advance(group: &mut Group<'_>, written: &mut usize) -> Result<()> {
    group.history.read()?;
    let target = group.history.accepted.len() + STRIDE;
    if *written < target + STRIDE {
        *written += add_backlog(group.kafka, Codec::None)?;
    }
    group.wait(|history| Ok(history.accepted.len() >= target))
}

fn run(world: &World, folder: &Path) -> Result<()> {
    let kafka = &*world.kafka;
    let mut written = write_compacted(kafka)?;
    let mut group = Group::start(kafka, folder)?;
    for step in STEPS {
        advance(&mut group, &mut written)?;
        world.log(&format!(
            "{step:?} at {} of {written} records",
            group.history.accepted.len()
        ));
        match step {
            Step::MoveLeaders(topic) => move_leaders(kafka, topic)?,
            Step::KillMembers => group.replace_ours()?,
            Step::Broker(fault, node) => {
                world.during(fault, node, 1, || advance(&mut group, &mut written))?
            }
        }
    }
    group.history.read()?;
    // Every member must recover; the others would hide one that has stalled.
    group.history.active.clear();
    let total = RECORDS.max(written + STRIDE);
    while written < total {
        written += add_backlog(kafka, Codec::Zstd)?;
    }
    group.wait(|history| Ok(history.accepted.len() >= written))?;
    group.wait(|_| {
        let lags = kafka.share_lag(NAME)?.into_values();
        Ok(lags.eq([Some(0); PARTITIONS as usize]))
    })?;
    let history = group.close()?;

    let committed = kafka.java_offsets(read_committed())?;
    let lost = Vec::from_iter(committed.difference(&history.accepted).take(20));
    ensure!(lost.is_empty(), "never accepted: {lost:?}");
    let aborted = history
        .delivered
        .keys()
        .find(|record| !committed.contains(record));
    ensure!(
        aborted.is_none(),
        "delivered, but not committed: {aborted:?}"
    );
    let confirmed = history.confirmed.intersection(&committed).count();
    let repeated = history
        .delivered
        .values()
        .filter(|times| **times > 1)
        .count();
    ensure!(confirmed > 0 && repeated > 0, "events are missing");
    println!(
        "{written} records in {} offsets: {confirmed} confirmations observed, {repeated} records redelivered",
        kafka.end_offsets(NAME)?.values().sum::<i64>()
    );
    Ok(())
}

fn read_committed() -> ConsumeSpec {
    ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(NAME)
    }
}

/// Ends the transactions with `outcomes` in turn, and repeats the key of every fourth record.
/// Returns the number of committed records.
fn write(kafka: &Cluster, records: usize, codec: Codec, outcomes: &[Outcome]) -> Result<usize> {
    let mut keys = vec![
        Key::Numbered {
            distinct: records as u64,
            size: 8
        };
        3
    ];
    keys.push(Key::Bytes(b"repeated".into()));
    let produced = kafka.produce(ProduceSpec {
        keys,
        codec,
        partitioning: Partitioning::RoundRobin,
        linger_ms: 20,
        transactions: Some(Transactions {
            id: NAME.into(),
            records_each: 1_000,
            outcomes: outcomes.to_vec(),
            leave_open: false,
        }),
        ..ProduceSpec::new(NAME, records as u64)
    })?;
    Ok(produced.committed.records.try_into()?)
}

/// Commits two strides of records. An open transaction hides them until all are written, or the
/// members could keep up.
fn add_backlog(kafka: &Cluster, codec: Codec) -> Result<usize> {
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        transactions: Some(Transactions {
            id: "gate".into(),
            records_each: 30,
            outcomes: vec![Abort],
            leave_open: true,
        }),
        properties: [("transaction.timeout.ms".into(), "300000".into())].into(),
        ..ProduceSpec::new(NAME, 30)
    })?;
    let outcomes = [Commit, Commit, Abort, Commit, Commit];
    let written = write(kafka, 2 * STRIDE * 5 / 4, codec, &outcomes)?;
    kafka.end_transaction("gate", Abort)?;
    Ok(written)
}

/// Compaction leaves gaps inside batches. It is then disabled, so that the expected records are
/// fixed.
///
/// Nothing is aborted here, because Kafka can stall at removed batches after a leader change; see
/// `share_compacted`.
fn write_compacted(kafka: &Cluster) -> Result<usize> {
    kafka.create_topic(NAME, PARTITIONS, 3, &Cluster::COMPACTED)?;
    let written = write(kafka, RECORDS * 2 / 5, Codec::Lz4, &[Commit])?;
    kafka.compact(NAME)?;
    kafka.alter_topic_configs(NAME, &Cluster::COMPACTED.map(|(key, _)| (key, None)))?;
    let left = kafka.java_offsets(read_committed())?.len();
    ensure!(left < written, "compaction removed no committed record");
    Ok(left)
}

/// Shifts the leaders by one broker from that of partition 0, so that each broker leads a
/// partition.
fn move_leaders(kafka: &Cluster, topic: &str) -> Result<()> {
    let partitions = kafka.describe_topic(topic)?.partitions;
    let first = partitions[&0].leader.context("no leader")?;
    for partition in partitions.into_keys() {
        kafka.move_leader(topic, partition, (first + partition) % NODES + 1)?;
    }
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Explicit,
    Implicit,
    Processor,
    Java,
}

struct Group<'a> {
    kafka: &'a Cluster,
    folder: &'a Path,
    members: Vec<(Kind, Member)>,
    history: History,
}

impl<'a> Group<'a> {
    fn start(kafka: &'a Cluster, folder: &'a Path) -> Result<Self> {
        let history = History::new(Lines::follow(&folder.join("events"))?);
        let mut group = Self {
            kafka,
            folder,
            members: Vec::new(),
            history,
        };
        for kind in [Kind::Java, Kind::Explicit, Kind::Implicit, Kind::Processor] {
            group.join(kind)?;
        }
        Ok(group)
    }

    fn join(&mut self, kind: Kind) -> Result<()> {
        let (servers, events) = (self.kafka.bootstrap_servers(), self.folder.join("events"));
        let (client, mut command);
        if kind == Kind::Java {
            (client, command) = (Client::Java, Jars::fetch()?.java());
            command
                .args(["ShareMember", servers, NAME, NAME])
                .arg(events);
        } else {
            (client, command) = (Client::Ours, Member::command(servers, NAME, NAME)?);
            command.arg("max.poll.records=100");
            command.arg(format!("share.events={}", events.display()));
            command.args(match kind {
                Kind::Explicit => Some("share.acknowledgement.mode=explicit"),
                Kind::Implicit => Some("share.acknowledgement.mode=implicit"),
                Kind::Processor | Kind::Java => None,
            });
        }
        let process = Member::spawn(&command, client, self.folder, &format!("{kind:?}"))?;
        println!("{kind:?} is process {}", process.pid());
        self.members.push((kind, process));
        Ok(())
    }

    fn take_ours(&mut self) -> Vec<(Kind, Member)> {
        self.members
            .extract_if(.., |(kind, _)| *kind != Kind::Java)
            .collect()
    }

    fn replace_ours(&mut self) -> Result<()> {
        for (kind, mut process) in self.take_ours() {
            process.kill()?;
            self.join(kind)?;
        }
        Ok(())
    }

    /// Fails if a member exits, or if no record is accepted for [`LIMIT`].
    fn wait(&mut self, is_done: impl Fn(&History) -> Result<bool>) -> Result<()> {
        let mut progressed = Instant::now();
        while !is_done(&self.history)? {
            let accepted = self.history.accepted.len();
            ensure!(
                progressed.elapsed() < LIMIT,
                "stalled at {accepted} records; lag: {:?}",
                self.kafka.share_lag(NAME)
            );
            for (_, process) in &mut self.members {
                process.check()?;
            }
            thread::sleep(Duration::from_millis(100));
            self.history.read()?;
            if self.history.accepted.len() > accepted {
                progressed = Instant::now();
            }
        }
        Ok(())
    }

    fn close(mut self) -> Result<History> {
        for (kind, process) in &self.members {
            ensure!(
                self.history.active.contains(&process.pid()),
                "{kind:?} received nothing after the last fault"
            );
        }
        for (_, mut process) in self.take_ours() {
            process.stop(LIMIT)?;
        }
        self.history.read()?;
        Ok(self.history)
    }
}

/// The members' events, by partition and offset.
struct History {
    lines: Lines,
    delivered: BTreeMap<(i32, i64), u32>,
    accepted: BTreeSet<(i32, i64)>,
    confirmed: BTreeSet<(i32, i64)>,
    /// The processes that have received records.
    active: BTreeSet<u32>,
}

impl History {
    fn new(lines: Lines) -> Self {
        Self {
            lines,
            delivered: BTreeMap::new(),
            accepted: BTreeSet::new(),
            confirmed: BTreeSet::new(),
            active: BTreeSet::new(),
        }
    }

    fn read(&mut self) -> Result<()> {
        while let Some(line) = self.lines.next().transpose()? {
            self.add(&line).context(line)?;
        }
        Ok(())
    }

    fn add(&mut self, line: &str) -> Result<()> {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["delivered", member, partition, offset, count] => {
                let record = (partition.parse()?, offset.parse()?);
                ensure!(
                    !self.confirmed.contains(&record),
                    "delivered after a confirmed accept"
                );
                // A lag of 0 would also cover a record that was dropped at the limit.
                ensure!(
                    count.parse::<u16>()? < DELIVERY_LIMIT,
                    "reached the delivery limit"
                );
                *self.delivered.entry(record).or_default() += 1;
                self.active.insert(member.parse()?)
            }
            ["accepted", _, partition, offset] => {
                self.accepted.insert((partition.parse()?, offset.parse()?))
            }
            ["confirmed", _, partition, offset] => {
                self.confirmed.insert((partition.parse()?, offset.parse()?))
            }
            _ => bail!("invalid event"),
        };
        Ok(())
    }
}
