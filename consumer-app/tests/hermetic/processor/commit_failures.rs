//! Commits to a broker that deletes topics and groups, expires offsets, limits sizes or is down.

use std::collections::BTreeSet;

use actor_kit::{Sweep, sweep};
use test_broker::{ApiKey, Fault, ResponseError};

use super::*;
use crate::group::support::{Protocol, automatic, each, each_of, member_id};
use crate::support::{older_broker, run};

/// Appends one record to each partition of `t` every 100 ms.
fn trickle(broker: &TestBroker, partitions: i32) -> JoinHandle<()> {
    let broker = broker.clone();
    spawn_local(async move {
        for key in 0..i64::MAX {
            (0..partitions).for_each(|partition| append(&broker, partition, [key], 1));
            sleep(SECOND / 10).await;
        }
    })
}

async fn succeed_after(delay: Duration) -> Handled {
    sleep(delay).await;
    Ok(())
}

sweep!(a_restart_skips_nothing_of_a_topic_recreated_behind_a_full_buffer);
fn a_restart_skips_nothing_of_a_topic_recreated_behind_a_full_buffer(sweep: &Sweep) {
    for version in [9, 10] {
        each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
            let broker = older_broker(1, ApiKey::OffsetCommit, 2..=version);
            (0..50).for_each(|_| append(&broker, 0, [0; 100], 1000));
            let new_records = Arc::new(Mutex::new(BTreeSet::new()));
            let start = || {
                let new_records = Arc::clone(&new_records);
                let builder = automatic(&broker, protocol).set("buffer.memory", "2097152");
                Service::start(builder.processor(["t"]), move |record| {
                    if record.value().unwrap().len() == 1 {
                        new_records.lock().unwrap().insert(record.offset());
                    }
                    succeed_after(SECOND)
                })
            };
            let first = start();
            sleep(SECOND * 20).await;
            broker.recreate_topic("t").unwrap();
            append(&broker, 0, 1..201, 1);
            sleep(SECOND * 60).await;
            first.stop().await;
            let second = start();
            until(|| committed(&broker, 0) == 200).await;
            second.stop().await;
            assert_eq!(new_records.lock().unwrap().len(), 200, "v{version}");
        });
    }
}

#[test]
fn the_offset_of_an_idle_partition_outlives_the_retention() {
    each(|protocol| async move {
        let builder = TestBroker::builder().offsets_retention(SECOND * 60);
        let broker = builder.topic("t", 1).start_in_memory().unwrap();
        append(&broker, 0, 0..10, 1);
        let service = Service::start(automatic(&broker, protocol).processor(["t"]), succeed);
        sleep(SECOND * 75).await;
        // To the group, this is a crash.
        for api in protocol.membership().iter().chain(&[ApiKey::OffsetCommit]) {
            broker.inject(Fault::error(ResponseError::CoordinatorLoadInProgress).on(*api));
        }
        assert!(broker.expel_member("g", &member_id(&broker)));
        sleep(SECOND * 45).await;
        assert_eq!((service.journal.len(), committed(&broker, 0)), (10, 10));
        sleep(SECOND * 20).await;
        assert_eq!(committed(&broker, 0), -1);
    });
}

sweep!(
    long,
    deleting_one_topic_neither_pauses_the_other_nor_fails_the_shutdown
);
fn deleting_one_topic_neither_pauses_the_other_nor_fails_the_shutdown(sweep: &Sweep) {
    for (version, stop_after) in sweep.one_in(2, [(9, 0), (10, 0), (10, 10), (9, 100), (10, 100)]) {
        each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
            let builder = TestBroker::builder()
                .auto_create_topics(false)
                .api_versions(ApiKey::OffsetCommit, 2..=version);
            let broker = builder
                .topic("t", 1)
                .topic("gone", 1)
                .start_in_memory()
                .unwrap();
            let records = (0..400).map(|_| ProducerRecord::new("gone").key("0"));
            broker.produce("gone", 0, records).unwrap();
            let _producer = trickle(&broker, 1);
            let service = Service::start(
                automatic(&broker, protocol).processor(["t", "gone"]),
                |record| succeed_after(SECOND / 2 * u32::from(record.topic() == "gone")),
            );
            sleep(SECOND * 20).await;
            broker.delete_topic("gone").unwrap();
            for _ in 0..stop_after / 10 {
                let before = committed(&broker, 0);
                sleep(SECOND * 10).await;
                assert!(committed(&broker, 0) > before, "v{version}");
            }
            service.stop().await;
        });
    }
}

#[test]
fn a_denied_topic_stops_the_processor_with_the_other_topics_committed() {
    run(async {
        let broker = keyed(1, 10, 10);
        broker.create_topic("denied", 1).unwrap();
        let denied = Fault::error(ResponseError::TopicAuthorizationFailed);
        broker.inject(denied.on(ApiKey::OffsetCommit).partition("denied", 0));
        let service = Service::start(member(&broker).processor(["denied", "t"]), succeed);
        let error = service.error().await.to_string();
        assert!(
            error.contains("denied-0") && error.contains("TOPIC_AUTHORIZATION_FAILED"),
            "{error}"
        );
        assert_eq!(committed(&broker, 0), 10);
    });
}

#[test]
fn metadata_that_exceeds_the_batch_size_in_sum_is_committed_in_full() {
    run(async {
        let builder = TestBroker::builder().max_commit_bytes(8192);
        let broker = builder.topic("t", 24).start_in_memory().unwrap();
        let keys = || (0..400).map(|offset| offset % 2);
        (0..24).for_each(|partition| append(&broker, partition, keys(), 1));
        let stuck = processor(&broker).concurrency(64);
        let service = Service::start(stuck, |record| hang_if(record.offset() == 0));
        until(|| service.journal.len() == 24 * 200).await;
        let journal = service.stop().await;
        let service = Service::sharing(&journal, processor(&broker), succeed);
        until(|| (0..24).all(|partition| committed(&broker, partition) == 400)).await;
        assert_eq!(service.stop().await.len(), 24 * 400);
    });
}

#[test]
fn only_the_rejected_partitions_metadata_is_shortened_and_the_limit_recovers() {
    for error in [
        ResponseError::OffsetMetadataTooLarge,
        ResponseError::InvalidCommitOffsetSize,
    ] {
        run(async {
            let broker = keyed(2, 100, 100);
            broker.inject(
                Fault::error(error)
                    .on(ApiKey::OffsetCommit)
                    .partition("t", 0)
                    .times(1),
            );
            let service =
                Service::start(processor(&broker), |record| hang_if(record.offset() == 10));
            until(|| committed(&broker, 0) == 10).await;
            let has_metadata = |partition| {
                !broker
                    .committed("g", "t", partition)
                    .unwrap()
                    .metadata
                    .is_empty()
            };
            assert_eq!([0, 1].map(has_metadata), [false, true], "{error:?}");
            until(|| has_metadata(0)).await;
            service.stop().await;
        });
    }
}

#[test]
fn a_member_whose_group_was_deleted_rejoins() {
    each(|protocol| async move {
        let broker = broker(1);
        let _producer = trickle(&broker, 1);
        let service = Service::start(automatic(&broker, protocol).processor(["t"]), succeed);
        sleep(SECOND * 21 / 2).await;
        let fault = broker.inject(
            Fault::error(ResponseError::GroupIdNotFound)
                .on(ApiKey::OffsetCommit)
                .times(1),
        );
        until(|| committed(&broker, 0) > 600).await;
        assert_eq!(broker.fault_hits(fault), 1);
        service.stop().await;
    });
}

sweep!(a_shutdown_during_a_rebalance_that_waits_for_a_dead_member_commits_promptly);
fn a_shutdown_during_a_rebalance_that_waits_for_a_dead_member_commits_promptly(sweep: &Sweep) {
    each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
        let broker = broker(4);
        let producer = trickle(&broker, 4);
        let journal = Journal::default();
        let start = |builder: ConsumerBuilder| {
            Service::sharing(&journal, builder.processor(["t"]), succeed)
        };
        let old = start(automatic(&broker, protocol));
        // A static member does not leave, so to the group its end is a crash.
        let dead = start(automatic(&broker, protocol).set("group.instance.id", "dead"));
        sleep(SECOND * 30).await;
        dead.stop().await;
        let new = start(automatic(&broker, protocol));
        sleep(SECOND * 15).await;
        let began = Instant::now();
        old.stop().await;
        // Like any consumer, it waits two heartbeat intervals for the join.
        assert!(began.elapsed() < SECOND * 7, "{:?}", began.elapsed());
        producer.abort();
        sleep(SECOND * 120).await;
        new.stop().await;
        for partition in 0..4 {
            let mut offsets = journal.offsets(partition);
            offsets.sort_unstable();
            assert_eq!(offsets, Vec::from_iter(0..committed(&broker, partition)));
        }
    });
}

#[test]
fn a_shutdown_with_the_broker_down_names_the_final_commit_and_its_partitions() {
    each_of(
        &[Protocol::Eager, Protocol::Consumer],
        |protocol| async move {
            let broker = keyed(2, 10, 10);
            let service = Service::start(automatic(&broker, protocol).processor(["t"]), succeed);
            until(|| service.journal.len() == 20).await;
            broker.kill_node(1).await.unwrap();
            drop(service.stop);
            let error = service.task.await.unwrap().unwrap_err().to_string();
            for expected in ["final commit of t-0, t-1 failed", "timed out: "] {
                assert!(error.contains(expected), "{error}");
            }
        },
    );
}

#[test]
fn a_commit_that_settles_after_a_recreation_does_not_hide_an_equal_position() {
    for version in [9, 10] {
        each_of(&Protocol::CLASSIC, |protocol| async move {
            let broker = older_broker(1, ApiKey::OffsetCommit, 2..=version);
            let delay = Fault::delay(SECOND * 8).on(ApiKey::OffsetCommit);
            broker.inject(delay.after_applying().times(1));
            let builder = automatic(&broker, protocol).set("auto.offset.reset", "latest");
            let _service = Service::start(builder.processor(["t"]), |_| hang_if(true));
            until(|| committed(&broker, 0) == 0).await;
            broker.recreate_topic("t").unwrap();
            append(&broker, 0, 0..5, 1);
            sleep(SECOND * 15).await;
            assert_eq!(committed(&broker, 0), 0, "v{version}");
        });
    }
}

/// Confluent parallel-consumer #597.
#[test]
fn a_processor_stopped_by_a_denied_commit_releases_its_partitions() {
    for (key, value) in PROTOCOLS {
        println!("{key}={value}");
        run(async {
            let broker = keyed(1, 10, 10);
            let start = || {
                let processor = member(&broker).set(key, value).processor(["t"]);
                Service::start(processor, succeed)
            };
            let first = start();
            until(|| committed(&broker, 0) == 10).await;
            let denied = Fault::error(ResponseError::GroupAuthorizationFailed);
            broker.inject(denied.on(ApiKey::OffsetCommit));
            append(&broker, 0, 0..5, 1);
            println!("{}", first.error().await);
            broker.clear_faults();
            let second = start();
            // Less than the session timeout, after which the broker would remove the first member
            // itself.
            sleep(SECOND * 15).await;
            assert_eq!(committed(&broker, 0), 15);
            let mut offsets = second.stop().await.offsets(0);
            offsets.sort_unstable();
            assert_eq!(offsets, [10, 11, 12, 13, 14]);
        });
    }
}
