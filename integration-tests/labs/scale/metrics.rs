//! Bounds the share of a producer's instructions that its metrics for each topic take.
//!
//! The counters cannot be turned off, so callgrind counts the function that updates them. Each
//! batch has one record, which is the worst case for counters that are updated once per batch.

use anyhow::{Result, ensure};
use integration_tests::lab::{Target, print_targets};

use super::measure::measure;
use super::meter::Meter;
use super::subject::Task;
use super::workload::{Layout, Production, Workload};

const LAYOUT: Layout = Layout {
    nodes: 3,
    topics: 1_000,
    partitions: 1,
};
const ROUNDS: u32 = 5;
/// This is about 7,000 records per second, at Prometheus's usual interval of 15 s. A producer whose
/// rate is limited by its CPU time writes many times more between two scrapes.
const RECORDS_PER_SCRAPE: f64 = 100_000.0;
const LEAST_RATE: f64 = 0.97;

pub(crate) fn run() -> Result<bool> {
    let count = |name, production, meter| -> Result<f64> {
        let workload = Workload::Produce(LAYOUT, production);
        let amount = measure(Task { workload, meter }, name, u64::MAX)?;
        ensure!(amount > 0, "nothing was counted for {name}");
        Ok(amount as f64)
    };
    let rounds = Production::Rounds(ROUNDS);
    let topics = f64::from(LAYOUT.topics);
    let records = topics * f64::from(ROUNDS);
    let producing = count("producing", rounds, Meter::Instructions)? / records;
    // This meter cannot start late, so it includes the round that looks the topics up.
    let counting = count("counting", rounds, Meter::TopicCounters)? / (records + topics);
    let scraping = count("scraping", Production::Scrape, Meter::Instructions)? / RECORDS_PER_SCRAPE;

    println!("| work | instructions per record |");
    println!("|---|--:|");
    println!("| producing to {topics} topics | {producing:.0} |");
    println!("| of that, the counters of the topics | {counting:.0} |");
    println!("| a scrape after every {RECORDS_PER_SCRAPE} records | {scraping:.0} |\n");
    let rate = (producing - counting) / (producing + scraping);
    Ok(print_targets(&[Target {
        description: format!(
            "with the metrics, producing keeps {:.0} % of its rate: {:.1} %",
            100.0 * LEAST_RATE,
            100.0 * rate
        ),
        is_met: rate >= LEAST_RATE,
    }]))
}
