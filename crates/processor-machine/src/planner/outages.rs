//! Remembers the unavailable output partitions, and holds the records that need one until its retry
//! is due.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use producer_actor::{PackedMessages, Unavailable, WriteReport};

const FIRST_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(4);

/// A partition that no record has needed is forgotten this long after its retry was due, so that
/// records without a key use it again.
const MEMORY: Duration = Duration::from_secs(30);

/// An *outage*: an output partition or a whole topic that has made a transaction fail.
#[derive(Debug)]
struct UnavailableOutput {
    /// The producer's latest report of it.
    found: Unavailable,
    /// Doubles with each report, up to `MAX_BACKOFF`.
    backoff: Duration,
    retry_at: Instant,
    role: Role,
}

/// What an outage means for the current transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The retry is not due, and no record has needed the partition.
    Closed,
    /// The retry is not due, and records wait for it.
    Holding,
    /// The retry is due, and the transaction has no record for the partition.
    Due,
    /// The transaction writes to the partition.
    Retried,
}

/// A topic's outages, by partition. `None` stands for the whole topic.
type Partitions = BTreeMap<Option<i32>, UnavailableOutput>;

/// The outages by topic.
#[derive(Debug, Default)]
pub(super) struct Outages(BTreeMap<Arc<str>, Partitions>);

impl Outages {
    /// Gives each outage its role in a new transaction, and forgets those whose retry has been due
    /// for `MEMORY`.
    pub(super) fn begin(&mut self, now: Instant) {
        self.retain(|outage| {
            outage.role = if outage.retry_at <= now {
                Role::Due
            } else {
                Role::Closed
            };
            now < outage.retry_at + MEMORY
        });
    }

    /// Whether a record with these outputs must wait. If so, notes that records wait for those
    /// outages.
    pub(super) fn hold(&mut self, outputs: &PackedMessages) -> bool {
        let mut is_held = false;
        self.visit([outputs], |outage| {
            if matches!(outage.role, Role::Closed | Role::Holding) {
                outage.role = Role::Holding;
                is_held = true;
            }
        });
        is_held
    }

    /// Notes that the transaction writes these outputs.
    pub(super) fn include<'a>(&mut self, outputs: impl IntoIterator<Item = &'a PackedMessages>) {
        self.visit(outputs, |outage| outage.role = Role::Retried);
    }

    /// Calls `visit` for the outages that concern each output.
    fn visit<'a>(
        &mut self,
        outputs: impl IntoIterator<Item = &'a PackedMessages>,
        mut visit: impl FnMut(&mut UnavailableOutput),
    ) {
        if self.0.is_empty() {
            return;
        }
        PackedMessages::visit(outputs, |output| {
            let Some(partitions) = self.0.get_mut(output.topic) else {
                return;
            };
            if let Some(whole_topic) = partitions.get_mut(&None) {
                visit(whole_topic);
            }
            // Any outage of a single partition knows the topic's partition count, and can thus
            // compute the output's partition. The entry for the whole topic sorts first.
            let Some(last) = partitions.values().next_back().map(|outage| &outage.found) else {
                return;
            };
            match (last.partition_of(output), last.partition) {
                (Some(partition), _) => {
                    if let Some(outage) = partitions.get_mut(&Some(partition)) {
                        visit(outage);
                    }
                }
                // A record without a key goes to an available partition if there is one.
                (None, Some((_, count))) if partitions.len() >= count as usize => {
                    partitions.values_mut().for_each(&mut visit);
                }
                (None, _) => {}
            }
        });
    }

    /// Applies a transaction's report. Returns whether the next transaction omits a partition that
    /// has failed this one.
    pub(super) fn end(&mut self, report: &WriteReport, now: Instant) -> bool {
        // A retry that has taken long, as with a silent leader, must leave the other records as
        // much time. Only the timeout counts, because a slow abort is no fault of the partition.
        let least = if report.unavailable.iter().any(|found| found.error.is_none()) {
            report.total_time.min(report.timeout)
        } else {
            Duration::ZERO
        };
        let mut is_omitted = false;
        let mut latest = now;
        for found in &report.unavailable {
            let partitions = self.0.entry(Arc::clone(&found.topic)).or_default();
            let key = found.partition.map(|(partition, _)| partition);
            let earlier = partitions.get(&key);
            // The next transaction differs from this one only if the outage is new, or this one has
            // retried it.
            is_omitted |= earlier.is_none_or(|earlier| earlier.role == Role::Retried);
            let backoff = earlier.map_or(FIRST_BACKOFF, |earlier| {
                MAX_BACKOFF.min(earlier.backoff * 2)
            });
            latest = latest.max(now + backoff.max(least));
            let outage = UnavailableOutput {
                found: found.clone(),
                backoff,
                retry_at: now,
                role: Role::Holding,
            };
            partitions.insert(key, outage);
        }
        self.retain(|outage| {
            // One transaction retries all these partitions together, instead of one each.
            if matches!(outage.role, Role::Closed | Role::Holding) {
                outage.retry_at = outage.retry_at.max(latest);
            }
            // A retry that is not in the report has succeeded, if the writes began at all: the
            // producer writes to suspects first, and reports each one that fails.
            outage.role != Role::Retried || report.write_time.is_none()
        });
        is_omitted
    }

    /// When held records are retried next.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        let holding = self.outages().filter(|outage| outage.role == Role::Holding);
        holding.map(|outage| outage.retry_at).min()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Unavailable> {
        self.outages().map(|outage| &outage.found)
    }

    /// An unavailable partition that a record has needed in this transaction.
    pub(super) fn needed(&self) -> Option<&Unavailable> {
        let is_needed =
            |outage: &&UnavailableOutput| matches!(outage.role, Role::Holding | Role::Retried);
        self.outages().find(is_needed).map(|outage| &outage.found)
    }

    fn outages(&self) -> impl Iterator<Item = &UnavailableOutput> {
        self.0.values().flat_map(BTreeMap::values)
    }

    fn retain(&mut self, mut keep: impl FnMut(&mut UnavailableOutput) -> bool) {
        self.0.retain(|_, partitions| {
            partitions.retain(|_, outage| keep(outage));
            !partitions.is_empty()
        });
    }
}
