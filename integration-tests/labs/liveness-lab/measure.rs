//! Runs one setting: the consumers start, records arrive one at a time, and an idle period follows.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::clients::{Client, Delivered, Mode, RecordId, Written};
use crate::place::Place;
use crate::setting::{PollPattern, Setting};

/// Unmeasured records, during which the consumers find their leaders and positions and the JVMs warm up.
const WARMUP_RECORDS: usize = 200;
/// The timeout for steps that are normally quick. It allows for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(90);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) records: usize,
    pub(crate) silence: Duration,
    pub(crate) modes: Vec<Mode>,
}

#[derive(Debug)]
pub(crate) struct Measured {
    pub(crate) place: &'static str,
    /// The times from each record's send to its acknowledgement, in ms, sorted.
    pub(crate) round_trips: Vec<f64>,
    pub(crate) readers: Vec<MeasuredReader>,
}

#[derive(Debug)]
pub(crate) struct MeasuredReader {
    pub(crate) mode: Mode,
    /// The times from each record's acknowledgement to its delivery by a poll, in ms, sorted.
    pub(crate) delays: Vec<f64>,
    /// The CPU use while no records arrive, as a fraction of one core.
    pub(crate) idle_share: f64,
    /// The CPU use while records arrive, as a fraction of one core.
    pub(crate) busy_share: f64,
    /// Fetch requests per second while records arrive, and while none do.
    pub(crate) requests: [f64; 2],
}

/// A snapshot of a consumer's cumulative CPU time and fetch requests.
struct Cost {
    cpu: f64,
    requests: f64,
    at: Instant,
}

impl Cost {
    fn of(reader: &Client) -> Result<Self> {
        Ok(Self {
            cpu: reader.cpu_seconds()?,
            requests: reader.requests()?,
            at: now(),
        })
    }

    /// CPU and requests per second since an earlier moment.
    fn since(&self, earlier: &Self) -> (f64, f64) {
        let seconds = (self.at - earlier.at).as_secs_f64();
        let cpu = (self.cpu - earlier.cpu) / seconds;
        (cpu, (self.requests - earlier.requests) / seconds)
    }
}

pub(crate) fn run(setting: Setting, plan: &Plan, place: &Place) -> Result<Measured> {
    let folder = Folder::create()?;
    let mut readers = Vec::new();
    for mode in &plan.modes {
        readers.push(Client::read(mode, setting, place, &folder.0)?);
    }
    let mut first = Client::write(setting, WARMUP_RECORDS, place, &folder.0)?;
    let first = written(&mut first, setting.period() * WARMUP_RECORDS as u32)?;
    for reader in &mut readers {
        wait_for(reader, first.keys().copied())?;
    }
    place.disturb(setting)?;
    pause(Duration::from_secs(2));
    let begin: Vec<Cost> = readers.iter().map(Cost::of).collect::<Result<_>>()?;
    let mut writer = Client::write(setting, plan.records, place, &folder.0)?;
    let written = written(&mut writer, setting.period() * plan.records as u32)?;
    let end: Vec<Cost> = readers.iter().map(Cost::of).collect::<Result<_>>()?;
    for reader in &mut readers {
        wait_for(reader, written.keys().copied())?;
    }
    // The work caused by the last records must finish before the idle period starts.
    pause(Duration::from_secs(1));
    let silence: Vec<Cost> = readers.iter().map(Cost::of).collect::<Result<_>>()?;
    pause(plan.silence);
    let over: Vec<Cost> = readers.iter().map(Cost::of).collect::<Result<_>>()?;
    place.restore(setting)?;
    let mut measured = Vec::new();
    for (index, (reader, mode)) in readers.iter().zip(&plan.modes).enumerate() {
        let (busy_share, busy_requests) = end[index].since(&begin[index]);
        let (idle_share, idle_requests) = over[index].since(&silence[index]);
        measured.push(MeasuredReader {
            mode: mode.clone(),
            delays: delays(setting, &written, &reader.delivered()?),
            idle_share,
            busy_share,
            requests: [busy_requests, idle_requests],
        });
    }
    let round_trip = |record: &Written| millis(record.acknowledged - record.sent);
    Ok(Measured {
        place: place.name(),
        round_trips: sorted(written.values().map(round_trip)),
        readers: measured,
    })
}

/// Waits until the producer exits, and returns the records that it wrote.
fn written(writer: &mut Client, takes: Duration) -> Result<BTreeMap<RecordId, Written>> {
    let begun = now();
    while !writer.has_ended()? {
        ensure!(begun.elapsed() < takes + TIMEOUT, "records are not written");
        pause(CHECK_INTERVAL);
    }
    writer.written()
}

/// Waits until a consumer has received all of these records.
fn wait_for(reader: &mut Client, names: impl Iterator<Item = RecordId> + Clone) -> Result<()> {
    let begun = now();
    loop {
        ensure!(!reader.has_ended()?, "a reader ended");
        let delivered = reader.delivered()?;
        let missing = names
            .clone()
            .filter(|name| !delivered.contains_key(name))
            .count();
        if missing == 0 {
            return Ok(());
        }
        ensure!(
            begun.elapsed() < TIMEOUT,
            "{missing} records were not delivered"
        );
        pause(CHECK_INTERVAL);
    }
}

/// Returns the sorted delivery latencies in ms. For a paused partition, the latency starts at the resume.
fn delays(
    setting: Setting,
    written: &BTreeMap<RecordId, Written>,
    delivered: &BTreeMap<RecordId, Delivered>,
) -> Vec<f64> {
    sorted(written.iter().filter_map(|(name, record)| {
        let delivered = delivered.get(name)?;
        let due = match setting.pattern() {
            PollPattern::Pauses => record.acknowledged.max(delivered.resumed),
            PollPattern::Waits | PollPattern::Storms => record.acknowledged,
        };
        Some(millis(delivered.at - due))
    }))
}

fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}

fn millis(nanos: i128) -> f64 {
    nanos as f64 / 1e6
}

/// A temporary folder for the processes' output, which is removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn create() -> Result<Self> {
        let path = std::env::temp_dir().join(format!("liveness-lab-{}", std::process::id()));
        fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // A failure is harmless, because the folder is in the system's temporary directory.
        let _ = fs::remove_dir_all::<&Path>(&self.0);
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the lab measures, and waits on a thread of its own"
)]
fn now() -> Instant {
    Instant::now()
}

#[expect(
    clippy::disallowed_methods,
    reason = "the lab measures, and waits on a thread of its own"
)]
fn pause(time: Duration) {
    std::thread::sleep(time);
}
