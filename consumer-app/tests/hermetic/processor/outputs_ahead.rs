//! A record frees its slot and its key before Kafka has acknowledged its outputs.

use consumer_app::processor::{Output, Permanent, UnwritableTopic};
use test_broker::Link;

use super::*;
use crate::support::run;

/// One key, a round trip of 100 ms away.
fn distant(records: i64) -> TestBroker {
    with_keys(records, 1)
}

fn with_keys(records: i64, keys: i64) -> TestBroker {
    let broker = with_dead_letters(keyed(1, records, keys));
    broker
        .create_topic_with("out", 1, [("max.message.bytes", "50000")])
        .unwrap();
    broker.set_link(Link::default().round_trip(SECOND / 10));
    broker
}

async fn copy(processor: Processor, oversized: Option<i64>) -> Result<(), ProcessorError> {
    let handler = boxed(move |record: Delivery| {
        let size = if Some(record.offset()) == oversized {
            60_000
        } else {
            1
        };
        std::future::ready(Ok(vec![
            Output::to("out")
                .key(record.offset().to_string())
                .value(vec![0; size]),
        ]))
    });
    processor.until_end().run_transform(handler).await
}

fn outputs(broker: &TestBroker) -> Vec<i64> {
    let records = broker.partition_records("out", 0).unwrap();
    records
        .iter()
        .map(|record| {
            str::from_utf8(record.key().unwrap())
                .unwrap()
                .parse()
                .unwrap()
        })
        .collect()
}

fn writes(broker: &TestBroker) -> usize {
    broker
        .requests()
        .iter()
        .filter(|request| request.api_key == test_broker::ApiKey::Produce)
        .count()
}

#[test]
fn the_outputs_of_one_key_share_requests_and_keep_their_order() {
    run(async {
        let broker = distant(1_000);
        copy(processor(&broker), None).await.unwrap();
        assert_eq!(outputs(&broker), Vec::from_iter(0..1_000));
        assert!(writes(&broker) <= 10, "{}", writes(&broker));
    });
}

#[test]
fn outputs_to_varying_topics_do_not_make_their_key_wait() {
    run(async {
        const TOPICS: i64 = 8;
        let (broker, began) = (distant(1_000), Instant::now());
        (0..TOPICS).for_each(|index| broker.create_topic(&format!("out{index}"), 1).unwrap());
        // The bits of the offset select the topics, so a combination recurs only after 256 records.
        let handler = boxed(async |record: Delivery| {
            let topics = (0..TOPICS).filter(|index| (record.offset() >> index) & 1 == 1);
            let outputs = topics.map(|index| Output::to(format!("out{index}")));
            Ok(Vec::from_iter(outputs))
        });
        let job = processor(&broker).until_end();
        job.run_transform(handler).await.unwrap();
        assert_eq!(committed(&broker, 0), 1_000);
        // The start and the close take about 20, and each topic needs a lookup and a first write.
        let round_trips = began.elapsed().as_millis() / 100;
        assert!(round_trips <= 60, "{round_trips}");
    });
}

#[test]
fn a_key_waits_for_an_output_to_a_topic_that_has_begun_to_fail() {
    use test_broker::ResponseError::{NotEnoughReplicas, TopicAuthorizationFailed};
    for error in [TopicAuthorizationFailed, NotEnoughReplicas] {
        run(async {
            let (broker, calls) = (distant(1), Journal::default());
            let journal = calls.clone();
            let handler = boxed(move |record: Delivery| {
                journal.add(&record);
                let output = Output::to("out").key(record.offset().to_string());
                std::future::ready(Ok(vec![output]))
            });
            let processor = processor(&broker).on_unwritable_topic(UnwritableTopic::Wait);
            let _service = spawn_local(processor.run_transform(handler));
            until(|| committed(&broker, 0) == 1).await;
            broker.inject(test_broker::Fault::error(error).on(test_broker::ApiKey::Produce));
            append(&broker, 0, [0], 1);
            sleep(SECOND).await;
            append(&broker, 0, [1; 10], 1);
            sleep(SECOND * 10).await;
            assert_eq!(calls.offsets(0), [0, 1, 2]);
            broker.clear_faults();
            until(|| committed(&broker, 0) == 12).await;
            assert_eq!(outputs(&broker), Vec::from_iter(0..12));
        });
    }
}

#[test]
fn no_call_follows_a_rare_dead_letter_whose_topic_was_denied_since_the_previous_one() {
    run(async {
        let broker = distant(1);
        let service = Service::start(
            processor(&broker).dead_letter_topic("dead"),
            async |record| match record.offset() {
                0 | 1 => Err(Permanent::new("invalid").into()),
                _ => Ok(()),
            },
        );
        until(|| committed(&broker, 0) == 1).await;
        sleep(SECOND * 3).await;
        broker.deny_topic("dead");
        append(&broker, 0, [0; 10], 1);
        let journal = service.journal.clone();
        service.error().await;
        assert_eq!((journal.len(), committed(&broker, 0)), (0, 1));
    });
}

#[test]
fn the_dead_letters_of_one_key_share_requests() {
    run(async {
        let broker = distant(500);
        let service = Service::start(processor(&broker).dead_letter_topic("dead"), async |_| {
            Err(Permanent::new("invalid").into())
        });
        until(|| committed(&broker, 0) == 500).await;
        service.stop().await;
        assert_eq!(letters(&broker), 500);
        assert!(writes(&broker) <= 10, "{}", writes(&broker));
    });
}

#[test]
fn no_output_is_written_after_a_rejected_one_of_its_key_has_stopped_the_processor() {
    run(async {
        let broker = distant(200);
        for _ in 0..2 {
            let error = copy(processor(&broker), Some(50)).await.unwrap_err();
            assert!(
                matches!(error, ProcessorError::RecordFailed { offset: 50, .. }),
                "{error}"
            );
            assert_eq!(committed(&broker, 0), 50);
            assert_eq!(outputs(&broker), Vec::from_iter(0..50));
        }
        copy(processor(&broker), None).await.unwrap();
        assert_eq!(outputs(&broker), Vec::from_iter(0..200));
    });
}

#[test]
fn restarts_at_a_rejected_output_repeat_no_output_of_any_key() {
    run(async {
        let broker = with_keys(500, 10);
        for _ in 0..3 {
            copy(processor(&broker), Some(100)).await.unwrap_err();
        }
        copy(processor(&broker), None).await.unwrap();
        let mut outputs = outputs(&broker);
        outputs.sort_by_key(|offset| offset % 10);
        assert!((outputs.into_iter()).eq((0..10).flat_map(|key| (key..500).step_by(10))));
    });
}

#[test]
fn no_call_follows_an_oversized_dead_letter_of_its_key() {
    run(async {
        let broker = distant(10);
        append(&broker, 0, [0], 60_000);
        append(&broker, 0, [0; 20], 1);
        let service = Service::start(
            processor(&broker).dead_letter_topic("out"),
            async |record| match record.offset() {
                5 | 10 => Err(Permanent::new("invalid").into()),
                _ => Ok(()),
            },
        );
        let journal = service.journal.clone();
        let error = service.error().await;
        assert!(
            matches!(error, ProcessorError::DeadLetterFailed { offset: 10, .. }),
            "{error}"
        );
        assert_eq!((journal.len(), committed(&broker, 0)), (9, 10));
    });
}

#[test]
fn a_rejected_output_that_becomes_a_dead_letter_costs_no_later_one() {
    run(async {
        let broker = distant(20);
        copy(processor(&broker).dead_letter_topic("dead"), Some(5))
            .await
            .unwrap();
        assert_eq!(outputs(&broker), Vec::from_iter((0..5).chain(6..20)));
        assert_eq!((letters(&broker), committed(&broker, 0)), (1, 20));
    });
}

#[test]
fn a_backlog_leaves_memory_for_its_outputs() {
    run(async {
        let broker = with_dead_letters(broker(4));
        for index in 0..120 {
            append(
                &broker,
                index as i32 % 4,
                index * 10..index * 10 + 10,
                10_000,
            );
        }
        broker.set_link(Link::default().round_trip(SECOND / 10));
        let builder = member(&broker).set("buffer.memory", "8000000");
        let processor = builder
            .processor(["t"])
            .local()
            .concurrency(10_000)
            .until_end();
        let handler = boxed(async |_| Ok(vec![Output::to("dead").value(vec![0; 10_000])]));
        let began = Instant::now();
        processor.run_transform(handler).await.unwrap();
        let round_trips = began.elapsed().as_millis() / 100;
        assert_eq!(letters(&broker), 1_200);
        // The start and the close take about 20, and each of the others must carry a tenth of the
        // records' memory.
        assert!(round_trips <= 50, "{round_trips}");
    });
}

/// parallel-consumer#297: waiting for each output's acknowledgement made a fan-out of 700 slow.
#[test]
fn outputs_hold_neither_the_slot_nor_the_key() {
    run(async {
        let broker = broker(1);
        broker.create_topic("out", 1).unwrap();
        broker.set_link(Link::default().round_trip(Duration::from_millis(100)));
        broker.produce("t", 0, [("k", "v"); 100]).unwrap();
        // A round trip per input would take 10 s.
        builder(&broker)
            .group_id("g")
            .processor(["t"])
            .concurrency(1)
            .local()
            .shutdown_on(sleep(SECOND * 3))
            .run_transform(async |r: Delivery| {
                let values = if r.offset() == 0 {
                    0..700
                } else {
                    699 + r.offset()..700 + r.offset()
                };
                let outputs = values.map(|v| Output::to("out").key("k").value(v.to_string()));
                Ok::<Vec<_>, BoxError>(outputs.collect())
            })
            .await
            .unwrap();
        assert_eq!(committed(&broker, 0), 100);
        let outputs = broker.records("out").unwrap();
        assert_eq!(outputs.len(), 799);
        for (i, output) in outputs.iter().enumerate() {
            assert_eq!(output.value().unwrap(), i.to_string().as_str());
        }
    });
}
