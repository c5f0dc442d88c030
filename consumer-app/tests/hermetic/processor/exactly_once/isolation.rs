//! An abort delays only the records that have caused it, and costs a bounded number of writes.

use actor_kit::{Sweep, sweep};
use consumer_app::health::HealthStatus;
use consumer_app::processor::{ControlError, Output, TransactionMetrics};

use super::super::pipeline::start_with;
use super::*;
use crate::processor::transform::MODES;
use crate::support::log::logged;
use crate::support::tp;

fn serve(
    processor: Processor,
    outputs: impl Fn(&Delivery) -> Vec<Output> + Send + Sync + 'static,
) -> Service {
    start_with(processor, move |record| {
        std::future::ready(Ok(outputs(&record)))
    })
}

fn to(topic: &str, record: &Delivery) -> Output {
    Output::to(topic)
        .partition(0)
        .key(record.key().unwrap().to_vec())
        .value(record.offset().to_string())
}

fn count(broker: &TestBroker, topic: &str) -> usize {
    broker.records(topic).unwrap().len()
}

/// The records and markers in partition 0 of `out`, also those of aborted transactions.
fn written(broker: &TestBroker) -> i64 {
    broker.offsets("out", 0).unwrap().log_end_offset
}

fn totals(service: &Service) -> TransactionMetrics {
    service.handle.metrics().transactions.unwrap_or_default()
}

async fn health(service: &Service) -> consumer_app::health::Health {
    service.handle.consumer().await.unwrap().health().await
}

fn with_audit(version: i16, partitions: i32, records: i64) -> TestBroker {
    let broker = versioned(version, partitions, records);
    broker.create_topic("audit", 1).unwrap();
    broker
}

fn too_few_replicas(topic: &str) -> Fault {
    let fault = Fault::error(ResponseError::NotEnoughReplicas);
    fault.on(ApiKey::Produce).topic(topic)
}

sweep!(an_unavailable_output_delays_only_its_keys_and_its_retries_write_nothing_else);
fn an_unavailable_output_delays_only_its_keys_and_its_retries_write_nothing_else(sweep: &Sweep) {
    for (version, has_leader) in sweep.one_in(3, [(1, false), (1, true), (2, false), (2, true)]) {
        run(async {
            let broker = with_audit(version, 2, 70);
            match has_leader {
                true => drop(broker.inject(too_few_replicas("audit"))),
                false => broker.remove_leader("audit", 0).unwrap(),
            }
            let service = serve(pipeline(member(&broker)), |record| {
                let is_audited = (record.partition(), record.offset()) == (0, 3);
                let audit = is_audited.then(|| to("audit", record));
                [to("out", record)].into_iter().chain(audit).collect()
            });
            sleep(SECOND * 10).await;
            assert_eq!(count(&broker, "out"), 130);
            let before = written(&broker);
            sleep(SECOND * 60).await;
            // The first protocol adds partitions in advance, so each abort writes a marker to them.
            let markers = if version == 1 {
                totals(&service).aborts
            } else {
                0
            };
            assert!(written(&broker) - before <= markers as i64);
            let found = health(&service).await.to_string();
            assert!(found.contains("audit-0 is unavailable"), "{found}");

            broker.clear_faults();
            broker
                .move_leader("audit", 0, broker.node_ids()[0])
                .unwrap();
            sleep(SECOND * 6).await;
            assert_eq!((count(&broker, "out"), count(&broker, "audit")), (140, 1));
            assert_eq!(health(&service).await.status, HealthStatus::Healthy);
            assert_eq!(service.stop().await.len(), 140);
        });
    }
}

#[test]
fn an_unavailable_dead_letter_topic_delays_no_other_key() {
    run(async {
        let broker = versioned(2, 1, 70);
        broker.inject(too_few_replicas("dead"));
        let processor = pipeline(member(&broker)).dead_letter_topic("dead");
        let _service = serve(processor, |record| match record.offset() {
            3 => vec![to("out", record).partition(9)],
            _ => vec![to("out", record)],
        });
        sleep(SECOND * 10).await;
        assert_eq!(count(&broker, "out"), 60);
        broker.clear_faults();
        until(|| committed(&broker, 0) == 70).await;
    });
}

#[test]
fn a_leader_that_does_not_respond_delays_no_output_of_another() {
    run(async {
        let broker = with_audit(2, 2, 10);
        let [silent, healthy] = broker.node_ids()[..] else {
            panic!("the cluster has two nodes")
        };
        broker.move_leader("audit", 0, silent).unwrap();
        broker.move_leader("out", 0, healthy).unwrap();
        broker.inject(Fault::silence().on(ApiKey::Produce).node(silent));
        let _service = serve(pipeline(member(&broker)), |record| {
            vec![to(["audit", "out"][record.partition() as usize], record)]
        });
        sleep(SECOND * 20).await;
        assert_eq!(count(&broker, "out"), 10);
        broker.clear_faults();
        until(|| committed(&broker, 0) == 10).await;
    });
}

#[test]
fn outputs_without_a_key_avoid_an_unavailable_partition() {
    run(async {
        let broker = versioned(2, 1, 0);
        broker.inject(too_few_replicas("out").partition("out", 1));
        let _service = serve(pipeline(member(&broker)), |_| vec![Output::to("out")]);
        for offset in 0..20 {
            extend(&broker, 0, offset..offset + 1);
            sleep(SECOND).await;
        }
        assert_eq!(count(&broker, "out"), 20);
    });
}

#[test]
fn outputs_that_wait_for_a_retry_and_fill_the_memory_stop_no_other_partition() {
    run(async {
        let broker = with_audit(2, 2, 100);
        broker.inject(too_few_replicas("audit"));
        let builder = member(&broker).set("buffer.memory", "2097152");
        let service = serve(pipeline(builder).concurrency(2), |record| {
            let topic = ["audit", "out"][record.partition() as usize];
            vec![to(topic, record).value(vec![0; 300_000])]
        });
        until(|| committed(&broker, 1) == 100).await;
        assert!(service.handle.metrics().held_bytes < 3 << 20);
    });
}

#[test]
fn small_outputs_keep_their_rate_beside_large_ones_that_wait_for_a_retry() {
    run(async {
        let broker = with_audit(2, 2, 0);
        extend(&broker, 0, 0..100);
        broker.inject(too_few_replicas("audit"));
        let builder = member(&broker).set("buffer.memory", "2097152");
        let service = serve(pipeline(builder).concurrency(2), |record| {
            vec![match record.partition() {
                0 => to("audit", record).value(vec![0; 300_000]),
                _ => to("out", record),
            }]
        });
        sleep(SECOND * 5).await;
        extend(&broker, 1, 0..200);
        until(|| committed(&broker, 1) == 200).await;
        assert!(totals(&service).commits < 20, "{:?}", totals(&service));
    });
}

#[test]
fn rejected_outputs_at_most_triple_the_writes() {
    for delay in [Duration::ZERO, SECOND / 2] {
        run(async {
            let broker = versioned(2, 1, 1000);
            let limit = [("max.message.bytes", "10000")];
            broker.create_topic_with("small", 1, limit).unwrap();
            broker.inject(Fault::delay(delay).on(ApiKey::Produce));
            let processor = pipeline(member(&broker)).dead_letter_topic("dead");
            let service = serve(processor, |record| match record.offset() % 20 {
                19 => vec![to("small", record).value(vec![0; 10_001])],
                _ => vec![to("out", record)],
            });
            until(|| committed(&broker, 0) == 1000).await;
            sleep(SECOND).await;
            assert_eq!((count(&broker, "out"), count(&broker, "dead")), (950, 50));
            // Each transaction adds at most one marker.
            let found = totals(&service);
            let records = written(&broker) - (found.commits + found.aborts) as i64;
            assert!(records <= 3 * 950, "{records} in {found:?}");
        });
    }
}

#[test]
fn a_restart_that_stops_at_the_same_rejected_output_writes_no_later_one() {
    for mode in &MODES[1..] {
        run(async {
            let broker = versioned(2, 1, 100);
            let limit = [("max.message.bytes", "10000")];
            broker.create_topic_with("small", 1, limit).unwrap();
            let mut after_first_run = None;
            for _ in 0..3 {
                let processor = mode(processor(&broker));
                let service = serve(processor, |record| match record.offset() {
                    3 => vec![to("small", record).value(vec![0; 10_001])],
                    _ => vec![to("out", record)],
                });
                let error = service.error().await;
                let is_own = matches!(error, ProcessorError::RecordFailed { offset: 3, .. });
                assert!(is_own, "{error}");
                let written = written(&broker);
                assert_eq!(written, *after_first_run.get_or_insert(written));
            }
            assert_eq!((committed(&broker, 0), count(&broker, "out")), (3, 3));
        });
    }
}

#[test]
fn an_input_that_outlasts_the_timeout_fails_and_blocks_no_other() {
    run(async {
        let broker = versioned(2, 2, 1);
        broker.inject(Fault::delay(SECOND).on(ApiKey::Produce));
        let builder = member(&broker).set("max.request.size", "1000");
        let service = serve(pipeline(builder), |record| match record.partition() {
            0 => vec![to("out", record).value(vec![0; 900]); 20],
            _ => vec![to("out", record)],
        });
        sleep(SECOND * 20).await;
        assert_eq!(committed(&broker, 1), 1);
        let error = service.error().await;
        assert!(
            matches!(error, ProcessorError::RecordFailed { offset: 0, .. })
                && error.to_string().contains("transaction.timeout.ms"),
            "{error}"
        );
    });
}

#[test]
fn transactions_with_a_slow_broker_grow_again_after_a_timeout() {
    run(async {
        let broker = versioned(2, 1, 1);
        for api in [ApiKey::Produce, ApiKey::TxnOffsetCommit, ApiKey::EndTxn] {
            broker.inject(Fault::delay(SECOND).on(api));
        }
        broker.inject(Fault::delay(SECOND * 12).on(ApiKey::Produce).times(1));
        let service = serve(pipeline(member(&broker)), |record| vec![to("out", record)]);
        until(|| committed(&broker, 0) == 1).await;
        extend(&broker, 0, 1..2000);
        until(|| committed(&broker, 0) == 2000).await;
        assert!(totals(&service).commits < 12, "{:?}", totals(&service));
    });
}

#[test]
fn a_quota_is_named_and_counted_and_costs_one_abort() {
    run(async {
        let broker = versioned(2, 1, 60);
        broker.inject(Fault::throttle(SECOND * 12).on(ApiKey::Produce));
        let builder = member(&broker).set("max.request.size", "10000");
        let service = serve(pipeline(builder), |record| {
            vec![to("out", record).value(vec![0; 900])]
        });
        until(|| committed(&broker, 0) == 60).await;
        let found = totals(&service);
        assert_eq!(found.aborts, 1, "{found:?}");
        assert!(found.throttle_time_ms >= 6 * 12_000, "{found:?}");
        let cause = found.last_abort.unwrap();
        assert!(cause.contains("throttled Produce for 12000 ms"), "{cause}");
    });
}

#[test]
fn a_record_that_waits_for_its_transaction_can_be_given_up() {
    // The record is in the open transaction at first, and later waits for its retry.
    for (seconds, is_skip) in [(1, true), (45, false), (45, true)] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = with_audit(2, 1, 10);
                broker.inject(too_few_replicas("audit"));
                let processor = member(&broker).processor(["t"]).exactly_once_in_order();
                let service = serve(processor.dead_letter_topic("dead"), |record| {
                    vec![to(
                        if record.offset() == 3 { "audit" } else { "out" },
                        record,
                    )]
                });
                until(|| service.journal.len() == 10).await;
                sleep(SECOND * seconds).await;
                match is_skip {
                    true => service.handle.skip(&tp(0), 3).await.unwrap(),
                    false => service.handle.dead_letter(&tp(0), 3).await.unwrap(),
                }
                until(|| committed(&broker, 0) == 10).await;
                broker.clear_faults();
                sleep(SECOND * 10).await;
                let counts = ["out", "audit", "dead"].map(|topic| count(&broker, topic));
                assert_eq!(counts, [9, 0, usize::from(!is_skip)]);
            });
        });
        assert_eq!(log.contains("it waits for a transaction"), seconds == 45);
        assert!(!log.contains("check the handler"), "{log}");
    }
}

#[test]
fn a_dead_letter_whose_record_is_skipped_meanwhile_is_reported_as_not_written() {
    run(async {
        let broker = versioned(2, 1, 1);
        broker.inject(too_few_replicas("dead"));
        let processor = pipeline(member(&broker)).dead_letter_topic("dead");
        let service = start(processor, |_| hang_if(true));
        until(|| service.handle.metrics().in_flight == 1).await;
        let partition = tp(0);
        let mut letter = Box::pin(service.handle.dead_letter(&partition, 0));
        timeout(SECOND * 20, &mut letter).await.unwrap_err();
        service.handle.skip(&partition, 0).await.unwrap();
        assert_eq!(letter.await, Err(ControlError::NotWritten));
    });
}

#[test]
fn a_removed_member_does_not_repeat_its_transaction_before_its_next_heartbeat() {
    for (key, value) in PROTOCOLS {
        run(async {
            let broker = versioned(2, 1, 1);
            let processor = pipeline(member(&broker).set(key, value));
            let service = serve(processor, |record| vec![to("out", record)]);
            until(|| committed(&broker, 0) == 1).await;
            let id = broker.group("g").unwrap().members[0].member_id.clone();
            assert!(broker.expel_member("g", &id));
            extend(&broker, 0, 1..100);
            until(|| committed(&broker, 0) == 100).await;
            assert!(written(&broker) < 210, "{:?}", totals(&service));
        });
    }
}
