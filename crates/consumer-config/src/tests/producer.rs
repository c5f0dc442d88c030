//! The keys that a consumer skips and a producer validates.

use std::time::Duration;

use super::{parse, warnings};
use crate::ConsumerConfig;
use crate::internal::{ProducerSettings, use_for_producer};

#[test]
fn only_a_producer_rejects_an_invalid_value() {
    for key in ConsumerConfig::keys().filter(|key| key.is_deferred()) {
        let name = key.name();
        for value in ["", "5s", "-1", "${env:NO_SUCH_VARIABLE}"] {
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
