//! A transactional producer that sends one request per call, each on a new connection.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};
use test_broker::{BatchBuilder, TestBroker};

use crate::client::{Client, client, produce, text, topic_name};

pub(super) const ID: &str = "billing-1";
pub(super) const GROUP: &str = "billing";
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Outcome<T = ()> = Result<T, ResponseError>;

pub(super) fn outcome(code: i16) -> Outcome {
    ResponseError::try_from_code(code).map_or(Ok(()), Err)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    V1,
    V2,
}

impl Protocol {
    pub(super) const BOTH: [Self; 2] = [Self::V1, Self::V2];

    /// The version of EndTxn and TxnOffsetCommit.
    fn version(self) -> i16 {
        match self {
            Self::V1 => 4,
            Self::V2 => 5,
        }
    }
}

#[derive(Clone)]
pub(super) struct Producer {
    broker: TestBroker,
    protocol: Protocol,
    pub(super) id: i64,
    pub(super) epoch: i16,
    /// The next sequence number of partition 0.
    pub(super) sequence: i32,
}

impl Producer {
    pub(super) fn new(broker: &TestBroker, protocol: Protocol) -> Self {
        Self {
            broker: broker.clone(),
            protocol,
            id: -1,
            epoch: -1,
            sequence: 0,
        }
    }

    pub(super) async fn start(broker: &TestBroker, protocol: Protocol) -> Self {
        let mut producer = Self::new(broker, protocol);
        assert_eq!(producer.init().await, Ok(()));
        producer
    }

    pub(super) fn coordinator(&self) -> Client {
        client(
            &self.broker,
            self.broker
                .transaction_coordinator(ID)
                .expect("a live node"),
        )
    }

    pub(super) async fn init(&mut self) -> Outcome {
        self.init_with(TIMEOUT.as_millis().try_into().expect("a short timeout"))
            .await
    }

    pub(super) async fn init_with(&mut self, timeout_ms: i32) -> Outcome {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(ID).into()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch);
        let response = self.coordinator().call(&request, 5).await;
        outcome(response.error_code)?;
        (self.id, self.epoch, self.sequence) = (response.producer_id.0, response.producer_epoch, 0);
        Ok(())
    }

    pub(super) async fn add(&self, partitions: &[i32]) -> Vec<Outcome> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(partitions.to_vec());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(ID).into())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let response = self.coordinator().call(&request, 3).await;
        let results = response.results_by_topic_v3_and_below[0]
            .results_by_partition
            .iter();
        results
            .map(|result| outcome(result.partition_error_code))
            .collect()
    }

    /// Sends one record to partition 0, which must be led by node 1, and returns its offset.
    pub(super) async fn produce(&mut self, version: i16) -> Outcome<i64> {
        let batch = BatchBuilder::new().producer(self.id, self.epoch, self.sequence);
        let batch = batch.transactional().record("output").build();
        let request = produce(&self.broker, "t", 0, &batch, version)
            .with_transactional_id(Some(text(ID).into()));
        let response = client(&self.broker, 1).call(&request, version).await;
        let result = &response.responses[0].partition_responses[0];
        outcome(result.error_code)?;
        self.sequence += 1;
        Ok(result.base_offset)
    }

    /// Writes one record as the protocol requires.
    pub(super) async fn write(&mut self) -> Outcome<i64> {
        if self.protocol == Protocol::V2 {
            return self.produce(12).await;
        }
        self.add(&[0]).await[0]?;
        self.produce(11).await
    }

    /// A request that names no member and commits `offset` for both partitions.
    pub(super) fn offsets(&self, offset: i64) -> TxnOffsetCommitRequest {
        let partitions = [0, 1].map(|index| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
        });
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(partitions.to_vec());
        TxnOffsetCommitRequest::default()
            .with_transactional_id(text(ID).into())
            .with_group_id(text(GROUP).into())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic])
    }

    /// Commits offsets as the protocol requires.
    pub(super) async fn commit(&self, request: &TxnOffsetCommitRequest) -> Vec<Outcome> {
        if self.protocol == Protocol::V1 {
            let add = AddOffsetsToTxnRequest::default()
                .with_transactional_id(text(ID).into())
                .with_group_id(text(GROUP).into())
                .with_producer_id(self.id.into())
                .with_producer_epoch(self.epoch);
            assert_eq!(self.coordinator().call(&add, 4).await.error_code, 0);
        }
        let mut group = client(
            &self.broker,
            self.broker.coordinator(GROUP).expect("a live node"),
        );
        let response = group.call(request, self.protocol.version()).await;
        let partitions = response.topics[0].partitions.iter();
        partitions
            .map(|partition| outcome(partition.error_code))
            .collect()
    }

    pub(super) fn end_request(&self, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(text(ID).into())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commit)
    }

    pub(super) async fn end(&mut self, commit: bool) -> Outcome {
        let request = self.end_request(commit);
        let response = self
            .coordinator()
            .call(&request, self.protocol.version())
            .await;
        outcome(response.error_code)?;
        if self.protocol == Protocol::V2 {
            (self.id, self.epoch, self.sequence) =
                (response.producer_id.0, response.producer_epoch, 0);
        }
        Ok(())
    }
}
