//! The producer's keys, in both dialects.

use consumer_app::ConsumerConfig;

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
            ("allow.leader.acks", "yes"),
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
    assert!(
        log.contains("to this producer: acks; it uses acks=all"),
        "{log}"
    );
}

/// Writes compressible text with these keys. Returns the size of its batch, and the log.
fn compressed_size(codec: &str, keys: &[(&str, &str)]) -> (u64, String) {
    let text = String::from_iter((0..3_000).map(|n| format!("{{\"id\":{}}}", n * n % 1_009)));
    let (log, size) = logged(|| {
        run(async {
            let broker = broker(1);
            let producer = start(&broker, &[&[("compression.type", codec)], keys].concat());
            let output = Output::to("t").value_copied(&text);
            producer.send(output).await.unwrap();
            let records = broker.partition_records("t", 0).unwrap();
            assert_eq!(records[0].value().unwrap(), text.as_bytes());
            producer.metrics().await.unwrap().batch_size_avg
        })
    });
    assert!(!log.contains("skipped"), "{log}");
    (size, log)
}

#[test]
fn a_compression_level_applies_under_javas_and_librdkafkas_key() {
    for (codec, key, [fastest, default, best]) in [
        ("gzip", "compression.gzip.level", ["0", "6", "9"]),
        #[cfg(feature = "libzstd")]
        ("zstd", "compression.zstd.level", ["-131072", "3", "22"]),
    ] {
        let size = |key, level| compressed_size(codec, &[(key, level)]).0;
        let (usual, _) = compressed_size(codec, &[]);
        assert_eq!(size(key, default), usual, "{codec}");
        assert!(size(key, fastest) > usual, "{codec}");
        assert!(size(key, best) < size(key, "1"), "{codec}");
        assert_eq!(size("compression.level", "-1"), usual, "{codec}");
        assert_eq!(size("compression.level", "1"), size(key, "1"), "{codec}");
        assert_ne!(size("compression.level", "12"), size(key, "1"), "{codec}");
    }
}

#[test]
fn a_level_for_a_codec_without_levels_is_reported() {
    let (usual, _) = compressed_size("lz4", &[]);
    let (size, log) = compressed_size("lz4", &[("compression.level", "9")]);
    assert_eq!(size, usual);
    assert!(log.contains("level is not applied to lz4"), "{log}");
    let (_, log) = compressed_size("gzip", &[("compression.level", "9")]);
    assert!(!log.contains("not applied"), "{log}");
}

#[test]
fn a_guessed_dialect_warns_unless_the_partitioner_is_set() {
    let (java, chosen) = (ConsumerConfig::default(), ConsumerConfig::librdkafka());
    let timeout = ("message.timeout.ms", "5000");
    for (config, keys, warnings) in [
        (&java, &[timeout][..], 1),
        (&java, &[timeout, ("partitioner", "murmur2_random")], 0),
        (&java, &[timeout, ("topic.partitioner", "consistent")], 0),
        (&java, &[("delivery.timeout.ms", "5000")], 0),
        (&chosen, &[timeout], 0),
    ] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker(1);
                let configured = || {
                    let builder = builder(&broker).config(config);
                    (keys.iter()).fold(builder, |builder, (key, value)| builder.set(key, value))
                };
                configured().spawn_producer_local().unwrap();
                // A consumer chooses no partitions, so it adds no warning.
                configured().spawn_local().unwrap();
            })
        });
        let count = log.matches("set partitioner=consistent_random").count();
        assert_eq!(count, warnings, "{keys:?}: {log}");
    }
}

#[test]
fn a_processor_with_outputs_warns_of_a_guessed_dialect_too() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker(1);
            let builder = builder(&broker).group_id("g");
            let processor = builder.set("message.max.bytes", "500000").processor(["t"]);
            let processor = processor.local().shutdown_on(sleep(SECOND));
            let running = processor.run_transform(async |_| Ok::<_, std::io::Error>([]));
            running.await.unwrap();
        })
    });
    assert!(log.contains("set partitioner=consistent_random"), "{log}");
}
