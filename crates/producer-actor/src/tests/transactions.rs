//! Transactions, in both protocol versions.

mod recovery;
mod topic_ids;

use std::collections::BTreeMap;

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{GroupId, JoinGroupRequest, SyncGroupRequest};
use kafka_types::{ErrorCode, TopicPartition};
use test_broker::{TransactionDescription, TransactionState};
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::TransactionError::{Aborted, Fatal, Unknown};
use crate::{
    AbortCause, FatalError, InputOffset, Member, ProduceError, Transaction, TransactionConfig,
    TransactionError,
};

const TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The levels of `transaction.version` that select each protocol version.
const V1: i16 = 0;
const V2: i16 = 2;

struct Fixture {
    broker: TestBroker,
    producer: Producer,
    member: Member,
    level: i16,
}

fn transactional(broker: &TestBroker) -> Producer {
    producer(broker, |config| {
        config.transactions = Some(TransactionConfig::new("id".into(), TIMEOUT));
        config.request_timeout = REQUEST_TIMEOUT;
    })
}

fn in_both_versions(test: impl AsyncFn(Fixture)) {
    for level in [V1, V2] {
        run(async { test(Fixture::new(level, TestBroker::builder()).await).await });
    }
}

impl Fixture {
    async fn new(level: i16, builder: Builder) -> Self {
        let broker = start(
            builder
                .transaction_version(level)
                .transaction_partition_verification(false),
        );
        let (group, node) = (
            GroupId("group".into()),
            broker.coordinator("group").unwrap(),
        );
        let join = JoinGroupRequest::default()
            .with_group_id(group.clone())
            .with_session_timeout_ms(1_800_000)
            .with_rebalance_timeout_ms(10_000)
            .with_protocol_type("consumer".into())
            .with_protocols(vec![
                JoinGroupRequestProtocol::default().with_name("range".into()),
            ]);
        let joined = request(&broker, node, 3, join).await;
        let member = Member::new(
            "group".into(),
            joined.generation_id,
            joined.member_id.as_str().into(),
            None,
        );
        let sync = SyncGroupRequest::default()
            .with_group_id(group)
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id);
        assert_eq!(request(&broker, node, 2, sync).await.error_code, 0);
        let producer = transactional(&broker);
        producer.init_transactions().await.unwrap();
        Self {
            broker,
            producer,
            member,
            level,
        }
    }

    /// Writes `messages`, and commits `offset` for both partitions of `in`.
    fn transaction(&self, messages: Vec<Message>, offset: i64) -> Transaction {
        let input = |partition| {
            (
                TopicPartition::new("in", partition),
                InputOffset::new(offset, Some(3), "ranges".into()),
            )
        };
        Transaction::new(messages, self.member.clone(), [0, 1].map(input).into())
    }

    /// Copies input `number` to `out`.
    async fn copy(&self, number: i32) -> Result<(), TransactionError> {
        self.producer
            .transact(self.transaction(numbered([number]), i64::from(number) + 1))
            .await
    }

    /// Asserts the visible outputs, the matching offsets, and that no transaction is open.
    async fn assert_copied(&self, expected: &[i32]) {
        assert_eq!(
            numbers(&self.broker).await,
            expected,
            "level {}",
            self.level
        );
        for partition in [0, 1] {
            let committed = self
                .broker
                .committed("group", "in", partition)
                .map(|committed| committed.offset);
            assert_eq!(committed, expected.last().map(|last| i64::from(*last) + 1));
        }
        assert!(!self.state().state.is_open());
    }

    fn state(&self) -> TransactionDescription {
        self.broker.transactions().remove(0)
    }

    fn versions(&self, api: ApiKey) -> Vec<i16> {
        self.broker
            .requests_of(api)
            .iter()
            .map(|request| request.api_version)
            .collect()
    }

    /// Makes the transactions until `clear_faults` wait for their records.
    fn stall_records(&self) {
        self.broker
            .inject(Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce));
    }
}

#[track_caller]
fn assert_transient(result: Result<(), TransactionError>) {
    assert!(
        matches!(result, Err(Aborted(AbortCause::Transient(_)))),
        "{result:?}"
    );
}

#[test]
fn the_feature_level_selects_the_requests_and_consecutive_commits_are_quick() {
    in_both_versions(async |test| {
        let start = Instant::now();
        for number in 0..10 {
            test.copy(number).await.unwrap();
        }
        assert!(start.elapsed() < SECOND / 10, "{:?}", start.elapsed());
        test.assert_copied(&Vec::from_iter(0..10)).await;
        let committed = test.broker.committed("group", "in", 0).unwrap();
        assert_eq!(
            (committed.leader_epoch, &*committed.metadata),
            (3, "ranges")
        );
        let apis = [
            ApiKey::Produce,
            ApiKey::AddPartitionsToTxn,
            ApiKey::AddOffsetsToTxn,
            ApiKey::TxnOffsetCommit,
            ApiKey::EndTxn,
        ];
        let expected = match test.level {
            V1 => [Some(11), Some(3), Some(4), Some(4), Some(4)],
            _ => [Some(12), None, None, Some(5), Some(5)],
        };
        assert_eq!(apis.map(|api| test.versions(api).pop()), expected);
        assert_eq!(test.versions(ApiKey::InitProducerId).len(), 1);
    });
}

#[test]
fn offsets_are_sent_after_the_records() {
    in_both_versions(async |test| {
        for api in [ApiKey::Produce, ApiKey::TxnOffsetCommit] {
            test.broker.inject(Fault::delay(SECOND).on(api));
        }
        let start = Instant::now();
        test.copy(0).await.unwrap();
        assert_eq!(start.elapsed(), SECOND * 2);
    });
}

#[test]
fn t01_a_delayed_end_txn_does_not_commit_the_next_transaction() {
    in_both_versions(async |test| {
        test.broker.inject(
            Fault::delay(2 * REQUEST_TIMEOUT)
                .on(ApiKey::EndTxn)
                .times(1),
        );
        test.copy(0).await.unwrap();
        // The second record never arrives, and the first is written when the delayed EndTxn does.
        test.broker.inject(
            Fault::error(ResponseError::NotEnoughReplicas)
                .on(ApiKey::Produce)
                .partition("out", 1),
        );
        let messages = vec![
            keyless("out", 1).in_partition(0),
            keyless("out", 1).in_partition(1),
        ];
        assert_transient(test.producer.transact(test.transaction(messages, 2)).await);
        test.assert_copied(&[0]).await;
    });
}

#[test]
fn t02_a_delayed_produce_does_not_join_the_next_transaction() {
    in_both_versions(async |test| {
        test.broker.inject(
            Fault::delay(2 * REQUEST_TIMEOUT)
                .on(ApiKey::Produce)
                .times(1),
        );
        test.broker.inject(error_once(
            ApiKey::TxnOffsetCommit,
            ResponseError::IllegalGeneration,
        ));
        test.copy(0).await.unwrap_err();
        // The next transaction is open when the delayed request arrives, and writes afterwards.
        test.stall_records();
        let (result, ()) = tokio::join!(test.copy(1), async {
            sleep(3 * REQUEST_TIMEOUT).await;
            test.broker.clear_faults();
        });
        result.unwrap();
        test.assert_copied(&[1]).await;
    });
}

#[test]
fn t05_every_request_can_be_lost_or_repeated() {
    let apis = [
        ApiKey::Metadata,
        ApiKey::FindCoordinator,
        ApiKey::AddPartitionsToTxn,
        ApiKey::AddOffsetsToTxn,
        ApiKey::Produce,
        ApiKey::TxnOffsetCommit,
        ApiKey::EndTxn,
    ];
    for api in apis {
        let code = match api {
            ApiKey::Metadata | ApiKey::Produce => ResponseError::NotLeaderOrFollower,
            _ => ResponseError::NotCoordinator,
        };
        for fault in [Fault::error(code), Fault::close(), Fault::silence()] {
            for fault in [fault.clone(), fault.after_applying()] {
                in_both_versions(async |test| {
                    let fault = test.broker.inject(fault.clone().on(api).times(1));
                    test.copy(0).await.unwrap();
                    test.copy(1).await.unwrap();
                    let is_used = !test.versions(api).is_empty();
                    assert_eq!(test.broker.fault_hits(fault), u64::from(is_used));
                    test.assert_copied(&[0, 1]).await;
                });
            }
        }
    }
}

#[test]
fn t06_a_commit_is_repeated_beyond_its_timeout_and_then_settled() {
    let faults = [
        Fault::silence(),
        Fault::error(ResponseError::UnknownServerError),
    ];
    for (fault, is_applied) in faults
        .iter()
        .flat_map(|fault| [(fault, false), (fault, true)])
    {
        in_both_versions(async |test| {
            let fault = if is_applied {
                fault.clone().after_applying()
            } else {
                fault.clone()
            };
            test.broker.inject(fault.on(ApiKey::EndTxn));
            let (result, ()) = tokio::join!(test.copy(0), async {
                sleep(2 * TIMEOUT).await;
                test.broker.clear_faults();
            });
            if is_applied {
                result.unwrap();
            } else {
                assert!(matches!(result, Err(Unknown)), "{result:?}");
                // InitProducerId empties the state, and only version 1 needs it after an abort.
                let settled = match test.level {
                    V1 => TransactionState::Empty,
                    _ => TransactionState::CompleteAbort,
                };
                assert_eq!(test.state().state, settled);
            }
            test.copy(1).await.unwrap();
            test.assert_copied(if is_applied { &[0, 1] } else { &[1] })
                .await;
        });
    }
}

#[test]
fn t07_a_rejected_record_is_found_and_nothing_commits() {
    in_both_versions(async |test| {
        test.broker
            .create_topic_with("small", 1, [("max.message.bytes", "1000")])
            .unwrap();
        let mut messages = numbered([0]);
        messages.extend(
            (1..30).map(|n| keyless("small", format!("{n:0$}", if n == 17 { 1000 } else { 10 }))),
        );
        let result = test
            .producer
            .transact(test.transaction(messages.clone(), 1))
            .await;
        assert!(
            matches!(&result, Err(Aborted(AbortCause::Message(failure))) if failure.index == 17),
            "{result:?}"
        );
        test.assert_copied(&[]).await;

        messages.remove(17);
        test.producer
            .transact(test.transaction(messages, 1))
            .await
            .unwrap();
        test.assert_copied(&[0]).await;
        assert_eq!(
            numbers_in(&test.broker, "small", 0).await,
            Vec::from_iter((1..30).filter(|n| *n != 17))
        );
    });
}

#[test]
fn t08_one_rejected_offset_aborts_the_records() {
    for code in [
        ResponseError::IllegalGeneration,
        ResponseError::UnknownTopicOrPartition,
        ResponseError::UnknownServerError,
    ] {
        in_both_versions(async |test| {
            test.broker
                .inject(error_once(ApiKey::TxnOffsetCommit, code).partition("in", 1));
            let error = test.copy(0).await.unwrap_err();
            assert!(matches!(error, Aborted(_)), "{error}");
            assert!(
                error
                    .to_string()
                    .contains(&ErrorCode(code.code()).to_string()),
                "{error}"
            );
            test.assert_copied(&[]).await;
        });
    }
}

#[test]
fn t08_a_former_member_or_an_omitted_partition_aborts_the_records() {
    in_both_versions(async |test| {
        // The body has a throttle time, and no topics or tags.
        test.broker
            .inject(Fault::answer_body(vec![0, 0, 0, 0, 1, 0]).on(ApiKey::TxnOffsetCommit));
        assert_transient(test.copy(0).await);
        test.broker.clear_faults();
        assert!(test.broker.expel_member("group", &test.member.member_id));
        let result = test.copy(0).await;
        assert!(
            matches!(result, Err(Aborted(AbortCause::Membership(_)))),
            "{result:?}"
        );
        test.assert_copied(&[]).await;
    });
}

#[test]
fn t08_offsets_that_need_several_requests_commit_together_or_not_at_all() {
    for level in [V1, V2] {
        run(async {
            let test = Fixture::new(level, TestBroker::builder().max_commit_bytes(6000)).await;
            let large = || {
                let mut transaction = test.transaction(numbered([0]), 1);
                (transaction.offsets.values_mut())
                    .for_each(|input| input.metadata = "x".repeat(4000));
                transaction
            };
            // The first half is accepted, and the second is not.
            let fault = Fault::error(ResponseError::UnknownServerError).on(ApiKey::TxnOffsetCommit);
            let fault = fault.after_applying();
            test.broker.inject(fault.partition("in", 1));
            assert_transient(test.producer.transact(large()).await);
            test.assert_copied(&[]).await;
            test.broker.clear_faults();
            test.broker.clear_requests();
            test.producer.transact(large()).await.unwrap();
            test.assert_copied(&[0]).await;
            assert_eq!(test.versions(ApiKey::TxnOffsetCommit).len(), 3);
        });
    }
}

#[test]
fn an_unknown_topic_is_named_even_if_the_other_offsets_need_several_requests() {
    for level in [V1, V2] {
        run(async {
            let test = Fixture::new(level, TestBroker::builder().max_commit_bytes(6000)).await;
            let mut transaction = test.transaction(numbered([0]), 1);
            (transaction.offsets.values_mut()).for_each(|input| input.metadata = "x".repeat(4000));
            let gone = TopicPartition::new("gone", 0);
            (transaction.offsets).insert(gone.clone(), InputOffset::new(1, None, String::new()));
            let expected = BTreeMap::from([(gone, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)]);
            let result = test.producer.transact(transaction).await;
            assert!(
                matches!(&result, Err(Aborted(AbortCause::Offsets(codes))) if *codes == expected),
                "{result:?}"
            );
            test.assert_copied(&[]).await;
        });
    }
}

#[test]
fn t10_oversized_metadata_aborts_and_names_its_partition() {
    in_both_versions(async |test| {
        let (mut transaction, partition) = (
            test.transaction(numbered([0]), 1),
            TopicPartition::new("in", 1),
        );
        transaction.offsets.get_mut(&partition).unwrap().metadata = "x".repeat(5000);
        let expected = BTreeMap::from([(partition, ErrorCode::OFFSET_METADATA_TOO_LARGE)]);
        let result = test.producer.transact(transaction).await;
        assert!(
            matches!(&result, Err(Aborted(AbortCause::Offsets(codes))) if *codes == expected),
            "{result:?}"
        );
        test.assert_copied(&[]).await;
    });
}

#[test]
fn t12_an_identity_outside_the_group_is_never_sent() {
    in_both_versions(async |mut test| {
        test.broker.clear_requests();
        for (generation, id) in [(-1, ""), (-1, "member"), (1, "")] {
            test.member = Member::new("group".into(), generation, id.into(), None);
            let result = test.copy(0).await;
            assert!(
                matches!(result, Err(Aborted(AbortCause::Membership(_)))),
                "{result:?}"
            );
        }
        assert!(test.broker.requests().is_empty());
    });
}

#[test]
fn t16_the_next_records_wait_for_end_txn_even_if_its_call_is_dropped() {
    in_both_versions(async |test| {
        test.broker
            .inject(Fault::delay(SECOND).on(ApiKey::EndTxn).times(1));
        timeout(SECOND / 2, test.copy(0)).await.unwrap_err();
        test.copy(1).await.unwrap();
        let times = |api| {
            Vec::from_iter(
                test.broker
                    .requests_of(api)
                    .iter()
                    .map(|request| request.time),
            )
        };
        assert!(times(ApiKey::Produce)[1] >= times(ApiKey::EndTxn)[0] + SECOND);
        test.assert_copied(&[0, 1]).await;
        let error = test.producer.send(keyless("out", 2)).await.unwrap_err();
        assert!(
            error.to_string().contains("only through transact"),
            "{error}"
        );
    });
}

#[test]
fn t17_only_records_or_only_offsets_commit_and_nothing_opens_no_transaction() {
    in_both_versions(async |test| {
        let without_offsets =
            |messages| Transaction::new(messages, test.member.clone(), BTreeMap::new());
        test.broker.clear_requests();
        test.producer
            .transact(without_offsets(Vec::new()))
            .await
            .unwrap();
        assert!(test.broker.requests().is_empty());
        test.producer
            .transact(without_offsets(numbered([0])))
            .await
            .unwrap();
        test.producer
            .transact(test.transaction(Vec::new(), 1))
            .await
            .unwrap();
        test.assert_copied(&[0]).await;
        assert_eq!(test.state().commits, 2);
    });
}

#[test]
fn t20_each_commit_of_version_2_brings_a_new_epoch_or_producer_id() {
    run(async {
        let test = Fixture::new(V2, TestBroker::builder().first_producer_epoch(32_765)).await;
        for number in 0..4 {
            test.copy(number).await.unwrap();
        }
        test.assert_copied(&[0, 1, 2, 3]).await;
        assert_eq!(
            sequences(&test.broker).await,
            [(32_765, 0), (32_766, 0), (0, 0), (1, 0)]
        );
    });
}

#[test]
fn transactions_follow_their_coordinators_and_leaders() {
    in_both_versions(async |test| {
        for (number, node) in [(0, 1), (1, 2)] {
            test.broker
                .move_transaction_coordinator("id", node)
                .unwrap();
            test.broker.move_coordinator("group", node).unwrap();
            test.broker.move_leader("out", 0, node).unwrap();
            test.copy(number).await.unwrap();
        }
        test.assert_copied(&[0, 1]).await;
    });
}

#[test]
fn a_missing_topic_is_fatal_and_opens_no_transaction() {
    in_both_versions(async |test| {
        let result = test
            .producer
            .transact(test.transaction(vec![keyless("missing", 0)], 1))
            .await;
        assert!(
            matches!(
                result,
                Err(Fatal(FatalError::Produce(
                    ProduceError::UnknownTopic { .. }
                )))
            ),
            "{result:?}"
        );
        assert_eq!(test.state().aborts, 0);

        test.copy(0).await.unwrap();
        test.broker.delete_topic("out").unwrap();
        assert_transient(test.copy(1).await);
        let error = test.copy(1).await.unwrap_err();
        assert!(error.to_string().contains("create the topic"), "{error}");
    });
}

#[test]
fn a_missing_acl_aborts_and_names_the_remedy() {
    let cases = [
        (
            ApiKey::Produce,
            ResponseError::TopicAuthorizationFailed,
            "Write on the topic",
        ),
        (
            ApiKey::Produce,
            ResponseError::TransactionalIdAuthorizationFailed,
            "on the transactional id id",
        ),
        (
            ApiKey::TxnOffsetCommit,
            ResponseError::GroupAuthorizationFailed,
            "Read on the group group",
        ),
        (
            ApiKey::TxnOffsetCommit,
            ResponseError::TopicAuthorizationFailed,
            "Read on the topic in",
        ),
    ];
    for (api, code, remedy) in cases {
        in_both_versions(async |test| {
            test.broker.inject(error_once(api, code));
            let error = test.copy(0).await.unwrap_err();
            assert!(
                matches!(error, Fatal(_)) && error.to_string().contains(remedy),
                "{error}"
            );
            test.assert_copied(&[]).await;
        });
    }
}

#[test]
fn the_start_reports_permanent_failures_and_retries_others_until_it_is_dropped() {
    run(async {
        let failure =
            async |producer: Producer| producer.init_transactions().await.unwrap_err().to_string();
        let kafka_2_4 = start(TestBroker::builder().api_versions(ApiKey::InitProducerId, 0..=2));
        assert!(
            failure(transactional(&kafka_2_4))
                .await
                .contains("Kafka 2.5")
        );

        let broker = start(TestBroker::builder());
        assert!(
            failure(producer(&broker, |_| {}))
                .await
                .contains("not transactional")
        );
        let too_long = Some(TransactionConfig::new("id".into(), 901 * SECOND));
        assert!(
            failure(producer(&broker, |config| config.transactions = too_long))
                .await
                .contains("transaction.max.timeout.ms")
        );
        broker.inject(error_once(
            ApiKey::FindCoordinator,
            ResponseError::TransactionalIdAuthorizationFailed,
        ));
        assert!(
            failure(transactional(&broker))
                .await
                .contains("grant Write and Describe")
        );

        let producer = transactional(&broker);
        broker.inject(
            Fault::error(ResponseError::CoordinatorLoadInProgress).on(ApiKey::InitProducerId),
        );
        timeout(90 * SECOND, producer.init_transactions())
            .await
            .unwrap_err();
        broker.clear_requests();
        sleep(90 * SECOND).await;
        assert!(broker.requests().is_empty());
    });
}
