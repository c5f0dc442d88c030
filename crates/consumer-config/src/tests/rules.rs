//! Tests of the rules that involve several keys. Rules that the Java client shares follow the
//! observed behaviour of 4.4.0.

use super::errors_of;
use crate::{ConfigError, ConfigWarning, ConsumerConfig};

type Pairs<'a> = &'a [(&'a str, &'a str)];

/// A configuration with bootstrap servers and these pairs.
fn config(pairs: Pairs) -> ConsumerConfig {
    let servers = [("bootstrap.servers", "localhost:9092")];
    ConsumerConfig::from_pairs(servers.iter().chain(pairs).copied()).unwrap()
}

/// The keys of the conflicts that a configuration has.
fn conflicts(pairs: Pairs) -> Vec<(&'static str, &'static str)> {
    let errors = config(pairs).validate().err().into_iter().flatten();
    errors
        .filter_map(|error| match error {
            ConfigError::Conflict { key, other, .. } => Some((key, other)),
            _ => None,
        })
        .collect()
}

#[test]
fn bootstrap_servers_is_required() {
    let errors = errors_of(ConsumerConfig::default().validate());
    assert!(matches!(
        errors[..],
        [ConfigError::Missing {
            key: "bootstrap.servers",
            ..
        }]
    ));
    assert_eq!(config(&[]).validate().unwrap(), []);
}

#[test]
fn explicit_auto_commit_requires_a_group_id() {
    assert_eq!(
        conflicts(&[("enable.auto.commit", "true")]),
        [("enable.auto.commit", "group.id")]
    );
    assert_eq!(conflicts(&[("enable.auto.commit", "false")]), []);
    assert_eq!(
        conflicts(&[("enable.auto.commit", "true"), ("group.id", "g")]),
        []
    );
    assert!(!config(&[]).enable_auto_commit());
    assert!(config(&[("group.id", "g")]).enable_auto_commit());
    assert!(!config(&[("group.id", "g"), ("enable.auto.commit", "false")]).enable_auto_commit());
}

#[test]
fn keys_of_the_other_group_protocol_are_conflicts() {
    let (consumer, classic) = (
        ("group.protocol", "consumer"),
        ("group.protocol", "classic"),
    );
    // As in Java, even the default value conflicts, because a user who sets it expects an effect.
    for given in [
        ("heartbeat.interval.ms", "3000"),
        ("partition.assignment.strategy", "range"),
    ] {
        assert_eq!(conflicts(&[consumer, given]), [(given.0, "group.protocol")]);
        assert_eq!(conflicts(&[classic, given]), []);
        assert_eq!(conflicts(&[given]), []);
    }
    let remote = ("group.remote.assignor", "uniform");
    assert_eq!(conflicts(&[remote]), [(remote.0, "group.protocol")]);
    assert_eq!(conflicts(&[consumer, remote]), []);
    assert_eq!(conflicts(&[consumer, ("session.timeout.ms", "300000")]), []);
}

#[test]
fn a_classic_heartbeat_interval_must_be_below_the_session_timeout() {
    let group = ("group.id", "g");
    let pair = [("heartbeat.interval.ms", "session.timeout.ms")];
    assert_eq!(
        conflicts(&[group, ("heartbeat.interval.ms", "45000")]),
        pair
    );
    assert_eq!(conflicts(&[group, ("heartbeat.interval.ms", "44999")]), []);
    assert_eq!(conflicts(&[group, ("session.timeout.ms", "3000")]), pair);
    assert_eq!(
        conflicts(&[("heartbeat.interval.ms", "45000")]),
        [],
        "no group, no heartbeat"
    );
    assert_eq!(conflicts(&[group, ("group.protocol", "consumer")]), []);
}

/// The unsupported keys, each with the reason in its error.
fn rejected(pairs: Pairs) -> Vec<(String, String)> {
    let errors = config(pairs).validate().err().into_iter().flatten();
    let rejected = errors.map(|error| match error {
        ConfigError::NotYetSupported { key, what, .. } => (key.to_owned(), what.to_owned()),
        ConfigError::NotSupported { key, reason, .. } => (key, reason.to_owned()),
        other => panic!("{pairs:?}: {other}"),
    });
    rejected.collect()
}

#[test]
fn a_mechanism_missing_from_the_build_is_rejected_by_name() {
    #[cfg(not(feature = "kerberos"))]
    for protocol in ["SASL_PLAINTEXT", "SASL_SSL"] {
        let kerberos = rejected(&[("security.protocol", protocol)]);
        assert_eq!(kerberos.len(), 1);
        assert_eq!(
            kerberos[0].0, "sasl.mechanism",
            "GSSAPI is the default, as in Java"
        );
        assert!(kerberos[0].1.contains("use SCRAM-SHA-512"));
    }
    let scram = ("sasl.mechanism", "SCRAM-SHA-512");
    for pairs in [
        &[("security.protocol", "SSL")][..],
        &[("security.protocol", "SASL_SSL"), scram],
        &[("group.id", "g")],
    ] {
        assert_eq!(rejected(pairs), []);
    }
}

/// `.ci/lean` runs this test, because the workspace's build has the features.
#[cfg(not(any(feature = "aws-msk-iam", feature = "google", feature = "oidc")))]
#[test]
fn a_missing_cargo_feature_is_named_in_the_released_variant() {
    const KEY: &str = "sasl.oauthbearer.token.endpoint.url";
    let errors = config(&[(KEY, "http://localhost")]).validate().unwrap_err();
    let [error @ ConfigError::NotYetSupported { key: KEY, .. }] = errors.as_slice() else {
        panic!("{errors:?}")
    };
    let expected = "not supported: OIDC token retrieval requires the Cargo feature `oidc`";
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn tls_and_sasl_keys_require_a_security_protocol() {
    let pairs = [("ssl.ca.location", "ca.pem"), ("sasl.password", "secret")];
    let errors = errors_of(config(&pairs).validate());
    let [tls, sasl] = errors.as_slice() else {
        panic!("{errors:?}")
    };
    for (error, key, protocol) in [
        (tls, pairs[0].0, "SSL or"),
        (sasl, pairs[1].0, "SASL_SSL or"),
    ] {
        let text = error.to_string();
        assert!(text.starts_with(key), "{text}");
        assert!(text.contains(&format!("set it to {protocol}")), "{text}");
    }
}

#[test]
fn kerberos_keys_require_a_security_protocol() {
    for pair in [
        ("sasl.mechanism", "GSSAPI"),
        ("sasl.kerberos.keytab", "app.keytab"),
    ] {
        let errors = errors_of(config(&[pair]).validate());
        let [error] = errors.as_slice() else {
            panic!("{errors:?}")
        };
        assert!(error.to_string().starts_with(pair.0), "{error}");
    }
}

/// The warning helps a user who has copied a file from another environment.
#[test]
fn keys_unused_by_the_security_protocol_cause_a_warning() {
    let without_effect = |pairs: Pairs| {
        let warnings = config(pairs).validate().unwrap().into_iter();
        let keys = warnings.map(|warning| match warning {
            ConfigWarning::WithoutEffect { key, .. } => key,
            other => panic!("{other}"),
        });
        keys.collect::<Vec<_>>()
    };
    let (trust, jaas) = (
        ("ssl.truststore.location", "ca.pem"),
        ("sasl.jaas.config", "x"),
    );
    let scram = ("sasl.mechanism", "SCRAM-SHA-256");
    let plaintext = [trust, jaas, ("security.protocol", "PLAINTEXT")];
    assert_eq!(without_effect(&plaintext), [trust.0, jaas.0]);
    assert_eq!(
        without_effect(&[trust, jaas, ("security.protocol", "SSL")]),
        [jaas.0]
    );
    let sasl = [trust, jaas, scram, ("security.protocol", "SASL_PLAINTEXT")];
    assert_eq!(without_effect(&sasl), [trust.0]);
    let both = [trust, jaas, scram, ("security.protocol", "SASL_SSL")];
    assert!(without_effect(&both).is_empty());
}

#[test]
fn sasl_plain_without_tls_causes_a_warning() {
    let warnings = |protocol| {
        let pairs = [("security.protocol", protocol), ("sasl.mechanism", "PLAIN")];
        config(&pairs).validate().unwrap()
    };
    assert_eq!(
        warnings("SASL_PLAINTEXT"),
        [ConfigWarning::PasswordInTheOpen]
    );
    assert_eq!(warnings("SASL_SSL"), []);
}

#[test]
fn defaults_and_unused_group_keys_cause_no_warning() {
    let defaults = [
        ("security.protocol", "PLAINTEXT"),
        ("sasl.mechanism", "GSSAPI"),
        ("ssl.protocol", "TLSv1.3"),
    ];
    assert_eq!(config(&defaults).validate().unwrap(), []);
    let group = [
        ("session.timeout.ms", "10000"),
        ("group.instance.id", "i"),
        ("max.poll.interval.ms", "1"),
    ];
    assert_eq!(config(&group).validate().unwrap(), []);
}

#[test]
fn several_rules_report_together() {
    let pairs = [
        ("enable.auto.commit", "true"),
        ("group.remote.assignor", "uniform"),
    ];
    let errors = errors_of(ConsumerConfig::from_pairs(pairs).unwrap().validate());
    assert_eq!(errors.len(), 3, "{errors:?}");
}

#[test]
fn a_backoff_or_timeout_above_its_maximum_causes_a_warning() {
    let warnings = |pairs: Pairs| config(pairs).validate().unwrap();
    for (key, value, maximum) in [
        ("retry.backoff.ms", "1001", "retry.backoff.max.ms"),
        ("reconnect.backoff.ms", "1001", "reconnect.backoff.max.ms"),
        (
            "socket.connection.setup.timeout.ms",
            "30001",
            "socket.connection.setup.timeout.max.ms",
        ),
    ] {
        assert_eq!(
            warnings(&[(key, value)]),
            [ConfigWarning::AboveMaximum { key, maximum }]
        );
    }
    assert_eq!(warnings(&[("retry.backoff.ms", "1000")]), []);
}

#[test]
fn contradictory_fetch_limits_are_accepted() {
    // A broker returns a batch that exceeds a limit anyway (KIP-74), and waits for no more bytes
    // than the limit.
    let pairs = [
        ("fetch.max.bytes", "0"),
        ("max.partition.fetch.bytes", "0"),
        ("fetch.min.bytes", "100"),
    ];
    assert_eq!(config(&pairs).validate().unwrap(), []);
}
