//! Measures one mode on its own cluster.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::kafka::Cluster;

use super::broker::{Counters, Logged, Sessions, check_evictions, readers_address};
use super::java::Clients;
use super::mode::{Client, Mode, Version};
use super::ours::Readers;
use super::setting::{Habit, Load, VISIT};

/// The lifetime of a newcomer. It is replaced regularly, because a consumer that has a session
/// stops competing for a slot.
const NEWCOMER_LIFETIME: Duration = Duration::from_secs(30);
/// The interval between samples of the session gauges.
const SAMPLE: Duration = Duration::from_secs(2);
/// The timeout for the consumers to create their sessions.
const SESSION_CREATION_TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters of a run, after the command line's overrides.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) load: Load,
    /// The number of short-lived Java 4.4.0 consumers that compete for slots. Each requests a
    /// session for all partitions with every fetch until it gets one.
    pub(crate) newcomers: u32,
}

/// The measurements of one mode.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Measured {
    pub(crate) mode: Mode,
    pub(crate) seconds: f64,
    pub(crate) evictions: f64,
    pub(crate) id_not_found: f64,
    pub(crate) requests: f64,
    pub(crate) request_bytes: f64,
    pub(crate) response_bytes: f64,
    pub(crate) logged: Logged,
    /// The mean number of sessions in the samples. The next two fields are the mean and the lowest
    /// number of partitions per session.
    pub(crate) sessions: f64,
    pub(crate) size: f64,
    pub(crate) lowest_size: f64,
    pub(crate) records: u64,
    /// Requests that only kept a session alive; Java has none.
    pub(crate) touches: Option<u64>,
    /// Partitions that were paused or revoked, and so must leave their sessions; not counted for
    /// Java.
    pub(crate) released: Option<u64>,
}

/// Runs a mode's consumers and measures them for the planned time.
pub(crate) fn run(mode: Mode, plan: &Plan, kafka: &Cluster) -> Result<Measured> {
    let mut clients = Consumers::start(mode, plan, kafka)?;
    await_sessions(mode, plan, kafka)?;
    if plan.load.habit == Habit::InGroup {
        clients.visit(plan, kafka)?;
    }
    let mut newcomers = (plan.newcomers > 0)
        .then(|| start_newcomers(plan, kafka))
        .transpose()?;
    thread::sleep(plan.load.skip);

    let begun = Instant::now();
    let from = Counters::read(kafka, &plan.load)?;
    let (records, touches, released) = (clients.records()?, clients.touches()?, clients.released());
    let mut samples = Vec::new();
    while begun.elapsed() < plan.load.measure {
        samples.push(Sessions::read(kafka, &plan.load)?);
        clients.check()?;
        newcomers.as_mut().map_or(Ok(()), Clients::check)?;
        thread::sleep(SAMPLE);
    }
    let to = Counters::read(kafka, &plan.load)?;
    let seconds = begun.elapsed().as_secs_f64();
    let logged = Logged::between(kafka, &from, &to)?;
    let evictions = to.evictions - from.evictions;
    check_evictions(mode, &plan.load, evictions, &logged)?;

    let sessions: f64 = samples.iter().map(|sample| sample.sessions).sum();
    let partitions: f64 = samples.iter().map(|sample| sample.partitions).sum();
    let sizes = samples
        .iter()
        .map(|sample| sample.partitions / sample.sessions);
    Ok(Measured {
        mode,
        seconds,
        evictions,
        id_not_found: to.id_not_found - from.id_not_found,
        requests: to.requests - from.requests,
        request_bytes: to.request_bytes - from.request_bytes,
        response_bytes: to.response_bytes - from.response_bytes,
        logged,
        sessions: sessions / samples.len() as f64,
        size: partitions / sessions,
        lowest_size: sizes.fold(plan.load.full_session(), f64::min),
        records: clients.records()? - records,
        touches: match (touches, clients.touches()?) {
            (Some(before), Some(after)) => Some(after - before),
            _ => None,
        },
        released: released
            .zip(clients.released())
            .map(|(before, after)| after - before),
    })
}

fn start_newcomers(plan: &Plan, kafka: &Cluster) -> Result<Clients> {
    let without_work = Load {
        readers: plan.newcomers,
        work: (Duration::ZERO, Duration::ZERO),
        max_poll_records: 500,
        habit: Habit::Assigned,
        ..plan.load
    };
    Clients::read(
        (Client::Classic, Version::V4_4_0),
        Some((NEWCOMER_LIFETIME, Duration::ZERO)),
        &without_work,
        kafka.bootstrap_servers(),
    )
}

/// Waits until every consumer has a session or all slots are taken.
fn await_sessions(mode: Mode, plan: &Plan, kafka: &Cluster) -> Result<()> {
    let wanted = plan.load.slots.min(plan.load.readers) * u32::try_from(plan.load.brokers)?;
    let begun = Instant::now();
    loop {
        let sessions = Sessions::read(kafka, &plan.load)?.sessions;
        if sessions >= f64::from(wanted) {
            return Ok(());
        }
        ensure!(
            begun.elapsed() < SESSION_CREATION_TIMEOUT,
            "{mode}: {sessions} of {wanted} sessions are there after {SESSION_CREATION_TIMEOUT:?}"
        );
        thread::sleep(SAMPLE / 4);
    }
}

/// The consumers that are measured.
enum Consumers {
    Ours(Readers),
    Java {
        of: (Client, Version),
        readers: Box<Clients>,
        /// The second members of the readers' groups.
        visitors: Option<Clients>,
    },
}

impl Consumers {
    fn start(mode: Mode, plan: &Plan, kafka: &Cluster) -> Result<Self> {
        let servers = readers_address(kafka)?;
        Ok(match mode {
            Mode::Ours(policy) => Self::Ours(Readers::start(policy, &plan.load, &servers)?),
            Mode::Java(client, version) => Self::Java {
                of: (client, version),
                readers: Box::new(Clients::read(
                    (client, version),
                    None,
                    &plan.load,
                    &servers,
                )?),
                visitors: None,
            },
        })
    }

    /// Starts a second member for each consumer's group, which repeatedly joins and leaves.
    fn visit(&mut self, plan: &Plan, kafka: &Cluster) -> Result<()> {
        match self {
            Self::Ours(readers) => readers.visit(),
            Self::Java { of, visitors, .. } => {
                let servers = readers_address(kafka)?;
                let stay = Some((VISIT, VISIT));
                *visitors = Some(Clients::read(*of, stay, &plan.load, &servers)?);
            }
        }
        Ok(())
    }

    fn records(&mut self) -> Result<u64> {
        match self {
            Self::Ours(readers) => Ok(readers.records()),
            Self::Java {
                readers, visitors, ..
            } => {
                let visitors = visitors.as_mut().map_or(Ok(0), Clients::records)?;
                Ok(readers.records()? + visitors)
            }
        }
    }

    fn touches(&self) -> Result<Option<u64>> {
        match self {
            Self::Ours(readers) => readers.touches().map(Some),
            Self::Java { .. } => Ok(None),
        }
    }

    fn released(&self) -> Option<u64> {
        match self {
            Self::Ours(readers) => Some(readers.released()),
            Self::Java { .. } => None,
        }
    }

    fn check(&mut self) -> Result<()> {
        match self {
            Self::Ours(readers) => readers.check(),
            Self::Java {
                readers, visitors, ..
            } => {
                visitors.as_mut().map_or(Ok(()), Clients::check)?;
                readers.check()
            }
        }
    }
}
