//! Tests of the ledger's rule for gaps between the owners of a partition. They need no broker.

use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use libtest_mimic::Trial;

use crate::consumer_ledger::{ConsumerLedger, Protocol};
use crate::events::{ConsumerEvent, OffsetRange, Partition};
use crate::members::Ledger;

pub(crate) fn trials() -> [Trial; 2] {
    [
        Trial::test("gaps::offset_that_no_owner_received_is_a_gap", || {
            Ok(offset_that_no_owner_received_is_a_gap()?)
        }),
        Trial::test("gaps::redelivery_and_reordered_events_are_not_gaps", || {
            Ok(redelivery_and_reordered_events_are_not_gaps()?)
        }),
    ]
}

/// Each range of offsets is read by a new owner of partition 0, which is killed before it commits.
fn after_owners(ranges: &[RangeInclusive<i64>]) -> Result<ConsumerLedger> {
    let mut ledger = ConsumerLedger::new(Protocol::Classic, ranges.len());
    for (member, range) in ranges.iter().enumerate() {
        let partitions = vec![Partition { partition: 0 }];
        ledger.apply(member, ConsumerEvent::PartitionsAssigned { partitions })?;
        let consumed = ConsumerEvent::RecordsConsumed {
            count: range.end() - range.start() + 1,
            partitions: vec![OffsetRange {
                partition: 0,
                min_offset: *range.start(),
                max_offset: *range.end(),
            }],
        };
        ledger.apply(member, consumed)?;
        ledger.remove(member);
    }
    Ok(ledger)
}

fn offset_that_no_owner_received_is_a_gap() -> Result<()> {
    for (ranges, gap) in [
        ([0..=9, 11..=19], "from offset 10 to 11"),
        ([1..=9, 10..=19], "from offset 0 to 1"),
    ] {
        let error = after_owners(&ranges)?.ensure_no_gap().err().context(gap)?;
        ensure!(error.to_string().ends_with(gap), "{error}");
    }
    Ok(())
}

fn redelivery_and_reordered_events_are_not_gaps() -> Result<()> {
    after_owners(&[0..=9, 3..=5, 10..=19])?.ensure_no_gap()?;
    after_owners(&[10..=19, 0..=9])?.ensure_no_gap()
}
