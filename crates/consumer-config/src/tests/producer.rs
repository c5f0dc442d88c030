//! The keys that a consumer skips and a producer validates.

use std::time::Duration;

use super::{parse, warnings};
use crate::ConsumerConfig;
use crate::internal::{Codec, ProducerSettings, use_for_producer};

#[test]
fn only_a_producer_rejects_an_invalid_value() {
    for key in ConsumerConfig::keys().filter(|key| key.is_deferred()) {
        let name = key.name();
        // The tests below show that a producer skips these instead.
        if key.canonical().name == "acks" || name.ends_with(".level") {
            continue;
        }
        for value in ["", "5s", "-200000", "${env:NO_SUCH_VARIABLE}"] {
            let config = parse(&format!(
                "config.providers=env\n\
                 config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
                 {name}={value}"
            ));
            let skipped = format!("skipped keys that do not apply to this consumer: {name}");
            assert_eq!(warnings(&config), [skipped]);
            let error = ProducerSettings::read(&config).unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}

#[test]
fn the_last_name_of_a_setting_applies() {
    let mut config = parse("delivery.timeout.ms=soon\ntopic.message.timeout.ms=7\nretries=1");
    let settings = ProducerSettings::read(&config).unwrap();
    assert_eq!(settings.delivery_timeout, Some(Duration::from_millis(7)));
    use_for_producer(&mut config);
    assert!(warnings(&config).concat().ends_with(": retries"));
}

#[test]
fn a_delivery_timeout_of_zero_means_none_only_in_librdkafkas_dialect() {
    let config = parse("message.timeout.ms=0");
    let settings = ProducerSettings::read(&config).unwrap();
    assert_eq!(settings.deadline(&config), None);
    ProducerSettings::read(&parse("delivery.timeout.ms=0")).unwrap_err();
}

#[test]
fn unrelated_variables_set_no_key_of_a_producer() {
    let variables = [
        ("BATCH_SIZE", "tcp://127.0.0.1:1"),
        ("LINGER_MS", ""),
        ("BATCH_SIZES", "1"),
    ];
    let config = ConsumerConfig::from_env("", variables).unwrap();
    assert!(config == ConsumerConfig::default());
}

/// Whether a producer waits only for the leader, and its warnings.
fn leader_acks(mut config: ConsumerConfig) -> (bool, String) {
    use_for_producer(&mut config);
    let settings = ProducerSettings::read(&config).unwrap();
    (settings.has_leader_acks(), warnings(&config).concat())
}

#[test]
fn acks_1_applies_only_with_its_second_key_and_other_values_are_skipped() {
    for name in ["acks", "request.required.acks", "topic.acks"] {
        for (value, allows, is_applied, is_skipped) in [
            ("1", "true", true, false),
            ("1", "false", false, true),
            ("ALL", "true", false, false),
            ("-1", "false", false, false),
            ("0", "true", false, true),
            ("2", "true", false, true),
            ("", "true", false, true),
            ("${env:NO_SUCH_VARIABLE}", "true", false, true),
        ] {
            let text = format!(
                "config.providers=env\n\
                 config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
                 {name}={value}\nallow.leader.acks={allows}"
            );
            let (has_leader_acks, warnings) = leader_acks(parse(&text));
            assert_eq!(has_leader_acks, is_applied, "{text}");
            assert_eq!(warnings.ends_with(name), is_skipped, "{text}: {warnings}");
        }
    }
    assert!(!leader_acks(parse("acks=1")).0);
    assert_eq!(warnings(&parse("acks=all")), [""; 0]);
}

#[test]
fn a_later_source_restores_acks_all() {
    let earlier = parse("acks=1\nallow.leader.acks=true");
    let config = earlier.overridden_by(&parse("request.required.acks=-1"));
    assert_eq!(leader_acks(config), (false, String::new()));
}

#[test]
fn leader_acks_conflict_with_idempotence_and_transactions() {
    for entry in ["enable.idempotence=true", "transactional.id=id"] {
        let config = parse(&format!("acks=1\nallow.leader.acks=true\n{entry}"));
        let error = ProducerSettings::read(&config).unwrap_err().to_string();
        let (key, _) = entry.split_once('=').unwrap();
        assert!(error.contains(key) && error.contains("acks=all"), "{error}");
        for alone in ["acks=1", "allow.leader.acks=true"] {
            assert!(!leader_acks(parse(&format!("{alone}\n{entry}"))).0);
        }
    }
}

#[test]
fn an_invalid_compression_level_is_skipped_with_a_warning() {
    for (name, too_high) in [
        ("compression.gzip.level", "10"),
        ("compression.zstd.level", "23"),
        ("compression.level", "13"),
    ] {
        for value in [too_high, "", "best"] {
            let mut config = parse(&format!("{name}={value}"));
            use_for_producer(&mut config);
            let settings = ProducerSettings::read(&config).unwrap();
            assert_eq!(settings.compression_level(Codec::Gzip), None);
            assert_eq!(settings.compression_level(Codec::Zstd), None);
            assert!(warnings(&config).concat().ends_with(name), "{name}={value}");
        }
    }
}

#[test]
fn a_codecs_own_level_precedes_librdkafkas() {
    for (text, gzip, zstd) in [
        ("", None, None),
        ("compression.level=-1", None, None),
        ("topic.compression.level=12", Some(12), Some(12)),
        ("compression.zstd.level=-1", None, Some(-1)),
        (
            "compression.gzip.level=1\ncompression.level=5",
            Some(1),
            Some(5),
        ),
        (
            "compression.level=5\ncompression.zstd.level=22",
            Some(5),
            Some(22),
        ),
    ] {
        let settings = ProducerSettings::read(&parse(text)).unwrap();
        assert_eq!(settings.compression_level(Codec::Gzip), gzip, "{text}");
        assert_eq!(settings.compression_level(Codec::Zstd), zstd, "{text}");
    }
}
