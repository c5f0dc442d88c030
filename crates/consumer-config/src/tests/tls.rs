//! The TLS rows of the tables in `keys` and `java`.

pub(super) const SUPPORTED: &str = "
ssl.protocol | TLSv1.3 | TLSv1.2 ~ TLS -> TLSv1.3 ~ tlsv1.2 -> TLSv1.2 | SSLv3
ssl.enabled.protocols | TLSv1.2,TLSv1.3 | TLSv1.3 ~ TLSv1,TLSv1.2 -> TLSv1.2,TLSv1 | TLSv1.1 ~ TLSv1.3,
ssl.cipher.suites | ∅ | A, B -> A,B ~ ∅ | A,,B
ssl.endpoint.identification.algorithm | https | ∅ ~ HTTPS -> https ~ none -> ∅ | LDAPS
ssl.keystore.type | JKS | PEM ~ pkcs12 -> PKCS12 | BKS
ssl.keystore.location | | key.pem ~ ∅ |
ssl.keystore.password | | x -> [hidden] ~ ∅ -> [hidden] |
ssl.keystore.key | | x -> [hidden] |
ssl.keystore.certificate.chain | | x -> [hidden] |
ssl.key.password | | x -> [hidden] |
ssl.truststore.type | JKS | PEM | x
ssl.truststore.location | | ca.pem |
ssl.truststore.password | | x -> [hidden] |
ssl.truststore.certificates | | x -> [hidden] |
ssl.ca.location | | ca.pem |
ssl.ca.pem | | x -> [hidden] |
ssl.certificate.location | | certificate.pem |
ssl.certificate.pem | | x -> [hidden] |
ssl.key.location | | key.pem |
ssl.key.pem | | x -> [hidden] |
ssl.crl.location | | ca.crl |
ssl.curves.list | | X25519:P-256 |
";

pub(super) const WITHOUT_EFFECT: &str = "
ssl.provider | ∅ ~ SunJSSE | BCJSSE
ssl.engine.factory.class | ∅ | com.example.Engine
ssl.keymanager.algorithm | SunX509 ~ PKIX | x
ssl.trustmanager.algorithm | PKIX | x
ssl.secure.random.implementation | ∅ ~ SHA1PRNG | PKCS11
enable.ssl.certificate.verification | true ~ 1 | false
ssl.ca.certificate.stores | Root | MY
ssl.sigalgs.list | ∅ | RSA+SHA256
ssl.providers | default,legacy | fips
ssl.engine.location | ∅ | engine.so
ssl.engine.id | dynamic | pkcs11
";

/// Keys that reject a value which Java's `ConfigDef` accepts, and why.
pub(super) const STRICTER: &[(&str, &str)] = &[
    ("ssl.protocol", "only the known names are accepted"),
    ("ssl.enabled.protocols", "only the known names are accepted"),
    (
        "ssl.endpoint.identification.algorithm",
        "only the known names are accepted",
    ),
    ("ssl.keystore.type", "only the known names are accepted"),
    ("ssl.truststore.type", "only the known names are accepted"),
];

/// Keys that accept a value which it rejects, and why.
pub(super) const LAXER: &[(&str, &str)] = &[];

#[test]
fn a_later_source_replaces_a_store_under_any_name() {
    let file = super::parse("ssl.truststore.location=old.jks\nssl.key.location=client.key");
    let later = super::parse("ssl.ca.location=new.pem");
    let config = file.overridden_by(&later);
    assert_eq!(config.ssl_truststore_location(), None);
    assert_eq!(config.ssl_ca_location(), Some("new.pem"));
    assert_eq!(config.ssl_key_location(), Some("client.key"));
}

#[test]
fn a_misspelt_security_variable_is_an_error() {
    let from_env = |name| crate::ConsumerConfig::from_env("KAFKA_", [(name, "x")]);
    assert!(
        from_env("KAFKA_SSL_CRL_LOCATON")
            .unwrap_err()
            .to_string()
            .contains("ssl.crl.location")
    );
    assert!(from_env("KAFKA_SSL_PASSWORD").is_ok());
}
