use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};
use record_batch::Compression;
use test_broker::{BatchBuilder, Clock, ProducerRecord, TestBroker};
use uuid::Uuid;

use crate::client::{Fetch, batches, client, produce, text};

fn broker() -> TestBroker {
    let broker = TestBroker::builder().nodes(2).topic("t", 2);
    broker.start_in_memory().expect("started")
}

fn batch(values: &[&str]) -> BatchBuilder {
    values
        .iter()
        .fold(BatchBuilder::new(), |batch, value| batch.record(*value))
}

fn only(response: &ProduceResponse) -> &PartitionProduceResponse {
    &response.responses[0].partition_responses[0]
}

#[tokio::test]
async fn every_version_appends() {
    let broker = broker();
    let mut client = client(&broker, 1);
    let batch = batch(&["a", "b"]).build();
    for version in 3..=13 {
        let request = produce(&broker, "t", 0, &batch, version);
        let response = client.call(&request, version).await;
        let appended = only(&response);
        let base_offset = 2 * i64::from(version - 3);
        assert_eq!(
            (appended.error_code, appended.base_offset),
            (0, base_offset)
        );
        assert_eq!(appended.log_append_time_ms, -1);
    }
    assert_eq!(
        broker.offsets("t", 0).expect("a partition").high_watermark,
        22
    );
}

#[tokio::test]
async fn batches_of_every_codec_are_stored_unchanged() {
    let broker = broker();
    let mut client = client(&broker, 1);
    for (codec, version, error) in [
        (Compression::None, 9, 0),
        (Compression::Gzip, 9, 0),
        (Compression::Snappy, 9, 0),
        (Compression::Lz4, 9, 0),
        (Compression::Zstd, 7, 0),
        (
            Compression::Zstd,
            6,
            ResponseError::UnsupportedCompressionType.code(),
        ),
    ] {
        let sent = batch(&["a", "b"]).compression(codec).build();
        let offset = broker.offsets("t", 0).expect("a partition").log_end_offset;
        let response = client
            .call(&produce(&broker, "t", 0, &sent, version), version)
            .await;
        assert_eq!(only(&response).error_code, error, "{codec}");
        if error == 0 {
            let read = client.fetch_one(&Fetch::at(&broker, "t", 0, offset)).await;
            // The broker rewrites only the first 16 bytes, which hold the base offset and leader
            // epoch.
            assert_eq!(read.records.expect("records")[16..], sent[16..]);
        }
    }
}

#[tokio::test]
async fn produce_errors_are_reported_per_partition() {
    let broker = broker();
    let mut client = client(&broker, 1);
    let good = batch(&["a"]).build();
    let mut corrupt = good.to_vec();
    corrupt[65] ^= 1;
    let mut magic = good.to_vec();
    magic[16] = 3;
    let cases: [(&str, i32, Bytes, ResponseError); 6] = [
        ("t", 0, corrupt.into(), ResponseError::CorruptMessage),
        ("t", 0, magic.into(), ResponseError::CorruptMessage),
        ("t", 0, Bytes::new(), ResponseError::InvalidRecord),
        ("t", 1, good.clone(), ResponseError::NotLeaderOrFollower),
        ("t", 2, good.clone(), ResponseError::UnknownTopicOrPartition),
        ("u", 0, good.clone(), ResponseError::UnknownTopicOrPartition),
    ];
    for (topic, partition, records, expected) in cases {
        let response = client
            .call(&produce(&broker, topic, partition, &records, 9), 9)
            .await;
        let failed = only(&response);
        assert_eq!(failed.error_code, expected.code(), "{expected}");
        assert_eq!(failed.base_offset, -1);
    }
    let mut by_id = produce(&broker, "t", 0, &good, 13);
    by_id.topic_data[0].topic_id = Uuid::from_u128(3);
    let response = client.call(&by_id, 13).await;
    assert_eq!(
        only(&response).error_code,
        ResponseError::UnknownTopicId.code()
    );
    let acks = produce(&broker, "t", 0, &good, 9).with_acks(2);
    let response = client.call(&acks, 9).await;
    assert_eq!(
        only(&response).error_code,
        ResponseError::InvalidRequiredAcks.code()
    );
    let transactional = batch(&["x"]).producer(1, 0, 0).transactional().build();
    let mut request = produce(&broker, "t", 0, &transactional, 9);
    let response = client.call(&request, 9).await;
    let error = ResponseError::TransactionalIdAuthorizationFailed;
    assert_eq!(only(&response).error_code, error.code());
    request.transactional_id = Some(text("tx").into());
    let response = client.call(&request, 9).await;
    assert_eq!(
        only(&response).error_code,
        ResponseError::InvalidProducerIdMapping.code()
    );
    assert_eq!(
        broker.offsets("t", 0).expect("a partition").log_end_offset,
        0
    );
}

#[tokio::test]
async fn the_current_leader_is_reported_from_version_10() {
    let broker = broker();
    let mut client = client(&broker, 1);
    let good = batch(&["a"]).build();
    for (version, leader, nodes) in [(9, -1, 0), (10, 2, 1), (13, 2, 1)] {
        let response = client
            .call(&produce(&broker, "t", 1, &good, version), version)
            .await;
        assert_eq!(
            only(&response).current_leader.leader_id.0,
            leader,
            "KIP-951"
        );
        assert_eq!(response.node_endpoints.len(), nodes);
    }
}

#[tokio::test]
async fn acks_0_gets_no_response_and_an_error_closes_the_connection() {
    let broker = broker();
    let mut client = client(&broker, 1);
    let good = batch(&["a"]).build();
    for _ in 0..3 {
        client
            .send(&produce(&broker, "t", 0, &good, 9).with_acks(0), 9)
            .await;
    }
    // The next response belongs to the first request with `acks=1`.
    let response = client
        .call(&produce(&broker, "t", 0, &good, 9).with_acks(1), 9)
        .await;
    assert_eq!(only(&response).base_offset, 3);
    client
        .send(&produce(&broker, "t", 7, &good, 9).with_acks(0), 9)
        .await;
    assert!(client.receive::<ProduceRequest>(9).await.is_err());
}

#[tokio::test]
async fn retries_of_an_idempotent_producer_are_deduplicated() {
    let broker = broker();
    let mut client = client(&broker, 1);
    let mut ids = Vec::new();
    for version in 0..=5 {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let allocated = client.call(&request, version).await;
        assert_eq!((allocated.error_code, allocated.producer_epoch), (0, 0));
        ids.push(allocated.producer_id.0);
    }
    assert_eq!(ids, [0, 1, 2, 3, 4, 5]);
    let send = |sequence| batch(&["a", "b"]).producer(ids[0], 0, sequence).build();
    for (sequence, error, base_offset) in [(0, 0, 0), (2, 0, 2), (2, 0, 2), (0, 0, 0), (5, 45, -1)]
    {
        let response = client
            .call(&produce(&broker, "t", 0, &send(sequence), 9), 9)
            .await;
        let appended = only(&response);
        assert_eq!(
            (appended.error_code, appended.base_offset),
            (error, base_offset)
        );
    }
    assert_eq!(
        broker.offsets("t", 0).expect("a partition").log_end_offset,
        4
    );
    // A producer that resumes must send both its id and its epoch (KIP-360).
    for (id, epoch) in [(ids[0], -1), (-1, 0)] {
        let half = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_producer_id(id.into())
            .with_producer_epoch(epoch);
        let rejected = client.call(&half, 4).await;
        assert_eq!(rejected.error_code, ResponseError::InvalidRequest.code());
    }
}

#[tokio::test]
async fn log_append_time_comes_from_the_brokers_clock() {
    let broker = TestBroker::builder().clock(Clock::new(|| 123_456));
    let broker = broker.start_in_memory().expect("started");
    let configs = [
        ("message.timestamp.type", "LogAppendTime"),
        ("max.message.bytes", "100"),
    ];
    broker.create_topic_with("t", 1, configs).expect("created");
    let mut client = client(&broker, 1);
    let sent = batch(&["a"]).timestamp(5).build();
    let response = client.call(&produce(&broker, "t", 0, &sent, 9), 9).await;
    assert_eq!(only(&response).log_append_time_ms, 123_456);
    let read = client.fetch_one(&Fetch::at(&broker, "t", 0, 0)).await;
    let records = read.records.expect("records");
    let header = record_batch::BatchHeader::parse(&records).expect("a batch");
    assert_eq!(header.max_timestamp(), 123_456);
    assert!(
        record_batch::produced::validate(&records).is_ok(),
        "the CRC is recomputed"
    );
    let large = batch(&["x"; 50]).build();
    let response = client.call(&produce(&broker, "t", 0, &large, 9), 9).await;
    assert_eq!(
        only(&response).error_code,
        ResponseError::MessageTooLarge.code()
    );
}

#[tokio::test]
async fn records_without_a_timestamp_get_the_brokers_time() {
    let broker = TestBroker::builder()
        .topic("t", 1)
        .clock(Clock::new(|| 777));
    let broker = broker.start_in_memory().expect("started");
    let codec = Compression::Lz4;
    assert_eq!(
        broker
            .produce_compressed("t", 0, codec, ["a", "b"])
            .expect("produced"),
        0
    );
    assert_eq!(broker.produce("t", 0, [("k", "v")]).expect("produced"), 2);
    let read = client(&broker, 1)
        .fetch_one(&Fetch::at(&broker, "t", 0, 0))
        .await;
    assert_eq!(batches(&read), [(0, 1), (2, 2)]);
    let header = record_batch::BatchHeader::parse(&read.records.expect("records"));
    let header = header.expect("a batch");
    assert_eq!(
        (header.max_timestamp(), header.compression()),
        (777, Some(codec))
    );
}

/// A broker whose clock stands at 10,000, with these configs for its topic `t`.
fn configured(configs: &[(&str, &str)]) -> TestBroker {
    let broker = TestBroker::builder().clock(Clock::new(|| 10_000));
    let broker = broker.start_in_memory().expect("started");
    broker
        .create_topic_with("t", 1, configs.iter().copied())
        .expect("created");
    broker
}

/// Produces a batch. Returns the error, and the records that the response names.
async fn verdict(
    broker: &TestBroker,
    batch: &BatchBuilder,
    version: i16,
) -> (Option<ResponseError>, Vec<i32>) {
    let request = produce(broker, "t", 0, &batch.build(), version);
    let response = client(broker, 1).call(&request, version).await;
    let named = only(&response).record_errors.iter();
    assert!(
        named
            .clone()
            .all(|record| record.batch_index_error_message.is_some())
    );
    (
        ResponseError::try_from_code(only(&response).error_code),
        named.map(|record| record.batch_index).collect(),
    )
}

fn keyed_at(timestamp: i64) -> ProducerRecord {
    ProducerRecord::new("v").key("k").timestamp(timestamp)
}

#[tokio::test]
async fn a_compacted_topic_names_each_record_without_a_key_from_version_8() {
    let broker = configured(&[("cleanup.policy", "delete, compact")]);
    let mixed = batch(&["a"])
        .record(("", "an empty key is a key"))
        .record("c");
    for codec in [Compression::None, Compression::Lz4] {
        for (version, named) in [(7, vec![]), (8, vec![0, 2]), (13, vec![0, 2])] {
            assert_eq!(
                verdict(&broker, &mixed.clone().compression(codec), version).await,
                (Some(ResponseError::InvalidRecord), named)
            );
        }
    }
    assert_eq!(
        verdict(&broker, &mixed.record(keyed_at(i64::MAX)), 9).await,
        (Some(ResponseError::InvalidTimestamp), vec![0, 2, 3])
    );
    assert_eq!(
        broker
            .produce("t", 0, ["written directly"])
            .expect("produced"),
        0
    );
}

#[tokio::test]
async fn a_topics_timestamp_limits_count_from_the_brokers_clock() {
    let limits = [
        ("message.timestamp.before.max.ms", "100"),
        ("message.timestamp.after.max.ms", "10"),
    ];
    let times = [9_899, 9_900, 10_010, 10_011, -1].map(keyed_at);
    let sent = times
        .into_iter()
        .fold(BatchBuilder::new(), BatchBuilder::record);
    assert_eq!(
        verdict(&configured(&limits), &sent, 9).await,
        (Some(ResponseError::InvalidTimestamp), vec![0, 3])
    );
    let stamping = configured(&[
        limits[0],
        limits[1],
        ("message.timestamp.type", "LogAppendTime"),
    ]);
    assert_eq!(verdict(&stamping, &sent, 9).await, (None, vec![]));
    assert_eq!(
        verdict(&stamping, &batch(&["a"]).log_append_time(10_000), 9).await,
        (Some(ResponseError::InvalidTimestamp), vec![0])
    );
}

#[tokio::test(start_paused = true)]
async fn the_default_timestamp_limit_is_an_hour_after_the_latest_clock() {
    let broker = configured(&[]);
    let now = UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as i64;
    let times = [0, 50, 70].map(|minutes| keyed_at(now + minutes * 60_000));
    let sent = times
        .into_iter()
        .fold(BatchBuilder::new(), BatchBuilder::record);
    assert_eq!(
        verdict(&broker, &sent, 9).await,
        (Some(ResponseError::InvalidTimestamp), vec![2])
    );
    tokio::time::sleep(Duration::from_secs(20 * 60)).await;
    assert_eq!(verdict(&broker, &sent, 9).await, (None, vec![]));
}

#[tokio::test]
async fn a_batch_must_fit_the_topics_limits_in_the_topics_codec() {
    let broker = configured(&[
        ("compression.type", "uncompressed"),
        ("segment.bytes", "1000"),
        ("max.message.bytes", "2000"),
    ]);
    for (size, error) in [
        (3_000, Some(ResponseError::MessageTooLarge)),
        (1_500, Some(ResponseError::RecordListTooLarge)),
        (500, None),
        // The broker recognizes the retry of a batch that it has recompressed.
        (500, None),
    ] {
        let sent = batch(&[&"x".repeat(size)])
            .producer(7, 0, 0)
            .compression(Compression::Gzip);
        assert_eq!(verdict(&broker, &sent, 9).await, (error, vec![]), "{size}");
    }
    let read = client(&broker, 1)
        .fetch_one(&Fetch::at(&broker, "t", 0, 0))
        .await;
    let stored = batch(&[&"x".repeat(500)]).producer(7, 0, 0).leader_epoch(0);
    assert_eq!(read.records, Some(stored.build()));
}

#[tokio::test]
async fn an_expired_producer_may_continue_at_any_sequence_number() {
    let broker = configured(&[]);
    let open = batch(&["a"]).producer(8, 0, 0).transactional();
    broker.append_raw("t", 0, &open.build()).expect("appended");
    let at = |sequence| batch(&["a"]).producer(7, 0, sequence);
    assert_eq!(verdict(&broker, &at(0), 9).await.0, None);
    assert_eq!(
        verdict(&broker, &at(5), 9).await.0,
        Some(ResponseError::OutOfOrderSequenceNumber)
    );
    assert_eq!(broker.expire_producer_ids("t", 0).expect("a partition"), 1);
    assert_eq!(verdict(&broker, &at(5), 9).await.0, None);
    let offsets = broker.offsets("t", 0).expect("a partition");
    assert_eq!((offsets.last_stable_offset, offsets.log_end_offset), (0, 3));
}

#[tokio::test]
async fn a_duplicate_with_other_records_is_acknowledged_and_counted() {
    let broker = broker();
    let mut client = client(&broker, 1);
    let with_header = ProducerRecord::new("b").header("h", "1");
    for (batch, reused) in [
        (batch(&["a", "b"]), 0),
        (batch(&["a", "b"]).compression(Compression::Gzip), 0),
        (batch(&["a", "c"]), 1),
        (batch(&["a"]).record(("key", "b")), 2),
        (batch(&["a"]).record(with_header), 3),
    ] {
        let request = produce(&broker, "t", 0, &batch.producer(7, 0, 0).build(), 9);
        let response = client.call(&request, 9).await;
        let appended = only(&response);
        assert_eq!((appended.error_code, appended.base_offset), (0, 0));
        assert_eq!(broker.counters().reused_sequences, reused);
    }
    assert!(std::panic::catch_unwind(test_broker::assert_no_reused_sequences).is_err());
}
