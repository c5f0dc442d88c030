//! What does not concern one key alone. Where the Java client has the rule, it is as its version 4.4.0 was seen to
//! apply it.

use super::errors_of;
use crate::{ConfigError, ConfigWarning, ConsumerConfig};

type Pairs<'a> = &'a [(&'a str, &'a str)];

/// A configuration that is valid but for what is given.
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
fn without_brokers_nothing_works() {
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
fn automatic_commits_asked_for_need_a_group() {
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
fn each_group_protocol_has_keys_that_the_other_must_not_be_given() {
    let (consumer, classic) = (
        ("group.protocol", "consumer"),
        ("group.protocol", "classic"),
    );
    // the defaults too, as in Java: who writes them expects them to matter
    for given in [
        ("session.timeout.ms", "45000"),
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
}

#[test]
fn the_heartbeat_of_a_classic_member_is_shorter_than_its_session() {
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

/// The keys that are refused, and what is said of them.
fn refused(pairs: Pairs) -> Vec<(String, String)> {
    let errors = config(pairs).validate().err().into_iter().flatten();
    let refused = errors.map(|error| match error {
        ConfigError::NotYetSupported { key, what, .. } => (key.to_owned(), what.to_owned()),
        ConfigError::NotSupported { key, reason, .. } => (key, reason.to_owned()),
        other => panic!("{pairs:?}: {other}"),
    });
    refused.collect()
}

#[test]
fn what_is_not_there_is_refused_by_name() {
    #[cfg(not(feature = "kerberos"))]
    for protocol in ["SASL_PLAINTEXT", "SASL_SSL"] {
        let kerberos = refused(&[("security.protocol", protocol)]);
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
        assert_eq!(refused(pairs), []);
    }
}

/// Java takes them too; who copies a file from elsewhere should know.
#[test]
fn keys_of_another_way_to_secure_connections_are_a_warning() {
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
    assert_eq!(without_effect(&[trust, jaas]), [trust.0, jaas.0]);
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
fn a_password_that_anyone_can_read_is_a_warning() {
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
fn what_is_the_default_or_has_no_effect_without_a_group_asks_for_nothing() {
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
fn a_pause_above_its_maximum_is_a_warning() {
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
fn limits_that_contradict_each_other_stop_nothing() {
    // KIP-74: a batch larger than a limit is sent all the same; a broker waits for no more than the limit
    let pairs = [
        ("fetch.max.bytes", "0"),
        ("max.partition.fetch.bytes", "0"),
        ("fetch.min.bytes", "100"),
    ];
    assert_eq!(config(&pairs).validate().unwrap(), []);
}
