//! Our consumer, in its own process. It reads a [`Phase`] from each line of stdin, and responds with its [`Cost`].

use std::io;
use std::time::Duration;

use anyhow::Result;
use consumer_app::Consumer;
use integration_tests::lab::{cpu_time, partitions};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::case::TOPIC;

const POLL: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) servers: String,
    pub(crate) partitions: i32,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The consumer polls for this long while no records arrive.
    Idle(Duration),
    /// The consumer polls until this many records have arrived.
    Read(u64),
}

/// The resources that the consumer used for one phase.
#[derive(Serialize, Deserialize)]
pub(crate) struct Cost {
    pub(crate) wall: Duration,
    /// The CPU time of all its threads, in user and kernel mode.
    pub(crate) cpu: Duration,
    pub(crate) fetches: u64,
    pub(crate) records: u64,
}

impl Cost {
    /// The CPU use, as a fraction of one core.
    pub(crate) fn share(&self) -> f64 {
        self.cpu.as_secs_f64() / self.wall.as_secs_f64()
    }
}

/// A snapshot of the cumulative CPU time and fetch requests.
struct Usage {
    at: Instant,
    cpu: Duration,
    fetches: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(task: &Task) -> Result<()> {
    let mut before = Usage {
        at: Instant::now(),
        cpu: Duration::ZERO,
        fetches: 0,
    };
    let mut consumer = Consumer::builder()
        .bootstrap_servers(&task.servers)
        .set("auto.offset.reset", "earliest")
        .build()
        .await?;
    let all = partitions(TOPIC, task.partitions);
    consumer.assign(all.clone()).await?;
    // Startup ends when every partition has a position and the first long poll has completed.
    while !all
        .iter()
        .all(|partition| consumer.position(partition).is_some())
    {
        consumer.poll(POLL).await?;
    }
    consumer.poll(2 * POLL).await?;
    print_cost(&consumer, &before, 0).await?;
    for line in io::stdin().lines() {
        let line = line?;
        before = usage(&consumer).await?;
        let records = match serde_json::from_str(&line)? {
            Phase::Idle(time) => {
                let end = Instant::now() + time;
                let mut records = 0;
                while Instant::now() < end {
                    records += consumer.poll(POLL).await?.len() as u64;
                }
                records
            }
            Phase::Read(wanted) => {
                let mut records = 0;
                let mut bytes = 0;
                while records < wanted {
                    for record in &consumer.poll(POLL).await? {
                        records += 1;
                        bytes += record.value().map_or(0, <[u8]>::len);
                    }
                }
                anyhow::ensure!(bytes as u64 == 100 * records, "values of 100 bytes");
                records
            }
        };
        print_cost(&consumer, &before, records).await?;
    }
    consumer.close(Duration::from_secs(5)).await?;
    Ok(())
}

async fn usage(consumer: &Consumer) -> Result<Usage> {
    Ok(Usage {
        at: Instant::now(),
        cpu: cpu_time()?,
        fetches: consumer.metrics().await?.fetch_requests,
    })
}

async fn print_cost(consumer: &Consumer, before: &Usage, records: u64) -> Result<()> {
    let after = usage(consumer).await?;
    let cost = Cost {
        wall: after.at - before.at,
        cpu: after.cpu - before.cpu,
        fetches: after.fetches - before.fetches,
        records,
    };
    println!("{}", serde_json::to_string(&cost)?);
    Ok(())
}
