use anyhow::Context;
use consumer_app::TopicPartition;
use consumer_app::processor::{DeadLetter, DeadLetterSink, Outage, Permanent};
use test_broker::{ApiKey, Fault, ResponseError};

use super::*;
use crate::support::{consumer, poll, run};

async fn fail_if(condition: bool) -> Handled {
    if condition {
        Err("declined".into())
    } else {
        Ok(())
    }
}

#[test]
fn a_failing_record_blocks_only_its_key_and_then_stops_the_processor() {
    run(async {
        let broker = keyed(1, 30, 10);
        let service = Service::start(processor(&broker).concurrency(1), |record| {
            fail_if(record.offset() == 3)
        });
        let error = service.error().await.to_string();
        assert!(
            error.starts_with("t-0 at offset 3: attempt 5 failed: declined;"),
            "{error}"
        );
        assert!(broker.group("g").unwrap().members.is_empty());
        assert_eq!(finish(&broker, 30).await, [3, 13, 23]);
    });
}

#[test]
fn p06_the_slot_returns_after_a_panic_and_a_timeout() {
    run(async {
        let broker = keyed(1, 6, 2);
        let service = Service::start(
            processor(&broker).concurrency(1).handler_timeout(SECOND),
            |record| {
                assert_ne!(record.attempt(), 1, "before the future exists");
                async move {
                    assert_ne!(record.attempt(), 2, "in the future");
                    hang_if(record.attempt() == 3).await
                }
            },
        );
        until(|| committed(&broker, 0) == 6).await;
        assert_eq!(service.handle.metrics().retries, 18);
        service.stop().await.assert_once_and_in_key_order(1, 6, 2);
    });
}

#[test]
fn a_permanent_error_is_not_retried_however_it_is_wrapped() {
    run(async {
        let broker = keyed(1, 3, 1);
        let service = Service::start(processor(&broker).skip_failed(), async |record| {
            let error = Permanent::new("malformed");
            match record.offset() {
                0 => Err(error.into()),
                1 => Err(anyhow::Error::from(error).into()),
                _ => Ok(Err(error).context("charging")?),
            }
        });
        until(|| committed(&broker, 0) == 3).await;
        let metrics = service.handle.metrics();
        assert_eq!((metrics.skipped, metrics.retries), (3, 0));
    });
}

#[test]
fn an_outage_backs_off_exponentially_without_using_attempts() {
    run(async {
        let broker = keyed(1, 1, 1);
        let (calls, times) = std::sync::mpsc::channel();
        let impatient = processor(&broker)
            .max_attempts(1)
            .skip_failed()
            .retry_backoff(SECOND, SECOND * 4);
        let service = Service::start(impatient, move |_| {
            calls.send(tokio::time::Instant::now()).unwrap();
            async { Err(Outage::new("no database").into()) }
        });
        until(|| service.handle.metrics().retries == 5).await;
        let times: Vec<_> = times.try_iter().collect();
        for (pair, expected) in times.windows(2).zip([1.0, 2.0, 4.0, 4.0]) {
            assert!(
                (0.8..1.21).contains(&((pair[1] - pair[0]).as_secs_f64() / expected)),
                "{times:?}"
            );
        }
        service.stop().await;
        assert_eq!(committed(&broker, 0), 0);
    });
}

#[test]
fn p02_a_dead_letter_finishes_one_record_and_only_after_its_acknowledgement() {
    run(async {
        let broker = keyed(1, 10, 10);
        broker.create_topic("dead", 1).unwrap();
        broker.inject(Fault::delay(SECOND * 10).on(ApiKey::Produce));
        let service = Service::start(
            processor(&broker).max_attempts(1).dead_letter_topic("dead"),
            async |record| {
                hang_if(record.offset() == 4).await?;
                fail_if([2, 6].contains(&record.offset())).await
            },
        );
        until(|| service.journal.len() == 7).await;
        sleep(SECOND * 5).await;
        assert_eq!(committed(&broker, 0), 2);
        until(|| service.handle.metrics().dead_letters == 2).await;
        service.stop().await;
        assert_eq!(finish(&broker, 10).await, [4]);
    });
}

#[test]
fn p12_a_dead_letter_keeps_the_original_and_replaces_error_headers() {
    run(async {
        let broker = broker(1);
        broker.create_topic("dead", 1).unwrap();
        let original = ProducerRecord::new(vec![0xff_u8, 0])
            .header("a", "1")
            .null_header("a")
            .header("__dlq.errors.timestamp", "1")
            .header("__dlq.errors.message", "old")
            .timestamp(1_700_000_000_123);
        broker.produce("t", 0, [original]).unwrap();
        let _service = Service::start(processor(&broker).dead_letter_topic("dead"), async |_| {
            Err("€".repeat(9999).into())
        });
        until(|| committed(&broker, 0) == 1).await;
        let mut reader = consumer(&broker);
        reader
            .assign([TopicPartition::new("dead", 0)])
            .await
            .unwrap();
        let letters = poll(&mut reader).await;
        let letter = letters.iter().next().unwrap();
        assert_eq!(
            (letters.len(), letter.key(), letter.value()),
            (1, None, Some(&[0xff, 0][..]))
        );
        let headers = letter.headers().iter().map(|header| {
            (
                header.key_str().unwrap(),
                header.value().map(|value| str::from_utf8(value).unwrap()),
            )
        });
        assert_eq!(
            Vec::from_iter(headers),
            [
                ("a", Some("1")),
                ("a", None),
                ("__dlq.errors.topic", Some("t")),
                ("__dlq.errors.partition", Some("0")),
                ("__dlq.errors.offset", Some("0")),
                ("__dlq.errors.group", Some("g")),
                ("__dlq.errors.delivery.count", Some("5")),
                ("__dlq.errors.message", Some(&"€".repeat(341))),
                ("__dlq.errors.timestamp", Some("1700000000123")),
            ]
        );
    });
}

#[test]
fn p12_a_failed_write_stops_the_processor_before_the_record() {
    struct Broken;
    impl DeadLetterSink for Broken {
        async fn write(&self, letter: DeadLetter) -> Handled {
            panic!("no room for {}", letter.failure)
        }
    }
    run(async {
        let broker = keyed(1, 5, 5);
        broker.create_topic("dead", 1).unwrap();
        broker.inject(Fault::error(ResponseError::TopicAuthorizationFailed).on(ApiKey::Produce));
        for (processor, cause) in [
            (
                processor(&broker).dead_letter_topic("dead"),
                "TOPIC_AUTHORIZATION_FAILED",
            ),
            (
                processor(&broker).dead_letter_sink(Broken),
                "panicked: no room for declined",
            ),
        ] {
            let error = Service::start(processor, |record| fail_if(record.offset() == 2))
                .error()
                .await
                .to_string();
            assert!(
                error.starts_with("t-0 at offset 2: cannot write") && error.contains(cause),
                "{error}"
            );
            assert_eq!(committed(&broker, 0), 2);
        }
    });
}

#[test]
fn a_dead_letter_outlasts_an_outage_of_its_topic() {
    run(async {
        let broker = keyed(1, 1, 1);
        broker.create_topic("dead", 1).unwrap();
        broker.remove_leader("dead", 0).unwrap();
        let _service = Service::start(processor(&broker).dead_letter_topic("dead"), |_| {
            fail_if(true)
        });
        sleep(SECOND * 150).await;
        assert_eq!(committed(&broker, 0), 0);
        broker.move_leader("dead", 0, 1).unwrap();
        until(|| committed(&broker, 0) == 1).await;
    });
}

#[test]
fn a_corrupt_log_stops_the_processor() {
    run(async {
        let broker = keyed(1, 1, 1);
        broker.inject(
            Fault::error(ResponseError::CorruptMessage)
                .on(ApiKey::Fetch)
                .partition("t", 0),
        );
        let error = Service::start(processor(&broker), succeed)
            .error()
            .await
            .to_string();
        assert!(error.contains("CORRUPT_MESSAGE"), "{error}");
    });
}

#[test]
fn a_missing_acl_stops_the_processor() {
    for (api, error) in [
        (ApiKey::Fetch, ResponseError::TopicAuthorizationFailed),
        (ApiKey::JoinGroup, ResponseError::GroupAuthorizationFailed),
        (
            ApiKey::OffsetCommit,
            ResponseError::GroupAuthorizationFailed,
        ),
    ] {
        run(async {
            let broker = keyed(1, 5, 5);
            let fault = Fault::error(error).on(api);
            broker.inject(if api == ApiKey::Fetch {
                fault.partition("t", 0)
            } else {
                fault
            });
            let error = Service::start(processor(&broker), succeed)
                .error()
                .await
                .to_string();
            assert!(error.contains("AUTHORIZATION_FAILED"), "{api:?}: {error}");
        });
    }
}

#[test]
fn a_broker_outage_is_reported_and_survived() {
    run(async {
        let broker = keyed(1, 5, 5);
        let service = Service::start(processor(&broker), succeed);
        until(|| service.journal.len() == 5).await;
        broker.kill_node(1).await.unwrap();
        sleep(SECOND * 200).await;
        assert!(service.handle.metrics().last_consumer_error.is_some());
        broker.restart_node(1).await.unwrap();
        append(&broker, 0, 0..5, 1);
        until(|| committed(&broker, 0) == 10).await;
        service.stop().await;
    });
}

#[test]
fn invalid_settings_are_named_and_extreme_ones_work() {
    run(async {
        let broker = keyed(1, 5, 5);
        let new = || processor(&broker);
        for (processor, name) in [
            (builder(&broker).processor(["t"]), "group.id"),
            (member(&broker).processor([""; 0]), "one topic"),
            (new().concurrency(0), "concurrency"),
            (new().concurrency(usize::MAX), "concurrency"),
            (new().max_attempts(0), "max_attempts"),
            (new().commit_interval(Duration::ZERO), "commit_interval"),
            (new().dead_letter_topic("t"), "dead_letter_topic"),
            (new().dead_letter_topic("a b"), "topic name"),
        ] {
            let error = Service::start(processor, succeed).error().await.to_string();
            assert!(error.contains(name), "{error}");
        }
        let max = Duration::MAX;
        let patient = new()
            .retry_backoff(max, max)
            .handler_timeout(max)
            .drain_timeout(max)
            .commit_interval(max);
        let service = Service::start(patient, |record| fail_if(record.offset() == 4));
        until(|| service.handle.metrics().retrying == 1).await;
        service.stop().await;
        assert_eq!(committed(&broker, 0), 4);
    });
}
