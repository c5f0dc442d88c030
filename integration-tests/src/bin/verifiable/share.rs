//! The poll loop of `VerifiableShareConsumer`.

use std::collections::BTreeMap;
use std::mem::swap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use consumer_app::ShareConsumer;
use consumer_app::share::{Acknowledged, ShareRecords};

use crate::events::{Delivered, Event, OffsetSet, deliver};
use crate::faults::{Failovers, ShareFault};
use crate::options::{AcknowledgementMode, PatternEntry, ShareOptions};
use crate::{POLL, group_config, unless_transient};

/// The Java client's default.
const CLOSE: Duration = Duration::from_secs(30);

pub(crate) async fn run(options: &ShareOptions, shutdown: impl Future) -> Result<()> {
    let mut consumer = options.builder()?.build_share().await?;
    Event::StartupComplete.print();
    let consumed = consume(&mut consumer, options, shutdown).await;
    let closed = consumer.close(CLOSE).await;
    Event::ShutdownComplete.print();
    consumed?;
    match closed {
        // The callback has printed the failed acknowledgements.
        Err(consumer_app::Error::Unconfirmed(_)) => Ok(()),
        closed => Ok(closed?),
    }
}

async fn consume(
    consumer: &mut ShareConsumer,
    options: &ShareOptions,
    shutdown: impl Future,
) -> Result<()> {
    let mut shutdown = pin!(shutdown);
    let common = &options.common;
    if !options.offset_reset_strategy.is_empty() {
        let strategy = &options.offset_reset_strategy.to_lowercase();
        let (servers, group) = (&common.bootstrap_server, &common.group_id);
        group_config::set(servers, group, "share.auto.offset.reset", strategy).await?;
        Event::OffsetResetStrategySet {
            offset_reset_strategy: strategy,
        }
        .print();
    }
    let confirmed = Arc::new(AtomicUsize::new(0));
    let (counter, has_pattern) = (Arc::clone(&confirmed), !options.ack_pattern.is_empty());
    consumer.on_acknowledged(move |acknowledged| {
        let count = print_acknowledged(acknowledged, has_pattern);
        if acknowledged.result.is_ok() {
            counter.fetch_add(count, Ordering::Relaxed);
        }
    });
    consumer.subscribe([&common.topic]).await?;
    let (mut failovers, mut postponed) = (Failovers::default(), Delivered::new());
    while confirmed.load(Ordering::Relaxed) < common.record_limit() {
        let polled = tokio::select! {
            polled = consumer.poll(POLL) => polled,
            _ = &mut shutdown => break,
        };
        let Some(records) = unless_transient(polled)?.filter(|records| !records.is_empty()) else {
            continue;
        };
        let all = || records.iter().map(|record| *record);
        let skipped = match options.fault {
            Some(ShareFault::SkipsRecords) => 1,
            Some(ShareFault::SkipsOnFailover) if failovers.detect(all()) => records.len(),
            _ => 0,
        };
        let mut delivered = deliver(all().skip(skipped), common.verbose);
        if options.fault == Some(ShareFault::AcceptsEarly) {
            swap(&mut delivered, &mut postponed);
        }
        print_consumed(&delivered);
        acknowledge(consumer, &records, &options.ack_pattern).await?;
        match options.acknowledgement_mode {
            AcknowledgementMode::Auto => {}
            // The callback prints the results.
            AcknowledgementMode::Sync => drop(consumer.commit().await?),
            AcknowledgementMode::Async => consumer.commit_async(),
        }
    }
    Ok(())
}

/// Applies `--ack-pattern`. Java's poll returns a renewed record again and ours does not, so the
/// entry after a renewal is applied as soon as the renewal is committed.
async fn acknowledge(
    consumer: &mut ShareConsumer,
    records: &ShareRecords,
    pattern: &[PatternEntry],
) -> Result<()> {
    let mut pending = Vec::from_iter(records);
    for step in 0..pattern.len() {
        let mut renewed = Vec::new();
        for record in pending {
            let entry = pattern[(usize::try_from(record.offset())? + step) % pattern.len()];
            consumer.acknowledge(&record, entry.into())?;
            renewed.extend((entry == PatternEntry::Renew).then_some(record));
        }
        if renewed.is_empty() {
            break;
        }
        drop(consumer.commit().await?);
        pending = renewed;
    }
    Ok(())
}

fn print_consumed(delivered: &Delivered) {
    let sets = delivered.iter();
    let sets = sets.map(|(partition, offsets)| OffsetSet::new(partition, offsets.clone()));
    Event::ShareRecordsConsumed {
        count: delivered.values().map(Vec::len).sum(),
        partitions: sets.collect(),
    }
    .print();
}

/// Prints the result of some acknowledgements, and returns their number.
fn print_acknowledged(acknowledged: &Acknowledged, has_pattern: bool) -> usize {
    let (mut offsets, mut counts) = (Vec::new(), BTreeMap::new());
    for (range, kind) in &acknowledged.offsets {
        offsets.extend(range.clone());
        *counts
            .entry(format!("{kind:?}").to_uppercase())
            .or_default() += range.clone().count();
    }
    let count = offsets.len();
    Event::OffsetsAcknowledged {
        count,
        partitions: [OffsetSet::new(&acknowledged.partition, offsets)],
        outcome: (&acknowledged.result).into(),
        ack_type_counts: (has_pattern && acknowledged.result.is_ok()).then_some(counts),
    }
    .print();
    count
}
