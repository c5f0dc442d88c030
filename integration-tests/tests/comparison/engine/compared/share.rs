//! How the responses of the share APIs become fields. The cases use one topic per request.

use kafka_protocol::messages::{
    ApiKey, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest,
    ShareFetchResponse, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};

use super::{Compared, Fields, Names, records};

impl Compared for ShareGroupHeartbeatRequest {
    const API: ApiKey = ApiKey::ShareGroupHeartbeat;

    fn fields(response: &Self::Response, _names: &Names) -> Fields {
        without_messages(Fields::of(response))
    }
}

impl Compared for ShareGroupDescribeRequest {
    const API: ApiKey = ApiKey::ShareGroupDescribe;

    fn fields(response: &Self::Response, _names: &Names) -> Fields {
        let mut sorted = response.clone();
        for group in &mut sorted.groups {
            group.members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
        }
        without_messages(Fields::of(&sorted))
    }
}

impl Compared for ShareAcknowledgeRequest {
    const API: ApiKey = ApiKey::ShareAcknowledge;

    fn fields(response: &ShareAcknowledgeResponse, _names: &Names) -> Fields {
        let mut sorted = response.clone();
        for topic in &mut sorted.responses {
            topic.partitions.sort_by_key(|entry| entry.partition_index);
        }
        without_messages(Fields::of(&sorted))
    }
}

impl Compared for ShareFetchRequest {
    const API: ApiKey = ApiKey::ShareFetch;

    /// Partitions by index. Adjacent ranges with the same delivery count are merged; Kafka splits
    /// them as it stores them.
    fn fields(response: &ShareFetchResponse, _names: &Names) -> Fields {
        let mut rest = response.clone();
        let mut fields = Fields::default();
        for mut partition in rest
            .responses
            .iter_mut()
            .flat_map(|topic| topic.partitions.drain(..))
        {
            let path = format!("partitions[{}]", partition.partition_index);
            let mut ranges = std::mem::take(&mut partition.acquired_records);
            ranges.dedup_by(|next, range| {
                let continues = next.first_offset == range.last_offset + 1
                    && next.delivery_count == range.delivery_count;
                if continues {
                    range.last_offset = next.last_offset;
                }
                continues
            });
            let ranges: Vec<_> = ranges
                .iter()
                .map(|range| (range.first_offset..=range.last_offset, range.delivery_count))
                .collect();
            fields.push(format!("{path}.acquired"), format!("{ranges:?}"));
            let batches = partition.records.take();
            fields.extend(&path, Fields::of(&partition));
            if let Some(batches) = batches {
                fields.extend(&format!("{path}.records"), records::fields(&batches));
            }
        }
        fields.append(Fields::of(&rest));
        without_messages(fields)
    }
}

/// Kafka adds a message to some errors, depending on where they arise. The test broker adds none.
fn without_messages(fields: Fields) -> Fields {
    fields.map(|path, value| match path.ends_with("error_message") {
        true => String::new(),
        false => value,
    })
}
