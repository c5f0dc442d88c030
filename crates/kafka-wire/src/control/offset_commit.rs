//! OffsetCommit v10, which `kafka-protocol` cannot encode. It is v9 with a topic id in place of
//! each name.

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::{ApiKey, OffsetCommitRequest, OffsetCommitResponse};
use kafka_protocol::protocol::{Encodable, VersionRange};

use super::ControlClient;
use crate::error::WireError;
use crate::header::{NO_TAGS, put_length};

pub(super) const VERSION: i16 = 10;
pub(super) const NULL: u8 = 0;

impl ControlClient {
    /// Whether the broker supports [`commit_by_topic_id`](Self::commit_by_topic_id).
    pub fn can_commit_by_topic_id(&self) -> bool {
        let versions = VersionRange {
            min: VERSION,
            max: VERSION,
        };
        self.versions()
            .choose(ApiKey::OffsetCommit, versions)
            .is_ok()
    }

    /// Sends OffsetCommit v10, which identifies each topic by its `topic_id`. So does the response.
    ///
    /// # Errors
    ///
    /// The errors of [`call_version`](Self::call_version).
    pub async fn commit_by_topic_id(
        &self,
        request: &OffsetCommitRequest,
        limit: Duration,
    ) -> Result<OffsetCommitResponse, WireError> {
        self.call_with::<OffsetCommitRequest, _>(VERSION, VERSION, limit, |out| {
            encode(request, out)
        })
        .await
    }
}

fn encode(request: &OffsetCommitRequest, out: &mut BytesMut) -> Result<(), String> {
    put_string(out, &request.group_id);
    out.put_i32(request.generation_id_or_member_epoch);
    put_string(out, &request.member_id);
    put_nullable_string(out, request.group_instance_id.as_deref());
    put_length(out, request.topics.len());
    for topic in &request.topics {
        out.put_slice(topic.topic_id.as_bytes());
        put_length(out, topic.partitions.len());
        for partition in &topic.partitions {
            partition
                .encode(out, VERSION - 1)
                .map_err(|error| error.to_string())?;
        }
        out.put_u8(NO_TAGS);
    }
    out.put_u8(NO_TAGS);
    Ok(())
}

pub(super) fn put_nullable_string(out: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => put_string(out, text),
        None => out.put_u8(NULL),
    }
}

pub(super) fn put_string(out: &mut BytesMut, text: &str) {
    put_length(out, text.len());
    out.put_slice(text.as_bytes());
}
