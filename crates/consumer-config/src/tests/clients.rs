//! Completeness against the keys of the real clients, which `clients/print-keys.py` collects.

use crate::dialect::is_librdkafka_only;
use crate::environment::is_consumer_key;
use crate::key::lookup;
use crate::{ConsumerConfig, KeyStatus};

/// Each key, and the clients that have it.
fn keys() -> impl Iterator<Item = (&'static str, &'static str)> {
    include_str!("clients/keys.tsv")
        .lines()
        .filter_map(|line| line.split_once('\t'))
}

#[test]
fn every_key_of_the_real_clients_is_classified() {
    let unknown = keys().filter(|(key, clients)| match *clients {
        // In a shared file, the registry client's `url` is `schema.registry.url`.
        "registry" if !key.contains('.') => lookup(&format!("schema.registry.{key}")).is_none(),
        _ => lookup(key).is_none(),
    });
    assert_eq!(Vec::from_iter(unknown), []);
    assert_eq!(keys().count(), 303);
}

/// librdkafka's keys that this client has in both dialects.
const SHARED: [&str; 2] = ["enable.auto.offset.store", "enable.partition.eof"];

#[test]
fn only_keys_that_java_lacks_select_the_librdkafka_dialect() {
    for (key, clients) in keys() {
        let expected =
            clients.trim_end_matches(" registry") == "librdkafka" && !SHARED.contains(&key);
        assert_eq!(is_librdkafka_only(key), expected, "{key}");
    }
}

/// A key added to this set would turn similar variables of existing applications into errors.
#[test]
fn only_near_misses_of_consumer_keys_are_errors_in_the_environment() {
    let is_java = |name| keys().any(|(key, clients)| key == name && clients.contains("consumer"));
    let strict = ConsumerConfig::keys()
        .filter(|key| is_consumer_key(key))
        .map(|key| key.name());
    let own: Vec<_> = strict
        .filter(|name| !is_java(*name) && !SHARED.contains(name))
        .collect();
    assert_eq!(
        own,
        [
            "buffer.memory",
            "max.decompressed.batch.bytes",
            "io.threads"
        ]
    );
}

/// Listed here so that skipping another one is a deliberate decision.
#[test]
fn skipped_keys_that_mention_security_or_delivery_affect_neither() {
    let words = [
        "ssl",
        "sasl",
        "https",
        "security",
        "commit",
        "offset",
        "isolation",
        "group",
    ];
    let skipped =
        ConsumerConfig::keys().filter(|key| matches!(key.status(), KeyStatus::Skipped(_)));
    let mut names: Vec<_> = skipped
        .map(|key| key.name())
        .filter(|name| words.iter().any(|word| name.contains(word)))
        .collect();
    names.sort_unstable();
    assert_eq!(
        names,
        [
            "enable_sasl_queue",
            "internal.auto.downgrade.txn.commit",
            "produce.offset.report",
            "sasl.kerberos.min.time.before.relogin",
            "sasl.kerberos.ticket.renew.jitter",
            "sasl.kerberos.ticket.renew.window.factor",
            "sasl.oauthbearer.expected.audience",
            "sasl.oauthbearer.expected.issuer",
            "sasl.oauthbearer.jwks.endpoint.refresh.ms",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
            "sasl.oauthbearer.jwks.endpoint.url",
            "schema.group"
        ]
    );
}
