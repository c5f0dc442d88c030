//! Transactions under faults.
//!
//! Other clients have had the faults below. The names of these tests, and of those in
//! `producer-actor`, carry their ids.
//!
//! | id | what must hold |
//! |---|---|
//! | T01, T02 | a delayed EndTxn or Produce request does not join a later transaction |
//! | T03 | the records of an aborted transaction are written by a later one |
//! | T04 | under `latest`, an aborted first transaction does not move the starting position |
//! | T05 | a batch that was written despite an error is not written twice |
//! | T06 | an unanswered EndTxn counts as neither a commit nor an abort |
//! | T07 | no transaction commits without all its outputs, and an oversized one fails only its input |
//! | T08 | no transaction commits unless TxnOffsetCommit has succeeded for every partition |
//! | T09 | outputs whose offsets the metadata cannot list are withheld, and unreadable metadata is an error |
//! | T10 | metadata that the broker rejects as too large aborts the transaction and lowers the limit |
//! | T11 | results of an earlier assignment are never committed |
//! | T12 | offsets are never committed without a generation |
//! | T13 | a new owner waits for stable offsets |
//! | T14 | the commit at a revocation has both outputs and offsets |
//! | T15 | rebalances finish under load |
//! | T16 | the next transaction's outputs wait for EndTxn |
//! | T17 | filtered records are committed, and an idle processor opens no transaction except to renew its offsets |
//! | T18 | a timed-out transaction or an expired producer id is outlasted |
//! | T19 | an instance whose id is taken stops |
//! | T20 | a new epoch or producer id from EndTxn restarts the sequences |

mod brokers;
mod distance;
mod fatal_errors;
mod ids;
mod isolation;
mod last_transaction;
mod memory;
mod recovery;
mod recreation;

use actor_kit::{Sweep, sweep};
use consumer_app::OffsetReset;
use consumer_app::processor::Order;
use test_broker::{ApiKey, Fault, RequestSummary, ResponseError};

use super::pipeline::{KEYS, assert_outputs, cluster, complete, extend, start, visible};
use super::*;
use crate::support::pipes::{CuttablePipe, Pipe};
use crate::support::run;

const VERSIONS: [i16; 2] = [1, 2];
const STEPS: [ApiKey; 6] = [
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::Produce,
    ApiKey::TxnOffsetCommit,
    ApiKey::EndTxn,
];

fn versioned(version: i16, partitions: i32, count: i64) -> TestBroker {
    cluster(
        TestBroker::builder().transaction_version(version),
        partitions,
        count,
    )
}

fn pipeline(builder: ConsumerBuilder) -> Processor {
    builder.processor(["t"]).exactly_once()
}

async fn uneven(record: Delivery) -> Handled {
    sleep(Duration::from_millis(
        20 + record.offset() as u64 * 37 % 200,
    ))
    .await;
    Ok(())
}

/// A member whose network can be cut, which the others cannot tell from a crash.
fn cuttable(broker: &TestBroker, builder: ConsumerBuilder) -> (Arc<CuttablePipe>, Processor) {
    let network = CuttablePipe::new(Pipe::new(broker));
    let builder = builder.connector(Arc::<CuttablePipe>::clone(&network));
    (network, pipeline(builder))
}

fn commits(broker: &TestBroker) -> u64 {
    broker
        .transactions()
        .iter()
        .map(|found| found.commits)
        .sum()
}

sweep!(
    long,
    t01_t02_t03_t06_a_late_request_of_any_step_repeats_or_loses_no_output
);
fn t01_t02_t03_t06_a_late_request_of_any_step_repeats_or_loses_no_output(sweep: &Sweep) {
    inject_into_each_step(sweep, &[Fault::delay(SECOND * 31)]);
}

fn inject_into_each_step(sweep: &Sweep, faults: &[Fault]) {
    for version in VERSIONS {
        for (api, (index, fault)) in sweep
            .one_in(4, STEPS)
            .into_iter()
            .flat_map(|api| faults.iter().enumerate().map(move |fault| (api, fault)))
        {
            if version == 2 && matches!(api, ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn) {
                continue;
            }
            println!("version {version}, {api:?}, fault {index}");
            run(async {
                let broker = versioned(version, 2, 20);
                let fault = fault.clone().on(api).times(2);
                let early = (api == ApiKey::InitProducerId).then(|| broker.inject(fault.clone()));
                let service = start(pipeline(member(&broker)), uneven);
                until(|| service.journal.len() > 5).await;
                let fault = early.unwrap_or_else(|| broker.inject(fault));
                // A late request must meet a later transaction.
                for offset in 20..100 {
                    (0..2).for_each(|partition| extend(&broker, partition, offset..offset + 1));
                    sleep(SECOND).await;
                }
                complete(&broker, 2, 100).await;
                assert!(broker.fault_hits(fault) > 0);
                assert_eq!(
                    (
                        service.handle.metrics().succeeded,
                        service.stop().await.len()
                    ),
                    (200, 200)
                );
            });
        }
    }
}

sweep!(long, t13_t18_a_crash_at_any_moment_repeats_no_output);
fn t13_t18_a_crash_at_any_moment_repeats_no_output(sweep: &Sweep) {
    for (version, (key, value)) in sweep.one_of([1, 2, 2].into_iter().zip(PROTOCOLS)) {
        run(async {
            let broker = versioned(version, 2, 600);
            for api in STEPS {
                broker.inject(Fault::delay(SECOND / 50).on(api));
            }
            for crash in 0..12 {
                let (network, processor) = cuttable(&broker, member(&broker).set(key, value));
                let service = start(processor, uneven);
                until(|| service.journal.len() > 20).await;
                sleep(Duration::from_millis(crash * 13)).await;
                network.cut_all();
                service.task.abort();
            }
            assert!(broker.transactions().iter().any(|found| found.aborts > 0));
            let _service = start(pipeline(member(&broker).set(key, value)), uneven);
            complete(&broker, 2, 600).await;
        });
    }
}

sweep!(long, t14_t15_rebalances_under_load_call_no_handler_twice);
fn t14_t15_rebalances_under_load_call_no_handler_twice(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        println!("{key}={value}");
        run(async {
            let broker = versioned(2, 4, 1000);
            let join = || {
                start(
                    pipeline(member(&broker).set(key, value)).concurrency(4),
                    uneven,
                )
            };
            let (resident, mut calls) = (join(), 0);
            for _ in 0..3 {
                sleep(SECOND * 7).await;
                let guest = join();
                sleep(SECOND * 15).await;
                let began = Instant::now();
                let handled = guest.stop().await.len();
                assert!(handled > 0);
                assert!(began.elapsed() < SECOND * 2, "{:?}", began.elapsed());
                calls += handled;
            }
            complete(&broker, 4, 1000).await;
            assert_eq!(calls + resident.stop().await.len(), 4000);
        });
    }
}

sweep!(t11_results_of_an_earlier_assignment_are_never_committed);
fn t11_results_of_an_earlier_assignment_are_never_committed(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        println!("{key}={value}");
        run(async {
            let broker = versioned(2, 2, 100);
            let slow = pipeline(member(&broker).set(key, value)).commit_interval(SECOND * 100);
            let zombie = start(slow, succeed);
            until(|| zombie.journal.len() == 200).await;
            let id = broker.group("g").unwrap().members[0].member_id.clone();
            let _successor = start(pipeline(member(&broker).set(key, value)), succeed);
            assert!(broker.expel_member("g", &id));
            sleep(SECOND * 200).await;
            assert_eq!(broker.group("g").unwrap().members.len(), 2);
            complete(&broker, 2, 100).await;
            // The results for the partition that did not return have been dropped too.
            let metrics = zombie.handle.metrics();
            let uncommitted = metrics.transactions.unwrap().uncommitted;
            assert_eq!((uncommitted, metrics.held_bytes), (0, 0));
        });
    }
}

#[test]
fn t08_t12_a_rejected_offset_commit_commits_no_output() {
    for version in VERSIONS {
        for error in [
            ResponseError::IllegalGeneration,
            ResponseError::UnknownMemberId,
            ResponseError::InvalidCommitOffsetSize,
        ] {
            run(async {
                let broker = versioned(version, 2, 20);
                let fault = broker.inject(
                    Fault::error(error)
                        .on(ApiKey::TxnOffsetCommit)
                        .partition("t", 1),
                );
                let service = start(pipeline(member(&broker)), succeed);
                sleep(SECOND * 20).await;
                let metrics = service.handle.metrics().transactions.unwrap();
                assert_eq!((visible(&broker).len(), metrics.uncommitted), (0, 40));
                assert!(metrics.consecutive_aborts > 1 && metrics.last_abort.is_some());
                broker.remove_fault(fault);
                complete(&broker, 2, 20).await;
                let generations = broker
                    .requests()
                    .into_iter()
                    .filter_map(|request| match request.summary {
                        RequestSummary::TxnOffsetCommit { generation, .. } => Some(generation),
                        _ => None,
                    });
                assert!(generations.min() >= Some(0));
            });
        }
    }
}

#[test]
fn t09_outputs_whose_offsets_the_metadata_cannot_list_are_withheld() {
    run(async {
        let broker = versioned(2, 1, 6000);
        let (network, processor) = cuttable(&broker, member(&broker));
        let service = start(
            processor.order(Order::Unordered).concurrency(4000),
            |record| hang_if(record.offset() % 2 == 0),
        );
        until(|| service.journal.len() == 3000).await;
        sleep(SECOND).await;
        let withheld = service.handle.metrics().transactions.unwrap().uncommitted;
        assert!((1000..2000).contains(&withheld), "{withheld}");
        network.cut_all();
        service.task.abort();
        let successor = start(pipeline(member(&broker)), succeed);
        until(|| committed(&broker, 0) == 6000).await;
        assert_eq!(successor.journal.len(), 3000 + withheld);
        let mut outputs = visible(&broker);
        assert_eq!(outputs.len(), 6000);
        outputs.sort();
        outputs.dedup();
        assert_eq!(outputs.len(), 6000);
    });
}

/// A resumed partition commits its first record alone. The second has failed once, and the metadata
/// has no room for that time.
#[test]
fn t09_a_successor_commits_records_that_have_failed_although_the_metadata_is_full() {
    run(async {
        let broker = versioned(2, 1, 100);
        let settings = || {
            let processor = pipeline(member(&broker)).order(Order::Unordered);
            let processor = processor.concurrency(100).max_commit_metadata(60);
            processor.retry_for(SECOND * 3600).drain_timeout(SECOND)
        };
        let first = start(settings(), |record| {
            hang_if(record.offset() < 2 || record.offset() % 2 == 1)
        });
        sleep(SECOND * 5).await;
        drop(first.stop);
        first.task.await.unwrap().unwrap();
        let _successor = start(settings(), async |record| {
            fail_if(record.offset() == 1 && record.attempt() == 1).await?;
            sleep(SECOND * u32::from(record.offset() == 0)).await;
            Ok(())
        });
        until(|| committed(&broker, 0) == 100).await;
    });
}

#[test]
fn t09_unreadable_metadata_of_ours_is_an_error_and_another_clients_is_not() {
    for (metadata, is_ours) in [
        ("done.v1:AAAA", true),
        ("done.v9:AAAA", true),
        ("streams", false),
    ] {
        run(async {
            let broker = versioned(2, 1, 10);
            let consumer = member(&broker).spawn_local().unwrap();
            let mut next = consumer_app::OffsetAndMetadata::from(0);
            next.metadata = metadata.to_owned();
            consumer
                .commit_offsets([(crate::support::tp(0), next)])
                .await
                .unwrap();
            let service = start(pipeline(member(&broker)), succeed);
            if is_ours {
                assert!(matches!(
                    service.error().await,
                    ProcessorError::UnreadableCommit { offset: 0, .. }
                ));
                assert_eq!(visible(&broker).len(), 0);
            } else {
                complete(&broker, 1, 10).await;
            }
        });
    }
}

#[test]
fn a_slow_handler_holds_no_transaction_open_and_delays_only_what_the_mode_orders() {
    for is_in_order in [false, true] {
        run(async {
            let broker = versioned(2, 1, 50);
            let processor = pipeline(member(&broker));
            let processor = if is_in_order {
                processor.exactly_once_in_order()
            } else {
                processor
            };
            let _service = start(processor, async |record| {
                sleep(SECOND * 100 * u32::from(record.offset() == 10)).await;
                Ok(())
            });
            sleep(SECOND * 50).await;
            assert!(
                broker
                    .transactions()
                    .iter()
                    .all(|found| !found.state.is_open() && found.aborts == 0)
            );
            assert_outputs(
                &broker,
                1,
                (0..50)
                    .filter(|offset| *offset < 10 || (!is_in_order && offset % KEYS != 10 % KEYS)),
            );
            assert_eq!(
                broker.committed("g", "t", 0).unwrap().metadata.is_empty(),
                is_in_order
            );
            complete(&broker, 1, 50).await;
        });
    }
}

sweep!(t04_t17_the_first_position_and_filtered_records_commit_and_an_idle_member_does_not);
fn t04_t17_the_first_position_and_filtered_records_commit_and_an_idle_member_does_not(
    sweep: &Sweep,
) {
    run(async {
        let broker = versioned(2, 1, 2);
        let latest = || pipeline(member(&broker).auto_offset_reset(OffsetReset::Latest));
        broker.inject(
            Fault::error(ResponseError::IllegalGeneration)
                .on(ApiKey::TxnOffsetCommit)
                .times(1),
        );
        let service = start(latest(), succeed);
        sleep(SECOND * sweep.size(200, 600)).await;
        assert_eq!((committed(&broker, 0), commits(&broker)), (2, 1));
        // The record at offset 2 has no output.
        extend(&broker, 0, 2..3);
        sleep(SECOND * sweep.size(200, 600)).await;
        assert_eq!((committed(&broker, 0), commits(&broker)), (3, 2));
        service.stop().await;
        extend(&broker, 0, 3..10);
        let _service = start(latest(), succeed);
        until(|| committed(&broker, 0) == 10).await;
        assert_outputs(&broker, 1, 2..10);
    });
}

#[test]
fn t18_t20_an_expired_id_and_an_overflowing_epoch_are_outlasted() {
    for version in VERSIONS {
        run(async {
            let builder = TestBroker::builder()
                .transaction_version(version)
                .first_producer_epoch(32_760);
            let broker = cluster(builder, 1, 100);
            let service = start(pipeline(member(&broker)), uneven);
            complete(&broker, 1, 100).await;
            assert!(broker.expire_transactional_id(&broker.transactions()[0].transactional_id));
            extend(&broker, 0, 100..200);
            complete(&broker, 1, 200).await;
            assert_eq!(service.stop().await.len(), 200);
        });
    }
}

actor_kit::long_test!(t19_a_static_members_successor_stops_it);
fn t19_a_static_members_successor_stops_it() {
    for version in VERSIONS {
        run(async {
            let broker = versioned(version, 1, 800);
            let instance = || {
                start(
                    pipeline(member(&broker).set("group.instance.id", "a")),
                    uneven,
                )
            };
            let first = instance();
            until(|| first.journal.len() > 50).await;
            let second = instance();
            println!("{}", first.error().await);
            complete(&broker, 1, 800).await;
            assert_eq!(broker.transactions().len(), 1);
            second.stop().await;
        });
    }
}

#[test]
fn old_brokers_and_a_missing_acl_are_rejected_before_any_call() {
    for is_old in [true, false] {
        run(async {
            let builder = TestBroker::builder();
            let builder = if is_old {
                builder
                    .transaction_version(0)
                    .api_versions(ApiKey::InitProducerId, 0..=2)
                    .api_versions(ApiKey::TxnOffsetCommit, 0..=2)
            } else {
                builder
            };
            let broker = cluster(builder, 1, 10);
            if !is_old {
                broker.inject(
                    Fault::error(ResponseError::TransactionalIdAuthorizationFailed)
                        .on(ApiKey::InitProducerId),
                );
            }
            let service = start(pipeline(member(&broker)), succeed);
            let journal = service.journal.clone();
            let error = service.error().await.to_string();
            assert!(
                error.contains(if is_old {
                    "Kafka 2.5"
                } else {
                    "transactional id g-"
                }),
                "{error}"
            );
            assert_eq!(journal.len(), 0);
        });
    }
}

#[test]
fn aborted_inputs_are_not_read() {
    run(async {
        let broker = versioned(2, 1, 0);
        let batch = test_broker::BatchBuilder::new()
            .producer(9000, 0, 0)
            .transactional()
            .record("a");
        let marker = test_broker::BatchBuilder::end_transaction(9000, 0, false).base_offset(1);
        for batch in [batch, marker] {
            broker.append_raw("t", 0, &batch.build()).unwrap();
        }
        let service = start(
            pipeline(member(&broker).set("isolation.level", "read_uncommitted")),
            succeed,
        );
        until(|| committed(&broker, 0) == 2).await;
        assert_eq!(service.stop().await.len(), 0);
    });
}

#[test]
fn a_deleted_input_topic_does_not_block_the_others() {
    run(async {
        let broker = versioned(2, 1, 300);
        broker.create_topic("gone", 1).unwrap();
        append_to(&broker, "gone", 0, [0; 3], 1);
        let unknown = Fault::error(ResponseError::UnknownTopicOrPartition);
        broker.inject(unknown.on(ApiKey::TxnOffsetCommit).topic("gone"));
        let service = start(
            member(&broker).processor(["t", "gone"]).exactly_once(),
            uneven,
        );
        complete(&broker, 1, 300).await;
        service.stop().await;
    });
}

#[test]
fn a_transaction_that_cannot_finish_within_its_timeout_shrinks() {
    run(async {
        let broker = versioned(2, 1, 60);
        broker.inject(Fault::delay(SECOND).on(ApiKey::Produce));
        let processor = pipeline(
            member(&broker)
                .set("max.request.size", "1000")
                .set("compression.type", "lz4"),
        );
        let output = || {
            consumer_app::processor::Output::to("out")
                .key("k")
                .value(vec![0; 900])
        };
        let service =
            super::pipeline::start_with(processor, move |_| std::future::ready(Ok(vec![output()])));
        until(|| committed(&broker, 0) == 60).await;
        sleep(SECOND).await;
        assert!(service.handle.metrics().transactions.unwrap().aborts > 0);
        assert_eq!(visible(&broker).len(), 60);
    });
}

#[test]
fn the_producers_keys_apply_and_are_checked() {
    run(async {
        let broker = versioned(2, 1, 10);
        let keys = |codec| {
            member(&broker)
                .set("transactional.id", "shared")
                .set("compression.type", codec)
        };
        let error = start(pipeline(keys("brotli")), succeed).error().await;
        assert!(
            error.to_string().contains("compression.type must be"),
            "{error}"
        );
        let _services = [(); 2].map(|()| start(pipeline(keys("zstd")), succeed));
        complete(&broker, 1, 10).await;
        let ids = broker
            .transactions()
            .into_iter()
            .filter(|found| found.transactional_id.starts_with("shared-"));
        assert_eq!(ids.count(), 2);
        let check = |codec| async move {
            let report = consumer_app::check::Check::new(keys(codec))
                .exactly_once()
                .run_local()
                .await;
            report
                .first_failure()
                .map(ToString::to_string)
                .unwrap_or_default()
        };
        assert_eq!(check("zstd").await, "");
        assert!(check("brotli").await.contains("compression.type"));
        broker.inject(
            Fault::error(ResponseError::TransactionalIdAuthorizationFailed).on(ApiKey::EndTxn),
        );
        assert!(check("zstd").await.contains("WRITE and DESCRIBE"));
    });
}
