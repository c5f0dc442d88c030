//! Offsets that are bound to topic ids (KIP-1319).

use uuid::Uuid;

use super::*;

impl Fixture {
    /// Like [`copy`](Self::copy), with a topic id for each partition of `in`.
    async fn copy_from(&self, number: i32, ids: [Option<Uuid>; 2]) -> Result<(), TransactionError> {
        let mut transaction = self.transaction(numbered([number]), i64::from(number) + 1);
        for (offset, id) in transaction.offsets.values_mut().zip(ids) {
            offset.topic_id = id;
        }
        self.producer.transact(transaction).await
    }

    fn input_id(&self) -> Option<Uuid> {
        Some(self.broker.topic_id("in").unwrap())
    }
}

#[test]
fn topic_ids_are_sent_only_in_protocol_version_2_to_a_broker_that_has_them() {
    for (level, newest, expected) in [(V2, 6, 6), (V2, 5, 5), (V1, 6, 4)] {
        run(async {
            let builder = TestBroker::builder().api_versions(ApiKey::TxnOffsetCommit, 0..=newest);
            let test = Fixture::new(level, builder).await;
            test.copy_from(0, [test.input_id(); 2]).await.unwrap();
            test.assert_copied(&[0]).await;
            assert_eq!(test.versions(ApiKey::TxnOffsetCommit), [expected]);
            let committed = test.broker.committed("group", "in", 1).unwrap();
            assert_eq!(
                (committed.leader_epoch, &*committed.metadata),
                (3, "ranges")
            );
        });
    }
}

#[test]
fn an_offset_of_a_deleted_topic_aborts_at_once_whatever_the_other_offsets_are_bound_to() {
    run(async {
        let test = Fixture::new(V2, TestBroker::builder()).await;
        let old = test.input_id();
        test.broker.recreate_topic("in").unwrap();
        for (other, rejected) in [(old, &[0, 1][..]), (test.input_id(), &[1]), (None, &[1])] {
            let start = Instant::now();
            let result = test.copy_from(0, [other, old]).await;
            let Err(Aborted(AbortCause::Offsets(codes))) = result else {
                panic!("{result:?}");
            };
            let unknown = |index: &i32| {
                (
                    TopicPartition::new("in", *index),
                    ErrorCode::UNKNOWN_TOPIC_ID,
                )
            };
            assert_eq!(
                codes,
                rejected.iter().map(unknown).collect::<BTreeMap<_, _>>()
            );
            assert!(start.elapsed() < SECOND);
            test.assert_copied(&[]).await;
        }
        test.copy_from(0, [None, test.input_id()]).await.unwrap();
        test.assert_copied(&[0]).await;
    });
}

#[test]
fn the_group_errors_of_version_6_abort_like_an_illegal_generation() {
    for code in [
        ResponseError::StaleMemberEpoch,
        ResponseError::GroupIdNotFound,
    ] {
        run(async {
            let test = Fixture::new(V2, TestBroker::builder()).await;
            test.broker
                .inject(error_once(ApiKey::TxnOffsetCommit, code));
            let result = test.copy_from(0, [test.input_id(); 2]).await;
            assert!(
                matches!(result, Err(Aborted(AbortCause::Membership(_)))),
                "{result:?}"
            );
            test.copy_from(0, [test.input_id(); 2]).await.unwrap();
            test.assert_copied(&[0]).await;
        });
    }
}
