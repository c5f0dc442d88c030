//! The parts that measure records per second and CPU time.

use anyhow::Result;
use integration_tests::kafka::Key;
use integration_tests::lab::median_by;

use super::timed::Task;
use super::{Lab, print_heading};
use crate::pass::Pass;

pub(crate) const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 100;
pub(crate) const HANDLER_MS: u64 = 10;
const CONCURRENCIES: [u16; 2] = [16, 1_000];
const OURS: &str = "consumer-app";
const PEER: &str = "parallel-consumer";
const COLUMNS: &str =
    "concurrency | client | records/s | CPU µs per record | handler ms | of the ideal | target";

pub(crate) fn uniform(
    lab: &mut Lab,
    distinct: u64,
    concurrency: u16,
    handler_ms: u64,
) -> Result<Task> {
    let (topic, records) = (format!("keys-{distinct}"), lab.arguments.records);
    lab.fill(
        &topic,
        records,
        vec![Key::Numbered { distinct, size: 8 }],
        vec![b'v'; VALUE_BYTES],
    )?;
    Ok(Task {
        concurrency,
        handler_ms,
        start_record: records / 5,
        warmup_ms: lab.arguments.warmup_ms,
        window_ms: lab.arguments.window_ms,
        ..Task::whole(lab.kafka.bootstrap_servers(), topic, records)
    })
}

pub(crate) fn cells(pass: &Pass) -> String {
    format!("{:.0} | {:.2}", pass.rate(), pass.cpu_ns() / 1e3)
}

/// `ideal` returns a client's ideal records per second.
fn print_rows(
    concurrency: u16,
    ideal: impl Fn(&Pass) -> f64,
    [ours, peer]: [Pass; 2],
    target: &str,
) {
    for (client, pass, target) in [(OURS, ours, target), (PEER, peer, "")] {
        let (handler, ideal) = (
            pass.handler_time() * 1e3,
            100.0 * pass.rate() / ideal(&pass),
        );
        println!(
            "| {concurrency} | {client} | {} | {handler:.2} | {ideal:.1} % | {target} |",
            cells(&pass)
        );
    }
}

pub(crate) fn waiting(lab: &mut Lab) -> Result<()> {
    print_heading("10 ms handlers, 10,000 keys", COLUMNS);
    for concurrency in CONCURRENCIES {
        let task = uniform(lab, KEYS, concurrency, HANDLER_MS)?;
        let both = [task.ours()?, task.peer(lab.arguments.peer_buffer)?];
        let ideal = |pass: &Pass| f64::from(concurrency) / pass.handler_time();
        let [ours, peer] = &both;
        let targets = [
            lab.verdict("90 %", ours.rate() >= 0.9 * ideal(ours)),
            lab.verdict("the peer's records/s", ours.rate() >= peer.rate()),
        ];
        print_rows(concurrency, ideal, both, &targets.join("; "));
    }
    Ok(())
}

pub(crate) fn empty(lab: &mut Lab) -> Result<()> {
    print_heading(
        "Empty handler, 10,000 keys, concurrency 16",
        "client | records/s | CPU µs per record",
    );
    let task = uniform(lab, KEYS, 16, 0)?;
    let (ours, peer) = (task.ours()?, task.peer(lab.arguments.peer_buffer)?);
    println!(
        "| {OURS} | {} |\n| {PEER} | {} |",
        cells(&ours),
        cells(&peer)
    );
    let [rate, cpu] = [
        (ours.rate() / peer.rate(), 15.0),
        (peer.cpu_ns() / ours.cpu_ns(), 10.0),
    ]
    .map(|(ratio, target)| lab.verdict(&format!("{ratio:.1} × of {target} ×"), ratio >= target));
    println!("| advantage | {rate} | {cpu} |");
    Ok(())
}

/// Times a whole topic, because a window would reward a client for postponing the hottest key.
pub(crate) fn skewed(lab: &mut Lab) -> Result<()> {
    const RECORDS: u64 = 5_000;
    let ranks = zipf(RECORDS);
    let hottest = ranks.iter().filter(|rank| **rank == 0).count();
    let keys = ranks
        .iter()
        .map(|rank| Key::Bytes(format!("{rank:08}").into()));
    lab.fill("skewed", RECORDS, keys.collect(), vec![b'v'; VALUE_BYTES])?;
    let title = format!(
        "10 ms handlers, Zipf keys: the hottest has {hottest} of {RECORDS} records and limits the ideal"
    );
    print_heading(&title, COLUMNS);
    for concurrency in CONCURRENCIES {
        let task = Task {
            concurrency,
            handler_ms: HANDLER_MS,
            ..Task::whole(lab.kafka.bootstrap_servers(), "skewed".to_owned(), RECORDS)
        };
        let parallelism = (RECORDS as f64 / hottest as f64).min(concurrency.into());
        print_rows(
            concurrency,
            // The nominal handler time, because the mean over all keys is not the hottest key's.
            |_| parallelism * 1e3 / HANDLER_MS as f64,
            [task.ours()?, task.peer(lab.arguments.peer_buffer)?],
            "none",
        );
    }
    Ok(())
}

/// Ranks below [`KEYS`], by Zipf's law with exponent 1.
fn zipf(count: u64) -> Vec<usize> {
    let (mut cumulative, mut total) = (Vec::new(), 0.0);
    for rank in 1..=KEYS {
        total += 1.0 / rank as f64;
        cumulative.push(total);
    }
    let mut random = fastrand::Rng::with_seed(1);
    let points = (0..count).map(|_| random.f64() * total);
    points
        .map(|point| cumulative.partition_point(|sum| *sum < point))
        .collect()
}

pub(crate) fn keys(lab: &mut Lab) -> Result<()> {
    print_heading(
        "Empty handler by key count, median of three runs",
        "keys | records/s | CPU µs per record | relative CPU (target at most 1.25)",
    );
    let mut baseline = None;
    for distinct in [1_000, 10_000, 100_000, 1_000_000] {
        let task = uniform(lab, distinct, 16, 0)?;
        let runs = [task.ours()?, task.ours()?, task.ours()?];
        let median = median_by(runs, |a, b| a.cpu_ns().total_cmp(&b.cpu_ns()));
        let ratio = median.cpu_ns() / *baseline.get_or_insert(median.cpu_ns());
        let verdict = lab.verdict(&format!("{ratio:.2}"), ratio <= 1.25);
        println!("| {distinct} | {} | {verdict} |", cells(&median));
    }
    Ok(())
}
