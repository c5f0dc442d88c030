//! Share group requests. ShareFetch and ShareAcknowledge are encoded here, because `kafka-protocol`
//! lacks version 2.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::Result;
use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
};
use kafka_protocol::messages::{ApiKey, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest};
use kafka_protocol::protocol::Encodable;
use uuid::Uuid;

use super::{AT_ONCE_MS, group_id, text, topic_name};

pub(crate) const GAP: i8 = 0;
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;
pub(crate) const RENEW: i8 = 4;

pub(crate) fn heartbeat(
    group: &str,
    member: &str,
    epoch: i32,
    topics: Option<&[&str]>,
) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(
            topics.map(|names| names.iter().copied().map(topic_name).collect()),
        )
}

/// A ShareFetch or ShareAcknowledge for one topic; by default from member `a` to node 1, with the
/// session's next epoch.
#[derive(Clone, Debug)]
pub(crate) struct Share {
    pub(crate) api: ApiKey,
    pub(crate) member: &'static str,
    pub(crate) node: i32,
    pub(crate) epoch: Option<i32>,
    wait: i32,
    min_bytes: i32,
    max_bytes: i32,
    max_records: i32,
    batch_size: i32,
    record_limit: bool,
    renews: bool,
    partitions: BTreeMap<i32, Vec<AcknowledgementBatch>>,
    forgotten: Vec<i32>,
}

/// A ShareFetch that is expected to return at once.
pub(crate) fn fetch() -> Share {
    Share {
        api: ApiKey::ShareFetch,
        member: "a",
        node: 1,
        epoch: None,
        wait: AT_ONCE_MS,
        min_bytes: 1,
        max_bytes: 1 << 20,
        max_records: 500,
        batch_size: 500,
        record_limit: false,
        renews: false,
        partitions: BTreeMap::new(),
        forgotten: Vec::new(),
    }
}

/// A ShareFetch that is expected to wait until its deadline.
pub(crate) fn idle() -> Share {
    fetch().wait(100)
}

/// A ShareFetch that opens a session for partition 0.
pub(crate) fn open() -> Share {
    fetch().epoch(0).partition(0)
}

pub(crate) fn acknowledge() -> Share {
    Share {
        api: ApiKey::ShareAcknowledge,
        ..fetch()
    }
}

/// A ShareAcknowledge of one range of partition 0.
pub(crate) fn ack(offsets: RangeInclusive<i64>, kind: i8) -> Share {
    acknowledge().ack(offsets, kind)
}

impl Share {
    pub(crate) fn by(self, member: &'static str) -> Self {
        Self { member, ..self }
    }

    pub(crate) fn at(self, node: i32) -> Self {
        Self { node, ..self }
    }

    pub(crate) fn epoch(mut self, epoch: i32) -> Self {
        self.epoch = Some(epoch);
        self
    }

    pub(crate) fn wait(self, wait: i32) -> Self {
        Self { wait, ..self }
    }

    pub(crate) fn min_bytes(self, min_bytes: i32) -> Self {
        Self { min_bytes, ..self }
    }

    pub(crate) fn max_bytes(self, max_bytes: i32) -> Self {
        Self { max_bytes, ..self }
    }

    pub(crate) fn batch_size(self, batch_size: i32) -> Self {
        Self { batch_size, ..self }
    }

    pub(crate) fn records(mut self, max_records: i32) -> Self {
        self.max_records = max_records;
        self
    }

    /// Sets `MaxRecords` and the record limit mode.
    pub(crate) fn exactly(mut self, max_records: i32) -> Self {
        self.record_limit = true;
        self.records(max_records)
    }

    /// Acquires only at the deadline, for records that Kafka releases in the background.
    pub(crate) fn late(self) -> Self {
        self.wait(1000).min_bytes(i32::MAX)
    }

    pub(crate) fn zero_limits(self) -> Self {
        self.wait(0).min_bytes(0).max_bytes(0).records(0)
    }

    pub(crate) fn renews(mut self) -> Self {
        self.renews = true;
        self
    }

    pub(crate) fn partition(mut self, partition: i32) -> Self {
        self.partitions.entry(partition).or_default();
        self
    }

    pub(crate) fn forget(mut self, partition: i32) -> Self {
        self.forgotten.push(partition);
        self
    }

    pub(crate) fn ack(self, offsets: RangeInclusive<i64>, kind: i8) -> Self {
        self.batch(0, offsets.into_inner(), &[kind])
    }

    pub(crate) fn batch(mut self, partition: i32, (first, last): (i64, i64), types: &[i8]) -> Self {
        let batch = AcknowledgementBatch::default()
            .with_first_offset(first)
            .with_last_offset(last)
            .with_acknowledge_types(types.to_vec());
        self.partitions.entry(partition).or_default().push(batch);
        self
    }

    pub(crate) fn max_wait(&self) -> Duration {
        Duration::from_millis(self.wait.unsigned_abs().into())
    }

    pub(crate) fn encode(
        &self,
        version: i16,
        group: &str,
        topic: Uuid,
        epoch: i32,
    ) -> Result<BytesMut> {
        let is_fetch = self.api == ApiKey::ShareFetch;
        let mut body = BytesMut::new();
        for id in [group, self.member] {
            body.put_i8(i8::try_from(id.len() + 1)?);
            body.put_slice(id.as_bytes());
        }
        body.put_i32(epoch);
        if is_fetch {
            for limit in [
                self.wait,
                self.min_bytes,
                self.max_bytes,
                self.max_records,
                self.batch_size,
            ] {
                body.put_i32(limit);
            }
        }
        if version >= 2 {
            body.extend(is_fetch.then_some(u8::from(self.record_limit)));
            body.put_u8(self.renews.into());
        }
        // Topics have the same layout in both APIs and both versions.
        let partitions = self.partitions.iter().map(|(index, batches)| {
            FetchPartition::default()
                .with_partition_index(*index)
                .with_acknowledgement_batches(batches.clone())
        });
        let named = FetchTopic::default()
            .with_topic_id(topic)
            .with_partitions(partitions.collect());
        put_array(&mut body, (!self.partitions.is_empty()).then_some(named))?;
        if is_fetch {
            let forgotten = ForgottenTopic::default()
                .with_topic_id(topic)
                .with_partitions(self.forgotten.clone());
            put_array(&mut body, (!self.forgotten.is_empty()).then_some(forgotten))?;
        }
        // The request has no tagged fields.
        body.put_u8(0);
        Ok(body)
    }
}

fn put_array(body: &mut BytesMut, element: Option<impl Encodable>) -> Result<()> {
    body.put_u8(1 + u8::from(element.is_some()));
    element.map_or(Ok(()), |element| element.encode(body, 1))
}

pub(crate) fn describe(group: &str) -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest::default().with_group_ids(vec![text(group).into()])
}
