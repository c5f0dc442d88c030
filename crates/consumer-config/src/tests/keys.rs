//! One table row per key: its default, its valid values (with their normalized form where that
//! differs) and invalid ones.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{given, sasl, tls, with};
use crate::key::{Slot, find};
use crate::*;

/// The columns are key | default | accepted | rejected. `~` separates values, `->` precedes the
/// normalized form, and `∅` is the empty value.
const SUPPORTED: &str = "
bootstrap.servers | | a:9092 ~ a:9092, b:9093 -> a:9092,b:9093 | a ~ ∅ ~ ,
share.acknowledgement.mode | implicit | explicit ~ IMPLICIT -> implicit | auto ~ ∅
share.acquire.mode | record_limit | batch_optimized | exact ~ ∅
compression.type | | x |
max.request.size | | x |
partitioner | | x |
metadata.cluster.check.enable | true | false | 1
transaction.timeout.ms | | x |
transactional.id | | x |
schema.registry.url | | x -> [hidden] |
basic.auth.credentials.source | | x |
basic.auth.user.info | | x -> [hidden] |
bearer.auth.credentials.source | | x |
bearer.auth.token | | x -> [hidden] |
bearer.auth.logical.cluster | | x |
bearer.auth.identity.pool.id | | x |
schema.registry.ssl.truststore.location | | x |
schema.registry.ssl.truststore.password | | x -> [hidden] |
schema.registry.ssl.truststore.certificates | | x -> [hidden] |
schema.registry.ssl.keystore.location | | x |
schema.registry.ssl.keystore.password | | x -> [hidden] |
schema.registry.ssl.key.password | | x -> [hidden] |
schema.registry.ssl.ca.location | | x |
schema.registry.ssl.certificate.location | | x |
schema.registry.ssl.key.location | | x |
bearer.auth.issuer.endpoint.url | | x |
bearer.auth.client.id | | x |
bearer.auth.client.secret | | x -> [hidden] |
bearer.auth.scope | | x |
proxy.host | | x |
proxy.port | | 3128 ~ -1 |
schema.registry.proxy | | x -> [hidden] |
key.subject.name.strategy | | x |
value.subject.name.strategy | | x |
context.name.strategy | | x |
json.fail.invalid.schema | true | false ~ FALSE -> false | no
rule.executors._default_.disabled | false | true | no
http.read.timeout.ms | | 0 ~ 60000 | -1
client.id | ∅ | billing-1 ~ a b ~ ∅ |
client.rack | ∅ | eu-1a ~ ∅ |
security.protocol | PLAINTEXT | SSL ~ sasl_ssl -> SASL_SSL ~ Plaintext -> PLAINTEXT ~ SASL_PLAINTEXT | TLS ~ ∅
request.timeout.ms | 30000 | 0 ~ 2147483647 | -1 ~ 2147483648 ~ x ~ 1.5 ~ ∅
default.api.timeout.ms | 60000 | 0 ~ 2147483647 | -1 ~ 2147483648 ~ 1s
retry.backoff.ms | 100 | 0 ~ 9223372036854775807 | -1 ~ 9223372036854775808 ~ x
retry.backoff.max.ms | 1000 | 0 ~ 9223372036854775807 | -1 ~ x
reconnect.backoff.ms | 50 | 0 ~ 9223372036854775807 | -1 ~ x
reconnect.backoff.max.ms | 1000 | 0 ~ 9223372036854775807 | -1 ~ x
socket.connection.setup.timeout.ms | 10000 | 1 ~ 9223372036854775807 | 0 ~ -1
socket.connection.setup.timeout.max.ms | 30000 | 1 ~ 9223372036854775807 | 0 ~ -1
connections.max.idle.ms | 540000 | 0 ~ -1 ~ -7 -> -1 ~ 9223372036854775807 | x ~ 9223372036854775808
send.buffer.bytes | -1 | -1 ~ 1 ~ 2147483647 | 0 ~ -2 ~ 2147483648
receive.buffer.bytes | -1 | -1 ~ 1 ~ 65536 | 0 ~ -2 ~ 2147483648
metadata.max.age.ms | 300000 | 0 ~ 9223372036854775807 | -1 ~ x
metadata.recovery.strategy | rebootstrap | none ~ NONE -> none ~ Rebootstrap -> rebootstrap | ∅ ~ retry
metadata.recovery.rebootstrap.trigger.ms | 300000 | 0 ~ 9223372036854775807 | -1
allow.auto.create.topics | false | true ~ False -> false ~ 1 -> true | 2 ~ yes ~ ∅
fetch.min.bytes | 1 | 0 ~ +5 -> 5 ~ 2147483647 | -1 ~ 2147483648 ~ 0x10 ~ 1e3 ~ 5 0
fetch.max.wait.ms | 500 | 0 ~ 2147483647 | -1 ~ 2147483648
fetch.max.bytes | 52428800 | 0 ~ 2147483647 | -1 ~ 50MB
max.partition.fetch.bytes | 1048576 | 0 ~ 2147483647 | -1
max.poll.records | 500 | 1 ~ 2147483647 | 0 ~ -1
auto.offset.reset | earliest | latest ~ earliest ~ none ~ by_duration:PT1H -> by_duration:PT3600S ~ by_duration:pt0.5s -> by_duration:PT0.500000000S ~ EARLIEST -> earliest ~ beginning -> earliest ~ largest -> latest | oldest ~ by_duration: ~ by_duration:1h ~ by_duration:-PT1H ~ BY_DURATION:PT1H
isolation.level | read_committed | read_committed ~ read_uncommitted ~ READ_COMMITTED -> read_committed | committed ~ ∅
enable.partition.eof | false | true ~ false ~ 1 -> true ~ F -> false | 2 ~ yes
check.crcs | true | false ~ TRUE -> true | no
buffer.memory | 67108864 | 1048576 ~ 9223372036854775807 | 1048575 ~ 0 ~ -1 ~ 64MiB
max.decompressed.batch.bytes | 134217728 | 1 ~ 2147483647 | 0 ~ -1 ~ 2147483648
lag.refresh.interval.ms | 10000 | 100 ~ 2147483647 ~ -1 ~ -2 -> -1 | 0 ~ 99 ~ 10s
enable.metrics.push | true | false ~ TRUE -> true | yes
ready.when.caught.up | false | true ~ FALSE -> false | 1 ~ yes
group.id | | billing ~ ü | ∅
group.instance.id | | node-1 ~ a.b_C | ∅ ~ . ~ .. ~ a b ~ ü
group.protocol | classic | consumer ~ CONSUMER -> consumer ~ Classic -> classic | ∅ ~ kip848
group.remote.assignor | | uniform ~ range | ∅
partition.assignment.strategy | range,cooperative-sticky | range ~ sticky, roundrobin -> sticky,roundrobin ~ org.apache.kafka.clients.consumer.CooperativeStickyAssignor -> cooperative-sticky | ∅ ~ range,range ~ range, ~ Range ~ com.example.MyAssignor
session.timeout.ms | 45000 | 1 ~ 2147483647 | 0 ~ -1
heartbeat.interval.ms | 3000 | 1 ~ 2147483647 | 0 ~ -1
max.poll.interval.ms | 300000 | 1 ~ 2147483647 | 0 ~ 2147483648
enable.auto.commit | true | false ~ true | on
enable.auto.offset.store | true | true ~ false ~ 1 -> true ~ F -> false | 2 ~ yes
auto.commit.interval.ms | 5000 | 0 ~ 2147483647 | -1
exclude.internal.topics | true | false | 0
";

/// The columns are key | accepted values, which request no behaviour | rejected values.
const WITHOUT_EFFECT: &str = "
key.deserializer | org.apache.kafka.common.serialization.ByteArrayDeserializer |
value.deserializer | org.apache.kafka.common.serialization.ByteArrayDeserializer |
interceptor.classes | ∅ | com.example.Audit
metric.reporters | ∅ ~ org.apache.kafka.common.metrics.JmxReporter |
config.providers | ∅ |
config.providers.file.class | | com.example.Vault ~ ∅
security.providers | ∅ | com.example.Provider
bootstrap.resolve.timeout.ms | 0 |
client.dns.lookup | use_all_dns_ips | resolve_canonical_bootstrap_servers_only
metrics.sample.window.ms | 30000 |
metrics.num.samples | 2 |
metrics.recording.level | INFO |
io.threads | 1 | 2 ~ 0 ~ x
internal.throw.on.fetch.stable.offset.unsupported | false | true
internal.leave.group.on.close | true | false
";

const ALL_SUPPORTED: &[&str] = &[SUPPORTED, tls::SUPPORTED, sasl::SUPPORTED];

fn rows(tables: &[&'static str]) -> impl Iterator<Item = Vec<&'static str>> {
    let lines = tables
        .iter()
        .flat_map(|table| table.lines())
        .filter(|line| !line.is_empty());
    lines.map(|line| line.split('|').map(str::trim).collect())
}

fn values(cell: &'static str) -> impl Iterator<Item = &'static str> {
    let cells = cell.split(" ~ ").filter(|value| !value.is_empty());
    cells.map(|value| if value == "∅" { "" } else { value })
}

#[test]
fn every_key_has_its_default_and_accepts_only_valid_values() {
    for row in rows(ALL_SUPPORTED) {
        let [key, default, accepted, rejected] = row[..] else {
            panic!("{row:?}")
        };
        let description = find(key).unwrap();
        assert_eq!(
            description.default_value().as_deref(),
            values(default).next(),
            "{key}"
        );
        for value in values(accepted) {
            let (value, becomes) = value.split_once("->").unwrap_or((value, value));
            let becomes = if becomes.trim() == "∅" {
                ""
            } else {
                becomes.trim()
            };
            let value = if value.trim() == "∅" {
                ""
            } else {
                value.trim()
            };
            let config = with(key, value).unwrap_or_else(|error| panic!("{key}={value}: {error}"));
            assert_eq!(
                given(&config, key).as_deref(),
                Some(becomes),
                "{key}={value}"
            );
        }
        for value in values(rejected) {
            match with(key, value) {
                Err(ConfigError::InvalidValue {
                    key: named,
                    value: shown,
                    default,
                    ..
                }) => {
                    assert_eq!((named, shown.as_str()), (key, value));
                    assert_eq!(default, description.default_value());
                }
                other => panic!("{key}={value}: {other:?}"),
            }
        }
    }
}

#[test]
fn keys_without_effect_accept_only_their_neutral_values() {
    for row in rows(&[WITHOUT_EFFECT, tls::WITHOUT_EFFECT, sasl::WITHOUT_EFFECT]) {
        let [key, accepted, rejected] = row[..] else {
            panic!("{row:?}")
        };
        for value in values(accepted) {
            let config = with(key, value).unwrap_or_else(|error| panic!("{key}={value}: {error}"));
            let mut defaults = ConsumerConfig::default();
            defaults.source.dialect.notice(key);
            defaults.apply_dialect();
            assert_eq!(config, defaults, "{key}={value}");
        }
        for value in values(rejected) {
            let error = with(key, value).unwrap_err();
            let is_rejected = matches!(
                error,
                ConfigError::NotSupported { .. } | ConfigError::NotYetSupported { .. }
            );
            assert!(
                is_rejected && error.to_string().starts_with(key),
                "{key}={value}: {error}"
            );
        }
    }
}

#[test]
fn every_field_has_one_row() {
    let mut listed: Vec<_> = rows(ALL_SUPPORTED).map(|row| row[0]).collect();
    let fields = ConsumerConfig::keys().filter(|key| matches!(key.slot, Slot::Field(_)));
    let mut fields: Vec<_> = fields.map(ConfigKey::name).collect();
    listed.sort_unstable();
    fields.sort_unstable();
    assert_eq!(listed, fields);
}

#[test]
fn every_key_is_declared_once_and_behaves_as_its_status_says() {
    let mut seen = BTreeSet::new();
    for key in ConsumerConfig::keys() {
        let name = key.name();
        assert!(seen.insert(name), "{name}");
        match key.status() {
            KeyStatus::Alias(target) => assert!(
                matches!(
                    find(target).unwrap().slot,
                    Slot::Field(_) | Slot::Deferred(_)
                ),
                "{name}"
            ),
            KeyStatus::Skipped(_) => assert_ne!(
                with(name, "x").unwrap(),
                ConsumerConfig::default(),
                "{name}"
            ),
            KeyStatus::Refused(reason) => assert!(
                with(name, "x").unwrap_err().to_string().contains(reason),
                "{name}"
            ),
            KeyStatus::Supported | KeyStatus::NotYet(_) => {}
        }
    }
}

#[test]
fn getters_are_typed() {
    let config = ConsumerConfig::from_pairs([
        ("fetch.max.wait.ms", "250"),
        ("connections.max.idle.ms", "-1"),
        ("receive.buffer.bytes", "65536"),
        ("send.buffer.bytes", "-1"),
        ("buffer.memory", "9223372036854775807"),
        ("auto.offset.reset", "by_duration:P1DT1.5S"),
        ("isolation.level", "read_committed"),
        ("group.protocol", "Consumer"),
        ("partition.assignment.strategy", "sticky,range"),
        ("security.protocol", "sasl_ssl"),
        ("sasl.mechanism", "SCRAM-SHA-512"),
        ("sasl.login.refresh.min.period.seconds", "90"),
        ("sasl.login.refresh.window.factor", "0.75"),
        ("ssl.enabled.protocols", "TLSv1.3"),
        ("ssl.cipher.suites", "A,B"),
        ("ssl.truststore.type", "pem"),
        ("ssl.key.password", " p w "),
        ("check.crcs", "false"),
    ])
    .unwrap();
    assert_eq!(config.fetch_max_wait(), Duration::from_millis(250));
    assert_eq!(config.connections_max_idle(), None);
    assert_eq!(config.receive_buffer_bytes(), Some(65_536));
    assert_eq!(config.send_buffer_bytes(), None);
    assert_eq!(config.buffer_memory(), i64::MAX.unsigned_abs());
    let reset = Duration::from_secs(86_401) + Duration::from_millis(500);
    assert_eq!(config.auto_offset_reset(), OffsetReset::ByDuration(reset));
    assert_eq!(config.isolation_level(), IsolationLevel::ReadCommitted);
    assert_eq!(config.group_protocol(), GroupProtocol::Consumer);
    assert_eq!(
        config.partition_assignment_strategy(),
        [Assignor::Sticky, Assignor::Range]
    );
    assert!(config.security_protocol().uses_tls() && config.security_protocol().uses_sasl());
    assert_eq!(config.sasl_mechanism(), SaslMechanism::ScramSha512);
    assert_eq!(
        config.sasl_login_refresh_min_period(),
        Duration::from_secs(90)
    );
    assert!((config.sasl_login_refresh_window_factor() - 0.75).abs() < f64::EPSILON);
    assert_eq!(config.ssl_enabled_protocols(), [TlsVersion::Tls13]);
    assert_eq!(config.ssl_cipher_suites(), ["A", "B"]);
    assert_eq!(config.ssl_truststore_type(), StoreType::Pem);
    assert_eq!(config.ssl_key_password().map(Secret::expose), Some("p w"));
    assert!(!config.check_crcs());
    assert_eq!(config.group_id(), None);
}

#[test]
fn an_unknown_key_is_named_with_the_nearest_known_one_and_without_its_value() {
    let cases = [
        ("fetch.min.byte", Some("fetch.min.bytes")),
        ("fetch_min_bytes", Some("fetch.min.bytes")),
        ("Fetch.Min.Bytes", Some("fetch.min.bytes")),
        ("max.poll.record", Some("max.poll.records")),
        ("bootstrap.server", Some("bootstrap.servers")),
        ("auto.ofset.reset", Some("auto.offset.reset")),
        ("group-id", Some("group.id")),
        ("buffer.memroy", Some("buffer.memory")),
        ("max.poll.interval", Some("max.poll.interval.ms")),
        ("group", None),
        ("ack", Some("acks")),
        ("", None),
        ("password", None),
    ];
    for (key, nearest) in cases {
        let error = with(key, "the-value").unwrap_err();
        let expected = ConfigError::UnknownKey {
            key: key.to_owned(),
            did_you_mean: nearest,
        };
        assert_eq!(error, expected);
        assert!(!error.to_string().contains("the-value"));
        assert_eq!(
            error.to_string().contains("did you mean"),
            nearest.is_some()
        );
    }
    let hostile = format!("{}\n\u{1b}[31m", "k".repeat(100_000));
    let message = with(&hostile, "x").unwrap_err().to_string();
    assert!(
        message.len() < 200 && !message.contains('\u{1b}'),
        "{message}"
    );
    assert_eq!(
        with("\u{1b}[31m", "x").unwrap_err().to_string(),
        "\\u{1b}[31m: unknown key"
    );
}

#[test]
fn values_are_trimmed_as_in_java() {
    // Java's `String.trim` removes all characters up to U+0020, and no others.
    assert_eq!(
        with("fetch.min.bytes", "\t\r\n 7\u{1}\0")
            .unwrap()
            .fetch_min_bytes(),
        7
    );
    assert_eq!(
        with("client.id", " \u{a0}a b\u{2003} ")
            .unwrap()
            .client_id(),
        "\u{a0}a b\u{2003}"
    );
}

#[test]
fn a_rejected_value_leaves_the_configuration_unchanged() {
    let mut config = with("fetch.min.bytes", "7").unwrap();
    let before = config.clone();
    config.set("fetch.min.bytes", "-7").unwrap_err();
    config.set("bootstrap.servers", "nowhere").unwrap_err();
    assert_eq!(config, before);
}

#[test]
fn an_error_names_the_key_the_value_the_valid_values_and_the_default() {
    let message = |key, value| with(key, value).unwrap_err().to_string();
    assert_eq!(
        message("fetch.min.bytes", "-1"),
        "fetch.min.bytes=\"-1\": invalid value; expected int: 0 to 2147483647; default is 1"
    );
    assert_eq!(
        message("isolation.level", "committed"),
        "isolation.level=\"committed\": invalid value; expected string: read_uncommitted, read_committed; \
         default is read_committed"
    );
    assert_eq!(
        message("interceptor.classes", "com.example.Audit"),
        "interceptor.classes: not supported: JVM classes cannot be loaded; do the interceptor's work after `poll`; only an empty value is accepted"
    );
    assert_eq!(
        message("io.threads", "2"),
        "io.threads: not supported yet: multiple I/O threads; only 1 is accepted"
    );
}

#[test]
fn all_errors_of_a_configuration_are_reported_together() {
    let pairs = [
        ("fetch.min.bytes", "x"),
        ("no.such.key", "1"),
        ("max.poll.records", "0"),
        ("check.crcs", "true"),
    ];
    let errors = ConsumerConfig::from_pairs(pairs).unwrap_err();
    assert_eq!(errors.as_slice().len(), 3);
    assert_eq!(errors.to_string().lines().count(), 4);
}

#[test]
fn a_later_source_overrides_only_the_keys_that_it_sets() {
    let file = ConsumerConfig::from_pairs([
        ("fetch.min.bytes", "7"),
        ("max.poll.records", "8"),
        ("ssl.key.password", "a"),
    ]);
    let environment = ConsumerConfig::from_pairs([("fetch.min.bytes", "1"), ("group.id", "g")]);
    let config = file.unwrap().overridden_by(&environment.unwrap());
    let expected = [
        ("fetch.min.bytes", "1"),
        ("max.poll.records", "8"),
        ("group.id", "g"),
        ("ssl.key.password", "a"),
    ];
    assert_eq!(config, ConsumerConfig::from_pairs(expected).unwrap());
}

/// Older request versions encode the length of a string in two bytes.
#[test]
fn strings_too_long_for_a_request_are_rejected() {
    for key in [
        "client.id",
        "client.rack",
        "group.id",
        "group.remote.assignor",
    ] {
        let longest = "x".repeat(32_767);
        assert!(ConsumerConfig::from_pairs([(key, longest.as_str())]).is_ok());
        let error = ConsumerConfig::from_pairs([(key, format!("{longest}x").as_str())]);
        let message = error.unwrap_err().to_string();
        assert!(
            message.contains(key) && message.contains("32767 bytes"),
            "{key}"
        );
    }
}
