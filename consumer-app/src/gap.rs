//! Recognizes a log whose last batches are gone, so that no position ever reaches its end offset.
//! The log cleaner of older brokers leaves such logs.
//!
//! Silence proves nothing, so a gap needs two kinds of evidence: the leader's indexes show no
//! record at or after the position, and repeated Fetch requests at the position succeed,
//! unthrottled, without a record for any partition (KIP-74).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use actor_kit::now;
use kafka_types::ErrorCode;
use tokio::time::timeout;

use crate::{ConsumerHandle, Error, OffsetSpec, Result, TopicPartition};

/// The time from a Fetch response without records to the next probe.
const QUIET: Duration = Duration::from_secs(1);
/// How many probes must come back empty.
const PROBES: u32 = 2;
/// How long a ListOffsets request may delay the caller.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

type Positions = BTreeMap<TopicPartition, i64>;

/// The evidence that has been gathered since a position last moved.
#[derive(Debug, Default)]
pub struct GapCheck {
    positions: Positions,
    quiet_since: Option<Instant>,
    probes: u32,
}

impl GapCheck {
    /// Call it while no record of the `open` partitions is buffered. Returns the partitions that
    /// have no records left, with their positions.
    pub async fn check(
        &mut self,
        consumer: &ConsumerHandle,
        open: impl Iterator<Item = &TopicPartition>,
    ) -> Result<Positions> {
        let positions: Positions = open
            .filter_map(|partition| Some((partition.clone(), consumer.position(partition)?)))
            .collect();
        if positions != self.positions {
            *self = Self {
                positions,
                ..Self::default()
            };
        }
        let lacks_records = |partition| {
            consumer.is_at_end(partition) == Some(false)
                && !consumer.waits_for_transaction(partition)
        };
        if !self.positions.keys().all(lacks_records) {
            self.quiet_since = None;
        } else if *self.quiet_since.get_or_insert_with(now) + QUIET <= now() {
            self.quiet_since = None;
            if self.probes == PROBES {
                return Ok(std::mem::take(self).positions);
            }
            self.probe(consumer).await?;
        }
        Ok(Positions::new())
    }

    async fn probe(&mut self, consumer: &ConsumerHandle) -> Result<()> {
        // A broker also responds without records when a read from tiered storage times out.
        if self
            .may_find(consumer, OffsetSpec::MaxTimestamp, |newest, position| {
                newest >= position
            })
            .await
            || self
                .may_find(consumer, OffsetSpec::EarliestLocal, |local, position| {
                    local > position
                })
                .await
        {
            return Ok(());
        }
        // After a seek, `is_at_end` is unknown until a new Fetch request has been served.
        for (partition, &position) in &self.positions {
            // Another task may have polled during the lookups, and a seek would then repeat
            // records.
            if consumer.position(partition) != Some(position) {
                return Ok(());
            }
            match consumer.seek(partition, position).await {
                Ok(()) | Err(Error::NoPosition(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.probes += 1;
        Ok(())
    }

    /// Whether the offset for `spec` and the position show that a partition has records left, or
    /// the lookup fails.
    async fn may_find(
        &self,
        consumer: &ConsumerHandle,
        spec: OffsetSpec,
        has_records: fn(i64, i64) -> bool,
    ) -> bool {
        let wanted = self.positions.keys().map(|name| (name.clone(), spec));
        match timeout(LOOKUP_TIMEOUT, consumer.list_offsets(wanted)).await {
            Ok(Ok(listed)) => self.positions.iter().any(|(partition, &position)| {
                let found = listed.get(partition).copied().flatten();
                found.is_some_and(|found| has_records(found.offset, position))
            }),
            Ok(Err(Error::OffsetsUnknown {
                error: ErrorCode::UNSUPPORTED_VERSION,
                ..
            })) => false,
            Ok(Err(_)) | Err(_) => true,
        }
    }
}
