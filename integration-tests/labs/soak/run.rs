//! Runs the producer and the members, schedules the samples and the churn, and collects the
//! results.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use std::{fs, panic, thread};

use anyhow::{Result, ensure};
use integration_tests::Program;
use integration_tests::faults::World;
use integration_tests::kafka::{Cluster, Key, ProduceSpec, Production, Value};
use integration_tests::lab::Target;
use integration_tests::pipeline::check_outputs;
use tokio::sync::watch;

use super::brokers::Restart;
use super::clock::Clock;
use super::member::{Command, Group, Protocol, TOPIC, Task};
use super::passwords::{self, User};
use super::sample::Sample;
use super::service::{self, Service};
use super::{brokers, journal, telemetry, verdict};
use crate::Child;

/// The interval at which one of the groups gains or loses a member.
const CHURN: Duration = Duration::from_secs(8);
/// The interval at which the lasting consumers take turns leaving and rejoining their group.
const REJOINS: Duration = Duration::from_secs(45);
/// The time in which each group must commit the whole topic after the last fault.
const CATCH_UP: Duration = Duration::from_secs(600);
/// The timeout for a member to close. It covers a processor's drain and final commit during a
/// broker's restart.
const CLOSE: Duration = Duration::from_secs(60);

/// The name of the consumer whose actors run on the application's thread.
const LOCAL: &str = "local";

/// The name of each member that joins for a short time.
const GUEST: &str = "guest";

/// The members that run from start to end. The first two are the consumers.
const LASTING: [(&str, Group); 7] = [
    ("threads", Group::Consumers),
    (LOCAL, Group::Consumers),
    ("processor", Group::Processor),
    ("sink", Group::Sink),
    ("streams", Group::Streams),
    ("pipeline", Group::Pipeline),
    ("share", Group::Share),
];

pub(crate) struct Plan {
    pub(crate) length: Duration,
    pub(crate) interval: Duration,
    pub(crate) restart: Duration,
    pub(crate) protocol: Protocol,
    /// Whether the six groups run.
    pub(crate) has_groups: bool,
    pub(crate) service: Option<service::Plan>,
}

/// The targets by subject.
pub(crate) type Results = Vec<(&'static str, Vec<Target>)>;

/// Runs the soak test.
pub(crate) fn run(plan: &Plan) -> Result<Results> {
    let folder = std::env::temp_dir().join(format!("soak-{}", std::process::id()));
    fs::create_dir(&folder)?;
    println!("The members' logs are in {}.", folder.display());
    let world = brokers::start(&folder)?;
    let kafka = &world.kafka;
    let start_service = |service| Service::start(service, &world, plan.protocol, &folder);
    let mut service = plan.service.as_ref().map(start_service).transpose()?;
    let restart = watch::Sender::new(Restart::None);
    let groups = plan
        .has_groups
        .then(|| start_groups(&world, plan, &folder, restart.subscribe()));
    let mut groups = groups.transpose()?;
    let clock = Clock {
        begin: Instant::now(),
        is_over: &AtomicBool::new(false),
    };
    let rotate = || clock.end_on_error(passwords::rotate(kafka, &folder, plan.restart, clock));
    let disturb = || clock.end_on_error(brokers::disturb(&world, plan, clock, &restart));
    let targets = thread::scope(|scope| {
        let rotations = plan.has_groups.then(|| scope.spawn(rotate));
        let faults = scope.spawn(disturb);
        let service = service
            .as_mut()
            .map(|service| scope.spawn(|| service.run(plan.interval, plan.restart, clock)));
        let outcome = match &mut groups {
            Some((_, members)) => members.run(plan, clock.begin, || clock.is_over()),
            None => {
                clock.wait(plan.length);
                Ok(())
            }
        };
        clock.end();
        outcome?;
        service.map_or(Ok(()), join)?;
        let mut targets = vec![join(faults)?.target()];
        targets.extend(rotations.map(join).transpose()?);
        anyhow::Ok(targets)
    })?;
    let mut results = vec![("brokers", targets)];
    if let Some((production, members)) = groups {
        results.extend(judge_groups(kafka, plan, production, members)?);
    }
    if let Some(service) = service {
        results.extend(service.finish(kafka)?);
    }
    Ok(results)
}

/// Waits for a thread, and resumes its panic.
pub(crate) fn join<T>(thread: thread::ScopedJoinHandle<T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| panic::resume_unwind(panic))
}

fn start_groups(
    world: &World,
    plan: &Plan,
    folder: &Path,
    restart: watch::Receiver<Restart>,
) -> Result<(Production, Members)> {
    let kafka = &world.kafka;
    brokers::prepare_groups(world)?;
    passwords::create(kafka, folder)?;
    let production = Production::start(Arc::clone(kafka), records(), Duration::from_millis(700));
    let common = Task {
        servers: brokers::tls_servers(kafka)?,
        name: String::new(),
        user: User::Lasting,
        protocol: plan.protocol,
        folder: folder.to_owned(),
        group: Group::Consumers,
        one_thread: false,
    };
    Ok((production, Members::start(common, restart)?))
}

fn judge_groups(
    kafka: &Cluster,
    plan: &Plan,
    production: Production,
    members: Members,
) -> Result<Results> {
    let folder = members.common.folder.clone();
    let acknowledged = production.end()?;
    let mut results = vec![("guests", vec![members.churn()])];
    let clients = LASTING.map(|(name, group)| client_id(name, group));
    results.push(("telemetry", telemetry::judge(kafka, &clients, plan.length)?));
    results.extend(members.finish(kafka)?);

    let inputs = kafka.java_texts(TOPIC)?;
    let acknowledged: u64 = acknowledged
        .values()
        .map(|partition| partition.all.records)
        .sum();
    let mut records = vec![Target {
        is_met: inputs.len() as u64 == acknowledged,
        description: format!(
            "Java reads {} of {acknowledged} acknowledged inputs",
            inputs.len()
        ),
    }];
    for group in [
        Group::Consumers,
        Group::Processor,
        Group::Sink,
        Group::Streams,
        Group::Share,
    ] {
        records.push(journal::judge(
            group,
            &journal::read(&folder, group)?,
            &inputs,
        ));
    }
    drop(inputs);
    let outputs = check_outputs(kafka, TOPIC);
    records.push(Target {
        is_met: outputs.is_ok(),
        description: match outputs {
            Ok(()) => "pipeline: each output and dead letter once, in key order".into(),
            Err(error) => format!("pipeline: {error:#}"),
        },
    });
    results.push(("records", records));
    Ok(results)
}

fn records() -> ProduceSpec {
    ProduceSpec {
        keys: vec![Key::Numbered {
            distinct: 100,
            size: 7,
        }],
        values: vec![Value::Text(100)],
        linger_ms: 20,
        ..ProduceSpec::new(TOPIC, 250)
    }
}

/// The members of all groups.
struct Members {
    /// The settings of a consumer, from which those of the other members derive.
    common: Task,
    /// The [`LASTING`] members, with their samples.
    lasting: Vec<(&'static str, Program, Vec<Sample>)>,
    guests: BTreeMap<Group, Program>,
    restart: watch::Receiver<Restart>,
    closed: usize,
    /// The guests whose last commit or acknowledgement failed while a broker was down.
    failed: usize,
    killed: usize,
}

impl Members {
    fn start(common: Task, restart: watch::Receiver<Restart>) -> Result<Self> {
        let mut lasting = Vec::new();
        for (name, group) in LASTING {
            lasting.push((name, launch(&common, name, group)?, Vec::new()));
        }
        Ok(Self {
            common,
            lasting,
            guests: BTreeMap::new(),
            restart,
            closed: 0,
            failed: 0,
            killed: 0,
        })
    }

    fn run(&mut self, plan: &Plan, begin: Instant, has_failed: impl Fn() -> bool) -> Result<()> {
        println!("{}", Sample::HEADER);
        let mut samples = Every::new(plan.interval, begin);
        let mut churn = Every::new(CHURN, begin);
        let mut rejoins = Every::new(REJOINS, begin);
        while begin.elapsed() < plan.length && !has_failed() {
            thread::sleep(Duration::from_millis(fastrand::u64(50..150)));
            let at = begin.elapsed().as_secs_f64();
            if samples.next().is_some() {
                for (name, member, samples) in &mut self.lasting {
                    send(member, Command::Sample)?;
                    let sample = Sample {
                        at,
                        ..member.receive()?
                    };
                    println!("{at:7.0} {name:9} {sample}");
                    samples.push(sample);
                }
            }
            if let Some(count) = churn.next() {
                let group = Group::ALL[count % Group::ALL.len()];
                println!("{at:7.0} a guest of {group} {}", self.change_guest(group)?);
            }
            if let Some(count) = rejoins.next() {
                let (name, member, _) = &mut self.lasting[count % 2];
                send(member, Command::Rejoin)?;
                println!("{at:7.0} {name} leaves and joins");
            }
        }
        Ok(())
    }

    /// Starts a guest, or closes or kills the one that the group has. Returns what happened to it.
    fn change_guest(&mut self, group: Group) -> Result<&'static str> {
        match self.guests.remove(&group) {
            None => {
                self.guests
                    .insert(group, launch(&self.common, GUEST, group)?);
                Ok("joins")
            }
            Some(guest) if fastrand::bool() => self.close_guest(guest),
            Some(mut guest) => {
                self.killed += 1;
                guest.kill().map(|()| "was killed")
            }
        }
    }

    fn close_guest(&mut self, mut guest: Program) -> Result<&'static str> {
        guest.check()?;
        let start = Instant::now();
        let Err(error) = guest.close(CLOSE) else {
            self.closed += 1;
            return Ok("has left");
        };
        // A close has a time limit, and no commit succeeds until a new coordinator has loaded its
        // groups. An acknowledgement is lost with its broker's connection.
        if !has_failed_to_commit(&mut guest)? || !self.restart.borrow().is_since(start) {
            return Err(error);
        }
        println!("{error:#}");
        self.failed += 1;
        Ok("could not commit while a broker was down")
    }

    fn churn(&self) -> Target {
        Target {
            is_met: self.closed > 0 && self.killed > 0,
            description: format!(
                "{} guests left and {} were killed; {} could not commit while a broker was down",
                self.closed, self.killed, self.failed
            ),
        }
    }

    /// Lets the groups commit the whole topic, closes the members, and judges their samples.
    fn finish(mut self, kafka: &Cluster) -> Result<Results> {
        self.guests
            .into_values()
            .try_for_each(|mut guest| guest.close(CLOSE))?;
        for (_, consumer, _) in &mut self.lasting[..2] {
            send(consumer, Command::Settle)?;
        }
        for group in Group::ALL {
            match group {
                Group::Share => await_acknowledgements(kafka)?,
                _ => await_commits(kafka, &group.to_string(), TOPIC)?,
            }
        }
        let judged = self.lasting.into_iter().map(|(name, mut member, samples)| {
            member
                .close(CLOSE)
                .map(|()| (name, verdict::judge(&samples)))
        });
        judged.collect()
    }
}

/// Whether a member has exited with the error of a commit or an acknowledgement.
fn has_failed_to_commit(member: &mut Program) -> Result<bool> {
    let has_returned_error = member.await_exit(Duration::ZERO, &[1]).is_ok();
    // The error can be far from the end of the log, because `RUST_BACKTRACE` appends a backtrace.
    let log = member.log()?;
    Ok(has_returned_error && names_commit(&log))
}

/// Whether the last returned error in a member's log is that of a commit or an acknowledgement.
fn names_commit(log: &str) -> bool {
    let Some((_, error)) = log.rsplit_once("\nError: ") else {
        return false;
    };
    let message = error.lines().next().unwrap_or_default().to_lowercase();
    message.contains("commit") || message.contains("acknowledge")
}

fn launch(common: &Task, name: &str, group: Group) -> Result<Program> {
    let protocol = match group {
        Group::Processor | Group::Streams => common.protocol.other(),
        Group::Consumers | Group::Sink | Group::Pipeline | Group::Share => common.protocol,
    };
    let user = match name {
        GUEST => User::Guest,
        _ => User::Lasting,
    };
    let task = Task {
        user,
        name: client_id(name, group),
        group,
        protocol,
        one_thread: name == LOCAL,
        ..common.clone()
    };
    Program::start_in(
        &common.folder,
        &Child::Soak(task).command()?,
        &client_id(name, group),
    )
}

fn client_id(name: &str, group: Group) -> String {
    format!("{group}-{name}")
}

fn send(member: &mut Program, command: Command) -> Result<()> {
    member.send(&serde_json::to_string(&command)?)
}

pub(crate) fn await_commits(kafka: &Cluster, group: &str, topic: &str) -> Result<()> {
    let begin = Instant::now();
    loop {
        // An order whose request has timed out can still arrive.
        let ends = kafka.end_offsets(topic)?;
        let committed = kafka.committed(group)?.into_iter();
        let committed: BTreeMap<_, _> = committed.map(|one| (one.partition, one.offset)).collect();
        if committed == ends {
            return Ok(());
        }
        ensure!(
            begin.elapsed() < CATCH_UP,
            "{group} has committed {committed:?} of {ends:?}"
        );
        thread::sleep(Duration::from_millis(500));
    }
}

/// Waits until the share group has finished every partition of the topic.
fn await_acknowledgements(kafka: &Cluster) -> Result<()> {
    let begin = Instant::now();
    let partitions = kafka.end_offsets(TOPIC)?.len();
    loop {
        let lags = kafka.share_lag(&Group::Share.to_string())?;
        let finished = lags.values().filter(|lag| **lag == Some(0));
        if finished.count() == partitions {
            return Ok(());
        }
        ensure!(
            begin.elapsed() < CATCH_UP,
            "the share group lags by {lags:?}"
        );
        thread::sleep(Duration::from_millis(500));
    }
}

/// A periodic timer that first fires after one interval.
struct Every {
    interval: Duration,
    next: Instant,
    count: usize,
}

impl Every {
    fn new(interval: Duration, begin: Instant) -> Self {
        Self {
            interval,
            next: begin + interval,
            count: 0,
        }
    }

    /// If the timer is due, returns how often it has fired before.
    fn next(&mut self) -> Option<usize> {
        if Instant::now() < self.next {
            return None;
        }
        self.next += self.interval;
        self.count += 1;
        Some(self.count - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_returned_error_can_excuse_a_failed_close() {
        for (log, is_excused) in [
            ("\nError: the final commit of events-0 failed", true),
            ("\nError: events-6: acknowledgement failed", true),
            ("WARN a commit failed\nError: an actor has stopped", false),
            ("WARN a commit failed", false),
        ] {
            assert_eq!(names_commit(log), is_excused, "{log}");
        }
    }

    #[test]
    fn a_long_backtrace_does_not_hide_the_returned_error() -> Result<()> {
        let script =
            r"exec >&2; printf 'INFO stopped\nError: acknowledgement failed\n'; seq 100; exit 1";
        let mut shell = std::process::Command::new("sh");
        let mut guest = Program::start(shell.args(["-c", script]), GUEST)?;
        assert!(guest.close(CLOSE).is_err());
        assert!(has_failed_to_commit(&mut guest)?);
        Ok(())
    }
}
