//! `create_partitions`.

use test_broker::ResponseError;

use super::*;
use crate::support::older_broker;

const API: ApiKey = ApiKey::CreatePartitions;

#[test]
fn a_topic_grows_once_and_never_shrinks_in_every_version() {
    for version in 0..=3 {
        run(async {
            let broker = older_broker(1, API, version..=version);
            let admin = start(&broker);
            assert!(admin.create_partitions("t", 3).await.unwrap());
            assert!(!admin.create_partitions("t", 3).await.unwrap());
            for total in [2, 0, -1, i32::MAX] {
                assert_fails(
                    admin.create_partitions("t", total).await,
                    &["topic t", "INVALID_PARTITIONS"],
                );
            }
            assert_fails(
                admin.create_partitions("u", 2).await,
                &["topic u", "UNKNOWN_TOPIC_OR_PARTITION"],
            );
            assert_eq!(admin.list_topics().await.unwrap()["t"].partitions.len(), 3);
        });
    }
}

#[test]
fn a_retry_finds_its_partitions_and_spares_a_new_topic() {
    run(async {
        let broker = broker(1);
        lose_response(&broker, API);
        assert!(!start(&broker).create_partitions("t", 2).await.unwrap());
        lose_response(&broker, API);
        let grown = start(&broker).create_partitions("t", 3);
        sleep(SECOND).await;
        broker.delete_topic("t").unwrap();
        broker.create_topic("t", 1).unwrap();
        assert_fails(grown.await, &["topic t", "recreated"]);
        assert!(broker.offsets("t", 1).is_err());
    });
}

#[test]
fn partitions_that_only_the_controller_knows_yet_are_no_error() {
    run(async {
        let broker = broker(1);
        broker.inject(Fault::error(ResponseError::InvalidPartitions).on(API));
        let grown = start(&broker).create_partitions("t", 3);
        sleep(SECOND).await;
        broker.add_partitions("t", 3).unwrap();
        assert!(!grown.await.unwrap());
    });
}
