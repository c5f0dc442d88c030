//! Our consumer.

use std::time::{Duration, Instant};

use anyhow::Result;
use consumer_app::{Consumer, OffsetReset, Policy};
use integration_tests::lab::partitions;

use super::Workload;
use super::client::Measured;

const POLL: Duration = Duration::from_secs(1);

/// Runs our consumer. It has its own thread, because the application's work blocks the calling one.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn read(policy: Policy, workload: &Workload, work: Duration) -> Result<Measured> {
    let mut builder = Consumer::builder()
        .bootstrap_servers(&workload.servers)
        .auto_offset_reset(OffsetReset::Earliest)
        .fetch_policy(policy);
    for (key, value) in workload.properties {
        builder = builder.set(key, value);
    }
    let mut consumer = builder.build().await?;
    consumer
        .assign(partitions(workload.topic, workload.partitions))
        .await?;
    let mut work = Work {
        each: work,
        owed: 0,
    };
    let mut skipped = 0;
    while skipped < workload.skip {
        skipped += work.on(consumer.poll(POLL).await?.len());
    }
    let before = consumer.metrics().await?.fetch_requests;
    let begun = Instant::now();
    let (mut records, mut polls) = (0, 0);
    while records < workload.records {
        records += work.on(consumer.poll(POLL).await?.len());
        polls += 1;
    }
    let nanos = begun.elapsed().as_nanos() as u64;
    let fetches = consumer.metrics().await?.fetch_requests - before;
    consumer.close(POLL).await?;
    Ok(Measured {
        records,
        nanos,
        polls,
        fetches,
    })
}

/// Simulates work by sleeping, so that it uses no CPU. Oversleeping is deducted from the next sleep.
struct Work {
    each: Duration,
    owed: i64,
}

impl Work {
    /// Sleeps for the work on `records` records, and returns that number.
    fn on(&mut self, records: usize) -> u64 {
        self.owed += (self.each.as_nanos() * records as u128) as i64;
        while let Ok(nanos @ 1..) = u64::try_from(self.owed) {
            let begun = Instant::now();
            std::thread::sleep(Duration::from_nanos(nanos));
            self.owed -= begun.elapsed().as_nanos() as i64;
        }
        records as u64
    }
}
