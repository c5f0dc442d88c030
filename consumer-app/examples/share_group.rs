//! Three workers take jobs from one partition. A job that fails is released and delivered again.

use std::time::Duration;

use anyhow::Result;
use consumer_app::Consumer;
use consumer_app::share::AcknowledgeType::{Accept, Reject, Release};
use consumer_app::testing::{ShareGroupConfig, ShareOffsetReset, ShareRecordState, TestBroker};
use futures_util::future::try_join_all;
use tokio::time::{sleep, timeout};

async fn work(servers: &str, should_stop: impl Fn() -> bool) -> Result<u64> {
    let mut consumer = Consumer::builder()
        .bootstrap_servers(servers)
        .group_id("workers")
        .set("share.acknowledgement.mode", "explicit")
        .set("max.poll.records", "5")
        .build_share()
        .await?;
    consumer.subscribe(["jobs"]).await?;
    let mut finished = 0;
    while !should_stop() {
        for record in &consumer.poll(Duration::from_millis(200)).await? {
            let outcome = match record.value_str()?.unwrap_or_default().parse::<u64>() {
                Err(_) => Reject,
                // A simulated transient failure.
                Ok(job) if job % 10 == 0 && record.delivery_count() == 1 => Release,
                Ok(_) => {
                    sleep(Duration::from_millis(5)).await;
                    finished += 1;
                    Accept
                }
            };
            consumer.acknowledge(&record, outcome)?;
        }
    }
    consumer.close(Duration::from_secs(5)).await?;
    Ok(finished)
}

#[tokio::main]
async fn main() -> Result<()> {
    let broker = TestBroker::builder().topic("jobs", 1).start().await?;
    broker.configure_share_group(
        "workers",
        ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest),
    );
    broker.produce("jobs", 0, ["not a job"])?;
    broker.produce("jobs", 0, (1..=100).map(|job| job.to_string()))?;

    // A service would wait for a signal.
    let all_accepted = || {
        broker
            .share_progress("workers", "jobs", 0)
            .is_ok_and(|progress| progress.offsets(ShareRecordState::Accepted).len() == 100)
    };
    let servers = broker.bootstrap_servers();
    let workers = try_join_all((0..3).map(|_| work(&servers, all_accepted)));
    let finished = timeout(Duration::from_secs(120), workers).await??;
    println!("jobs per worker: {finished:?}");
    assert_eq!(finished.iter().sum::<u64>(), 100);
    Ok(())
}
