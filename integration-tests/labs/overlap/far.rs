//! Measures throughput over a high-latency link, with one partition, whose fetches are necessarily sequential, and with
//! eight on one broker.
//!
//! Without application work, all clients reach the same limit on eight partitions: `max.partition.fetch.bytes` per
//! partition and round trip, since each fetch offset depends on the previous response. So the eight are read again by
//! an application whose work on a buffer takes as long as fetching it.

use std::time::Duration;

use anyhow::Result;
use integration_tests::lab::Target;

use super::client::{Client, DEFAULT, JAVA_ASYNC, Measured, Run};
use super::report::{fetch_time_per_record, median};
use super::{Workload, rounds, start_with_latency};

const DELAY: Duration = Duration::from_millis(50);
const RECORD_BYTES: u32 = 1_000;
/// The minimum size of a record in the log, excluding its value.
const RECORD_OVERHEAD: u32 = 8;
/// The default of `max.partition.fetch.bytes` in all clients.
const PARTITION_FETCH_BYTES: u32 = 1 << 20;
/// The minimum throughput, as a fraction of one full response per round trip.
const MIN_LINK_USE: f64 = 0.9;
/// The minimum throughput, as a multiple of the faster Java consumer's.
const MIN_SPEEDUP: f64 = 1.5;

const JAVA: [Client; 2] = [JAVA_ASYNC, Client::Java("classic")];
const CLIENTS: [Client; 3] = [DEFAULT, JAVA[0], JAVA[1]];

/// The topics and their partition counts. Each partition holds about fifty responses of measured records.
const TOPICS: [(&str, i32); 2] = [("one", 1), ("eight", 8)];
const RECORDS: u64 = 50_000;
const SKIP: u64 = 10_000;

pub(crate) fn run(repeats: u32) -> Result<Vec<Target>> {
    let (kafka, proxy) = start_with_latency(DELAY)?;
    let mut runs = Vec::new();
    let mut working = Vec::new();
    for (topic, partitions) in TOPICS {
        let each = partitions as u64;
        let workload = Workload {
            servers: proxy.address().to_string(),
            topic,
            partitions,
            properties: &[("enable.auto.commit", "false")],
            skip: each * SKIP,
            records: each * RECORDS,
        };
        workload.fill(&kafka, RECORD_BYTES)?;
        let free = rounds(&CLIENTS, repeats, &workload, Duration::ZERO)?;
        if partitions > 1 {
            let work = fetch_time_per_record(&free);
            working = rounds(&CLIENTS, repeats, &workload, work)?;
        }
        runs.push((partitions, "none", free));
    }
    runs.push((TOPICS[1].1, "as long", working));
    println!(
        "{} ms each way, values of {RECORD_BYTES} bytes, {RECORDS} records a partition after {SKIP}, medians of {repeats}\n",
        DELAY.as_millis(),
    );
    println!("{}", table(&runs));
    Ok(targets(&runs[0].2, &runs[2].2))
}

fn records_per_second(runs: &[Run], client: Client) -> f64 {
    1.0 / median(runs, client, Measured::seconds_per_record)
}

fn table(all: &[(i32, &str, Vec<Run>)]) -> String {
    let mut text = String::from(
        "| partitions | work | client | MB/s | ms/fetch | records/fetch |\n|--:|---|---|--:|--:|--:|\n",
    );
    for (partitions, work, runs) in all {
        for client in CLIENTS {
            text += &format!(
                "| {partitions} | {work} | {client} | {:.1} | {:.0} | {:.0} |\n",
                records_per_second(runs, client) * f64::from(RECORD_BYTES) / 1e6,
                median(runs, client, |one| {
                    one.seconds_per_record() * one.records_per_fetch() * 1e3
                }),
                median(runs, client, Measured::records_per_fetch),
            );
        }
    }
    text
}

/// Checks the targets for one partition without work and for eight partitions with work.
fn targets(one: &[Run], eight: &[Run]) -> Vec<Target> {
    let full_response = f64::from(PARTITION_FETCH_BYTES / (RECORD_BYTES + RECORD_OVERHEAD));
    let link_use = records_per_second(one, DEFAULT) * (2 * DELAY).as_secs_f64() / full_response;
    let java = JAVA.map(|client| records_per_second(eight, client));
    let speedup = records_per_second(eight, DEFAULT) / java[0].max(java[1]);
    vec![
        Target {
            description: format!(
                "one partition, of a full reply each round trip: {link_use:.2}, at least {MIN_LINK_USE}"
            ),
            is_met: link_use >= MIN_LINK_USE,
        },
        Target {
            description: format!(
                "eight partitions, with work, records per second, of the faster one of Java's consumers: {speedup:.2}, at least {MIN_SPEEDUP}"
            ),
            is_met: speedup >= MIN_SPEEDUP,
        },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(millis: [u64; 3]) -> Vec<Run> {
        let run = |(client, millis)| Run {
            client,
            measured: Measured {
                records: 10_400,
                nanos: millis * 1_000_000,
                polls: 100,
                fetches: 10,
            },
        };
        CLIENTS.into_iter().zip(millis).map(run).collect()
    }

    #[test]
    fn throughput_is_compared_with_the_link_limit_and_the_faster_java_consumer() {
        let reached = |one, eight| -> Vec<bool> {
            let targets = targets(&runs(one), &runs(eight));
            targets.iter().map(|target| target.is_met).collect()
        };
        assert_eq!(reached([1_000, 1, 1], [1_000, 1_600, 1_900]), [true, true]);
        assert_eq!(reached([1_100, 1, 1], [1_000, 1_600, 1_400]), [true, false]);
        assert_eq!(
            reached([1_200, 1, 1], [1_000, 1_400, 1_600]),
            [false, false]
        );
    }
}
