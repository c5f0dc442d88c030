//! Every value of a configuration enum reaches the actors. The enums are non-exhaustive, so the
//! compiler cannot check their mappings.

use std::time::Duration;

use consumer_app::ConsumerConfig;

use crate::support::{broker_with, configured, run, tp};

/// The values in the key's description, without the remarks and aliases that follow them.
fn documented_values(name: &str) -> Vec<String> {
    let key = ConsumerConfig::keys().find(|key| key.name() == name);
    let allowed = key.expect(name).allowed();
    let list = allowed.split(';').next().unwrap_or_default();
    list.trim_start_matches("one or more of ")
        .split(", ")
        .take_while(|value| !value.contains(' '))
        .map(|value| value.replace("PnDTnHnMn.nS", "PT1H"))
        .collect()
}

#[test]
fn consumer_joins_its_group_with_every_documented_value() {
    for (key, known) in [
        ("group.protocol", 2),
        ("partition.assignment.strategy", 4),
        ("auto.offset.reset", 4),
    ] {
        let values = documented_values(key);
        assert!(values.len() >= known, "{key}: {values:?}");
        for value in values {
            run(async {
                let broker = broker_with(&[1]);
                let mut consumer = configured(&broker, &[("group.id", "g"), (key, &value)]);
                consumer.subscribe(["t"]).await.unwrap();
                // With `none`, the poll fails after the assignment.
                let _ = consumer.poll(Duration::from_secs(30)).await;
                assert_eq!(consumer.assignment(), [tp(0)], "{key}={value}");
            });
        }
    }
}

#[test]
fn a_rejected_setting_converts_to_the_consumers_error() {
    let configure = || -> consumer_app::Result<()> {
        Ok(ConsumerConfig::librdkafka().set("fetch.min.bytes", "many")?)
    };
    let error = configure().unwrap_err();
    assert!(matches!(&error, consumer_app::Error::Config(errors) if errors.as_slice().len() == 1));
    assert!(error.to_string().contains("fetch.min.bytes"), "{error}");
}
