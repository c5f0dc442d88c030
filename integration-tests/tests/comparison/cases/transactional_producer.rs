//! A transactional producer on both brokers. After each step it compares the coordinator's state,
//! the log and the committed offsets.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::Result;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};

use crate::engine::{Names, Pair};
use crate::requests::{Produce, fetch_committed, group_id, text, topic_name};

/// This timeout outlasts every subject.
const TIMEOUT_MS: i32 = 300_000;
const OFFSET_FETCH: i16 = 8;
/// The name under which the producer id of [`Sender::Remembered`] is stored.
const REMEMBERED: &str = "remembered";

/// The transaction protocol (KIP-890), which selects the versions of the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    V1,
    V2,
}

/// The producer id and epoch in a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sender {
    /// Those of the coordinator.
    Current,
    /// The current id, with an epoch that differs by this much.
    Epoch(i16),
    OtherId,
    /// Those at the last [`TransactionalProducer::remember`].
    Remembered,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// InitProducerId of a new instance.
    Start,
    /// InitProducerId with an id and epoch.
    Resume(Sender),
    AddPartition(Sender),
    AddOffsets(Sender),
    /// Writes one record, whose sequence number differs from the next one by this much.
    Write(Sender, i32),
    /// Writes one record outside the transaction.
    WritePlain,
    Offsets(Sender),
    Commit(Sender),
    Abort(Sender),
}

pub(super) struct TransactionalProducer {
    pub(super) id: String,
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) protocol: Protocol,
    pub(super) timeout_ms: i32,
    epoch: i16,
    remembered_epoch: i16,
    /// The next sequence number in each epoch.
    sequences: BTreeMap<i16, i32>,
    /// The offset up to which the logs have been compared.
    compared: i64,
    /// The number of steps so far. It selects the versions, and is the offset to commit.
    steps: i16,
}

impl TransactionalProducer {
    /// Starts a producer with its own id, group and topic of two partitions.
    pub(super) async fn start(pair: &mut Pair, name: &str, protocol: Protocol) -> Result<Self> {
        let name = format!("{name}-{protocol:?}");
        let id = pair.transactional_id(&name).await?;
        pair.create(&id, &[&[1], &[1]]).await?;
        let mut producer = Self {
            group: pair.group(&name).await?,
            topic: id.clone(),
            id,
            protocol,
            timeout_ms: TIMEOUT_MS,
            epoch: -1,
            remembered_epoch: -1,
            sequences: BTreeMap::new(),
            compared: 0,
            steps: 0,
        };
        producer.run(pair, &[Step::Start]).await?;
        Ok(producer)
    }

    pub(super) fn remember(&mut self, pair: &mut Pair) {
        self.remembered_epoch = self.epoch;
        for names in [&mut pair.real.names, &mut pair.ours.names] {
            names.set_producer(REMEMBERED, names.producer(&self.id));
        }
    }

    pub(super) async fn run(&mut self, pair: &mut Pair, steps: &[Step]) -> Result<()> {
        for step in steps {
            let case = self.send(pair, *step).await?;
            self.observe(pair, &case, |_| true).await?;
        }
        Ok(())
    }

    /// Compares the brokers once `done` accepts the name of the transaction's state.
    pub(super) async fn observe(
        &mut self,
        pair: &mut Pair,
        case: &str,
        done: fn(&str) -> bool,
    ) -> Result<()> {
        self.epoch = pair.settle_transaction(case, &self.id, done).await?;
        self.compared = pair
            .compare_committed_log(case, &self.topic, self.compared)
            .await?;
        let named: [(&str, &[i32]); 1] = [(&self.topic, &[0, 1])];
        for (topics, stable) in [
            (Some(&named[..]), true),
            (Some(&named), false),
            (None, true),
        ] {
            let request =
                fetch_committed(OFFSET_FETCH, &self.group, topics).with_require_stable(stable);
            pair.compare(case, OFFSET_FETCH, |_| request.clone())
                .await?;
        }
        Ok(())
    }

    /// Compares the responses to one step, and returns the name of its case.
    pub(super) async fn send(&mut self, pair: &mut Pair, step: Step) -> Result<String> {
        self.steps += 1;
        let case = format!("{}, step {}: {step:?}", self.id, self.steps);
        match step {
            Step::Start => {
                pair.compare(&case, self.version(0..=5, 5..=5), |_| self.init())
                    .await?;
            }
            Step::Resume(sender) => {
                let request = |names: &Names| {
                    let (id, epoch) = self.producer(names, sender);
                    self.init()
                        .with_producer_id(id.into())
                        .with_producer_epoch(epoch)
                };
                pair.compare(&case, self.version(3..=5, 5..=5), request)
                    .await?;
            }
            Step::AddPartition(sender) => {
                let request = |names: &Names| self.add_partitions(names, sender, &[0]);
                pair.compare(&case, self.version(0..=3, 3..=3), request)
                    .await?;
            }
            Step::AddOffsets(sender) => {
                let request = |names: &Names| self.add_offsets(names, sender);
                pair.compare(&case, self.version(0..=4, 4..=4), request)
                    .await?;
            }
            Step::Write(sender, skip) => self.write(pair, &case, sender, skip, true).await?,
            Step::WritePlain => self.write(pair, &case, Sender::Current, 0, false).await?,
            Step::Offsets(sender) => {
                let request = |names: &Names| self.offsets(names, sender, self.steps.into(), &[0]);
                pair.compare(&case, self.version(0..=4, 5..=5), request)
                    .await?;
            }
            Step::Commit(sender) | Step::Abort(sender) => {
                let commit = matches!(step, Step::Commit(_));
                let request = |names: &Names| self.end(names, sender).with_committed(commit);
                pair.compare(&case, self.version(0..=4, 5..=5), request)
                    .await?;
            }
        }
        Ok(case)
    }

    /// Takes turns among the versions of an API that belong to the protocol.
    fn version(&self, v1: RangeInclusive<i16>, v2: RangeInclusive<i16>) -> i16 {
        let (first, last) = match self.protocol {
            Protocol::V1 => v1.into_inner(),
            Protocol::V2 => v2.into_inner(),
        };
        first + self.steps % (last - first + 1)
    }

    fn producer(&self, names: &Names, sender: Sender) -> (i64, i16) {
        let id = names.producer(&self.id);
        match sender {
            Sender::Current => (id, self.epoch),
            Sender::Epoch(difference) => (id, self.epoch + difference),
            Sender::OtherId => (id + 1_000_000, self.epoch),
            Sender::Remembered => (names.producer(REMEMBERED), self.remembered_epoch),
        }
    }

    async fn write(
        &mut self,
        pair: &mut Pair,
        case: &str,
        sender: Sender,
        skip: i32,
        transactional: bool,
    ) -> Result<()> {
        let (_, epoch) = self.producer(&pair.real.names, sender);
        let next = self.sequences.get(&epoch).copied().unwrap_or(0);
        let (batch, version) = (pair.batch(&["output"]), self.version(3..=11, 12..=13));
        let request = |names: &Names| {
            let batch = batch
                .clone()
                .producer(self.producer(names, sender).0, epoch, next + skip);
            let batch = if transactional {
                batch.transactional()
            } else {
                batch
            };
            Produce::to(&self.topic, 0, &batch.build())
                .transactional_id(&self.id)
                .request(version, names)
        };
        let responses = pair.compare(case, version, request).await?;
        let topics = responses
            .real
            .iter()
            .flat_map(|response| &response.responses);
        if topics
            .flat_map(|topic| &topic.partition_responses)
            .any(|own| own.error_code == 0)
        {
            self.sequences.insert(epoch, next.max(next + skip + 1));
        }
        Ok(())
    }

    pub(super) fn init(&self) -> InitProducerIdRequest {
        InitProducerIdRequest::default()
            .with_transactional_id(Some(text(&self.id).into()))
            .with_transaction_timeout_ms(self.timeout_ms)
    }

    pub(super) fn add_partitions(
        &self,
        names: &Names,
        sender: Sender,
        partitions: &[i32],
    ) -> AddPartitionsToTxnRequest {
        let (id, epoch) = self.producer(names, sender);
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(partitions.to_vec());
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(&self.id).into())
            .with_v3_and_below_producer_id(id.into())
            .with_v3_and_below_producer_epoch(epoch)
            .with_v3_and_below_topics(vec![topic])
    }

    pub(super) fn add_offsets(&self, names: &Names, sender: Sender) -> AddOffsetsToTxnRequest {
        let (id, epoch) = self.producer(names, sender);
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
            .with_group_id(group_id(&self.group))
    }

    /// Builds a request that names no member.
    pub(super) fn offsets(
        &self,
        names: &Names,
        sender: Sender,
        offset: i64,
        partitions: &[i32],
    ) -> TxnOffsetCommitRequest {
        let (id, epoch) = self.producer(names, sender);
        let partitions = partitions.iter().map(|index| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(*index)
                .with_committed_offset(offset)
                .with_committed_metadata(Some(text("of a transaction")))
        });
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(partitions.collect());
        TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_group_id(group_id(&self.group))
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
            .with_topics(vec![topic])
    }

    pub(super) fn end(&self, names: &Names, sender: Sender) -> EndTxnRequest {
        let (id, epoch) = self.producer(names, sender);
        EndTxnRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
    }
}
