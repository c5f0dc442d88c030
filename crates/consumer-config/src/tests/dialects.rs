//! Configurations written for librdkafka or shared with other clients. librdkafka's readings are
//! those of `kcat -F FILE -X dump`.

use super::{errors_of, given, parse, rejection, warnings, with};
use crate::internal::ProducerSettings;
use crate::{ConfigError, ConsumerConfig};

/// Reads the settings in `text` from a file, JSON, `set` calls and, last, the environment.
fn from_every_source(text: &str) -> [Result<ConsumerConfig, String>; 4] {
    let pairs = || text.lines().map(|line| line.split_once('=').unwrap());
    let json = serde_json::Value::from_iter(pairs());
    let mut built = ConsumerConfig::default();
    let calls = pairs().try_for_each(|(key, value)| built.set(key, value));
    let variables = pairs().map(|(key, value)| {
        (
            format!("KAFKA_{}", key.to_uppercase().replace('.', "_")),
            value,
        )
    });
    [
        ConsumerConfig::from_properties(text).map_err(|error| error.to_string()),
        serde_json::from_value(json).map_err(|error| error.to_string()),
        calls.map(|()| built).map_err(|error| error.to_string()),
        ConsumerConfig::from_env("KAFKA_", variables).map_err(|error| error.to_string()),
    ]
}

#[test]
fn librdkafka_keys_and_values_map_in_every_source() {
    let cases = "\
metadata.broker.list=a,b:1, [::1] -> bootstrap.servers=a:9092,b:1,[::1]:9092
metadata.broker.list=a:1 & bootstrap.servers=a:1, -> bootstrap.servers=a:1
fetch.wait.max.ms=100 -> fetch.max.wait.ms=100
fetch.message.max.bytes=7 -> max.partition.fetch.bytes=7
auto.offset.reset=smallest -> auto.offset.reset=earliest
auto.offset.reset=END -> auto.offset.reset=latest
topic.auto.offset.reset=error -> auto.offset.reset=none
auto.commit.enable=0 -> enable.auto.commit=false
enable.auto.offset.store=false -> enable.auto.offset.store=false
socket.send.buffer.bytes=0 -> send.buffer.bytes=-1
socket.receive.buffer.bytes=9 -> receive.buffer.bytes=9
queued.max.messages.kbytes=2048 -> buffer.memory=2097152
queued.max.messages.kbytes=1 -> buffer.memory=1048576
topic.metadata.refresh.interval.ms=-1 -> metadata.max.age.ms=9223372036854775807
topic.metadata.refresh.interval.ms=1 & metadata.max.age.ms=3 -> metadata.max.age.ms=1
request.timeout.ms=5 & socket.timeout.ms=60 -> request.timeout.ms=60";
    for case in cases.lines() {
        let (text, expected) = case.split_once(" -> ").unwrap();
        let (key, value) = expected.split_once('=').unwrap();
        for config in from_every_source(&text.replace(" & ", "\n")) {
            assert_eq!(
                given(&config.unwrap(), key).as_deref(),
                Some(value),
                "{case}"
            );
        }
    }
}

#[test]
fn conflicts_misspellings_and_unsupported_delivery_settings_fail_in_every_source() {
    for (text, part) in [
        (
            "bootstrap.servers=a:1\nmetadata.broker.list=b:1",
            "different values",
        ),
        (
            "auto.commit.enable=false\ntopic.auto.commit.enable=true",
            "different values",
        ),
        (
            "enable.auto.ofset.store=false",
            "did you mean enable.auto.offset.store?",
        ),
        ("offset.store.method=file", "enable.auto.commit=false"),
        ("topic.blacklist=^audit", "subscription"),
        ("plugin.library.paths=decrypt", "in the application"),
        ("bootstrap.controllers=a:1", "use bootstrap.servers"),
        ("queued.max.messages.kbytes=-1", "invalid value"),
    ] {
        for result in from_every_source(text) {
            let error = result.unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
    for (key, meant) in [
        ("schema.registry.ulr", "schema.registry.url"),
        ("linger.mss", "linger.ms"),
        ("spring.kafka.consumer.group-id", "group.id"),
        ("KAFKA_BOOTSTRAP_SERVERS", "bootstrap.servers"),
    ] {
        assert!(
            rejection(&format!("{key}=x")).ends_with(&format!("did you mean {meant}?")),
            "{key}"
        );
    }
}

#[test]
fn a_later_source_overrides_an_alias() {
    let earlier = with("fetch.wait.max.ms", "1").unwrap();
    let mut config = earlier.overridden_by(&parse("fetch.max.wait.ms=2"));
    assert_eq!(config.fetch_max_wait().as_millis(), 2);
    config.set("fetch.wait.max.ms", "3").unwrap();
    config.set("fetch.max.wait.ms", "4").unwrap_err();
    assert_eq!(config.fetch_max_wait().as_millis(), 3);
}

#[test]
fn skipped_keys_share_one_warning_without_values() {
    let text = "acks=1\nbearer.auth.custom.provider.config=me:hunter2\nqueued.min.messages=1\n\
        key.deserializer=org.apache.kafka.common.serialization.StringDeserializer\n\
        value.deserializer=io.confluent.kafka.serializers.KafkaAvroDeserializer";
    for config in from_every_source(text) {
        assert_eq!(
            warnings(&config.unwrap()),
            [
                "value.deserializer is not applied: keys and values are delivered as bytes",
                "skipped keys that do not apply to this consumer: acks, bearer.auth.custom.provider.config, queued.min.messages",
            ]
        );
    }
    let registry = parse("schema.registry.ssl.truststore.location=a.jks");
    assert_eq!(registry.ssl_truststore_location(), None);
}

#[test]
fn a_librdkafka_configuration_keeps_librdkafkas_meaning() {
    let [sources @ .., environment] =
        from_every_source("connections.max.idle.ms=0\nfetch.wait.max.ms=1");
    for config in sources {
        let config = ConsumerConfig::default().overridden_by(&config.unwrap());
        let reread = serde_json::from_value(serde_json::to_value(&config).unwrap()).unwrap();
        for config in [config, reread] {
            assert_eq!(config.connections_max_idle(), None);
        }
    }
    for config in [
        environment.unwrap(),
        parse("connections.max.idle.ms=0\nacks=all"),
        parse("connections.max.idle.ms=0\nsasl.jaas.config=Module required \\\n debug=true;"),
    ] {
        assert_eq!(
            config.connections_max_idle(),
            Some(std::time::Duration::ZERO)
        );
    }
    assert_eq!(
        parse("bootstrap.servers=a\ndebug=all")
            .bootstrap_servers()
            .to_string(),
        "a:9092"
    );
}

#[test]
fn backslashes_are_literal_only_in_a_librdkafka_file() {
    for (value, other, expected, is_warned) in [
        (r"a\b\u12\\c\", "fetch.wait.max.ms=1", r"a\b\u12\\c\", false),
        (r"a\\b", "fetch.max.wait.ms=1", r"a\b", false),
        (r"a\b", "fetch.max.wait.ms=1", "ab", true),
        (
            r"a\\b",
            "fetch.wait.max.ms=1\nssl.truststore.type=JKS",
            r"a\b",
            false,
        ),
    ] {
        let config = parse(&format!(
            "security.protocol=PLAINTEXT\nbootstrap.servers=a:1,\\\n b:1\nssl.key.password={value}\n{other}"
        ));
        assert_eq!(config.ssl_key_password().unwrap().expose(), expected);
        assert_eq!(config.fetch_max_wait().as_millis(), 1);
        assert_eq!(config.bootstrap_servers().len(), 2);
        assert_eq!(warnings(&config).concat().contains("backslash"), is_warned);
    }
}

#[test]
fn unrelated_variables_change_no_setting() {
    let variables = "PORT=tcp://127.0.0.1:1 PORT_9092_TCP_ADDR=127.0.0.1 SERVICE_HOST=127.0.0.1 PROXY_PORT=tcp://127.0.0.1:1 \
        INTERNAL_SERVICE_PORT=1 SCHEMA_REGISTRY_SERVICE_HOST=x HEAP_OPTS=-Xmx1G DEBUG=y TOPIC=t TOPIC_RETRIES=r PARTITIONS=3 \
        ACK=1 RETRIES=many INTERCEPTORS=audit SSL_PASSWORD=x SSL_CRT_LOCATION=x SASL_USER=x SCHEMA_REGISTRY_URI=x ZOOKEEPER_CONNECT=x \
        SASL_USERNAME= SSL_CA_LOCATION= FETCH_WAIT_MAX_MS= OAUTH_CLIENT_IDS=x";
    let variables = variables
        .split(' ')
        .map(|pair| pair.split_once('=').unwrap());
    let config = ConsumerConfig::from_env("", variables).unwrap();
    assert_eq!(format!("{config:?}"), "{}");
    assert!(
        warnings(&config)
            .concat()
            .ends_with(": debug, retries, zookeeper.connect")
    );

    let config = ConsumerConfig::from_env("", [("FETCH_MESAGE_MAX_BYTES", "1")]).unwrap();
    assert_eq!(
        warnings(&config),
        ["FETCH_MESAGE_MAX_BYTES is ignored; did you mean fetch.message.max.bytes?"]
    );
}

#[test]
fn errors_are_capped() {
    for (lines, end) in [(25, "and 5 more"), (5000, "and at least 980 more")] {
        let error = rejection(&"no.such.key=1\n".repeat(lines));
        assert_eq!(error.lines().count(), 22);
        assert!(error.ends_with(end), "{error}");
    }
}

#[test]
fn only_ini_sections_for_consumers_are_accepted() {
    assert_eq!(
        parse("[default]\nclient.id=a\n[consumer]\ngroup.id=b"),
        parse("client.id=a\ngroup.id=b")
    );
    assert_eq!(parse("[DEFAULT]\nclient.id=a"), parse("client.id=a"));
    let errors = errors_of(ConsumerConfig::from_properties("[staging]\nclient.id=a"));
    assert!(matches!(errors[..], [ConfigError::Syntax { line: 1, .. }]));
}

#[test]
fn a_line_in_another_syntax_is_reported_once_with_its_cause() {
    for (text, cause) in [
        ("[producer]\nacks=all", "INI sections"),
        ("[kafka client] ; main", "INI sections"),
        ("; comment\nclient.id=a", "comment must begin with #"),
        (";group.id=a", "comment must begin with #"),
        ("// comment", "comment must begin with #"),
        ("spring:\n  kafka:\n    bootstrap-servers: a:1", "YAML"),
        ("---\napiVersion: v1\nkind: ConfigMap", "YAML"),
        ("{\n  \"group.id\": \"a\"\n}", "JSON"),
        ("<?xml version=\"1.0\"?>\n<properties>", "XML"),
    ] {
        for before in ["", "sasl.password=a"] {
            let error = rejection(&format!("{before}\n{text}"));
            assert!(
                error.contains("line 2: ") && error.contains(cause),
                "{error}"
            );
            assert_eq!(error.lines().count(), 2, "{error}");
        }
    }
    assert_eq!(
        parse("client.id:\ngroup.id: a"),
        parse("client.id=\ngroup.id=a")
    );
}

#[test]
fn only_the_chosen_dialect_accepts_the_values_of_librdkafka() {
    let load = |base: ConsumerConfig, line| {
        let config = base.with_properties(&format!("bootstrap.servers=b:1\ngroup.id=g\n{line}"));
        config.ok().filter(|config| config.validate().is_ok())
    };
    let lenient = |line| {
        assert!(load(ConsumerConfig::default(), line).is_none(), "{line}");
        load(ConsumerConfig::librdkafka(), line).expect(line)
    };
    assert_eq!(
        lenient("group.instance.id=host:1").group_instance_id(),
        Some("host:1")
    );
    assert_eq!(lenient("group.instance.id=").group_instance_id(), None);
    assert_eq!(
        lenient("group.remote.assignor=").group_remote_assignor(),
        None
    );
    assert_eq!(
        lenient("fetch.max.bytes=0x1000000").fetch_max_bytes(),
        1 << 24
    );
    assert_eq!(
        lenient("session.timeout.ms=10000.0")
            .session_timeout()
            .as_secs(),
        10
    );
    assert_eq!(
        lenient("partition.assignment.strategy=range,")
            .partition_assignment_strategy()
            .len(),
        1
    );
    lenient("group.remote.assignor=uniform");
    assert!(load(ConsumerConfig::librdkafka(), "max.poll.interval.ms=30s").is_none());
}

#[test]
fn librdkafkas_number_formats_apply_to_converted_keys_and_to_the_producers() {
    let load = |key, value| {
        ConsumerConfig::librdkafka()
            .with_pairs([(key, value)])
            .unwrap()
    };
    for number in ["0x4000", "16384.0"] {
        let key = "queued.max.messages.kbytes";
        assert_eq!(load(key, number).buffer_memory(), 16 << 20);
        assert!(
            ConsumerConfig::default()
                .with_pairs([(key, number)])
                .is_err()
        );
        assert_eq!(
            load("transaction.timeout.ms", number).transaction_timeout_ms(),
            Some("16384")
        );
        let settings = ProducerSettings::read(&load("batch.size", number));
        assert_eq!(settings.unwrap().batch_size, Some(16384));
    }
}
