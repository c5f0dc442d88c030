//! Prepares topics and logs for the cases, and waits for Kafka to apply changes.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchResponse, InitProducerIdRequest};
use kafka_protocol::protocol::Request;
use record_batch::entries;
use test_broker::BatchBuilder;

use super::pair::Pair;
use crate::requests::{Fetch, Produce, create_topic, earliest};

/// This version and the following ones are used for setup requests.
const PRODUCE: i16 = 9;
const FETCH: i16 = 17;
const LIST_OFFSETS: i16 = 7;
const CREATE_TOPICS: i16 = 7;
const INIT_PRODUCER_ID: i16 = 4;
/// The size limit of the fetches that copy a log.
const LOG: i32 = 50 << 20;

impl Pair {
    /// Returns a batch with these values and the timestamp [`time`](Self::time).
    pub(crate) fn batch(&self, values: &[&str]) -> BatchBuilder {
        let empty = BatchBuilder::new().timestamp(self.time);
        values.iter().copied().fold(empty, BatchBuilder::record)
    }

    /// Creates a topic on both brokers, and waits until all of Kafka's nodes know it. Each
    /// partition's first replica is its leader. The responses are not compared.
    pub(crate) async fn create(&mut self, topic: &str, replicas: &[&[i32]]) -> Result<()> {
        self.create_with(topic, replicas, &[]).await
    }

    pub(crate) async fn create_with(
        &mut self,
        topic: &str,
        replicas: &[&[i32]],
        configs: &[(&str, &str)],
    ) -> Result<()> {
        let request = create_topic(topic, replicas, configs);
        for side in [&mut self.real, &mut self.ours] {
            let received = side.call(1, &request, CREATE_TOPICS).await?;
            let response = received.response.map_err(anyhow::Error::msg)?;
            let created = response
                .topics
                .first()
                .context("no topic in the response")?;
            ensure!(created.error_code == 0, "create {topic}: {created:?}");
            side.names.set_topic(topic, created.topic_id);
        }
        for (partition, replicas) in (0..).zip(replicas) {
            let leader = replicas.first().copied();
            for node in self.broker.node_ids() {
                self.wait_until_known(node, topic, partition, leader == Some(node))
                    .await?;
            }
        }
        Ok(())
    }

    /// Waits until a Kafka node knows a partition, and is its leader exactly if `leads` is set.
    pub(crate) async fn wait_until_known(
        &mut self,
        node: i32,
        topic: &str,
        partition: i32,
        leads: bool,
    ) -> Result<()> {
        let expected = match leads {
            true => 0,
            false => ResponseError::NotLeaderOrFollower.code(),
        };
        let request = earliest(topic, partition);
        self.wait_until(node, &request, LIST_OFFSETS, |response| {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.all(|partition| partition.error_code == expected)
        })
        .await
    }

    /// Waits until a Kafka node has a block of producer ids. The first InitProducerId request makes
    /// it fetch one from the controller.
    pub(crate) async fn wait_for_producer_ids(&mut self, node: i32) -> Result<()> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        self.wait_until(node, &request, INIT_PRODUCER_ID, |response| {
            response.error_code == 0
        })
        .await
    }

    /// Waits until every Kafka node has forgotten a deleted topic.
    pub(crate) async fn wait_until_gone(&mut self, topic: &str) -> Result<()> {
        let unknown = ResponseError::UnknownTopicOrPartition.code();
        for node in self.broker.node_ids() {
            let request = earliest(topic, 0);
            self.wait_until(node, &request, LIST_OFFSETS, |response| {
                let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.all(|partition| partition.error_code == unknown)
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until a partition's high watermark is `end` on a Kafka node, whether leader or
    /// follower.
    pub(crate) async fn wait_for_high_watermark(
        &mut self,
        node: i32,
        topic: &str,
        partition: i32,
        end: i64,
    ) -> Result<()> {
        let fetch = Fetch::of([(topic, partition, 0)]).wait(0).max_bytes(1);
        let request = fetch.request(FETCH, &self.real.names);
        self.wait_until(node, &request, FETCH, |response| {
            only_partition(response).is_ok_and(|partition| partition.high_watermark == end)
        })
        .await
    }

    pub(super) async fn wait_until<R: Request>(
        &mut self,
        node: i32,
        request: &R,
        version: i16,
        done: impl Fn(&R::Response) -> bool,
    ) -> Result<()>
    where
        R::Response: std::fmt::Debug,
    {
        self.real.wait_until(node, request, version, done).await
    }

    /// Appends a batch on both brokers with a Produce request to node 1, whose responses are
    /// compared as usual.
    pub(crate) async fn append(
        &mut self,
        topic: &str,
        partition: i32,
        batch: &Bytes,
    ) -> Result<()> {
        self.append_at(1, topic, partition, batch).await
    }

    pub(crate) async fn append_at(
        &mut self,
        node: i32,
        topic: &str,
        partition: i32,
        batch: &Bytes,
    ) -> Result<()> {
        let produce = Produce::to(topic, partition, batch);
        let case = format!("append to {topic}-{partition}");
        self.produce_at(node, case, PRODUCE, &produce).await
    }

    /// Copies the batches that the test broker lacks from Kafka's leader, unchanged. Returns the
    /// end offset.
    pub(crate) async fn copy_log(&mut self, node: i32, topic: &str, partition: i32) -> Result<i64> {
        let mut end = self.broker.offsets(topic, partition)?.log_end_offset;
        loop {
            let fetch = Fetch::of([(topic, partition, end)]).wait(0);
            let fetch = fetch.partition_max_bytes(LOG).max_bytes(LOG);
            let request = fetch.request(FETCH, &self.real.names);
            let received = self.real.call(node, &request, FETCH).await?;
            let response = received.response.map_err(anyhow::Error::msg)?;
            let found = only_partition(&response)?;
            ensure!(found.error_code == 0, "copy {topic}-{partition}: {found:?}");
            let records = found.records.clone().unwrap_or_default();
            let mut whole = 0;
            for entry in entries(&records) {
                let entry = entry?;
                whole = entry.range().end;
                end = entry.header().next_offset();
            }
            if whole == 0 {
                return Ok(end);
            }
            let whole = records.slice(..whole);
            self.broker.append_raw(topic, partition, &whole)?;
        }
    }
}

pub(super) fn only_partition(response: &FetchResponse) -> Result<&PartitionData> {
    let mut partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    partitions
        .next()
        .with_context(|| format!("no partition in {response:?}"))
}
