//! The offsets of owned partitions outlast the shortest retention that Kafka allows.

use consumer_app::processor::Output;
use test_broker::{ApiKey, Fault, ResponseError};

use super::pipeline::{assert_outputs, cluster, complete, extend, start, start_with};
use super::transform::{MODES, Mode};
use super::*;
use crate::support::run;

const RETENTION: Duration = Duration::from_secs(60);

/// Under KIP-848 the retention counts from an offset's last commit.
fn modern(broker: &TestBroker) -> ConsumerBuilder {
    member(broker).set("group.protocol", "consumer")
}

/// Runs a test in each mode, after a job has committed the ten records of both partitions.
fn after_a_job(test: impl AsyncFn(TestBroker, Mode)) {
    for (index, mode) in MODES.into_iter().enumerate() {
        println!("mode {index}");
        run(async {
            let broker = cluster(TestBroker::builder().offsets_retention(RETENTION), 2, 10);
            run_job(&broker, mode).await;
            test(broker, mode).await;
        });
    }
}

async fn run_job(broker: &TestBroker, mode: Mode) {
    let job = start(mode(modern(broker).processor(["t"]).until_end()), succeed);
    job.task.await.unwrap().unwrap();
}

fn offsets(broker: &TestBroker) -> [i64; 2] {
    [0, 1].map(|partition| committed(broker, partition))
}

/// Empties the group without a final commit, and returns the offsets that are left 40 s later.
async fn offsets_after_a_crash(broker: &TestBroker) -> [i64; 2] {
    let unavailable = Fault::error(ResponseError::CoordinatorLoadInProgress);
    for api in [
        ApiKey::ConsumerGroupHeartbeat,
        ApiKey::OffsetCommit,
        ApiKey::TxnOffsetCommit,
    ] {
        broker.inject(unavailable.clone().on(api));
    }
    let id = broker.group("g").unwrap().members[0].member_id.clone();
    assert!(broker.expel_member("g", &id));
    sleep(SECOND * 40).await;
    offsets(broker)
}

#[test]
fn a_job_with_nothing_to_do_renews_its_offsets() {
    after_a_job(async |broker, mode| {
        for _ in 0..4 {
            sleep(SECOND * 55).await;
            run_job(&broker, mode).await;
        }
        assert_outputs(&broker, 2, 0..10);
    });
}

#[test]
fn an_assignment_renews_the_offsets_whatever_the_commit_interval() {
    after_a_job(async |broker, mode| {
        sleep(SECOND * 50).await;
        let processor = modern(&broker).processor(["t"]);
        let _service = start(mode(processor.commit_interval(RETENTION * 60)), succeed);
        sleep(SECOND * 3).await;
        assert_eq!(offsets_after_a_crash(&broker).await, [10, 10]);
    });
}

#[test]
fn a_paused_processor_renews_its_offsets_whatever_the_commit_interval() {
    after_a_job(async |broker, mode| {
        let processor = modern(&broker).processor(["t"]);
        let service = start(mode(processor.commit_interval(RETENTION * 60)), succeed);
        service.handle.pause().unwrap();
        extend(&broker, 0, 10..20);
        sleep(RETENTION * 3).await;
        assert_eq!(offsets_after_a_crash(&broker).await, [10, 10]);
    });
}

#[test]
fn a_shutdown_leaves_the_offsets_their_whole_retention() {
    after_a_job(async |broker, mode| {
        let service = start(mode(modern(&broker).processor(["t"])), succeed);
        sleep(SECOND * 69).await;
        service.stop().await;
        sleep(RETENTION - SECOND * 2).await;
        assert_eq!(offsets(&broker), [10, 10]);
    });
}

actor_kit::long_test!(offsets_are_renewed_while_a_record_hangs_and_outputs_cannot_be_written);
fn offsets_are_renewed_while_a_record_hangs_and_outputs_cannot_be_written() {
    after_a_job(async |broker, mode| {
        broker.inject(Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce));
        (0..2).for_each(|partition| extend(&broker, partition, 10..11));
        let service = start(mode(modern(&broker).processor(["t"])), |record| {
            hang_if(record.partition() == 1)
        });
        sleep(RETENTION * 3).await;
        // A renewal is no sign that the records' transactions have recovered.
        let totals = service.handle.metrics().transactions;
        assert!(totals.is_none_or(|totals| totals.consecutive_aborts >= 10));
        assert_eq!(offsets_after_a_crash(&broker).await, [10, 10]);
    });
}

#[test]
fn a_processor_that_stops_for_a_missing_topic_renews_its_offsets() {
    after_a_job(async |broker, mode| {
        extend(&broker, 0, 10..11);
        let builder = modern(&broker).set("allow.auto.create.topics", "false");
        let service = start_with(mode(builder.processor(["t"])), async |_| {
            Ok(vec![Output::to("missing")])
        });
        assert!(matches!(
            service.error().await,
            ProcessorError::CannotWrite(_)
        ));
        sleep(SECOND * 55).await;
        assert_eq!(offsets(&broker), [10, 10]);
    });
}

#[test]
fn an_offset_that_the_broker_rejects_does_not_keep_the_others_from_being_renewed() {
    run(async {
        let broker = cluster(TestBroker::builder().offsets_retention(RETENTION), 2, 10);
        let _service = start(modern(&broker).processor(["t"]).exactly_once(), succeed);
        complete(&broker, 2, 10).await;
        let fault = Fault::error(ResponseError::OffsetMetadataTooLarge);
        broker.inject(fault.on(ApiKey::TxnOffsetCommit).partition("t", 0));
        sleep(RETENTION * 2).await;
        assert_eq!(offsets_after_a_crash(&broker).await[1], 10);
    });
}

#[test]
fn an_idle_processor_renews_all_partitions_in_one_transaction_every_ten_seconds() {
    run(async {
        let broker = cluster(TestBroker::builder(), 8, 10);
        let _service = start(modern(&broker).processor(["t"]).exactly_once(), succeed);
        complete(&broker, 8, 10).await;
        broker.clear_requests();
        sleep(SECOND * 100).await;
        let apis = [ApiKey::TxnOffsetCommit, ApiKey::EndTxn, ApiKey::Metadata];
        assert_eq!(apis.map(|api| broker.requests_of(api).len()), [10, 10, 0]);
    });
}

/// TxnOffsetCommit v5 names the topic without its id, and a full buffer sends no Fetch that would
/// reveal the change.
#[test]
fn a_renewal_commits_no_offset_of_a_deleted_topic_to_its_successor() {
    run(async {
        let builder = TestBroker::builder().api_versions(ApiKey::TxnOffsetCommit, 0..=5);
        let broker = cluster(builder, 1, 0);
        (0..50).for_each(|_| append(&broker, 0, [0; 100], 1000));
        let processor = member(&broker).set("buffer.memory", "2097152");
        let service = start(processor.processor(["t"]).exactly_once(), |record| {
            fail_if(record.offset() == 10)
        });
        until(|| committed(&broker, 0) == 10).await;
        service.handle.pause().unwrap();
        sleep(SECOND * 30).await;
        broker.recreate_topic("t").unwrap();
        sleep(SECOND * 30).await;
        service.stop().await;
        assert!(committed(&broker, 0) <= 0);
    });
}

#[test]
fn a_renewal_writes_back_the_groups_offset_and_not_the_members_older_one() {
    run(async {
        let broker = cluster(TestBroker::builder(), 2, 10);
        let _service = start(modern(&broker).processor(["t"]).exactly_once(), succeed);
        complete(&broker, 2, 10).await;
        broker.set_committed("g", "t", 0, 15).unwrap();
        broker.clear_requests();
        until(|| !broker.requests_of(ApiKey::EndTxn).is_empty()).await;
        sleep(SECOND).await;
        assert_eq!(offsets(&broker), [15, 10]);
    });
}

#[test]
fn a_renewal_omits_a_partition_that_has_moved_during_its_lookup() {
    run(async {
        let broker = cluster(
            TestBroker::builder().group_consumer_heartbeat_interval(SECOND / 2),
            2,
            10,
        );
        let first = modern(&broker)
            .set("max.poll.interval.ms", "3000")
            .processor(["t"]);
        let _service = start(first.exactly_once(), succeed);
        complete(&broker, 2, 10).await;
        let fault = broker
            .inject(Fault::error(ResponseError::CoordinatorLoadInProgress).on(ApiKey::OffsetFetch));
        until(|| broker.fault_hits(fault) > 0).await;
        let second = Service::start(modern(&broker).processor(["t"]), succeed);
        let consumer = second.handle.consumer().await.unwrap();
        until(|| consumer.assignment().len() == 1).await;
        broker.clear_requests();
        broker.remove_fault(fault);
        until(|| !broker.requests_of(ApiKey::TxnOffsetCommit).is_empty()).await;
        let renewal = broker
            .requests_of(ApiKey::TxnOffsetCommit)
            .remove(0)
            .summary;
        assert!(
            matches!(&renewal, test_broker::RequestSummary::TxnOffsetCommit { offsets, .. } if offsets.len() == 1),
            "{renewal:?}"
        );
    });
}
