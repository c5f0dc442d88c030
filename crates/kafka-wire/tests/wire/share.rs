//! Checks the share codec against the guard, and against `kafka-protocol` in v1.

use kafka_protocol::messages::{ApiKey, ShareAcknowledgeResponse, ShareFetchResponse};
use kafka_wire::share::{ShareResponse, VERSIONS};
use kafka_wire::{Malformed, guard};
use proptest::prelude::*;

use crate::allocations::allocated;
use crate::guarded::{allocation_bound, mutated};
use crate::random::Random;
use crate::responses::{Case, encoded};

pub(crate) const FETCH: Case = Case {
    schema: &guard::SHARE_FETCH,
    versions: VERSIONS,
    encode: |random, _| encoded(&fetch(random), 1),
    decode: |body, version| Some(unread(ApiKey::ShareFetch, version, body)),
};

pub(crate) const ACKNOWLEDGE: Case = Case {
    schema: &guard::SHARE_ACKNOWLEDGE,
    versions: VERSIONS,
    encode: acknowledge,
    decode: |body, version| Some(unread(ApiKey::ShareAcknowledge, version, body)),
};

fn decode(api: ApiKey, version: i16, body: &[u8]) -> Result<ShareResponse, Malformed> {
    ShareResponse::decode(api, version, &[&[0], body].concat().into())
}

/// The trailing bytes that the decoder does not need.
fn unread(api: ApiKey, version: i16, body: &[u8]) -> usize {
    decode(api, version, body).expect("the guard accepted it");
    (0..body.len())
        .rev()
        .take_while(|end| decode(api, version, &body[..*end]).is_ok())
        .count()
}

fn fetch(random: &mut Random) -> ShareFetchResponse {
    use kafka_protocol::messages::share_fetch_response::*;
    let acquired = |random: &mut Random| {
        AcquiredRecords::default()
            .with_first_offset(random.i64())
            .with_last_offset(random.i64())
            .with_delivery_count(random.i16())
    };
    let partition = |random: &mut Random| {
        PartitionData::default()
            .with_partition_index(random.i32())
            .with_error_code(random.i16())
            .with_acknowledge_error_code(random.i16())
            .with_acknowledge_error_message(random.maybe(Random::text))
            .with_records(Some(random.bytes()))
            .with_acquired_records(random.list(acquired))
            .with_unknown_tagged_fields(random.tags())
    };
    let topic = |random: &mut Random| {
        ShareFetchableTopicResponse::default()
            .with_topic_id(random.uuid())
            .with_partitions(random.list(partition))
    };
    let node = |random: &mut Random| {
        NodeEndpoint::default()
            .with_host(random.text())
            .with_rack(random.maybe(Random::text))
    };
    ShareFetchResponse::default()
        .with_error_code(random.i16())
        .with_error_message(random.maybe(Random::text))
        .with_acquisition_lock_timeout_ms(random.i32())
        .with_responses(random.list(topic))
        .with_node_endpoints(random.list(node))
        .with_unknown_tagged_fields(random.tags())
}

fn acknowledge(random: &mut Random, version: i16) -> Vec<u8> {
    use kafka_protocol::messages::share_acknowledge_response::{
        PartitionData, ShareAcknowledgeTopicResponse,
    };
    /// The lock timeout follows the throttle time, the error code and a null message.
    const LOCK_TIMEOUT_AT: usize = 7;
    let partition = |random: &mut Random| {
        PartitionData::default()
            .with_error_code(random.i16())
            .with_error_message(random.maybe(Random::text))
            .with_unknown_tagged_fields(random.tags())
    };
    let topic = |random: &mut Random| {
        ShareAcknowledgeTopicResponse::default().with_partitions(random.list(partition))
    };
    let mut body = encoded(
        &ShareAcknowledgeResponse::default().with_responses(random.list(topic)),
        1,
    );
    if version >= 2 {
        body.splice(LOCK_TIMEOUT_AT..LOCK_TIMEOUT_AT, random.i32().to_be_bytes());
    }
    body
}

proptest! {
    #[test]
    fn a_fetch_response_keeps_its_content_and_its_ranges_are_normalised(seed: u64) {
        let sent = fetch(&mut Random::new(seed));
        let read = decode(ApiKey::ShareFetch, 2, &encoded(&sent, 1)).unwrap();
        prop_assert_eq!(read.error.0, sent.error_code);
        let sent: Vec<_> = sent.responses.iter().flat_map(|topic| &topic.partitions).collect();
        prop_assert_eq!(read.partitions.len(), sent.len());
        for (read, sent) in read.partitions.iter().zip(sent) {
            prop_assert_eq!(
                (read.key.index, read.fetch_error.0, read.acknowledge_error.0, Some(&read.records)),
                (sent.partition_index, sent.error_code, sent.acknowledge_error_code, sent.records.as_ref())
            );
            prop_assert_eq!(read.acknowledge_message.as_deref(), sent.acknowledge_error_message.as_deref());
            prop_assert!(read.acquired.is_sorted_by(|a, b| a.offsets.end <= b.offsets.start));
            for offset in 0..100 {
                prop_assert_eq!(
                    read.acquired.iter().any(|range| range.offsets.contains(&offset)),
                    sent.acquired_records.iter().any(|range| (range.first_offset..=range.last_offset).contains(&offset))
                );
            }
        }
    }

    #[test]
    fn the_decoder_is_safe_without_the_guard(seed: u64, version in 1..=2_i16) {
        let mut random = Random::new(seed);
        for (api, case) in [(ApiKey::ShareFetch, FETCH), (ApiKey::ShareAcknowledge, ACKNOWLEDGE)] {
            let whole = (case.encode)(&mut random, version);
            for _ in 0..16 {
                let body = mutated(&whole, &mut random);
                let (_, bytes) = allocated(|| decode(api, version, &body));
                prop_assert!(bytes <= allocation_bound(body.len()), "{bytes} bytes for {body:x?}");
            }
        }
    }
}
