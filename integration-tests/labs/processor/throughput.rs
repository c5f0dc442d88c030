//! The parts that measure records per second and CPU time.

use anyhow::Result;
use integration_tests::kafka::Key;

use super::timed::Task;
use super::{Lab, print_heading};
use crate::pass::Pass;

const KEYS: u64 = 10_000;
const TOPIC: &str = "keys";
const VALUE_BYTES: usize = 100;
const HANDLER_MS: u64 = 10;
const CONCURRENCIES: [u16; 2] = [16, 1_000];
const OURS: &str = "consumer-app";
const PEER: &str = "parallel-consumer";
const COLUMNS: &str =
    "concurrency | client | records/s | CPU µs per record | handler ms | of the ideal | target";

/// Fills the topic, and returns a measurement that reads it.
fn task(lab: &mut Lab, concurrency: u16, handler_ms: u64) -> Result<Task> {
    let records = lab.arguments.records;
    let keys = Key::Numbered {
        distinct: KEYS,
        size: 8,
    };
    lab.fill(TOPIC, records, vec![keys], vec![b'v'; VALUE_BYTES])?;
    Ok(Task {
        concurrency,
        handler_ms,
        start_record: records / 5,
        warmup_ms: lab.arguments.warmup_ms,
        window_ms: lab.arguments.window_ms,
        ..Task::whole(lab.kafka.bootstrap_servers(), TOPIC.to_owned(), records)
    })
}

fn cells(pass: &Pass) -> String {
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
        let task = task(lab, concurrency, HANDLER_MS)?;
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
    let task = task(lab, 16, 0)?;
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
