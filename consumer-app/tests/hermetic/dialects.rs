//! Keys that librdkafka and the Java client read differently. The expected values are those of
//! librdkafka's `CONFIGURATION.md`.

use std::time::Duration;

use consumer_app::ConsumerConfig;
use consumer_app::config::ConfigWarning;
use tokio::time::sleep;

use crate::support::{broker_with, configured, poll, run};

const SECOND: Duration = Duration::from_secs(1);

/// Layers the sources, which `;` separates; their entries are separated by spaces.
fn layered(sources: &str) -> ConsumerConfig {
    let base = ConsumerConfig::from_properties("bootstrap.servers=a:1\ngroup.id=g").unwrap();
    sources.split(';').fold(base, |config, source| {
        let later = ConsumerConfig::from_properties(&source.replace(' ', "\n"));
        config.overridden_by(&later.expect(sources))
    })
}

/// The same sources as layers, as `set` calls, and as the first after a round trip through serde.
fn readings(sources: &str) -> [ConsumerConfig; 3] {
    let mut called = layered("");
    for source in sources.split(';') {
        for (key, value) in source.split(' ').filter_map(|entry| entry.split_once('=')) {
            called.set(key, value).expect(sources);
        }
        called = called.overridden_by(&ConsumerConfig::default());
    }
    let reread = serde_json::from_value(serde_json::to_value(layered(sources)).unwrap());
    [layered(sources), called, reread.unwrap()]
}

#[test]
fn a_commit_interval_of_zero_disables_periodic_commits_only_for_librdkafka() {
    for (other, periodic) in [("fetch.wait.max.ms", None), ("fetch.max.wait.ms", Some(3))] {
        run(async {
            let broker = broker_with(&[3]);
            let committed = || broker.committed("g", "t", 0).map(|commit| commit.offset);
            let interval = ("auto.commit.interval.ms", "0");
            let mut consumer = configured(&broker, &[("group.id", "g"), interval, (other, "500")]);
            consumer.subscribe(["t"]).await.unwrap();
            assert_eq!(poll(&mut consumer).await.len(), 3);
            consumer.poll(SECOND).await.unwrap();
            if periodic.is_none() {
                sleep(SECOND * 60).await;
            }
            assert_eq!(committed(), periodic);
            consumer.close(SECOND).await.unwrap();
            assert_eq!(committed(), Some(3));
        });
    }
}

#[test]
fn a_legacy_commit_key_never_overrides_the_current_one() {
    for legacy in [
        "auto.commit.enable",
        "topic.auto.commit.enable",
        "topic.enable.auto.commit",
    ] {
        for (sources, commits) in [
            ("enable.auto.commit=false;LEGACY=true", false),
            ("LEGACY=true;enable.auto.commit=false;LEGACY=true", false),
            ("enable.auto.commit=false LEGACY=true", false),
            ("LEGACY=true enable.auto.commit=false", false),
            ("enable.auto.commit=true;LEGACY=false", true),
            ("LEGACY=true;LEGACY=false", false),
        ] {
            let sources = sources.replace("LEGACY", legacy);
            for config in readings(&sources) {
                assert_eq!(config.enable_auto_commit(), commits, "{sources}");
            }
            let warnings = layered(&sources).validate().unwrap();
            assert!(
                matches!(&warnings[..], [warning] if warning.to_string().starts_with(legacy)),
                "{sources}: {warnings:?}"
            );
        }
    }
    for config in readings("auto.commit.interval.ms=9000;topic.auto.commit.interval.ms=10") {
        assert_eq!(config.auto_commit_interval(), SECOND * 9);
    }
}

#[test]
fn librdkafkas_metadata_age_only_shortens_the_refresh_interval() {
    for (sources, seconds) in [
        ("AGE=3600000", 3600),
        ("AGE=3600000 debug=all", 300),
        ("debug=all;AGE=3600000", 300),
        ("AGE=3600000;debug=all", 300),
        ("AGE=60000 debug=all", 60),
        ("REFRESH=600000", 600),
        ("REFRESH=10000;AGE=3600000", 10),
        ("AGE=60000 REFRESH=600000", 60),
        ("AGE=900000;REFRESH=600000", 600),
        ("AGE=1000 REFRESH=600000;AGE=900000", 600),
    ] {
        let sources = sources
            .replace("AGE", "metadata.max.age.ms")
            .replace("REFRESH", "topic.metadata.refresh.interval.ms");
        for config in readings(&sources) {
            assert_eq!(config.metadata_max_age(), SECOND * seconds, "{sources}");
        }
    }
}

#[test]
fn the_chosen_dialect_applies_to_every_source() {
    let base = ConsumerConfig::librdkafka;
    let pairs = [
        ("bootstrap.servers", "a"),
        ("sasl.oauthbearer.config", "secret"),
    ];
    let variables =
        pairs.map(|(key, value)| (format!("K_{}", key.replace('.', "_").to_uppercase()), value));
    for config in [
        base().with_pairs(pairs).unwrap(),
        base()
            .with_properties(
                &pairs
                    .map(|(key, value)| format!("{key}={value}\n"))
                    .concat(),
            )
            .unwrap(),
        base().with_env("K_", variables).unwrap(),
        base()
            .with_table(serde_json::Value::from_iter(pairs))
            .unwrap(),
    ] {
        let expected = serde_json::json!({
            "bootstrap.servers": "a:9092",
            "partition.assignment.strategy": "range,roundrobin",
            "partitioner": "consistent_random",
        });
        assert_eq!(serde_json::to_value(&config).unwrap(), expected);
        let warnings = config.validate().unwrap();
        assert!(
            matches!(&warnings[..], [ConfigWarning::Skipped { keys, .. }] if *keys == [pairs[1].0])
        );
    }
}

#[test]
fn a_guessed_dialect_keeps_the_partitioner_and_rejects_token_keys() {
    let mut config = layered("queued.min.messages=1 compression.codec=lz4");
    assert_eq!(
        (config.partitioner(), config.compression_type()),
        (None, Some("lz4"))
    );
    assert!(config.set("sasl.oauthbearer.config", "a").is_err());
}

#[test]
fn unsigned_tokens_are_skipped_only_if_the_consumer_needs_none() {
    use consumer_app::sasl::{TokenFuture, TokenSource};
    struct Tokens;
    impl TokenSource for Tokens {
        fn token(&self) -> TokenFuture<'_> {
            Box::pin(std::future::pending())
        }
    }
    run(async {
        let broker = broker_with(&[1]);
        let plain = || {
            crate::support::builder(&broker)
                .config(&ConsumerConfig::librdkafka())
                .set("enable.sasl.oauthbearer.unsecure.jwt", "true")
                .set("sasl.mechanism", "OAUTHBEARER")
                .set("group.protocol", "consumer")
        };
        let sasl = || plain().set("security.protocol", "SASL_PLAINTEXT");
        plain()
            .set("security.protocol", "PLAINTEXT")
            .spawn_local()
            .unwrap();
        sasl()
            .set("sasl.oauthbearer.token.endpoint.url", "https://a.invalid")
            .token_source(Tokens)
            .spawn_local()
            .unwrap();
        let error = sasl().spawn_local().unwrap_err().to_string();
        assert!(error.contains("OAUTHBEARER needs tokens"), "{error}");
    });
}

/// The test builds no client, because that would connect to the page's addresses.
#[cfg(feature = "tls-core")]
#[test]
fn each_configuration_for_hosted_kafka_loads_without_a_warning() {
    let page = include_str!("../../../docs/guide/hosted-kafka.md");
    let blocks: Vec<&str> = page.split("```properties").skip(1).collect();
    assert!(!blocks.is_empty(), "the page has no configuration");
    for block in blocks {
        let (text, _) = block.split_once("```").expect("the end of the block");
        let config = ConsumerConfig::from_properties(text).expect(text);
        let warnings = config.validate().expect(text);
        assert!(warnings.is_empty(), "{text}: {warnings:?}");
    }
}
