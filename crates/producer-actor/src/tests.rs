//! The producer against the in-memory broker, on the paused clock.

mod copies;
// It reads the times in the machine's `Debug` output, whose format depends on the platform.
#[cfg(unix)]
mod explorer;
mod machine;
mod sends;
mod transactions;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use kafka_types::Address;
use kafka_wire::connect::{Connect, ConnectFuture, Stream};
use kafka_wire::control::LinkOptions;
use record_batch::{
    AbortedTransaction, BatchHeader, DecodeOptions, Decoder, FreshBuffers, OwnedRecord,
    TransactionFilter, Verdict, entries,
};
use test_broker::{ApiKey, Builder, Fault, ResponseError, TestBroker};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{Message, Producer, ProducerActor, ProducerConfig};

const SECOND: Duration = Duration::from_secs(1);

/// Runs a test, and fails it if it is still waiting after an hour on the paused clock.
fn run(test: impl Future<Output = ()>) {
    actor_kit::testing::run(async { tokio::time::timeout(3600 * SECOND, test).await }).unwrap();
    test_broker::assert_no_reused_sequences();
}

struct Pipe(TestBroker);

impl Connect for Pipe {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let refused = io::ErrorKind::ConnectionRefused;
            let node = self.0.node_at(host, port).ok_or(refused)?;
            Ok(Box::new(self.0.connect(node).map_err(|_| refused)?) as Stream)
        })
    }
}

/// Two nodes, with the topics `in` of two partitions and `out` of twelve.
fn start(builder: Builder) -> TestBroker {
    builder
        .nodes(2)
        .topic("in", 2)
        .topic("out", 12)
        .start_in_memory()
        .unwrap()
}

fn config() -> ProducerConfig {
    ProducerConfig::new(vec![
        Address::new("node-1", 9092),
        Address::new("node-2", 9092),
    ])
}

fn producer(broker: &TestBroker, configure: impl FnOnce(&mut ProducerConfig)) -> Producer {
    let mut config = config();
    configure(&mut config);
    let options = LinkOptions {
        client_id: "tests".into(),
        setup_timeout: 10 * SECOND,
        connector: Arc::new(Pipe(broker.clone())),
    };
    Producer::start(ProducerActor::new(config, options, 1))
}

fn keyless(topic: &str, value: impl ToString) -> Message {
    Message::keyed(
        topic.into(),
        None,
        Some(value.to_string().into()),
        Vec::new(),
    )
}

/// One record for partition 0 of `out` per number.
fn numbered(numbers: impl IntoIterator<Item = i32>) -> Vec<Message> {
    numbers
        .into_iter()
        .map(|number| keyless("out", number).in_partition(0))
        .collect()
}

fn error_once(api: ApiKey, code: ResponseError) -> Fault {
    Fault::error(code).on(api).times(1)
}

/// Sends one request on a new connection.
async fn request<R: Request>(
    broker: &TestBroker,
    node: i32,
    version: i16,
    request: R,
) -> R::Response {
    let mut frame = BytesMut::new();
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version);
    header
        .encode(&mut frame, R::header_version(version))
        .unwrap();
    request.encode(&mut frame, version).unwrap();
    let mut stream = broker.connect(node).unwrap();
    stream.write_u32(frame.len() as u32).await.unwrap();
    stream.write_all(&frame).await.unwrap();
    let mut response = vec![0; stream.read_u32().await.unwrap() as usize];
    stream.read_exact(&mut response).await.unwrap();
    let mut response = Bytes::from(response);
    ResponseHeader::decode(&mut response, R::Response::header_version(version)).unwrap();
    R::Response::decode(&mut response, version).unwrap()
}

/// The batches that a `read_committed` consumer sees, once pending markers are written.
async fn batches(
    broker: &TestBroker,
    topic: &'static str,
    partition: i32,
) -> Vec<(BatchHeader, Vec<OwnedRecord>)> {
    tokio::time::sleep(SECOND).await;
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_partition_max_bytes(i32::MAX);
    let wanted = FetchTopic::default()
        .with_topic(TopicName(topic.into()))
        .with_partitions(vec![wanted]);
    let fetch = FetchRequest::default()
        .with_isolation_level(1)
        .with_topics(vec![wanted]);
    let leader = broker.leader(topic, partition).unwrap().0.unwrap();
    let data = request(broker, leader, 11, fetch)
        .await
        .responses
        .remove(0)
        .partitions
        .remove(0);
    assert_eq!(
        (data.error_code, data.last_stable_offset),
        (0, data.high_watermark)
    );
    let aborted = data.aborted_transactions.into_iter().flatten();
    let aborted = aborted.map(|aborted| AbortedTransaction {
        producer_id: aborted.producer_id.0,
        first_offset: aborted.first_offset,
    });
    let mut filter = TransactionFilter::read_committed(aborted.collect::<Vec<_>>());
    let (bytes, mut decoder) = (
        data.records.unwrap_or_default(),
        Decoder::new(DecodeOptions::default()),
    );
    let mut batches = Vec::new();
    for entry in entries(&bytes).map(Result::unwrap) {
        let batch = decoder.decode(&bytes, &entry, &mut FreshBuffers).unwrap();
        match filter.judge(entry.header()) {
            Verdict::ReadMarker => filter.marker(entry.header(), batch.control_type().unwrap()),
            Verdict::Deliver => batches.push((
                *entry.header(),
                batch.records().map(|record| record.to_owned()).collect(),
            )),
            Verdict::Skip => {}
        }
    }
    batches
}

async fn numbers_in(broker: &TestBroker, topic: &'static str, partition: i32) -> Vec<i32> {
    let records = batches(broker, topic, partition)
        .await
        .into_iter()
        .flat_map(|(_, records)| records);
    records
        .map(|record| {
            str::from_utf8(record.value().unwrap())
                .unwrap()
                .trim()
                .parse()
                .unwrap()
        })
        .collect()
}

async fn numbers(broker: &TestBroker) -> Vec<i32> {
    numbers_in(broker, "out", 0).await
}

/// The epoch and first sequence number of each visible batch in partition 0 of `out`.
async fn sequences(broker: &TestBroker) -> Vec<(i16, i32)> {
    let batches = batches(broker, "out", 0).await;
    batches
        .iter()
        .map(|(header, _)| (header.producer_epoch(), header.base_sequence()))
        .collect()
}
