//! The producer's keys, in both dialects.

use super::*;
use crate::support::log::logged;

#[test]
fn an_invalid_value_is_rejected_with_its_key() {
    run(async {
        let broker = broker(1);
        for (key, value) in [
            ("linger.ms", "NaN"),
            ("linger.ms", "120000"),
            ("queue.buffering.max.ms", "-1"),
            ("queue.buffering.max.messages", "-1"),
            ("delivery.timeout.ms", "0"),
            ("batch.size", "1k"),
            ("max.in.flight", "0"),
            ("enable.idempotence", "yes"),
            ("compression.type", "xz"),
            ("message.max.bytes", "0"),
            ("partitioner.class", "Own"),
            ("enable.gapless.guarantee", "true"),
            ("transaction.two.phase.commit.enable", "true"),
        ] {
            let error = builder(&broker)
                .set(key, value)
                .spawn_producer_local()
                .unwrap_err()
                .to_string();
            assert!(error.contains(key), "{error}");
            builder(&broker).set(key, value).spawn_local().unwrap();
        }
    });
}

#[test]
fn librdkafkas_names_apply_and_only_the_others_are_reported_as_skipped() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker(1);
            let producer = start(
                &broker,
                &[
                    ("acks", "1"),
                    ("compression.codec", "lz4"),
                    ("message.timeout.ms", "1500"),
                    ("queue.buffering.max.ms", "0.5"),
                ],
            );
            producer.send(sized(0, 900_000)).await.unwrap();
            assert!(producer.metrics().await.unwrap().batch_size_avg < 10_000);
            assert_eq!(
                failure(producer.try_enqueue(sized(0, 1_000_000))).0,
                SendErrorKind::TooLarge
            );
            broker.freeze_node(1).unwrap();
            let began = Instant::now();
            assert_eq!(
                failure(producer.send(numbered(1)).await),
                (SendErrorKind::TimedOut, Outcome::Unknown)
            );
            assert_eq!(began.elapsed().as_millis(), 1_500);
        })
    });
    assert!(log.contains("always uses acks=all: acks\n"), "{log}");
}

#[test]
fn a_lack_of_idempotence_fails_the_records_only_if_the_key_is_set() {
    run(async {
        let broker = broker(1);
        broker.inject(
            Fault::error(ResponseError::ClusterAuthorizationFailed).on(ApiKey::InitProducerId),
        );
        let strict = start(&broker, &[("enable.idempotence", "true")]);
        assert_eq!(
            failure(strict.send(numbered(0)).await),
            (SendErrorKind::Unauthorized, Outcome::NotWritten)
        );
        let lenient = start(&broker, &[]);
        lenient.send(numbered(1)).await.unwrap();
        assert!(lenient.health().await.to_string().contains("idempotence"));
    });
}
