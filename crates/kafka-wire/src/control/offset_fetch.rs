//! OffsetFetch v10, which `kafka-protocol` cannot encode. It is v9 with a topic id in place of each
//! name.

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopics;
use kafka_protocol::messages::{ApiKey, OffsetFetchRequest, OffsetFetchResponse};
use kafka_protocol::protocol::VersionRange;

use super::ControlClient;
use super::offset_commit::{NULL, put_nullable_string, put_string};
use crate::error::WireError;
use crate::header::{NO_TAGS, put_length};

const VERSION: i16 = 10;

impl ControlClient {
    /// Whether the broker supports [`fetch_offsets_by_topic_id`](Self::fetch_offsets_by_topic_id).
    pub fn can_fetch_offsets_by_topic_id(&self) -> bool {
        let versions = VersionRange {
            min: VERSION,
            max: VERSION,
        };
        self.versions()
            .choose(ApiKey::OffsetFetch, versions)
            .is_ok()
    }

    /// Sends OffsetFetch v10, which identifies each topic by its `topic_id`. So does the response.
    ///
    /// # Errors
    ///
    /// The errors of [`call_version`](Self::call_version).
    pub async fn fetch_offsets_by_topic_id(
        &self,
        request: &OffsetFetchRequest,
        limit: Duration,
    ) -> Result<OffsetFetchResponse, WireError> {
        self.call_with::<OffsetFetchRequest, _>(VERSION, VERSION, limit, |out| {
            encode(request, out);
            Ok(())
        })
        .await
    }
}

fn encode(request: &OffsetFetchRequest, out: &mut BytesMut) {
    put_length(out, request.groups.len());
    for group in &request.groups {
        put_string(out, &group.group_id);
        put_nullable_string(out, group.member_id.as_deref());
        out.put_i32(group.member_epoch);
        match &group.topics {
            Some(topics) => put_topics(out, topics),
            None => out.put_u8(NULL),
        }
        out.put_u8(NO_TAGS);
    }
    out.put_u8(request.require_stable.into());
    out.put_u8(NO_TAGS);
}

fn put_topics(out: &mut BytesMut, topics: &[OffsetFetchRequestTopics]) {
    put_length(out, topics.len());
    for topic in topics {
        out.put_slice(topic.topic_id.as_bytes());
        put_length(out, topic.partition_indexes.len());
        for index in &topic.partition_indexes {
            out.put_i32(*index);
        }
        out.put_u8(NO_TAGS);
    }
}
