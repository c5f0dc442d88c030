//! Keeps a share group's last deliveries apart from other records.
//!
//! The broker makes a record's last delivery singly, so that a record that kills its consumer is
//! dropped alone. Acquiring more beside it would undo that, and a larger response has a last
//! delivery of each partition that has one. The partitions that are known to have them are
//! *suspects*: their single polls alternate with ordinary polls of the others.
//!
//! A *last delivery* is one that has reached the group's delivery count limit. A *single poll*
//! acquires at most one record.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

/// Kafka's default `share.delivery.count.limit`; a member cannot learn its group's.
const LAST_DELIVERY: u16 = 5;

/// The longest time for which one last delivery restricts other acquisitions.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The suspects and the other partitions are the two *sides* that alternate. This is the longest
/// time for which a side keeps its turn while a slow broker responds to earlier requests.
const LONGEST_TURN: Duration = Duration::from_secs(3);

/// A record's offset and partition.
#[doc(hidden)]
pub type RecordId = (i64, TopicPartition);

/// What the next poll may acquire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum Allowed {
    Nothing,
    /// One record of any partition.
    One,
    OneOfSuspects,
    AllButSuspects,
    All,
}

impl Allowed {
    /// The most records that the poll may acquire.
    pub const fn records(self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::One | Self::OneOfSuspects => 1,
            Self::AllButSuspects | Self::All => usize::MAX,
        }
    }
}

/// Decides what each poll of a share group may acquire. The caller calls [`allowed`](Self::allowed)
/// before a poll, and reports its records to [`delivered`](Self::delivered) and its end to
/// [`polled`](Self::polled).
#[doc(hidden)]
pub struct LastDeliveries {
    /// The unfinished last deliveries, and the ends of their timeouts.
    unfinished: Vec<(RecordId, Instant)>,
    /// The partitions whose latest record was a last delivery, and the ends of their timeouts.
    suspects: BTreeMap<TopicPartition, Instant>,
    /// How many more records to acquire singly, so that the broker rotates through the partitions
    /// and shows the suspects.
    single_polls: usize,
    /// Whether no last delivery has arrived since the latest start.
    is_starting: bool,
    /// What the latest poll that could acquire was allowed.
    previous: Allowed,
    previous_had_records: bool,
    /// The end of the current turn, if its first poll has sent no ShareFetch.
    turn_ends: Option<Instant>,
}

impl LastDeliveries {
    /// Begins with this many single polls. Only those that return a record count.
    pub const fn new(single_polls: usize) -> Self {
        Self {
            unfinished: Vec::new(),
            suspects: BTreeMap::new(),
            single_polls,
            is_starting: true,
            previous: Allowed::All,
            previous_had_records: false,
            turn_ends: None,
        }
    }

    /// Whether the first single polls are still due, and no last delivery has prolonged them.
    pub const fn is_starting(&self) -> bool {
        self.is_starting && self.single_polls > 0
    }

    /// Ends the first single polls, because every leader has responded without records. A last
    /// delivery that was waiting would have been among them.
    pub const fn end_start(&mut self) {
        if self.is_starting {
            self.single_polls = 0;
        }
    }

    /// Begins with a single poll again, because new partitions may have last deliveries.
    pub const fn start_again(&mut self) {
        if self.single_polls == 0 {
            self.single_polls = 1;
            self.is_starting = true;
        }
    }

    pub const fn is_last(delivery_count: u16) -> bool {
        delivery_count >= LAST_DELIVERY
    }

    /// Notes a delivery. `partitions` returns the size of the assignment.
    #[inline]
    pub fn delivered(
        &mut self,
        id: &RecordId,
        delivery_count: u16,
        now: Instant,
        partitions: impl FnOnce() -> usize,
    ) {
        if !Self::is_last(delivery_count) {
            self.suspects.remove(&id.1);
            return;
        }
        self.is_starting = false;
        self.unfinished.push((id.clone(), now + TIMEOUT));
        if self.suspects.insert(id.1.clone(), now + TIMEOUT).is_none() {
            // Each partition gets a single poll. The end of the current poll subtracts the
            // additional one.
            self.single_polls = partitions() + 1;
        }
    }

    /// Notes the end of a poll, after its deliveries.
    pub fn polled(&mut self, allowed: Allowed, has_records: bool) {
        if has_records {
            self.single_polls = self.single_polls.saturating_sub(1);
        }
        if allowed != Allowed::Nothing {
            self.previous = allowed;
            self.previous_had_records = has_records;
            self.turn_ends = None;
        }
    }

    /// Notes a [hurried](Self::is_hurried) poll that has sent no ShareFetch, and returns whether
    /// its side gets another. On a slow broker, all polls of one side could otherwise fall into the
    /// wait for the other's responses.
    pub fn prolong_turn(&mut self, now: Instant) -> bool {
        let end = *self.turn_ends.get_or_insert(now + LONGEST_TURN);
        now < end
    }

    /// Whether the poll repeats its side's turn, after [`prolong_turn`](Self::prolong_turn).
    pub fn is_prolonged(&self, allowed: Allowed) -> bool {
        self.is_hurried(allowed) && self.turn_ends.is_some()
    }

    /// Decides what the next poll may acquire.
    ///
    /// A last delivery whose call has returned does not kill the process, so it stops only its own
    /// partition. A second one stops all partitions, because a restart during an outage would drop
    /// both records. `is_only_retrying` returns whether every unfinished record of a partition has
    /// been in a call that failed.
    pub fn allowed(
        &mut self,
        now: Instant,
        is_unfinished: impl Fn(&RecordId) -> bool,
        is_only_retrying: impl FnOnce(&TopicPartition) -> bool,
    ) -> Allowed {
        self.unfinished
            .retain(|(id, until)| is_unfinished(id) && now < *until);
        self.suspects.retain(|_, until| now < *until);
        match &self.unfinished[..] {
            [_, _, ..] => Allowed::Nothing,
            // The last delivery's call may not have returned yet.
            [((_, partition), _)] if !is_only_retrying(partition) => Allowed::Nothing,
            _ if self.single_polls > 0 => Allowed::One,
            _ if self.suspects.is_empty() => Allowed::All,
            // The suspects get every second poll, but none while a last delivery is unfinished.
            [] if self.previous != Allowed::OneOfSuspects => Allowed::OneOfSuspects,
            _ => Allowed::AllButSuspects,
        }
    }

    /// Whether a poll should not wait for records, because the partitions that it excludes may have
    /// some.
    pub fn is_hurried(&self, allowed: Allowed) -> bool {
        match allowed {
            Allowed::OneOfSuspects => true,
            // The suspects have just returned a record, so they may have more.
            Allowed::AllButSuspects => {
                self.previous == Allowed::OneOfSuspects && self.previous_had_records
            }
            Allowed::Nothing | Allowed::One | Allowed::All => false,
        }
    }

    /// The partitions from which the poll must acquire nothing. They always include those with an
    /// unfinished last delivery.
    pub fn excluded(
        &self,
        allowed: Allowed,
        assignment: impl FnOnce() -> Vec<TopicPartition>,
    ) -> Vec<TopicPartition> {
        let mut excluded = match allowed {
            Allowed::OneOfSuspects => {
                let all = assignment().into_iter();
                all.filter(|name| !self.suspects.contains_key(name))
                    .collect()
            }
            Allowed::AllButSuspects => self.suspects.keys().cloned().collect(),
            Allowed::Nothing | Allowed::One | Allowed::All => Vec::new(),
        };
        excluded.extend(self.unfinished.iter().map(|((_, name), _)| name.clone()));
        excluded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_side_keeps_its_turn_until_it_has_sent_a_request() {
        let mut last = LastDeliveries::new(0);
        let now = actor_kit::now();
        last.delivered(&(0, TopicPartition::new("t", 0)), LAST_DELIVERY, now, || 0);
        last.polled(Allowed::All, true);
        for side in [Allowed::OneOfSuspects, Allowed::AllButSuspects].repeat(2) {
            assert_eq!(last.allowed(now, |_| false, |_| false), side);
            assert!(last.prolong_turn(now) && last.is_prolonged(side));
            assert_eq!(last.allowed(now, |_| false, |_| false), side);
            assert!(!last.prolong_turn(now + LONGEST_TURN));
            last.polled(side, true);
        }
    }
}
