//! The model of the cluster: the partitions' leaders, and the coordinators of one transactional id
//! and one group.
//!
//! The checks run in Kafka's order, which decides the error code. No broker loses data or the
//! producer's state, and a transaction's markers are written at the moment of its decision.

use kafka_types::ErrorCode;

use super::log::{Log, Visibility};
use super::protocol::{Batch, Call, CallResponse, Leader, Marker, Node, PARTITIONS, Rejection};
use super::scenario::{Defect, Mode, Scenario};

/// The index of the log of `__consumer_offsets`.
const OFFSETS: usize = PARTITIONS;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum State {
    Empty,
    /// With the logs that will get a marker.
    Ongoing([bool; PARTITIONS + 1]),
    Complete(Marker),
}

#[derive(Debug, Clone, Hash)]
pub(super) struct Cluster {
    logs: [Log; PARTITIONS + 1],
    leaders: [Leader; PARTITIONS],
    /// Whether the leaders still accept the scenario's oversized and invalid records.
    pub(super) is_lenient: bool,
    state: State,
    epoch: i16,
    /// The epoch before the last bump, if its holder may still obtain the current one (KIP-360).
    last_epoch: Option<i16>,
}

impl Cluster {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            logs: Default::default(),
            leaders: scenario.leaders.map(|node| (node, 0)),
            is_lenient: scenario.has_late_defects,
            state: State::Empty,
            epoch: -1,
            last_epoch: None,
        }
    }

    /// Those of the topic's partitions, and then that of the group's offsets.
    pub(super) const fn logs(&self) -> &[Log] {
        &self.logs
    }

    pub(super) const fn leaders(&self) -> [Leader; PARTITIONS] {
        self.leaders
    }

    pub(super) const fn has_open_transaction(&self) -> bool {
        matches!(self.state, State::Ongoing(_))
    }

    pub(super) const fn move_leader(&mut self, partition: usize) {
        let (node, epoch) = self.leaders[partition];
        self.leaders[partition] = (1 - node, epoch + 1);
    }

    /// Serves one batch of a Produce request to `node`.
    pub(super) fn produce(
        &mut self,
        scenario: &Scenario,
        node: Node,
        batch: Batch,
    ) -> Result<usize, Rejection> {
        let leader = self.leaders[batch.partition];
        if leader.0 != node {
            return Err(Rejection {
                leader: scenario.has_recent_brokers.then_some(leader),
                ..ErrorCode::NOT_LEADER_OR_FOLLOWER.into()
            });
        }
        let mut visibility = Visibility::Visible;
        if scenario.mode.is_transactional() {
            let sequence = batch.sequence.expect("a transaction's batch has an epoch");
            self.verify(scenario, batch.partition, sequence.epoch)?;
            visibility = Visibility::Undecided;
        }
        if !self.is_lenient {
            validate(scenario, batch)?;
        }
        Ok(self.logs[batch.partition].append(batch, visibility)?)
    }

    /// What a leader requests from the coordinator before a transaction's first write to its log
    /// (KIP-890).
    fn verify(&mut self, scenario: &Scenario, log: usize, epoch: i16) -> Result<(), ErrorCode> {
        let is_v2 = scenario.mode == Mode::TransactionsV2;
        if !(is_v2 || scenario.has_recent_brokers) || self.logs[log].has_open_transaction(epoch) {
            return Ok(());
        }
        match self.state {
            _ if epoch != self.epoch => Err(ErrorCode::INVALID_PRODUCER_EPOCH),
            _ if is_v2 => self.add(epoch, [log]),
            State::Ongoing(added) if added[log] => Ok(()),
            _ => Err(ErrorCode::INVALID_TXN_STATE),
        }
    }

    pub(super) fn coordinate(&mut self, scenario: &Scenario, call: Call) -> CallResponse {
        match call {
            Call::InitProducerId(current) => self.init(scenario.mode, current)?,
            Call::AddPartitionsToTxn(epoch, added) => {
                self.add(epoch, (0..PARTITIONS).filter(|partition| added[*partition]))?;
            }
            Call::AddOffsetsToTxn(epoch) => self.add(epoch, [OFFSETS])?,
            Call::TxnOffsetCommit(epoch, offsets) => {
                self.verify(scenario, OFFSETS, epoch)?;
                self.logs[OFFSETS].append_offsets(epoch, offsets)?;
            }
            Call::EndTxn(epoch, marker) => self.end(scenario.mode, epoch, marker)?,
        }
        Ok(self.epoch)
    }

    /// Aborts with a new epoch, as the coordinator does at the transaction's timeout.
    pub(super) fn fence(&mut self, mode: Mode) {
        if mode == Mode::TransactionsV1 {
            self.epoch += 1;
            self.last_epoch = None;
        }
        self.complete(mode, Marker::Abort);
    }

    fn init(&mut self, mode: Mode, current: Option<i16>) -> Result<(), ErrorCode> {
        // Kafka aborts before it compares epochs.
        if self.has_open_transaction() {
            self.fence(mode);
            return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
        }
        if current.is_none_or(|epoch| epoch == self.epoch) {
            self.last_epoch = current;
            self.epoch += 1;
        } else if current != self.last_epoch {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        self.state = State::Empty;
        Ok(())
    }

    fn add(&mut self, epoch: i16, logs: impl IntoIterator<Item = usize>) -> Result<(), ErrorCode> {
        if epoch != self.epoch {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        let mut added = match self.state {
            State::Ongoing(added) => added,
            State::Empty | State::Complete(_) => Default::default(),
        };
        logs.into_iter().for_each(|log| added[log] = true);
        self.state = State::Ongoing(added);
        Ok(())
    }

    fn end(&mut self, mode: Mode, epoch: i16, marker: Marker) -> Result<(), ErrorCode> {
        let is_v2 = mode == Mode::TransactionsV2;
        // In version 2, a retry has the epoch from before the bump.
        let epoch_of_retry = if is_v2 { self.epoch - 1 } else { self.epoch };
        match self.state {
            State::Complete(ended) if epoch == epoch_of_retry && ended == marker => return Ok(()),
            State::Complete(_) if epoch == epoch_of_retry => {
                return Err(ErrorCode::INVALID_TXN_STATE);
            }
            _ if epoch != self.epoch => return Err(ErrorCode::PRODUCER_FENCED),
            State::Ongoing(_) => {}
            // A producer cannot know whether a failed write has begun a transaction, so it may
            // always abort.
            _ if is_v2 && marker == Marker::Abort => {}
            _ => return Err(ErrorCode::INVALID_TXN_STATE),
        }
        self.complete(mode, marker);
        Ok(())
    }

    fn complete(&mut self, mode: Mode, marker: Marker) {
        if mode == Mode::TransactionsV2 {
            self.last_epoch = Some(self.epoch);
            self.epoch += 1;
        }
        if let State::Ongoing(added) = self.state {
            for (log, _) in self.logs.iter_mut().zip(added).filter(|(_, it)| *it) {
                log.write_marker(self.epoch, marker);
            }
        }
        self.state = State::Complete(marker);
    }
}

fn validate(scenario: &Scenario, batch: Batch) -> Result<(), Rejection> {
    if scenario.exceeds_message_limit(batch.records) {
        return Err(ErrorCode::MESSAGE_TOO_LARGE.into());
    }
    let invalid = (batch.records.iter().enumerate())
        .filter(|(_, record)| scenario.defect(*record) == Some(Defect::Invalid));
    let mut invalid = Vec::from_iter(invalid.map(|(position, _)| position));
    if !invalid.is_empty() {
        if !scenario.has_recent_brokers {
            invalid.clear();
        }
        return Err(Rejection {
            invalid,
            ..ErrorCode::INVALID_RECORD.into()
        });
    }
    Ok(())
}
