//! TLS keys that have no field of their own. Each accepts only the values that describe what this
//! client does.

use super::{NONE, rejected};
use crate::key::ConfigKey;

const PROVIDER: &str =
    "cryptography comes from rustls; install a rustls `CryptoProvider` to change it";

pub(crate) static KEYS: &[ConfigKey] = &[
    // Java
    rejected("ssl.provider", &["", "SunJSSE"], PROVIDER),
    rejected(
        "ssl.engine.factory.class",
        &["", "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"],
        "JVM classes cannot be loaded; renewed stores are reloaded by default, and `ConsumerBuilder::connector` takes a custom transport",
    )
    .typed("class"),
    rejected("ssl.keymanager.algorithm", &["SunX509", "NewSunX509", "PKIX"], "key managers cannot be loaded; use ssl.keystore.location"),
    rejected("ssl.trustmanager.algorithm", &["PKIX", "SunPKIX", "SunX509", "X509", "X.509"], "trust managers cannot be loaded; use ssl.truststore.location"),
    rejected("ssl.secure.random.implementation", &["", "DRBG", "NativePRNG", "NativePRNGBlocking", "NativePRNGNonBlocking", "SHA1PRNG"], PROVIDER),
    // librdkafka
    rejected(
        "enable.ssl.certificate.verification",
        &["true", "t", "1"],
        "put the broker's certificate or its CA in ssl.ca.location, and set ssl.endpoint.identification.algorithm=none if it \
         names another host; this build lacks the Cargo feature `tls-insecure`",
    ),
    rejected("ssl.ca.certificate.stores", &["", "Root"], "only the system's root store is read; export the certificates to ssl.ca.location"),
    rejected("ssl.sigalgs.list", NONE, PROVIDER),
    rejected("ssl.providers", &["", "default", "default,legacy", "legacy,default"], PROVIDER),
    rejected("ssl.engine.location", NONE, PROVIDER),
    rejected("ssl.engine.id", &["", "dynamic"], PROVIDER),
];
