//! Our consumer, in its own process. It prints the same lines as the Java class `LivenessLab` in
//! `read` mode.

use std::io::{self, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use consumer_app::{Consumer, OffsetReset, Records};
use integration_tests::lab::partitions;
use tokio::time::Instant;

use super::{PARTITIONS, TOPIC};

const POLL: Duration = Duration::from_millis(500);
/// The time between two reports of the number of Fetch requests.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(servers: &str) -> Result<()> {
    let mut consumer = Consumer::builder()
        .bootstrap_servers(servers)
        .auto_offset_reset(OffsetReset::Earliest)
        .build()
        .await?;
    consumer.assign(partitions(TOPIC, PARTITIONS)).await?;
    let mut next_report = Instant::now();
    loop {
        print_records(&consumer.poll(POLL).await?)?;
        if Instant::now() >= next_report {
            next_report = Instant::now() + REPORT_INTERVAL;
            let requests = consumer.metrics().await?.fetch_requests;
            writeln!(io::stdout().lock(), "requests {requests}")?;
        }
    }
}

/// Prints a line per record, with its partition, its offset and the time of its delivery.
fn print_records(records: &Records) -> io::Result<()> {
    let now = now();
    let mut out = io::stdout().lock();
    for record in records {
        writeln!(
            out,
            "record {} {} {now}",
            record.partition(),
            record.offset()
        )?;
    }
    Ok(())
}

/// Returns ns since the Unix epoch. The system clock is used because times are compared across
/// processes.
fn now() -> u128 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_nanos()
}
