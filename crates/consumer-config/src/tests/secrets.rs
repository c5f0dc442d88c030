//! Tests that no output contains a secret.

use crate::key::{Slot, find};
use crate::{ConfigError, ConfigKey, ConsumerConfig};

const MARK: &str = "hunter2";

fn secret_keys() -> Vec<&'static str> {
    ConsumerConfig::keys()
        .filter(|key| key.is_secret())
        .map(ConfigKey::name)
        .collect()
}

#[test]
fn the_password_keys_of_java_are_secret() {
    let lines = include_str!("java/keys.tsv").lines();
    let java: Vec<_> = lines
        .filter_map(|line| line.split_once("\tPASSWORD\t"))
        .collect();
    assert_eq!(java.len(), 9);
    for (key, _) in java {
        assert!(secret_keys().contains(&key), "{key}");
    }
}

#[test]
fn a_secret_is_in_no_debug_output_error_warning_or_document() {
    for key in secret_keys() {
        let mut config = ConsumerConfig::default();
        let set = config.set(key, MARK);
        let shown = [
            format!("{config:?} {config:#?}"),
            format!(
                "{set:?} {}",
                set.clone()
                    .err()
                    .map_or_else(String::new, |error| error.to_string())
            ),
            format!("{:?} {}", config.validate(), config.validate().unwrap_err()),
            serde_json::to_string(&config).unwrap(),
            toml::to_string(&config).unwrap(),
        ];
        for text in shown {
            assert!(!text.contains(MARK), "{key}: {text}");
        }
        assert!(
            !matches!(find(key).unwrap().slot, Slot::Field(_))
                || set.is_err()
                || format!("{config:?}").contains(key),
            "the debug output names the key"
        );
    }
}

#[test]
fn no_kind_of_error_shows_the_value_of_a_secret_key() {
    for key in secret_keys() {
        let error = ConfigError::invalid(find(key).unwrap(), MARK, None);
        assert!(!format!("{error} {error:?}").contains(MARK), "{error}");
    }
}

#[test]
fn expose_returns_the_secret_and_debug_hides_it() {
    let jaas = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required password=\"{MARK}\";"
    );
    let config = ConsumerConfig::from_pairs([("sasl.jaas.config", &jaas)]).unwrap();
    let secret = config.sasl_jaas_config().unwrap();
    assert_eq!(secret.expose(), jaas);
    assert_eq!(format!("{secret:?}"), "[hidden]");
}

/// A private key that is pasted without continuation backslashes must not reach a log.
#[test]
fn a_private_key_without_line_continuations_is_not_shown() {
    let text = format!(
        "client.id=c\nssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIIE{MARK}\nAB{MARK}==\n-----END PRIVATE KEY-----\nno.such.key=1"
    );
    let errors = ConsumerConfig::from_properties(&text).unwrap_err();
    let shown = format!("{errors} {errors:?}");
    assert!(!shown.contains(MARK), "{errors}");
    assert!(shown.contains("ssl.keystore.key") && shown.contains("no.such.key"));
}

#[test]
fn a_value_of_an_unknown_key_or_a_line_that_cannot_be_read_is_not_shown() {
    let text = format!(
        "sasl.jaas.confg={MARK}\npassword \\u{MARK}\n{}={MARK}",
        "k".repeat(200)
    );
    let errors = ConsumerConfig::from_properties(&text).unwrap_err();
    assert_eq!(errors.as_slice().len(), 3);
    assert!(!format!("{errors} {errors:?}").contains(MARK), "{errors}");

    let variables = [
        ("KAFKA_SASL_JAAS_CONFG", MARK),
        ("KAFKA_SSL_KEY_PASSWRD", MARK),
    ];
    let errors = ConsumerConfig::from_env("KAFKA_", variables).unwrap_err();
    assert_eq!(errors.as_slice().len(), 2);
    assert!(!format!("{errors} {errors:?}").contains(MARK), "{errors}");

    let document = format!("{{\"sasl.jaas.config\": {{\"x\": \"{MARK}\"}}}}");
    let error = serde_json::from_str::<ConsumerConfig>(&document).unwrap_err();
    assert!(!format!("{error} {error:?}").contains(MARK), "{error}");
}

#[test]
fn a_secret_on_the_wrong_line_is_not_shown() {
    for text in [
        "ssl.key.password=\nhunter",
        "ssl.key.password=abc\n\nhunter.two=x\nhunter=y",
        "ssl.key.pasword=abc\nhunter=x",
        "basic.auth.user.info=\nhunter:two",
        "sasl.jaas.config=Module required password=\"a\n  hunter b\";",
        "#ssl.key.password=abc\nhunter==",
        "client.id=a\nAb+hunter/=x",
        "schema.registry.url=https://user:a\nhunter=b@host",
        "schema.registry.url=\nhunter=x",
        "sasl.jaas.config=Module required password=\"a;\nhunter=b\";",
        "sasl.password=a;\nhunter=b",
        "sasl.password=a\ntopic.hunter=b",
        "sasl.password=a\n[hunter]\n;hunter\nhunter=b\nhunter:",
        "; sasl.password=a\nhunter=b",
        "DB_PASSWORD=a\nhunter=b",
        "#bearer.auth.token=\neyJhbGciOiJub25lIn0.hunterzdWIiOiIxMjM0NTY3ODkwIn0.c2ln x",
        "security.protocol=SSL ssl.key.password=hunter",
        "bootstrap.servers=a:1\\\nssl.key.password=hunter",
    ] {
        let errors = ConsumerConfig::from_properties(text).unwrap_err();
        assert!(
            !format!("{errors} {errors:?}").contains("hunter"),
            "{errors}"
        );
    }
    assert!(!super::rejection("sasl.password=\nkafka.secret").contains("kafka.secret"));
    assert!(super::rejection("sasl.jaas.config=Module required\n;").contains("join it"));
    let error = super::rejection("ssl.key.password=\nhunter\nfetch.min.byte=1");
    assert!(
        error.contains("line 2:") && error.contains("fetch.min.byte:"),
        "{error}"
    );
}

#[test]
fn an_ordinary_unknown_key_is_named() {
    for (before, key) in [
        ("schema.registry.url=http://a:8081", "replication.factor"),
        ("schema.registry.url=https://u:p@a", "my.setting"),
        ("basic.auth.user.info=a:b", "replication.factor"),
        ("sasl.password=a", "min.insync.replicas"),
        ("sasl.password=a", "input.topic.name"),
        (
            "sasl.jaas.config=Module required password='a';",
            "my.setting",
        ),
        (
            "ssl.ca.pem=-----BEGIN A-----\\n-----END A-----",
            "my.setting",
        ),
        ("sasl.password=${env:A}", "my.setting"),
        ("client.id=a", "s3.bucket"),
        ("client.id=a", "log4j.rootLogger"),
        ("client.id=a", "DB_HOST"),
    ] {
        let error = super::rejection(&format!("{before}\n{key}=3"));
        assert!(error.contains(&format!("{key}: unknown key")), "{error}");
    }
}

#[test]
fn debug_output_hides_the_query_and_the_password_of_a_token_url() {
    for key in [
        "sasl.oauthbearer.token.endpoint.url",
        "bearer.auth.issuer.endpoint.url",
    ] {
        for (url, expected) in [
            ("https://idp/token", "https://idp/token"),
            (
                "https://idp/token?key=hunter2",
                "https://idp/token?[hidden]",
            ),
            ("https://app:hunter2?@idp/token", "[hidden]"),
        ] {
            let config = ConsumerConfig::from_pairs([(key, url)]).unwrap();
            assert_eq!(format!("{config:?}"), format!("{{{key:?}: {expected:?}}}"));
        }
    }
}

#[test]
fn a_token_url_that_may_hold_a_secret_is_not_serialized() {
    for key in [
        "sasl.oauthbearer.token.endpoint.url",
        "bearer.auth.issuer.endpoint.url",
    ] {
        let serialized = |url| {
            let config = ConsumerConfig::from_pairs([(key, url)]).unwrap();
            serde_json::to_string(&config).unwrap()
        };
        assert_eq!(serialized("https://idp/token?key=hunter2"), "{}");
        assert_eq!(serialized("https://app:hunter2@idp/token"), "{}");
        assert!(serialized("https://idp/token").contains("https://idp/token"));
    }
}
