//! Runs the measurement: the consumers start, records arrive one at a time, and an idle period
//! follows.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration_tests::lab::Broker;

use super::clients::{Client, Mode};

/// Unmeasured records, during which the consumers find their leaders and positions and the JVMs
/// warm up.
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
    fn of(reader: &mut Client) -> Result<Self> {
        reader.refresh()?;
        Ok(Self {
            cpu: reader.program.cpu_time()?.as_secs_f64(),
            requests: reader
                .requests
                .context("a reader has not reported its request count")?,
            at: Instant::now(),
        })
    }

    /// CPU and requests per second since an earlier moment.
    fn since(&self, earlier: &Self) -> (f64, f64) {
        let seconds = (self.at - earlier.at).as_secs_f64();
        let cpu = (self.cpu - earlier.cpu) / seconds;
        (cpu, (self.requests - earlier.requests) / seconds)
    }
}

pub(crate) fn run(plan: &Plan, broker: &Broker) -> Result<Measured> {
    let servers = broker.servers();
    let write = |records| Client::write(records, &servers, TIMEOUT);
    let costs =
        |readers: &mut [Client]| readers.iter_mut().map(Cost::of).collect::<Result<Vec<_>>>();
    let readers = plan.modes.iter().map(|mode| Client::read(mode, &servers));
    let mut readers = readers.collect::<Result<Vec<_>>>()?;
    await_delivery(&mut readers, &write(WARMUP_RECORDS)?)?;
    sleep(Duration::from_secs(2));
    let begin = costs(&mut readers)?;
    let writer = write(plan.records)?;
    let end = costs(&mut readers)?;
    await_delivery(&mut readers, &writer)?;
    // The work caused by the last records must finish before the idle period starts.
    sleep(Duration::from_secs(1));
    let silence = costs(&mut readers)?;
    sleep(plan.silence);
    let over = costs(&mut readers)?;
    let mut measured = Vec::new();
    for (index, (reader, mode)) in readers.iter().zip(&plan.modes).enumerate() {
        let (busy_share, busy_requests) = end[index].since(&begin[index]);
        let (idle_share, idle_requests) = over[index].since(&silence[index]);
        measured.push(MeasuredReader {
            mode: mode.clone(),
            delays: delays(&writer, reader),
            idle_share,
            busy_share,
            requests: [busy_requests, idle_requests],
        });
    }
    Ok(Measured {
        place: broker.name(),
        round_trips: sorted(writer.round_trips.iter().copied().map(millis)),
        readers: measured,
    })
}

/// Waits until each consumer has received all records of this producer.
fn await_delivery(readers: &mut [Client], writer: &Client) -> Result<()> {
    for reader in readers {
        let begun = Instant::now();
        loop {
            reader.program.check()?;
            reader.refresh()?;
            let written = writer.records.keys();
            let missing = written
                .filter(|id| !reader.records.contains_key(id))
                .count();
            if missing == 0 {
                break;
            }
            ensure!(
                begun.elapsed() < TIMEOUT,
                "{missing} records were not delivered"
            );
            sleep(CHECK_INTERVAL);
        }
    }
    Ok(())
}

/// Returns the sorted delivery latencies in ms.
fn delays(writer: &Client, reader: &Client) -> Vec<f64> {
    let delays = writer.records.iter().filter_map(|(id, acknowledged)| {
        let delivered = reader.records.get(id)?;
        Some(millis(delivered - acknowledged))
    });
    sorted(delays)
}

fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}

fn millis(nanos: i128) -> f64 {
    nanos as f64 / 1e6
}
