//! The offset of a quiet partition outlasts the retention in every way of committing, and its
//! renewal undoes no other commit.

use std::time::Duration;

use bytes::Bytes;
use consumer_app::{Consumer, ConsumerBuilder, GroupMetadata, OffsetAndMetadata};
use futures_util::StreamExt;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, EndTxnRequest, GroupId, InitProducerIdRequest, RequestHeader,
    ResponseHeader, TopicName, TransactionalId, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

use super::support::{Protocol, automatic, commits_of, committed, manual, request_count};
use crate::support::{poll, produce, run, tp};

const SECOND: Duration = Duration::from_secs(1);
const RETENTION: Duration = Duration::from_secs(60);

fn with_ten_records() -> TestBroker {
    let builder = TestBroker::builder().offsets_retention(RETENTION);
    let broker = builder.topic("t", 1).start_in_memory().unwrap();
    produce(&broker, 0, 10);
    broker
}

async fn subscribed(builder: ConsumerBuilder, stores_manually: bool) -> Consumer {
    let builder = builder.enable_auto_offset_store(!stores_manually);
    let consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// The first run outlasts the retention. The later ones get no record, and the last is shorter than
/// the commit interval.
async fn assert_renewed(broker: &TestBroker, consume_for: impl AsyncFn(Duration)) {
    for seconds in [100, 20, 3] {
        consume_for(SECOND * seconds).await;
        sleep(SECOND * 57).await;
        assert_eq!(committed(broker, 0), Some(10), "after a run of {seconds} s");
    }
}

#[test]
fn a_poll_loop_renews_the_offset_of_a_quiet_partition() {
    for (commits_manually, stores_manually) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        run(async {
            let broker = with_ten_records();
            assert_renewed(&broker, async |time| {
                let member = if commits_manually { manual } else { automatic };
                let builder = member(&broker, Protocol::Consumer);
                let mut consumer = subscribed(builder, stores_manually).await;
                let end = Instant::now() + time;
                while Instant::now() < end {
                    let records = consumer.poll(SECOND).await.unwrap();
                    for record in records.iter().filter(|_| stores_manually) {
                        consumer.store_offset(&record).unwrap();
                    }
                    if commits_manually {
                        consumer.commit().await.unwrap();
                    }
                }
                consumer.close(SECOND * 5).await.unwrap();
            })
            .await;
        });
    }
}

#[test]
fn partition_streams_renew_the_offset_of_a_quiet_partition() {
    for stores_manually in [false, true] {
        run(async {
            let broker = with_ten_records();
            assert_renewed(&broker, async |time| {
                let builder = automatic(&broker, Protocol::Consumer);
                let consumer = subscribed(builder, stores_manually).await;
                let handle = consumer.handle();
                let mut partitions = consumer.into_partition_streams(SECOND * 5);
                let driver = tokio::task::spawn_local(async move {
                    while let Some(Ok(mut partition)) = partitions.next().await {
                        tokio::task::spawn_local(async move {
                            while partition.next().await.is_some() {
                                if stores_manually {
                                    partition.store_next_offset(10).unwrap();
                                }
                            }
                        });
                    }
                });
                sleep(time).await;
                handle.close(SECOND * 10).await.unwrap();
                timeout(SECOND, driver).await.unwrap().unwrap();
            })
            .await;
        });
    }
}

#[test]
fn a_renewal_keeps_the_commit_metadata() {
    run(async {
        let broker = with_ten_records();
        for is_first in [true, false] {
            let mut consumer = subscribed(automatic(&broker, Protocol::Consumer), true).await;
            if is_first {
                poll(&mut consumer).await;
                let mut next = OffsetAndMetadata::from(10);
                next.metadata = "checkpoint 7".to_owned();
                consumer.commit_offsets([(tp(0), next)]).await.unwrap();
            }
            consumer.poll(RETENTION * 2).await.unwrap();
            consumer.close(SECOND * 5).await.unwrap();
            let stored = broker.committed("g", "t", 0).unwrap();
            assert_eq!((stored.offset, &*stored.metadata), (10, "checkpoint 7"));
        }
    });
}

#[test]
fn an_offset_of_a_deleted_topic_is_not_renewed_in_its_successor() {
    each_reader(&Reader::ALL, async |broker, reader| {
        let mut consumer = reader.start(broker, automatic).await;
        poll(&mut consumer).await;
        consumer.store_next_offset(&tp(0), 10).unwrap();
        consumer.poll(SECOND * 12).await.unwrap();
        broker.recreate_topic("t").unwrap();
        produce(broker, 0, 20);
        for _ in 0..60 {
            drop(consumer.poll(SECOND).await);
        }
        consumer.close(SECOND * 5).await.unwrap();
        assert_eq!(committed(broker, 0), None);
    });
}

/// A consumer that stores offsets manually, and either subscribes under KIP-848 or assigns the
/// partition itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reader {
    Member,
    Assigned(Protocol),
}

impl Reader {
    const ALL: [Self; 3] = [
        Self::Member,
        Self::Assigned(Protocol::Eager),
        Self::Assigned(Protocol::Consumer),
    ];

    async fn start(self, broker: &TestBroker, commits: Commits) -> Consumer {
        let Self::Assigned(protocol) = self else {
            return subscribed(commits(broker, Protocol::Consumer), true).await;
        };
        let builder = commits(broker, protocol).enable_auto_offset_store(false);
        let consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        consumer
    }
}

type Commits = fn(&TestBroker, Protocol) -> ConsumerBuilder;

/// Runs a test for each reader, with a broker that has ten records.
fn each_reader(readers: &[Reader], test: impl AsyncFn(&TestBroker, Reader)) {
    for reader in readers {
        println!("{reader:?}");
        run(async { test(&with_ten_records(), *reader).await });
    }
}

async fn poll_for(consumer: &mut Consumer, time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        consumer.poll(SECOND).await.unwrap();
    }
}

async fn assert_renewed_without_storing(broker: &TestBroker, reader: Reader) {
    broker.set_committed("g", "t", 0, 10).unwrap();
    assert_renewed(broker, async |time| {
        let mut consumer = reader.start(broker, automatic).await;
        poll_for(&mut consumer, time).await;
        consumer.close(SECOND * 5).await.unwrap();
    })
    .await;
    assert_renewed(broker, async |time| {
        let mut consumer = reader.start(broker, manual).await;
        for _ in 0..time.as_secs() {
            poll_for(&mut consumer, SECOND).await;
            consumer.commit().await.unwrap();
        }
        consumer.close(SECOND * 5).await.unwrap();
    })
    .await;
}

#[test]
fn a_manual_assignment_renews_an_offset_that_it_never_stores() {
    each_reader(&Reader::ALL[1..], assert_renewed_without_storing);
}

actor_kit::long_test!(an_offset_is_renewed_while_delivered_records_are_never_stored);
fn an_offset_is_renewed_while_delivered_records_are_never_stored() {
    each_reader(&Reader::ALL, async |broker, reader| {
        produce(broker, 0, 10);
        assert_renewed_without_storing(broker, reader).await;
    });
}

#[test]
fn an_offset_that_expires_before_the_first_commit_is_restored() {
    each_reader(&Reader::ALL[1..], async |broker, reader| {
        broker.set_committed("g", "t", 0, 4).unwrap();
        let mut consumer = reader.start(broker, manual).await;
        poll_for(&mut consumer, RETENTION * 2).await;
        assert_eq!(committed(broker, 0), None);
        consumer.commit().await.unwrap();
        assert_eq!(committed(broker, 0), Some(4));
    });
}

#[test]
fn an_offset_that_was_stored_once_is_renewed() {
    each_reader(&Reader::ALL, async |broker, reader| {
        let mut consumer = reader.start(broker, automatic).await;
        poll(&mut consumer).await;
        consumer.store_next_offset(&tp(0), 7).unwrap();
        poll_for(&mut consumer, RETENTION * 2).await;
        consumer.close(SECOND * 5).await.unwrap();
        sleep(SECOND * 57).await;
        assert_eq!(committed(broker, 0), Some(7));
    });
}

#[test]
fn a_commit_returns_after_its_renewal_which_keeps_the_metadata_and_the_leader_epoch() {
    each_reader(&Reader::ALL, async |broker, reader| {
        let mut next = OffsetAndMetadata::from(4);
        (next.leader_epoch, next.metadata) = (Some(0), "checkpoint 7".to_owned());
        let other = manual(broker, Protocol::Eager).spawn_local().unwrap();
        other.commit_offsets([(tp(0), next)]).await.unwrap();
        let before = broker.committed("g", "t", 0).unwrap();
        broker.clear_requests();
        let mut consumer = reader.start(broker, manual).await;
        poll(&mut consumer).await;
        consumer.commit().await.unwrap();
        assert_eq!(commits_of(broker, 0), [4]);
        assert_eq!(broker.committed("g", "t", 0), Some(before));
    });
}

#[test]
fn an_offset_that_was_never_looked_up_is_renewed() {
    run(async {
        let broker = &with_ten_records();
        broker.set_committed("g", "t", 0, 4).unwrap();
        let builder = automatic(broker, Protocol::Eager).enable_auto_offset_store(false);
        let mut consumer = builder.spawn_local().unwrap();
        let calls = (consumer.assign([tp(0)]), consumer.seek(&tp(0), 10));
        calls.0.await.unwrap();
        calls.1.await.unwrap();
        poll_for(&mut consumer, RETENTION * 2).await;
        assert_eq!(committed(broker, 0), Some(4));
    });
}

#[test]
fn a_renewal_gives_way_to_another_client_until_that_stops_committing() {
    each_reader(&Reader::ALL, async |broker, reader| {
        broker.set_committed("g", "t", 0, 1).unwrap();
        let mut consumer = reader.start(broker, automatic).await;
        poll(&mut consumer).await;
        for offset in 2..=8 {
            broker.set_committed("g", "t", 0, offset).unwrap();
            poll_for(&mut consumer, SECOND * 20).await;
        }
        assert_eq!(commits_of(broker, 0), [0_i64; 0]);
        poll_for(&mut consumer, RETENTION * 2).await;
        consumer.close(SECOND * 5).await.unwrap();
        sleep(SECOND * 57).await;
        assert_eq!(committed(broker, 0), Some(8));
    });
}

async fn call<R: Request>(broker: &TestBroker, version: i16, request: R) -> R::Response {
    let header = RequestHeader::default().with_request_api_key(R::KEY);
    let header = header.with_request_api_version(version);
    let mut frame = Vec::new();
    (header.encode(&mut frame, R::header_version(version))).unwrap();
    request.encode(&mut frame, version).unwrap();
    let mut stream = broker.connect(broker.node_ids()[0]).unwrap();
    stream.write_u32(frame.len() as u32).await.unwrap();
    stream.write_all(&frame).await.unwrap();
    let mut frame = vec![0; stream.read_u32().await.unwrap() as usize];
    stream.read_exact(&mut frame).await.unwrap();
    let mut frame = Bytes::from(frame);
    ResponseHeader::decode(&mut frame, R::Response::header_version(version)).unwrap();
    R::Response::decode(&mut frame, version).unwrap()
}

/// Sends an offset in a transaction of another client, and returns the request that commits the
/// transaction.
async fn send_offset(broker: &TestBroker, member: &GroupMetadata, offset: i64) -> EndTxnRequest {
    let id = || TransactionalId("own".into());
    let init = InitProducerIdRequest::default().with_transactional_id(Some(id()));
    let producer = call(broker, 1, init.with_transaction_timeout_ms(600_000)).await;
    let add = AddOffsetsToTxnRequest::default()
        .with_transactional_id(id())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_group_id(GroupId("g".into()));
    assert_eq!(call(broker, 1, add).await.error_code, 0);
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = TxnOffsetCommitRequestTopic::default().with_name(TopicName("t".into()));
    let commit = TxnOffsetCommitRequest::default()
        .with_transactional_id(id())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_group_id(GroupId("g".into()))
        .with_generation_id(member.generation_id)
        .with_member_id(member.member_id.to_string().into())
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let response = call(broker, 3, commit).await;
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    EndTxnRequest::default()
        .with_transactional_id(id())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(true)
}

/// The application may send an offset for its records at any time, also between a renewal's two
/// requests.
#[test]
fn an_offset_is_renewed_only_after_the_applications_transaction_has_covered_its_records() {
    each_reader(&Reader::ALL, async |broker, reader| {
        broker.set_committed("g", "t", 0, 4).unwrap();
        let mut consumer = reader.start(broker, automatic).await;
        poll(&mut consumer).await;
        let member = consumer.group_metadata().await.unwrap();
        poll_for(&mut consumer, SECOND * 20).await;
        let end = send_offset(broker, &member, 10).await;
        poll_for(&mut consumer, SECOND * 20).await;
        assert_eq!(commits_of(broker, 0), [0_i64; 0]);
        assert_eq!(call(broker, 1, end).await.error_code, 0);
        poll_for(&mut consumer, RETENTION * 2).await;
        consumer.close(SECOND * 5).await.unwrap();
        sleep(SECOND * 57).await;
        assert_eq!(committed(broker, 0), Some(10));
    });
}

#[test]
fn a_renewal_of_the_consumers_own_commit_does_not_undo_a_later_transaction() {
    each_reader(&Reader::ALL, async |broker, reader| {
        let mut consumer = reader.start(broker, automatic).await;
        poll(&mut consumer).await;
        consumer.commit_offsets([(tp(0), 4)]).await.unwrap();
        let member = consumer.group_metadata().await.unwrap();
        let end = send_offset(broker, &member, 10).await;
        poll_for(&mut consumer, SECOND * 20).await;
        assert_eq!(call(broker, 1, end).await.error_code, 0);
        poll_for(&mut consumer, RETENTION * 2).await;
        assert_eq!(committed(broker, 0), Some(10));
    });
}

#[test]
fn a_renewal_does_not_undo_a_commit_that_began_during_its_lookup() {
    each_reader(&Reader::ALL, async |broker, reader| {
        broker.set_committed("g", "t", 0, 4).unwrap();
        let mut consumer = reader.start(broker, manual).await;
        poll(&mut consumer).await;
        let slow = Fault::delay(SECOND * 2).after_applying();
        broker.inject(slow.on(ApiKey::OffsetFetch));
        let renewal = consumer.commit();
        sleep(SECOND / 10).await;
        consumer.commit_offsets([(tp(0), 10)]).await.unwrap();
        renewal.await.unwrap();
        consumer.close(SECOND * 5).await.unwrap();
        assert_eq!(commits_of(broker, 0), [10]);
    });
}

#[test]
fn a_renewal_that_fails_causes_no_error() {
    let denied = || Fault::error(ResponseError::GroupAuthorizationFailed);
    let faults = [
        denied().on(ApiKey::OffsetFetch),
        denied().on(ApiKey::OffsetCommit),
        Fault::error(ResponseError::UnknownMemberId).on(ApiKey::OffsetCommit),
        Fault::error(ResponseError::NotCoordinator).on(ApiKey::OffsetCommit),
        Fault::silence().on(ApiKey::OffsetCommit),
    ];
    for fault in faults {
        each_reader(&Reader::ALL[1..2], async |broker, reader| {
            broker.set_committed("g", "t", 0, 4).unwrap();
            let mut consumer = reader.start(broker, automatic).await;
            poll(&mut consumer).await;
            broker.inject(fault.clone());
            consumer.commit().await.unwrap();
            poll_for(&mut consumer, RETENTION * 2).await;
            consumer.close(SECOND).await.unwrap();
        });
    }
}

#[test]
fn nothing_is_committed_without_an_offset_or_without_a_commit() {
    for (offset, commits) in [(None, automatic as Commits), (Some(4), manual)] {
        each_reader(&Reader::ALL, async |broker, reader| {
            if let Some(offset) = offset {
                broker.set_committed("g", "t", 0, offset).unwrap();
            }
            let mut consumer = reader.start(broker, commits).await;
            poll_for(&mut consumer, RETENTION).await;
            consumer.close(SECOND * 5).await.unwrap();
            assert_eq!(request_count(broker, ApiKey::OffsetCommit), 0);
            assert_eq!(request_count(broker, ApiKey::OffsetFetch), 1);
        });
    }
}
