//! The state machine of one transactional id. Its checks run in Kafka's order, which decides the
//! error code.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::{ProducerIds, TransactionDescription, TransactionState};
use crate::cluster::PartitionId;
use crate::settings::TransactionSettings;

/// The highest epoch that a producer gets. The one above it is reserved for the markers that fence
/// it.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// A producer id with its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Producer {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

/// The transaction protocol (KIP-890). A request's version selects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// The client adds partitions itself, and keeps its epoch.
    V1,
    /// A write adds its partition, and each transaction has a new epoch.
    V2,
}

impl Protocol {
    /// Version 2 from `first` on, which is an API version or a feature level.
    pub(crate) fn of(version: i16, first: i16) -> Self {
        if version >= first { Self::V2 } else { Self::V1 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Commit,
    Abort,
}

/// A partition that gets a marker when the transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Participant {
    Log(PartitionId),
    /// A partition of `__consumer_offsets`.
    Offsets(usize),
}

/// The markers that end a transaction.
#[derive(Debug)]
pub(crate) struct Markers {
    pub(crate) producer: Producer,
    pub(crate) outcome: Outcome,
    pub(crate) participants: BTreeSet<Participant>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Empty,
    Ongoing {
        expires: Duration,
    },
    Preparing {
        outcome: Outcome,
        markers_due: Duration,
        /// The producer id that takes over after the markers, if the epochs are used up.
        next_id: Option<i64>,
    },
    Complete(Outcome),
}

#[derive(Debug)]
pub(crate) struct Transaction {
    producer: Producer,
    /// The epoch before the last bump, if its holder may still obtain the current one (KIP-360).
    last_epoch: Option<i16>,
    /// The producer id whose epochs were used up. As in Kafka, it is kept only until the next
    /// change of state.
    previous_id: Option<i64>,
    timeout: Duration,
    state: State,
    participants: BTreeSet<Participant>,
    commits: u64,
    aborts: u64,
    settings: TransactionSettings,
}

impl Transaction {
    pub(super) fn new(
        producer: Producer,
        timeout: Duration,
        settings: TransactionSettings,
    ) -> Self {
        Self {
            producer,
            last_epoch: None,
            previous_id: None,
            timeout,
            state: State::Empty,
            participants: BTreeSet::new(),
            commits: 0,
            aborts: 0,
            settings,
        }
    }

    /// Bumps the epoch for InitProducerId. `current` is absent for a new instance, which fences all
    /// earlier ones.
    pub(super) fn init(
        &mut self,
        current: Option<Producer>,
        timeout: Duration,
        now: Duration,
        ids: &mut ProducerIds,
    ) -> Result<Producer, ResponseError> {
        self.check_not_preparing()?;
        if current.is_some_and(|own| own.id != self.producer.id && !self.is_exhausted(own)) {
            return Err(ResponseError::ProducerFenced);
        }
        if let State::Ongoing { .. } = self.state {
            // Kafka aborts before it compares epochs, so a fenced instance can abort its
            // successor's transaction.
            self.fence(now, ids);
            return Err(ResponseError::ConcurrentTransactions);
        }
        let epoch = current.map(|own| own.epoch);
        let bumps = epoch.is_none_or(|epoch| epoch == self.producer.epoch);
        if !bumps && epoch != self.last_epoch {
            return Err(ResponseError::ProducerFenced);
        }
        self.previous_id = None;
        if bumps {
            self.last_epoch = epoch;
            if self.producer.epoch >= LAST_EPOCH {
                self.rotate(ids.allocate());
            } else {
                self.producer.epoch += 1;
            }
        }
        self.timeout = timeout;
        self.state = State::Empty;
        Ok(self.producer)
    }

    /// Adds participants. The first one begins the transaction and starts its timeout.
    pub(crate) fn add(
        &mut self,
        producer: Producer,
        participants: impl IntoIterator<Item = Participant>,
        now: Duration,
    ) -> Result<(), ResponseError> {
        self.check_not_preparing()?;
        self.check_producer(producer)?;
        if !matches!(self.state, State::Ongoing { .. }) {
            let expires = now.saturating_add(self.timeout);
            self.state = State::Ongoing { expires };
        }
        self.previous_id = None;
        self.participants.extend(participants);
        Ok(())
    }

    /// Checks that a participant was added to the ongoing transaction.
    pub(super) fn verify(
        &self,
        producer: Producer,
        participant: &Participant,
    ) -> Result<(), ResponseError> {
        self.check_producer(producer)?;
        self.check_not_preparing()?;
        match self.participants.contains(participant) {
            true => Ok(()),
            false => Err(ResponseError::TransactionAbortable),
        }
    }

    /// Applies an EndTxn. Returns the id and epoch for the next transaction.
    pub(crate) fn end(
        &mut self,
        producer: Producer,
        outcome: Outcome,
        protocol: Protocol,
        now: Duration,
        ids: &mut ProducerIds,
    ) -> Result<Producer, ResponseError> {
        let is_repeated = match protocol {
            Protocol::V1 => self.check_end_v1(producer, outcome)?,
            Protocol::V2 => self.check_end_v2(producer, outcome)?,
        };
        if !is_repeated {
            self.prepare(outcome, protocol, now, ids);
        }
        Ok(match self.state {
            State::Preparing {
                next_id: Some(id), ..
            } => Producer { id, epoch: 0 },
            _ => self.producer,
        })
    }

    /// Returns whether the request repeats the one that ended the latest transaction.
    fn check_end_v1(&self, producer: Producer, outcome: Outcome) -> Result<bool, ResponseError> {
        self.check_producer(producer)?;
        self.check_not_preparing()?;
        match self.state {
            State::Ongoing { .. } => Ok(false),
            State::Complete(ended) if ended == outcome => Ok(true),
            _ => Err(ResponseError::InvalidTxnState),
        }
    }

    /// As [`check_end_v1`](Self::check_end_v1). A repeated request carries the epoch from before
    /// the bump.
    fn check_end_v2(&self, producer: Producer, outcome: Outcome) -> Result<bool, ResponseError> {
        let overflowed = self.is_exhausted(producer) && self.producer.epoch == 0;
        if producer.id != self.producer.id && !overflowed {
            return Err(ResponseError::InvalidProducerIdMapping);
        }
        self.check_not_preparing()?;
        let is_previous = overflowed || producer.epoch.checked_add(1) == Some(self.producer.epoch);
        match self.state {
            State::Complete(ended) if is_previous && ended == outcome => Ok(true),
            State::Complete(_) if is_previous => Err(ResponseError::InvalidTxnState),
            _ if producer != self.producer => Err(ResponseError::ProducerFenced),
            State::Ongoing { .. } => Ok(false),
            // A client cannot know whether a failed write began a transaction, so it may always
            // abort.
            _ if outcome == Outcome::Abort => Ok(false),
            _ => Err(ResponseError::InvalidTxnState),
        }
    }

    /// When the transaction times out or its markers are written.
    pub(super) fn deadline(&self) -> Option<Duration> {
        match self.state {
            State::Ongoing { expires } => Some(expires),
            _ => self.markers_due(),
        }
    }

    /// When the markers are written, if the outcome is decided.
    pub(crate) fn markers_due(&self) -> Option<Duration> {
        match self.state {
            State::Preparing { markers_due, .. } => Some(markers_due),
            _ => None,
        }
    }

    /// Aborts a transaction that has timed out, or completes one and returns its markers.
    pub(super) fn handle_deadline(
        &mut self,
        now: Duration,
        ids: &mut ProducerIds,
    ) -> Option<Markers> {
        match self.state {
            State::Empty | State::Complete(_) => None,
            State::Ongoing { .. } => {
                self.fence(now, ids);
                None
            }
            State::Preparing {
                outcome, next_id, ..
            } => {
                let markers = Markers {
                    producer: self.producer,
                    outcome,
                    participants: std::mem::take(&mut self.participants),
                };
                self.state = State::Complete(outcome);
                if let Some(id) = next_id {
                    self.rotate(id);
                }
                Some(markers)
            }
        }
    }

    pub(super) fn describe(&self, id: &str) -> TransactionDescription {
        let state = match self.state {
            State::Empty => TransactionState::Empty,
            State::Ongoing { .. } => TransactionState::Ongoing,
            State::Preparing { outcome, .. } => match outcome {
                Outcome::Commit => TransactionState::PrepareCommit,
                Outcome::Abort => TransactionState::PrepareAbort,
            },
            State::Complete(Outcome::Commit) => TransactionState::CompleteCommit,
            State::Complete(Outcome::Abort) => TransactionState::CompleteAbort,
        };
        TransactionDescription {
            transactional_id: id.to_owned(),
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            state,
            commits: self.commits,
            aborts: self.aborts,
        }
    }

    /// Aborts with a new epoch, on the coordinator's initiative. The cluster's feature level
    /// selects the protocol, and only version 2 lets the producer resume with its old epoch.
    fn fence(&mut self, now: Duration, ids: &mut ProducerIds) {
        let protocol = Protocol::of(self.settings.version, 2);
        if protocol == Protocol::V1 {
            self.producer.epoch = self.producer.epoch.saturating_add(1);
            self.last_epoch = None;
        }
        self.prepare(Outcome::Abort, protocol, now, ids);
    }

    /// Decides the outcome and schedules the markers.
    fn prepare(
        &mut self,
        outcome: Outcome,
        protocol: Protocol,
        now: Duration,
        ids: &mut ProducerIds,
    ) {
        let has_begun = matches!(self.state, State::Ongoing { .. });
        match outcome {
            Outcome::Commit => self.commits += 1,
            Outcome::Abort => self.aborts += u64::from(has_begun),
        }
        self.previous_id = None;
        let mut next_id = None;
        if protocol == Protocol::V2 {
            next_id = (self.producer.epoch >= LAST_EPOCH).then(|| ids.allocate());
            self.last_epoch = Some(self.producer.epoch);
            self.producer.epoch = self.producer.epoch.saturating_add(1);
        }
        self.state = State::Preparing {
            outcome,
            markers_due: now.saturating_add(self.settings.marker_delay),
            next_id,
        };
    }

    fn rotate(&mut self, id: i64) {
        self.previous_id = Some(self.producer.id);
        self.producer = Producer { id, epoch: 0 };
    }

    /// Whether this is the last epoch of the previous producer id.
    fn is_exhausted(&self, producer: Producer) -> bool {
        self.previous_id == Some(producer.id) && producer.epoch >= LAST_EPOCH
    }

    fn check_producer(&self, producer: Producer) -> Result<(), ResponseError> {
        if producer.id != self.producer.id {
            Err(ResponseError::InvalidProducerIdMapping)
        } else if producer.epoch != self.producer.epoch {
            Err(ResponseError::ProducerFenced)
        } else {
            Ok(())
        }
    }

    fn check_not_preparing(&self) -> Result<(), ResponseError> {
        match self.state {
            State::Preparing { .. } => Err(ResponseError::ConcurrentTransactions),
            _ => Ok(()),
        }
    }
}
