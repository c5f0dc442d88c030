use consumer_app::OffsetAndMetadata;
use test_broker::{ApiKey, BatchBuilder, Fault, ResponseError};

use super::*;
use crate::support::{broker_of, read, run, tp};

/// Handles all of `count` records except offsets 10 and 70, and shuts down.
async fn leave_two_unfinished(broker: &TestBroker, count: usize) {
    let automatic = member(broker)
        .set("enable.auto.commit", "true")
        .set("auto.commit.interval.ms", "100");
    let service = Service::start(automatic.processor(["t"]), |record| {
        hang_if([10, 70].contains(&record.offset()))
    });
    until(|| service.journal.len() == count - 2).await;
    sleep(SECOND * 11 / 10).await;
    assert_eq!(committed(broker, 0), 10);
    service.stop().await;
    assert_eq!(committed(broker, 0), 10);
}

#[test]
fn p01_a_restart_repeats_only_unfinished_records() {
    run(async {
        let broker = keyed(1, 100, 100);
        leave_two_unfinished(&broker, 100).await;
        assert_eq!(finish(&broker, 100).await, [10, 70]);
        assert_eq!(broker.committed("g", "t", 0).unwrap().metadata, "");
    });
}

#[test]
fn a_plain_consumer_takes_over_at_the_first_unfinished_record() {
    run(async {
        let broker = keyed(1, 100, 100);
        leave_two_unfinished(&broker, 100).await;
        let mut consumer = member(&broker).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert_eq!(read(&mut consumer, 90).await, Vec::from_iter(10..100));
    });
}

#[test]
fn p03_unreadable_metadata_delivers_everything_from_the_committed_offset() {
    run(async {
        let broker = keyed(1, 100, 100);
        leave_two_unfinished(&broker, 100).await;
        let of_offset_10 = broker.committed("g", "t", 0).unwrap().metadata;
        for metadata in [
            "",
            "hello123",
            "bgABArEAARDL",
            "done.v1:",
            "done.v1:é",
            &of_offset_10,
        ] {
            let next = OffsetAndMetadata {
                metadata: metadata.to_owned(),
                ..20.into()
            };
            let tool = member(&broker).spawn_local().unwrap();
            tool.commit_offsets([(tp(0), next)]).await.unwrap();
            assert_eq!(
                finish(&broker, 100).await,
                Vec::from_iter(20..100),
                "{metadata}"
            );
        }
    });
}

#[test]
fn rejected_metadata_is_shortened_until_the_offset_is_committed() {
    run(async {
        let broker = keyed(1, 100, 100);
        let service = Service::start(
            processor(&broker).commit_interval(SECOND * 1000),
            |record| hang_if(record.offset() == 10),
        );
        until(|| service.journal.len() == 99).await;
        broker.inject(
            Fault::error(ResponseError::OffsetMetadataTooLarge)
                .on(ApiKey::OffsetCommit)
                .times(1),
        );
        service.stop().await;
        assert_eq!(finish(&broker, 100).await, Vec::from_iter(10..100));
    });
}

#[test]
fn p09_commits_pass_markers_and_unfinished_records_that_were_compacted_away() {
    run(async {
        let broker = keyed(1, 100, 100);
        leave_two_unfinished(&broker, 100).await;
        append(&broker, 0, [10, 70], 1);
        assert_eq!(broker.compact("t", 0).unwrap(), 2);
        broker
            .append_raw(
                "t",
                0,
                &BatchBuilder::end_transaction(1, 0, true)
                    .base_offset(102)
                    .build(),
            )
            .unwrap();
        assert_eq!(finish(&broker, 103).await, [100, 101]);
    });
}

#[test]
fn p09_metadata_does_not_hide_records_that_replace_truncated_ones() {
    run(async {
        let broker = broker_of(2, 1);
        append(&broker, 0, 0..50, 1);
        append(&broker, 0, 50..100, 1);
        leave_two_unfinished(&broker, 100).await;
        broker.truncate("t", 0, 50).unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        append(&broker, 0, 50..110, 1);
        assert_eq!(
            finish(&broker, 110).await,
            Vec::from_iter([10].into_iter().chain(50..110))
        );
    });
}

#[test]
fn p09_a_recreated_topic_is_not_committed_with_old_offsets() {
    run(async {
        let broker = keyed(1, 100, 100);
        let service = Service::start(processor(&broker), |record| hang_if(record.offset() == 50));
        until(|| committed(&broker, 0) == 50).await;
        broker.recreate_topic("t").unwrap();
        until(|| committed(&broker, 0) == 0).await;
        append(&broker, 0, 0..5, 1);
        until(|| committed(&broker, 0) == 5).await;
        assert_eq!(service.stop().await.len(), 104);
    });
}

#[test]
fn an_idle_partition_commits_its_start_every_five_seconds_so_that_a_restart_skips_nothing() {
    run(async {
        let broker = keyed(1, 10, 10);
        let service = Service::start(
            member(&broker)
                .set("auto.offset.reset", "latest")
                .processor(["t"]),
            succeed,
        );
        sleep(SECOND * 28).await;
        // The first commit precedes the join.
        assert_eq!(
            (
                committed(&broker, 0),
                broker.requests_of(ApiKey::OffsetCommit).len()
            ),
            (10, 1 + 6)
        );
        assert_eq!(service.stop().await.len(), 0);
    });
}
