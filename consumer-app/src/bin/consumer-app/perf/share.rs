//! `perf --share-group`.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use consumer_app::ShareConsumer;
use consumer_app::share::AcknowledgeType;
use tokio::time::Instant;

use super::{Arguments, CLOSE, Cost, POLL, Pass, STALL_TIMEOUT, measure};
use crate::connect::{self, CommandSettings};
use crate::interrupt::Interrupt;
use crate::tally::Tally;

const JOIN_POLL: Duration = Duration::from_millis(50);

/// More records than a broker acquires at once, so that `share.acquire.mode` may apply without
/// overshooting `--records`.
const FAR_FROM_END: usize = 100_000;

pub(super) async fn run_pass(
    arguments: &Arguments,
    group: &str,
    interrupt: &mut Interrupt,
) -> anyhow::Result<Pass> {
    let mut command = CommandSettings::default();
    command.set_share_group(group);
    let mut consumer = connect::build_share(arguments.connection.builder(&command)?).await?;
    let pass = tokio::select! {
        biased;
        () = interrupt.wait() => Err(anyhow!("interrupted")),
        pass = pass(&mut consumer, arguments) => pass,
    };
    let closed = consumer.close(CLOSE).await;
    pass.and_then(|pass| Ok(closed.map(|()| pass)?))
}

async fn pass(consumer: &mut ShareConsumer, arguments: &Arguments) -> anyhow::Result<Pass> {
    let handle = consumer.handle();
    let records = arguments.records;
    handle.partitions_for(&arguments.topic).await?;
    consumer.subscribe([&arguments.topic]).await?;
    let mut idle_since = Instant::now();
    while handle.assignment().is_empty() {
        ensure!(
            idle_since.elapsed() < STALL_TIMEOUT,
            "the share group assigned no partition within {STALL_TIMEOUT:?}"
        );
        consumer.poll_at_most(0, JOIN_POLL).await?;
    }
    let begin = Instant::now();
    let before = Cost::so_far()?;
    let mut tally = Tally::default();
    while tally.records < records {
        let left = usize::try_from(records - tally.records).unwrap_or(usize::MAX);
        let polled = if left > FAR_FROM_END {
            consumer.poll(POLL).await?
        } else {
            consumer.poll_at_most(left, POLL).await?
        };
        if !polled.is_empty() {
            idle_since = Instant::now();
        }
        ensure!(
            idle_since.elapsed() < STALL_TIMEOUT,
            "received {} of {records} records, then none for {STALL_TIMEOUT:?}; check that the group has that many left, and its share.auto.offset.reset",
            tally.records
        );
        for record in polled.iter().take(left) {
            tally.add(&record);
            consumer.acknowledge(&record, AcknowledgeType::Accept)?;
        }
    }
    consumer.commit().await?.into_result()?;
    measure(&handle, tally, begin, &before).await
}
