//! `run_transform`, in what both guarantees have in common.

use consumer_app::health::{HealthStatus, ProblemKind};
use consumer_app::processor::{DeadLetter, DeadLetterSink, Output};
use test_broker::{ApiKey, Fault, ResponseError};

use super::pipeline::{assert_outputs, cluster, complete, outputs, start, start_with, visible};
use super::share_group::worker;
use super::*;
use crate::support::run;

pub(super) type Mode = fn(Processor) -> Processor;
pub(super) const MODES: [Mode; 3] = [
    |plain| plain,
    Processor::exactly_once,
    Processor::exactly_once_in_order,
];

#[test]
fn failed_attempts_write_nothing_and_keys_keep_their_order() {
    for mode in MODES {
        run(async {
            let broker = cluster(TestBroker::builder(), 3, 200);
            let _service = start(mode(processor(&broker)), async |record| {
                sleep(Duration::from_millis(record.offset() as u64 * 37 % 50)).await;
                fail_if(record.offset() % 11 == 0 && record.attempt() < 3).await
            });
            complete(&broker, 3, 200).await;
        });
    }
}

#[test]
fn an_output_keeps_its_fields() {
    for mode in MODES {
        run(async {
            let broker = cluster(TestBroker::builder(), 1, 1);
            let _service = start_with(mode(processor(&broker)), async |_| {
                let full = Output::to("out")
                    .key("k")
                    .value("v")
                    .header("h", "1")
                    .header("h", "")
                    .null_header("n");
                Ok(vec![
                    full.timestamp(1234).partition(2),
                    Output::to("out").partition(2),
                ])
            });
            until(|| committed(&broker, 0) == 1).await;
            let records = broker.partition_records("out", 2).unwrap();
            let [full, empty] = records.as_slice() else {
                panic!("{records:?}")
            };
            let full = full.as_record();
            let headers: Vec<_> = full
                .headers()
                .into_iter()
                .map(|header| header.value())
                .collect();
            assert_eq!(
                (full.key(), full.value(), full.timestamp()),
                (Some(&b"k"[..]), Some(&b"v"[..]), 1234)
            );
            assert_eq!(headers, [Some(&b"1"[..]), Some(&b""[..]), None]);
            assert!(empty.key().is_none() && empty.value().is_none());
        });
    }
}

#[test]
fn a_handlers_test_can_read_an_output() {
    let empty = Output::to("out");
    assert_eq!((empty.key_bytes(), empty.value_bytes()), (None, None));
    assert_eq!(
        (empty.explicit_partition(), empty.explicit_timestamp()),
        (None, None)
    );
    let full = empty.key("k").value("v").header("h", "1").null_header("n");
    let full = full.partition(2).timestamp(1234);
    assert_eq!(full.topic(), "out");
    assert_eq!(full.key_bytes().unwrap(), "k");
    assert_eq!(full.value_bytes().unwrap(), "v");
    assert_eq!(
        Vec::from_iter(full.headers()),
        [("h", Some(&"1".into())), ("n", None)]
    );
    assert_eq!(
        (full.explicit_partition(), full.explicit_timestamp()),
        (Some(2), Some(1234))
    );
}

#[test]
fn t05_lost_responses_duplicate_neither_outputs_nor_dead_letters() {
    for mode in MODES {
        for fault in [
            Fault::close(),
            Fault::error(ResponseError::NotLeaderOrFollower),
        ] {
            run(async {
                let broker = cluster(TestBroker::builder(), 1, 50);
                for topic in ["out", "dead"] {
                    broker.inject(
                        fault
                            .clone()
                            .on(ApiKey::Produce)
                            .topic(topic)
                            .after_applying()
                            .times(3),
                    );
                }
                let _service = start(
                    mode(processor(&broker)).dead_letter_topic("dead"),
                    |record| fail_if(record.offset() == 2),
                );
                complete(&broker, 1, 50).await;
                assert_eq!(broker.records("dead").unwrap().len(), 1);
            });
        }
    }
}

#[test]
fn a_batch_in_flight_follows_a_topic_that_is_recreated_with_fewer_partitions() {
    for (mode, version) in [(MODES[0], 2), (MODES[1], 1), (MODES[1], 2)] {
        for topic in ["out", "dead"] {
            println!("version {version}, {topic}");
            run(async {
                let broker = cluster(TestBroker::builder().transaction_version(version), 3, 0);
                broker.add_partitions("dead", 3).unwrap();
                let lost = broker.inject(Fault::close().on(ApiKey::Produce).after_applying());
                // The wait for a missing topic would end before this timeout.
                let builder = member(&broker).set("transaction.timeout.ms", "120000");
                let processor = mode(builder.processor(["t"])).max_attempts(1);
                let service =
                    start_with(processor.dead_letter_topic("dead"), move |_| async move {
                        fail_if(topic == "dead").await?;
                        // Java's partitioner puts this key into partition 1 of 3.
                        Ok(vec![Output::to("out").key("a")])
                    });
                append(&broker, 2, [0], 1);
                until(|| broker.fault_hits(lost) > 0).await;
                broker.clear_faults();
                broker.delete_topic(topic).unwrap();
                broker.create_topic(topic, 1).unwrap();
                until(|| committed(&broker, 2) == 1).await;
                service.stop().await;
                sleep(SECOND).await;
                assert_eq!(broker.records(topic).unwrap().len(), 1);
            });
        }
    }
}

fn unwritable() -> [Output; 5] {
    let output = || Output::to("out").key("k").value("v");
    [
        output().value(vec![0; 2_000_000]),
        output().partition(3),
        output().partition(-1),
        output().timestamp(-5),
        Output::to("o ut"),
    ]
}

#[test]
fn t07_an_unwritable_output_fails_only_its_input() {
    for mode in MODES {
        for bad in unwritable() {
            run(async {
                let broker = cluster(TestBroker::builder(), 1, 50);
                let service = start_with(
                    mode(processor(&broker)).dead_letter_topic("dead"),
                    move |record| {
                        std::future::ready(Ok(if record.offset() == 9 {
                            vec![bad.clone()]
                        } else {
                            outputs(&record)
                        }))
                    },
                );
                until(|| committed(&broker, 0) == 50).await;
                assert_outputs(&broker, 1, (0..50).filter(|offset| *offset != 9));
                assert_eq!(broker.records("dead").unwrap().len(), 1);
                assert_eq!(
                    (
                        service.handle.metrics().succeeded,
                        service.handle.metrics().held_bytes
                    ),
                    (49, 0)
                );
            });
        }
    }
}

#[test]
fn a_rejected_output_is_not_overtaken_after_an_earlier_one_is_rejected_too() {
    /// Never stores the letter of offset 10.
    struct Stalling;

    impl DeadLetterSink for Stalling {
        fn write(&self, letter: DeadLetter) -> impl Future<Output = Handled> + Send {
            hang_if(letter.record.offset() == 10)
        }
    }

    run(async {
        let broker = cluster(TestBroker::builder(), 1, 50);
        let processor = processor(&broker).exactly_once().dead_letter_sink(Stalling);
        let _service = start_with(processor, async |record| {
            if record.offset() == 5 {
                sleep(SECOND * 5).await;
            }
            match record.offset() {
                5 | 10 => Ok(unwritable()[..1].to_vec()),
                _ => Ok(outputs(&record)),
            }
        });
        until(|| committed(&broker, 0) == 10).await;
        sleep(SECOND * 5).await;
        assert_outputs(&broker, 1, (0..10).filter(|offset| *offset != 5));
    });
}

#[test]
fn a_dropped_request_still_finishes_the_record_whose_letter_it_has_interrupted() {
    struct Slow;

    impl DeadLetterSink for Slow {
        async fn write(&self, _: DeadLetter) -> Handled {
            sleep(SECOND * 10).await;
            Ok(())
        }
    }

    for is_skip in [true, false] {
        run(async {
            let broker = cluster(TestBroker::builder(), 1, 50);
            let processor = processor(&broker).dead_letter_sink(Slow);
            let service = start_with(processor, async |record| match record.offset() {
                10 => Ok(unwritable()[..1].to_vec()),
                _ => Ok(outputs(&record)),
            });
            until(|| committed(&broker, 0) == 10).await;
            let partition = crate::support::tp(0);
            let mut request = Box::pin(async {
                match is_skip {
                    true => service.handle.skip(&partition, 10).await,
                    false => service.handle.dead_letter(&partition, 10).await,
                }
            });
            assert_eq!(futures_util::FutureExt::now_or_never(&mut request), None);
            // The letter ends before the request is dropped.
            sleep(Duration::from_millis(1)).await;
            drop(request);
            until(|| committed(&broker, 0) == 50).await;
            assert_eq!(service.handle.metrics().skipped, u64::from(is_skip));
        });
    }
}

#[test]
fn a_rejected_output_that_stops_the_processor_is_not_overtaken_by_its_key() {
    for mode in MODES {
        run(async {
            let broker = cluster(TestBroker::builder(), 1, 50);
            let service = start_with(mode(processor(&broker)), async |record| {
                match record.offset() {
                    9 => Ok(unwritable()[..1].to_vec()),
                    _ => Ok(outputs(&record)),
                }
            });
            let error = service.error().await;
            assert!(
                matches!(error, ProcessorError::RecordFailed { offset: 9, .. }),
                "{error}"
            );
            let _service = start(mode(processor(&broker)), succeed);
            complete(&broker, 1, 50).await;
        });
    }
}

#[test]
fn a_missing_topic_or_acl_stops_the_processor_and_commits_no_input() {
    for mode in MODES {
        for (is_missing, expected) in [(true, "create the topic"), (false, "grant Write")] {
            run(async {
                let broker = cluster(TestBroker::builder(), 1, 1);
                if is_missing {
                    broker.delete_topic("out").unwrap();
                }
                broker.inject(
                    Fault::error(ResponseError::TopicAuthorizationFailed).on(ApiKey::Produce),
                );
                let processor = member(&broker)
                    .set("allow.auto.create.topics", "false")
                    .processor(["t"]);
                let error = start(mode(processor).skip_failed(), succeed).error().await;
                assert!(
                    matches!(error, ProcessorError::CannotWrite(_))
                        && error.to_string().contains(expected),
                    "{error}"
                );
                assert!(committed(&broker, 0) <= 0);
            });
        }
    }
}

#[test]
fn outputs_count_against_the_budget_while_the_broker_is_slow() {
    for mode in MODES {
        run(async {
            let broker = cluster(TestBroker::builder(), 2, 300);
            broker.inject(Fault::delay(SECOND / 2).on(ApiKey::Produce));
            let processor = member(&broker)
                .set("buffer.memory", "4194304")
                .processor(["t"]);
            let service = start_with(mode(processor).concurrency(4), async |_| {
                Ok(vec![Output::to("out").key("k").value(vec![0; 20_000])])
            });
            let mut peak = 0;
            until(|| {
                peak = service.handle.metrics().held_bytes.max(peak);
                (0..2).all(|partition| committed(&broker, partition) == 300)
            })
            .await;
            assert!((80_000..2_097_152 + 4 * 21_000).contains(&peak), "{peak}");
            assert_eq!(visible(&broker).len(), 600);
        });
    }
}

#[test]
fn until_end_and_records_beyond_the_budget_work_with_outputs() {
    for mode in MODES {
        run(async {
            let broker = cluster(TestBroker::builder(), 2, 0);
            for offset in 0..6 {
                (0..2).for_each(|partition| append(&broker, partition, [offset], 900_000));
            }
            let processor = member(&broker)
                .set("buffer.memory", "2097152")
                .processor(["t"]);
            let service = start(mode(processor).until_end(), succeed);
            timeout(SECOND * 300, service.task)
                .await
                .unwrap()
                .unwrap()
                .unwrap();
            sleep(SECOND).await;
            assert_outputs(&broker, 2, 0..6);
        });
    }
}

#[test]
fn a_share_group_writes_outputs_at_least_once_and_rejects_transactions() {
    run(async {
        let broker = cluster(TestBroker::builder(), 1, 30);
        let error = start(worker(&broker).exactly_once(), succeed).error().await;
        assert!(
            error.to_string().contains("needs a consumer group"),
            "{error}"
        );
        let error = Service::start(processor(&broker).exactly_once(), succeed)
            .error()
            .await;
        assert!(error.to_string().contains("run_transform"), "{error}");
        let _service = start(worker(&broker), succeed);
        until(|| visible(&broker).len() == 30).await;
    });
}

#[test]
fn the_health_names_the_topic_whose_failing_writes_keep_a_record_stuck() {
    for topic in ["out", "dead"] {
        run(async {
            let broker = cluster(TestBroker::builder(), 1, 1);
            let fault = Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce);
            broker.inject(fault.topic(topic));
            let processor = processor(&broker).max_attempts(1).dead_letter_topic("dead");
            let service = start(processor, move |_| fail_if(topic == "dead"));
            sleep(SECOND * 20).await;
            let consumer = service.handle.consumer().await.unwrap();
            let failing_writes = async || {
                let mut problems = consumer.health().await.problems.into_iter();
                problems.find(|problem| problem.kind == ProblemKind::WritesFailing)
            };
            assert!(failing_writes().await.is_none());
            sleep(SECOND * 25).await;
            let message = failing_writes().await.unwrap().message;
            let cause = format!("Produce to {topic} failed: NOT_ENOUGH_REPLICAS");
            assert!(message.contains(&cause), "{message}");
            assert!(consumer.health().await.is_live());

            broker.clear_faults();
            until(|| committed(&broker, 0) == 1).await;
            assert_eq!(consumer.health().await.status, HealthStatus::Healthy);
        });
    }
}

#[test]
fn a_partitioner_that_cannot_be_applied_fails_the_start_of_a_transform() {
    for (key, value) in [
        ("partitioner", "crc"),
        ("partitioner.class", "com.example.ByRegion"),
        ("partitioner.ignore.keys", "true"),
    ] {
        run(async {
            let broker = keyed(1, 1, 1);
            let job = || member(&broker).set(key, value).processor(["t"]).until_end();
            let transform = job().run_transform(async |_| Ok::<_, BoxError>([]));
            let error = transform.await.unwrap_err().to_string();
            assert!(error.contains(&format!("{key} ")), "{error}");
            // Without outputs, the key may be meant for a producer that shares the file.
            job().run(succeed).await.unwrap();
        });
    }
}
