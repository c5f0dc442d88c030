//! The memory that prefetching takes while the application does not poll (KIP-81).

use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::testing::{Link, TestBroker, builder};
use tokio::time::{Instant, sleep};

use crate::cluster::{TOPIC, VALUE, simulate, start_consumer, write_backlog};
use crate::table::{self, kib};

const BUDGETS: [u64; 3] = [1 << 20, 8 << 20, 64 << 20];
const BROKERS: i32 = 3;
const PARTITIONS: i32 = 48;
const RECORDS_PER_PARTITION: usize = 2_000;
const STALL: Duration = Duration::from_secs(10);
const ROUND_TRIP: Duration = Duration::from_millis(50);
/// Shorter than a round trip, so that a sample includes each request's reservation.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

struct Measured {
    budget: u64,
    /// The most bytes that were buffered or reserved, as the consumer counts them.
    peak: u64,
    /// The bytes of records that the brokers sent, which do not depend on the consumer's
    /// accounting.
    sent: u64,
}

pub(crate) fn report() -> Result<()> {
    let backlog_mb = PARTITIONS as usize * RECORDS_PER_PARTITION * VALUE.len() / 1_000_000;
    println!(
        "\nMEMORY (KIP-81)\n\n\
         The application stalls for {STALL:?}, with {backlog_mb} MB waiting in {PARTITIONS} partitions on {BROKERS} brokers."
    );
    let mut runs = Vec::new();
    for budget in BUDGETS {
        runs.push(simulate(measure(budget))?);
    }
    table::print(
        [
            "buffer.memory, KiB",
            "peak buffered or reserved, KiB",
            "sent by the brokers, KiB",
        ],
        runs.iter()
            .map(|run| [run.budget, run.peak, run.sent].map(kib)),
    );
    println!(
        "The budget holds if neither the consumer's count nor the brokers' exceeds the first column."
    );
    for Measured { budget, peak, sent } in runs {
        ensure!(
            sent > 0,
            "the consumer prefetched nothing with buffer.memory={budget}"
        );
        ensure!(
            peak <= budget && sent <= budget,
            "the consumer exceeded buffer.memory={budget}: it used {peak} bytes, and the brokers sent {sent}"
        );
    }
    Ok(())
}

async fn measure(budget: u64) -> Result<Measured> {
    let broker = TestBroker::builder()
        .nodes(BROKERS)
        .topic(TOPIC, PARTITIONS)
        .start_in_memory()?;
    broker.set_link(Link::default().round_trip(ROUND_TRIP));
    write_backlog(&broker, PARTITIONS, RECORDS_PER_PARTITION)?;
    let settings = builder(&broker).set("buffer.memory", &budget.to_string());
    let consumer = start_consumer(settings, TOPIC, PARTITIONS).await?;

    let start = Instant::now();
    let mut peak = 0;
    while start.elapsed() < STALL {
        sleep(SAMPLE_INTERVAL).await;
        peak = peak.max(consumer.metrics().await?.memory_used);
    }
    let sent = broker.counters().record_bytes_sent;
    Ok(Measured { budget, peak, sent })
}
