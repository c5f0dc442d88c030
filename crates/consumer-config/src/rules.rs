//! Rules that involve several keys or the build: required keys, conflicts and missing features.

use super::compat::kerberos::NO_KERBEROS;
use super::dialect::Dialect;
use super::error::{ConfigError, ConfigErrors, ConfigWarning};
use super::feature::Feature;
use super::key::{self, Field, Slot};
use super::security::Sources;
use super::{ConsumerConfig, GroupProtocol, SaslMechanism, SecurityProtocol};

/// Applies all rules.
pub(super) fn check(
    config: &ConsumerConfig,
    sources: &Sources,
) -> Result<Vec<ConfigWarning>, ConfigErrors> {
    let mut errors = ConfigErrors::new();
    check_servers(config, &mut errors);
    check_commits(config, &mut errors);
    check_group_protocol(config, &mut errors);
    check_security(config, &mut errors);
    check_protocol_is_chosen(config, sources, &mut errors);
    errors.into_result(warnings(config, sources))
}

fn check_servers(config: &ConsumerConfig, errors: &mut ConfigErrors) {
    let servers = config.bootstrap_servers();
    if servers.is_empty() {
        errors.push(ConfigError::Missing {
            key: "bootstrap.servers",
            advice: "list one or more brokers as host:port",
        });
    }
    let actual = config.security_protocol();
    if let Some(named) = servers.protocol().filter(|named| *named != actual) {
        errors.push(ConfigError::Conflict {
            key: "bootstrap.servers",
            other: "security.protocol",
            rule: format!(
                "the addresses use {named}, but security.protocol is {actual}; make them match"
            ),
        });
    }
}

fn check_commits(config: &ConsumerConfig, errors: &mut ConfigErrors) {
    let is_explicit = config.is_given("enable.auto.commit") && config.auto_commit_setting();
    if is_explicit && config.group_id().is_none() {
        errors.push(ConfigError::Conflict {
            key: "enable.auto.commit",
            other: "group.id",
            rule: "automatic commits require group.id".to_owned(),
        });
    }
}

fn check_group_protocol(config: &ConsumerConfig, errors: &mut ConfigErrors) {
    let excluded: &[&'static str] = match config.group_protocol() {
        // librdkafka ignores the key.
        GroupProtocol::Classic if config.source.dialect == Dialect::Librdkafka => &[],
        GroupProtocol::Classic => &["group.remote.assignor"],
        // With KIP-848, these are settings of the coordinator.
        GroupProtocol::Consumer => &["partition.assignment.strategy", "heartbeat.interval.ms"],
    };
    for key in excluded.iter().filter(|key| config.is_given(key)) {
        let rule = format!(
            "{key} must not be set when group.protocol is {}",
            config.group_protocol()
        );
        errors.push(ConfigError::Conflict {
            key,
            other: "group.protocol",
            rule,
        });
    }
    let is_classic_member =
        config.group_id().is_some() && config.group_protocol() == GroupProtocol::Classic;
    if is_classic_member && config.heartbeat_interval() >= config.session_timeout() {
        errors.push(ConfigError::Conflict {
            key: "heartbeat.interval.ms",
            other: "session.timeout.ms",
            rule: "the heartbeat interval must be less than the session timeout, typically a third of it".to_owned(),
        });
    }
}

fn check_security(config: &ConsumerConfig, errors: &mut ConfigErrors) {
    let mut missing = |key, feature: Feature, accepted| {
        if !feature.is_built() {
            errors.push(ConfigError::NotYetSupported {
                key,
                what: feature.describe(),
                accepted,
            });
        }
    };
    let protocol = config.security_protocol();
    for feature in protocol.features() {
        missing("security.protocol", feature, &["PLAINTEXT"]);
    }
    for (key, feature) in given_for_security(config) {
        if !is_unused(config, feature) {
            missing(key, feature, &[]);
        }
    }
    if protocol.uses_sasl()
        && config.sasl_mechanism() == SaslMechanism::Gssapi
        && !cfg!(feature = "kerberos")
    {
        errors.push(ConfigError::NotSupported {
            key: "sasl.mechanism".to_owned(),
            reason: NO_KERBEROS,
            accepted: &[],
        });
    }
}

/// A user who sets a certificate or a password expects it to be used. The protocol cannot be
/// inferred, because a password does not show whether the listener has TLS.
fn check_protocol_is_chosen(config: &ConsumerConfig, sources: &Sources, errors: &mut ConfigErrors) {
    if config.is_protocol_chosen() {
        return;
    }
    let mut settings = Vec::from_iter(unapplied(config, sources));
    // `unapplied` omits these, although they select a login: GSSAPI is the default mechanism, and
    // its keys need no feature.
    let selects_login = |key: &&str| *key == "sasl.mechanism" || key.starts_with("sasl.kerberos.");
    for key in config.given.iter().copied().filter(selects_login) {
        if !settings.contains(&(key, Feature::Sasl)) {
            settings.push((key, Feature::Sasl));
        }
    }
    for (key, feature) in settings {
        // `check_security` reports a key whose feature this build lacks.
        if !feature.is_built() {
            continue;
        }
        let secure = match feature {
            Feature::Tls => "SSL or SASL_SSL",
            Feature::Sasl | Feature::Tokens => "SASL_SSL or SASL_PLAINTEXT",
        };
        let reason = format!(
            "security.protocol is not set, so this setting would be ignored; set it to {secure}, or to PLAINTEXT to connect without TLS and SASL"
        );
        errors.push(ConfigError::Unusable { key, reason });
    }
}

/// The TLS and SASL settings that `security.protocol` does not apply.
fn unapplied(
    config: &ConsumerConfig,
    sources: &Sources,
) -> impl Iterator<Item = (&'static str, Feature)> {
    let protocol = config.security_protocol();
    let in_code = sources.names().map(|name| (name, Feature::Sasl));
    let settings = given_for_security(config).chain(in_code);
    settings.filter(move |(_, feature)| match feature {
        Feature::Tls => !protocol.uses_tls(),
        Feature::Sasl | Feature::Tokens => !protocol.uses_sasl(),
    })
}

/// Programs for librdkafka set token keys whatever the mechanism. A provider that this build lacks
/// still fails when it is selected.
fn is_unused(config: &ConsumerConfig, feature: Feature) -> bool {
    feature == Feature::Tokens
        && !feature.is_built()
        && config.source.dialect == Dialect::Librdkafka
}

pub(super) fn unused_token_keys(config: &ConsumerConfig) -> impl Iterator<Item = &'static str> {
    given_for_security(config)
        .filter_map(|(key, feature)| is_unused(config, feature).then_some(key))
}

/// The TLS and SASL keys that were set to a value other than the default.
fn given_for_security(config: &ConsumerConfig) -> impl Iterator<Item = (&'static str, Feature)> {
    let defaults = ConsumerConfig::default();
    key::all().filter_map(move |key| match &key.slot {
        Slot::Field(Field {
            feature: Some(feature),
            write,
            ..
        }) if config.is_given(key.name) && write(config) != write(&defaults) => {
            Some((key.name, *feature))
        }
        _ => None,
    })
}

fn warnings(config: &ConsumerConfig, sources: &Sources) -> Vec<ConfigWarning> {
    let ignored = config
        .bootstrap_servers()
        .ignored()
        .iter()
        .cloned()
        .map(ConfigWarning::IgnoredServer);
    let backoffs = [
        (
            "retry.backoff.ms",
            config.retry_backoff(),
            "retry.backoff.max.ms",
            config.retry_backoff_max(),
        ),
        (
            "reconnect.backoff.ms",
            config.reconnect_backoff(),
            "reconnect.backoff.max.ms",
            config.reconnect_backoff_max(),
        ),
        (
            "socket.connection.setup.timeout.ms",
            config.socket_connection_setup_timeout(),
            "socket.connection.setup.timeout.max.ms",
            config.socket_connection_setup_timeout_max(),
        ),
    ];
    let above = backoffs
        .into_iter()
        .filter(|(_, first, _, longest)| first > longest)
        .map(|(key, _, maximum, _)| ConfigWarning::AboveMaximum { key, maximum });
    let protocol = config.security_protocol();
    let idle =
        unapplied(config, sources).map(|(key, _)| ConfigWarning::WithoutEffect { key, protocol });
    let cleartext = (protocol == SecurityProtocol::SaslPlaintext
        && config.sasl_mechanism() == SaslMechanism::Plain)
        .then_some(ConfigWarning::PasswordInTheOpen);
    ignored
        .chain(above)
        .chain(idle)
        .chain(cleartext)
        .chain(
            config
                .skips_verification()
                .then_some(ConfigWarning::CertificatesNotVerified),
        )
        .collect()
}
