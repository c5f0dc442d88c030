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
    ("ssl.protocol", "one of those that there are"),
    ("ssl.enabled.protocols", "one of those that there are"),
    (
        "ssl.endpoint.identification.algorithm",
        "one of those that there are",
    ),
    ("ssl.keystore.type", "one of those that there are"),
    ("ssl.truststore.type", "one of those that there are"),
];

/// Keys that accept a value which it rejects, and why.
pub(super) const LAXER: &[(&str, &str)] = &[];
