//! The unacknowledged records of one partition.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::{NodeId, TopicPartition};

use super::CallId;
use super::batch::Batch;
use super::sequences::{ProducerId, Sequence};
use crate::ProduceError;
use crate::message::{Records, View};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    pub(crate) topic: Arc<str>,
    /// `None` until the partition count is known.
    pub(crate) partition: Option<i32>,
}

impl Route {
    pub(super) fn index(&self) -> Option<usize> {
        usize::try_from(self.partition?).ok()
    }

    pub(super) fn topic_partition(&self) -> Option<TopicPartition> {
        Some(TopicPartition::new(
            Arc::clone(&self.topic),
            self.partition?,
        ))
    }
}

/// The records of one call for one partition. They stay in the call's list, so that queueing one costs only its index.
pub(super) struct Run {
    pub(super) call: CallId,
    pub(super) list: Arc<Records>,
    /// Ascending, and never empty.
    pub(super) indices: VecDeque<usize>,
    /// An upper bound on their encoded size.
    pub(super) bytes: usize,
}

impl Run {
    pub(super) fn records(&self) -> impl Iterator<Item = View<'_>> {
        self.indices.iter().map(|index| self.list.get(*index))
    }

    /// The call, and the index of the run's first record in it.
    pub(super) fn first(&self) -> (CallId, usize) {
        (self.call, self.indices[0])
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records of {:?}", self.indices.len(), self.call)
    }
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Ready,
    AwaitingMetadata,
    /// At least one batch is.
    InFlight,
    BackingOff(Instant),
}

/// The records that are in no batch: one run per call, in call order.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    runs: VecDeque<Run>,
    bytes: usize,
}

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn front(&self) -> Option<&Run> {
        self.runs.front()
    }

    pub(super) fn take_all(&mut self) -> VecDeque<Run> {
        std::mem::take(self).runs
    }

    pub(super) fn insert(&mut self, mut run: Run) {
        self.bytes += run.bytes;
        match self.position(run.call) {
            Ok(at) => {
                let own = &mut self.runs[at];
                own.bytes += run.bytes;
                own.indices.append(&mut run.indices);
                own.indices.make_contiguous().sort();
            }
            Err(at) => self.runs.insert(at, run),
        }
    }

    pub(super) fn withdraw(&mut self, call: CallId) -> Option<Run> {
        let run = self.runs.remove(self.position(call).ok()?)?;
        self.bytes -= run.bytes;
        Some(run)
    }

    fn position(&self, call: CallId) -> Result<usize, usize> {
        self.runs.binary_search_by_key(&call, |run| run.call)
    }

    /// Removes as much of the first run as the limits allow. With `needs_one`, its first record is taken whatever its size.
    pub(super) fn pop_within(
        &mut self,
        max_bytes: usize,
        max_records: usize,
        needs_one: bool,
    ) -> Option<Run> {
        let front = self.runs.front_mut()?;
        let (mut count, mut bytes) = (front.indices.len(), front.bytes);
        if bytes > max_bytes || count > max_records {
            (count, bytes) = (0, 0);
            for size in front
                .records()
                .take(max_records)
                .map(|record| record.size())
            {
                if bytes + size > max_bytes && !(needs_one && count == 0) {
                    break;
                }
                (count, bytes) = (count + 1, bytes + size);
            }
        }
        self.bytes -= bytes;
        if count == front.indices.len() {
            return self.runs.pop_front();
        }
        front.bytes -= bytes;
        (count > 0).then(|| Run {
            call: front.call,
            list: Arc::clone(&front.list),
            indices: front.indices.drain(..count).collect(),
            bytes,
        })
    }
}

/// The attempts for the first batches of a queue. After a failure, the round ends when all of them have their responses.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) transmitted: usize,
    /// The responses from the first failure on.
    pub(super) responded: usize,
    pub(super) first_error: Option<ProduceError>,
    /// The leader and the producer id with which the latest batch was written. Only they get several batches at once, because a broker
    /// that does not know the producer accepts any sequence number, and a later batch could overtake a rejected one (KAFKA-15591).
    pub(super) proven: Option<(NodeId, ProducerId)>,
}

/// Keeps [`Round::proven`] for a moment after a queue has emptied. A sender that waits for memory continues only after a response, and
/// would otherwise spend every second round trip on a single batch.
#[derive(Debug, Default)]
pub(super) struct Proofs {
    kept: BTreeMap<Route, (NodeId, ProducerId)>,
    until: Option<Instant>,
}

impl Proofs {
    const LIFETIME: Duration = Duration::from_millis(50);

    pub(super) fn expire(&mut self, now: Instant) {
        if self.until.take_if(|until| *until <= now).is_some() {
            self.kept.clear();
        }
    }

    /// Takes the proof of an empty queue, or returns it to its successor.
    pub(super) fn carry_over(&mut self, now: Instant, route: &Route, queue: &mut Queue) {
        if let Some(proof) = self.kept.remove(route) {
            queue.round.proven = Some(proof);
        }
        if let Some(proof) = queue.round.proven.filter(|_| queue.is_empty()) {
            self.until.get_or_insert(now + Self::LIFETIME);
            self.kept.insert(route.clone(), proof);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The batches that are in flight or will be sent again, in order. They may include records of calls that have ended.
    pub(super) sent: VecDeque<Batch>,
    pub(super) round: Round,
    /// A batch with this sequence will not be sent again, but may be written. The next new batch needs a new epoch.
    pub(super) abandoned: Option<Sequence>,
    pub(super) waiting: Waiting,
    /// How many of the first records include one that the broker rejects. Sending half of them at a time isolates it.
    pub(super) suspects: usize,
    /// The most records in a batch, after a rejected record. It doubles with each batch that is written outside a search.
    pub(super) window: Option<usize>,
    pub(super) state: State,
    /// Consecutive failures.
    pub(super) failures: u32,
    pub(super) last_error: Option<ProduceError>,
    /// The time of the first of those failures.
    pub(super) failing_since: Option<Instant>,
    /// Since when every failure has been the same ambiguous error, such as a missing topic.
    pub(super) ambiguous_since: Option<Instant>,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.sent.is_empty() && self.waiting.is_empty()
    }

    /// All runs, oldest first.
    pub(super) fn runs(&self) -> impl Iterator<Item = &Run> {
        let sent = self.sent.iter().flat_map(|batch| &batch.runs);
        sent.chain(&self.waiting.runs)
    }

    /// Whether a new batch of this producer may follow those in flight to `leader`.
    pub(super) fn can_pipeline(&self, leader: NodeId, producer: Option<ProducerId>) -> bool {
        let Round {
            transmitted,
            first_error,
            proven,
            ..
        } = &self.round;
        proven.is_some_and(|proven| Some(proven) == Some(leader).zip(producer))
            && first_error.is_none()
            && *transmitted == self.sent.len()
            && self
                .sent
                .iter()
                .all(|batch| batch.header.sequence.is_some())
            && self.abandoned.is_none()
            && self.suspects == 0
            && !self.waiting.is_empty()
    }

    pub(super) fn max_records(&self) -> usize {
        match self.suspects {
            0 => self.window.unwrap_or(usize::MAX),
            suspects => suspects.div_ceil(2),
        }
    }

    pub(super) fn written(&mut self, records: usize) {
        match self.suspects {
            0 => self.window = self.window.map(|window| window.saturating_mul(2)),
            suspects => self.suspects = suspects.saturating_sub(records),
        }
    }

    pub(super) fn reset_failures(&mut self) {
        self.failing_since = None;
        (self.failures, self.last_error, self.ambiguous_since) = (0, None, None);
    }
}
