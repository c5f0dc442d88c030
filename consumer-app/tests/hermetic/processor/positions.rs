//! Commits follow the consumer's position through resets and seeks.

use consumer_app::testing::{ApiKey, Fault, ResponseError};
use consumer_app::{
    OffsetAndMetadata, OffsetReset, RebalanceContext, RebalanceListener, TopicPartition,
};

use super::*;
use crate::support::run;

#[derive(Clone, Copy)]
pub(super) enum SeekTo {
    Beginning,
    End,
    Offset(i64),
}

impl RebalanceListener for SeekTo {
    async fn assigned(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        for partition in partitions {
            match *self {
                Self::Beginning => context.seek_to_beginning(partition).await.map(drop),
                Self::End => context.seek_to_end(partition).await.map(drop),
                Self::Offset(offset) => context.seek(partition, offset).await,
            }
            .unwrap();
        }
    }
}

fn from_latest(broker: &TestBroker) -> Processor {
    member(broker)
        .auto_offset_reset(OffsetReset::Latest)
        .processor(["t"])
}

/// Runs the processor for 30 s, and returns the offsets that it handled, sorted.
async fn handled_by(processor: Processor) -> Vec<i64> {
    let service = Service::start(processor, succeed);
    sleep(SECOND * 30).await;
    let mut offsets = service.stop().await.offsets(0);
    offsets.sort_unstable();
    offsets
}

#[test]
fn p09_an_offset_that_is_out_of_range_resumes_at_the_log_start_once() {
    for out_of_range in [5, 500] {
        run(async {
            let broker = keyed(1, 20, 20);
            broker.set_committed("g", "t", 0, out_of_range).unwrap();
            broker.delete_records("t", 0, 10).unwrap();
            assert_eq!(
                handled_by(from_latest(&broker)).await,
                Vec::from_iter(10..20)
            );
            assert_eq!(committed(&broker, 0), 20);
            append(&broker, 0, 0..3, 1);
            assert_eq!(handled_by(from_latest(&broker)).await, [20, 21, 22]);
        });
    }
}

#[test]
fn p09_a_forward_seek_in_the_listener_is_committed_without_a_record() {
    for seek in [SeekTo::End, SeekTo::Offset(20)] {
        run(async {
            let broker = keyed(1, 20, 20);
            broker.set_committed("g", "t", 0, 5).unwrap();
            let processor = member(&broker).rebalance_listener(seek).processor(["t"]);
            assert_eq!(handled_by(processor).await.len(), 0);
            assert_eq!(committed(&broker, 0), 20);
        });
    }
}

#[test]
fn a_seek_in_the_listener_replays_offsets_that_the_commit_metadata_lists() {
    for (stuck, seek, first) in [
        (0, SeekTo::Beginning, 0),
        (1, SeekTo::Beginning, 0),
        (3, SeekTo::Offset(3), 3),
        (3, SeekTo::Offset(6), 6),
    ] {
        run(async {
            let broker = keyed(1, 10, 10);
            let service = Service::start(processor(&broker), move |record| {
                down_if(record.offset() == stuck)
            });
            until(|| service.journal.len() == 9).await;
            service.stop().await;
            let processor = member(&broker).rebalance_listener(seek).processor(["t"]);
            assert_eq!(handled_by(processor).await, Vec::from_iter(first..10));
        });
    }
}

#[test]
fn a_reset_to_the_log_start_keeps_the_finished_offsets() {
    run(async {
        let broker = keyed(1, 20, 20);
        let service = Service::start(processor(&broker), |record| {
            down_if([2, 15].contains(&record.offset()))
        });
        until(|| service.journal.len() == 18).await;
        service.stop().await;
        broker.delete_records("t", 0, 10).unwrap();
        assert_eq!(finish(&broker, 20).await, [15]);
    });
}

#[test]
fn p09_a_deleted_unfinished_record_does_not_make_a_restart_skip_others() {
    run(async {
        let broker = keyed(1, 20, 20);
        broker.set_committed("g", "t", 0, 0).unwrap();
        let service = Service::start(from_latest(&broker), |record| {
            down_if([2, 15].contains(&record.offset()))
        });
        until(|| service.journal.len() == 18).await;
        service.stop().await;
        broker.delete_records("t", 0, 10).unwrap();
        append(&broker, 0, 20..22, 1);
        assert_eq!(handled_by(from_latest(&broker)).await, [15, 20, 21]);
    });
}

/// Partitions 0 and 1 have the unfinished records 2 and 15, and were read up to offset 20.
async fn with_unfinished_records() -> TestBroker {
    let broker = keyed(3, 20, 20);
    (0..3).for_each(|partition| broker.set_committed("g", "t", partition, 0).unwrap());
    let service = Service::start(from_latest(&broker), |record| {
        down_if(record.partition() < 2 && [2, 15].contains(&record.offset()))
    });
    until(|| service.journal.len() == 56).await;
    service.stop().await;
    broker
}

#[test]
fn p09_a_partition_without_a_leader_does_not_make_another_skip_records() {
    run(async {
        let broker = with_unfinished_records().await;
        broker.delete_records("t", 0, 10).unwrap();
        append(&broker, 0, 20..22, 1);
        broker.remove_leader("t", 1).unwrap();
        let service = Service::start(from_latest(&broker), succeed);
        until(|| committed(&broker, 0) == 22).await;
        assert_eq!(service.journal.offsets(0), [15, 20, 21]);
    });
}

#[test]
fn a_takeover_during_a_long_election_resumes_at_the_log_start() {
    run(async {
        let broker = with_unfinished_records().await;
        broker.delete_records("t", 0, 10).unwrap();
        append(&broker, 0, 20..22, 1);
        let leader = broker.leader("t", 0).unwrap().0.unwrap();
        broker.remove_leader("t", 0).unwrap();
        let service = Service::start(from_latest(&broker), succeed);
        sleep(SECOND * 20).await;
        broker.move_leader("t", 0, leader).unwrap();
        until(|| committed(&broker, 0) == 22).await;
        assert_eq!(service.journal.offsets(0), [15, 20, 21]);
    });
}

/// The consumer's own lookup of the committed offset succeeds, and its Fetch fails first.
#[test]
fn a_reset_before_the_processor_has_read_the_commit_keeps_its_finished_offsets() {
    for delayed_lookups in 1..=2 {
        run(async {
            let broker = with_unfinished_records().await;
            broker.delete_records("t", 0, 10).unwrap();
            append(&broker, 0, 20..22, 1);
            let slow = Fault::delay(SECOND * 3).on(ApiKey::OffsetFetch);
            broker.inject(slow.times(delayed_lookups));
            let service = Service::start(from_latest(&broker), succeed);
            until(|| committed(&broker, 0) == 22).await;
            assert_eq!(service.journal.offsets(0), [15, 20, 21]);
        });
    }
}

#[test]
fn a_denied_lookup_of_the_log_start_skips_nothing() {
    run(async {
        let broker = with_unfinished_records().await;
        broker.delete_records("t", 0, 10).unwrap();
        append(&broker, 0, 20..22, 1);
        let denied = Fault::error(ResponseError::TopicAuthorizationFailed);
        broker.inject(denied.on(ApiKey::ListOffsets).partition("t", 0).times(1));
        let stopped = from_latest(&broker).local().run(succeed).await;
        let error = stopped.unwrap_err().to_string();
        assert!(error.contains("TOPIC_AUTHORIZATION_FAILED"), "{error}");
        assert_eq!(handled_by(from_latest(&broker)).await, [15, 20, 21]);
    });
}

#[test]
fn a_takeover_resumes_at_a_log_start_beyond_all_that_was_read() {
    run(async {
        let broker = with_unfinished_records().await;
        append(&broker, 0, 20..24, 1);
        broker.delete_records("t", 0, 22).unwrap();
        assert_eq!(handled_by(from_latest(&broker)).await, [22, 23]);
    });
}

#[test]
fn a_takeover_follows_a_log_start_that_moves_after_its_lookup() {
    run(async {
        let broker = with_unfinished_records().await;
        append(&broker, 0, 20..26, 1);
        broker.delete_records("t", 0, 22).unwrap();
        let late = Fault::delay(SECOND * 10).on(ApiKey::ListOffsets);
        broker.inject(late.after_applying().times(1));
        let service = Service::start(from_latest(&broker), succeed);
        sleep(SECOND * 8).await;
        broker.delete_records("t", 0, 24).unwrap();
        until(|| committed(&broker, 0) == 26).await;
        assert_eq!(service.journal.offsets(0), [24, 25]);
    });
}

/// The commit has no leader epoch, as after its translation for a mirror.
#[test]
fn a_commit_beyond_the_log_end_resumes_at_the_log_start() {
    run(async {
        let broker = with_unfinished_records().await;
        let metadata = broker.committed("g", "t", 0).unwrap().metadata;
        let translated = OffsetAndMetadata {
            metadata,
            ..2.into()
        };
        let tool = member(&broker).spawn_local().unwrap();
        let offsets = [(TopicPartition::new("t", 0), translated)];
        tool.commit_offsets(offsets).await.unwrap();
        broker.truncate("t", 0, 0).unwrap();
        append(&broker, 0, 0..1, 1);
        assert_eq!(handled_by(from_latest(&broker)).await, [0]);
        assert_eq!(committed(&broker, 0), 1);
    });
}

#[test]
fn partitions_start_while_another_has_no_leader() {
    run(async {
        let broker = with_unfinished_records().await;
        append(&broker, 2, [0], 1);
        broker.remove_leader("t", 1).unwrap();
        let service = Service::start(from_latest(&broker), succeed);
        sleep(SECOND * 2).await;
        assert_eq!(service.journal.len(), 3);
    });
}

#[test]
fn p09_an_unfinished_record_of_a_deleted_topic_does_not_hold_back_its_successor() {
    run(async {
        let broker = keyed(1, 10, 10);
        let service = Service::start(processor(&broker), |record| {
            down_if(record.offset() == 0 && record.value().unwrap().len() == 1)
        });
        until(|| service.journal.len() == 9).await;
        broker.recreate_topic("t").unwrap();
        append(&broker, 0, 100..130, 2);
        until(|| committed(&broker, 0) == 30).await;
        assert_eq!(service.stop().await.len(), 39);
    });
}

#[test]
fn p09_finished_offsets_of_a_deleted_topic_do_not_hide_records_of_its_successor() {
    run(async {
        let broker = keyed(1, 100, 100);
        broker.set_committed("g", "t", 0, 0).unwrap();
        (0..100).for_each(|_| append(&broker, 0, [5; 10], 2000));
        let processor = member(&broker)
            .auto_offset_reset(OffsetReset::Latest)
            .set("buffer.memory", "1048576")
            .processor(["t"]);
        let service = Service::start(processor, |record| down_if(record.offset() == 5));
        sleep(SECOND * 30).await;
        broker.recreate_topic("t").unwrap();
        append(&broker, 0, 0..20, 1);
        sleep(SECOND * 30).await;
        service.stop().await;
        let service = Service::start(from_latest(&broker), succeed);
        sleep(SECOND * 30).await;
        append(&broker, 0, 20..22, 1);
        until(|| service.journal.offsets(0).ends_with(&[20, 21])).await;
    });
}

#[test]
fn no_call_starts_before_a_start_at_the_end_is_committed() {
    for guarantee in [std::convert::identity, Processor::exactly_once] {
        run(async {
            let broker = pipeline::cluster(TestBroker::builder(), 1, 10);
            for api in [ApiKey::OffsetCommit, ApiKey::TxnOffsetCommit] {
                broker.inject(Fault::delay(SECOND * 3).on(api));
            }
            let processor = member(&broker)
                .set("auto.offset.reset", "latest")
                .processor(["t"]);
            let (own, processor) = (
                broker.clone(),
                guarantee(processor).commit_interval(SECOND * 3600),
            );
            let service = pipeline::start(processor.max_attempts(1), move |_| {
                fail_if(committed(&own, 0) != 10)
            });
            sleep(SECOND * 2).await;
            pipeline::extend(&broker, 0, 10..11);
            sleep(SECOND * 8).await;
            assert_eq!(service.stop().await.offsets(0), [10]);
        });
    }
}

#[test]
fn an_added_partition_is_read_from_its_start() {
    for (reset, first) in [(OffsetReset::Earliest, 0), (OffsetReset::Latest, 5)] {
        run(async {
            let broker = keyed(1, 5, 5);
            let builder = member(&broker)
                .auto_offset_reset(reset)
                .set("metadata.max.age.ms", "5000");
            let service = Service::start(builder.processor(["t"]), succeed);
            sleep(SECOND * 12).await;
            broker.add_partitions("t", 2).unwrap();
            append(&broker, 1, [0; 5], 1);
            until(|| committed(&broker, 1) == 5).await;
            let journal = service.stop().await;
            assert_eq!(journal.offsets(0), Vec::from_iter(first..5));
            assert_eq!(journal.offsets(1), Vec::from_iter(0..5));
        });
    }
}

/// It would commit nothing by its interval within a test.
fn at_end(builder: ConsumerBuilder) -> Processor {
    builder
        .auto_offset_reset(OffsetReset::Latest)
        .processor(["t"])
        .commit_interval(SECOND * 3_600)
}

/// pykafka #167.
#[test]
fn a_second_member_before_the_first_commit_replays_no_history() {
    for (key, value) in PROTOCOLS {
        run(async {
            let (broker, journal) = (keyed(2, 10, 10), Journal::default());
            let start =
                || Service::sharing(&journal, at_end(member(&broker).set(key, value)), succeed);
            let _first = start();
            sleep(SECOND / 10).await;
            let _second = start();
            sleep(SECOND * 12).await;
            (0..2).for_each(|partition| append(&broker, partition, [0], 1));
            until(|| journal.len() >= 2).await;
            assert_eq!([journal.offsets(0), journal.offsets(1)], [[10]; 2]);
        });
    }
}

/// spring-kafka #110.
#[test]
fn a_partition_that_moves_before_its_busy_owner_reads_it_loses_nothing() {
    for (key, value) in PROTOCOLS {
        run(async {
            let broker = keyed(2, 10, 10);
            let processor = || {
                at_end(member(&broker).set(key, value))
                    .concurrency(1)
                    .drain_timeout(SECOND)
            };
            let _first = Service::start(processor(), |_| hang_if(true));
            sleep(SECOND).await;
            (0..2).for_each(|partition| append(&broker, partition, 0..3, 1));
            let second = Service::start(processor(), succeed);
            until(|| second.journal.len() >= 3).await;
            assert_eq!(
                [second.journal.offsets(0), second.journal.offsets(1)].concat(),
                [10, 11, 12]
            );
        });
    }
}

/// kafka-node #886.
#[test]
fn a_group_that_has_received_nothing_resumes_at_its_start() {
    run(async {
        let broker = keyed(1, 10, 10);
        let first = Service::start(at_end(member(&broker)), succeed);
        sleep(SECOND).await;
        assert_eq!(first.stop().await.len(), 0);
        append(&broker, 0, [0], 1);
        let second = Service::start(at_end(member(&broker)), succeed);
        until(|| second.journal.offsets(0) == [10]).await;
    });
}
