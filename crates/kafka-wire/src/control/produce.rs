//! Produce requests, v3 to v12. `kafka-protocol` would copy their batches into the request's
//! buffer.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_types::TopicPartition;

use super::{ControlClient, Outgoing, task};
use crate::WireError;
use crate::header::{NO_TAGS, TooLong, put_length};

const FLEXIBLE_SINCE: i16 = 9;

/// The replicas that must have a batch before the broker responds; `acks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i16)]
pub enum Acks {
    /// All in-sync replicas, of which there must be `min.insync.replicas`.
    All = -1,
    /// Only the leader. Idempotence and transactions need `All`.
    Leader = 1,
}

/// A partition, and the bytes of its batch in any number of parts.
type Batch = (TopicPartition, Vec<Bytes>);

impl ControlClient {
    /// Sends a Produce request, like [`pipeline`](Self::pipeline). The broker waits for its
    /// replicas for up to `timeout`. A throttle in the response does not count against the `limit`
    /// of later requests.
    #[doc(hidden)]
    pub fn produce(
        &self,
        version: i16,
        transactional_id: Option<&str>,
        acks: Acks,
        batches: Vec<Batch>,
        timeout: Duration,
        limit: Duration,
    ) -> impl Future<Output = Result<ProduceResponse, WireError>> + use<> {
        let (rest, encoded) = match encode(version, transactional_id, acks, batches, timeout) {
            Ok(parts) => (parts, Ok(())),
            Err(error) => (Vec::new(), Err(error.to_string())),
        };
        let call = Outgoing {
            rest,
            throttle: |response: &ProduceResponse| {
                Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0))
            },
            ..Outgoing::new(version, limit, task::TimeoutStart::SinceProgress)
        };
        self.response(self.queue::<ProduceRequest, _>(call, |_| encoded))
    }
}

struct Fields {
    bytes: BytesMut,
    is_flexible: bool,
}

impl Fields {
    /// The length of an array or of a batch. The frame's own length is checked later, and is
    /// greater.
    fn length(&mut self, length: usize) {
        match self.is_flexible {
            true => put_length(&mut self.bytes, length),
            false => self.bytes.put_i32(length as i32),
        }
    }

    fn string(&mut self, name: &'static str, text: Option<&str>) -> Result<(), TooLong> {
        let length = text.map_or(Ok(-1), |text| i16::try_from(text.len()));
        match (length.map_err(|_| TooLong(name))?, self.is_flexible) {
            (-1, true) => self.bytes.put_u8(0),
            (length, true) => put_length(&mut self.bytes, length as usize),
            (length, false) => self.bytes.put_i16(length),
        }
        self.bytes.put_slice(text.unwrap_or_default().as_bytes());
        Ok(())
    }

    fn end_struct(&mut self) {
        if self.is_flexible {
            self.bytes.put_u8(NO_TAGS);
        }
    }
}

fn encode(
    version: i16,
    transactional_id: Option<&str>,
    acks: Acks,
    mut batches: Vec<Batch>,
    timeout: Duration,
) -> Result<Vec<Bytes>, TooLong> {
    let mut parts = Vec::with_capacity(batches.iter().map(|(_, batch)| batch.len() + 2).sum());
    let mut out = Fields {
        bytes: BytesMut::with_capacity(128 + 16 * batches.len()),
        is_flexible: version >= FLEXIBLE_SINCE,
    };
    out.string("transactional.id", transactional_id)?;
    out.bytes.put_i16(acks as i16);
    let timeout_ms = timeout.as_millis().try_into().unwrap_or(i32::MAX);
    out.bytes.put_i32(timeout_ms);
    batches.sort_by(|one, other| one.0.topic().cmp(other.0.topic()));
    let is_same_topic = |one: &Batch, other: &Batch| one.0.topic() == other.0.topic();
    out.length(batches.chunk_by(is_same_topic).count());
    for topic in batches.chunk_by_mut(is_same_topic) {
        out.string("a topic's name", Some(topic[0].0.topic()))?;
        out.length(topic.len());
        for (partition, batch) in topic {
            out.bytes.put_i32(partition.partition());
            out.length(batch.iter().map(Bytes::len).sum());
            parts.push(out.bytes.split().freeze());
            parts.append(batch);
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    parts.push(out.bytes.freeze());
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::Decodable;

    use super::*;

    #[test]
    fn every_version_decodes_to_the_same_request() {
        let long = "x".repeat(200);
        let batches = [
            ("b", 7, ["ab", "c"]),
            ("a", 0, [&long, ""]),
            ("b", 1, ["d", "e"]),
        ];
        let batches = batches.map(|(topic, partition, parts)| {
            let parts = parts.map(|part| Bytes::from(part.to_owned()));
            (TopicPartition::new(topic, partition), parts.to_vec())
        });
        for (version, id) in (3..=12).flat_map(|version| [(version, None), (version, Some("id"))]) {
            let timeout = Duration::from_secs(9);
            let parts = encode(version, id, Acks::All, batches.to_vec(), timeout).unwrap();
            let mut body = Bytes::from(parts.concat());
            let request = ProduceRequest::decode(&mut body, version).unwrap();
            assert_eq!(
                (request.acks, request.timeout_ms, body.len()),
                (-1, 9_000, 0)
            );
            assert_eq!(request.transactional_id.as_ref().map(|id| id.as_str()), id);
            let decoded = request.topic_data.iter().flat_map(|topic| {
                let partitions = topic.partition_data.iter();
                partitions.map(|data| {
                    (
                        topic.name.as_str(),
                        data.index,
                        data.records.clone().unwrap(),
                    )
                })
            });
            let expected = [("a", 0, &*long), ("b", 7, "abc"), ("b", 1, "de")];
            let expected =
                expected.map(|(topic, index, bytes)| (topic, index, bytes.to_owned().into()));
            assert_eq!(Vec::from_iter(decoded), expected);
        }
    }
}
