//! The unacknowledged records of one partition.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use kafka_types::TopicPartition;

use super::CallId;
use super::batch::Batch;
use crate::{Message, ProduceError};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) topic: Arc<str>,
    /// `None` until the partition count is known.
    pub(super) partition: Option<i32>,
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
    pub(super) list: Arc<Vec<Message>>,
    /// Ascending, and never empty.
    pub(super) indices: VecDeque<usize>,
}

impl Run {
    pub(super) fn messages(&self) -> impl Iterator<Item = &Message> {
        self.indices.iter().map(|index| &self.list[*index])
    }

    /// The call, and the index of the run's first record in it.
    pub(super) fn first(&self) -> (CallId, usize) {
        (self.call, self.indices[0])
    }

    pub(super) fn split_front(&mut self, count: usize) -> Self {
        Self {
            call: self.call,
            list: Arc::clone(&self.list),
            indices: self.indices.drain(..count).collect(),
        }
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
    InFlight,
    BackingOff(Instant),
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The batch that is in flight or will be sent again. It may include records of calls that have ended.
    pub(super) batch: Option<Batch>,
    /// The records after it: one run per call, in call order.
    pub(super) waiting: VecDeque<Run>,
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
        self.batch.is_none() && self.waiting.is_empty()
    }

    /// All runs, oldest first.
    pub(super) fn runs(&self) -> impl Iterator<Item = &Run> {
        let sent = self.batch.iter().flat_map(|batch| &batch.runs);
        sent.chain(&self.waiting)
    }

    pub(super) fn insert(&mut self, mut run: Run) {
        match self.position(run.call) {
            Ok(at) => {
                let indices = &mut self.waiting[at].indices;
                indices.append(&mut run.indices);
                indices.make_contiguous().sort();
            }
            Err(at) => self.waiting.insert(at, run),
        }
    }

    pub(super) fn withdraw(&mut self, call: CallId) {
        if let Ok(at) = self.position(call) {
            self.waiting.remove(at);
        }
    }

    fn position(&self, call: CallId) -> Result<usize, usize> {
        self.waiting.binary_search_by_key(&call, |run| run.call)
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
