//! Keys of encrypted connections, in effect when `security.protocol` is `SSL` or `SASL_SSL`.

use super::ConsumerConfig;
use super::choice::{EndpointIdentification, StoreType, TlsVersion};
use super::feature::Feature;
use super::key::{ConfigKey, Field, Nature, Slot};
use super::kind::{Kind, ListOf, OneOf, Optional, Password, Shown, Text, shown_by_copy};
use super::secret::Secret;
use super::section::{returned, section};

shown_by_copy!(EndpointIdentification, StoreType, TlsVersion);

section! {
    /// TLS.
    Tls in tls, Some(Feature::Tls);

    /// Accepted for Java compatibility; the highest common version of `ssl.enabled.protocols` is negotiated.
    "ssl.protocol" => pub ssl_protocol: TlsVersion = OneOf::<TlsVersion>::exactly(), TlsVersion::Tls13;

    /// Enabled TLS versions.
    "ssl.enabled.protocols" => pub ssl_enabled_protocols: Vec<TlsVersion> as &[TlsVersion]
        = ListOf(OneOf::<TlsVersion>::exactly()), vec![TlsVersion::Tls12, TlsVersion::Tls13];

    /// Enabled cipher suites, by IANA name; empty enables all supported ones.
    "ssl.cipher.suites" => pub ssl_cipher_suites: Vec<String> as &[String]
        = ListOf(Text::NOT_EMPTY), Vec::new();

    /// Hostname verification of the broker's certificate; an empty value disables it.
    "ssl.endpoint.identification.algorithm" => pub ssl_endpoint_identification_algorithm: EndpointIdentification
        = OneOf::<EndpointIdentification>::in_any_case(), EndpointIdentification::Https;

    /// Optional: the format (PEM, PKCS12 or JKS) is detected.
    "ssl.keystore.type" => pub ssl_keystore_type: StoreType
        = OneOf::<StoreType>::in_any_case(), StoreType::Jks;

    /// File with the client's private key and certificate chain (mTLS).
    "ssl.keystore.location" => pub ssl_keystore_location: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Key store password.
    "ssl.keystore.password" => pub ssl_keystore_password: Option<Secret> as Option<&Secret> = Password, None;

    /// The client's private key, as PEM text (KIP-651).
    "ssl.keystore.key" => pub ssl_keystore_key: Option<Secret> as Option<&Secret> = Password, None;

    /// The client's certificate chain, as PEM text (KIP-651).
    "ssl.keystore.certificate.chain" => pub ssl_keystore_certificate_chain: Option<Secret> as Option<&Secret>
        = Password, None;

    /// Private key password.
    "ssl.key.password" => pub ssl_key_password: Option<Secret> as Option<&Secret> = Password, None;

    /// Optional: the format is detected.
    "ssl.truststore.type" => pub ssl_truststore_type: StoreType
        = OneOf::<StoreType>::in_any_case(), StoreType::Jks;

    /// File with the trusted CA certificates; defaults to the system trust store.
    "ssl.truststore.location" => pub ssl_truststore_location: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Trust store password.
    "ssl.truststore.password" => pub ssl_truststore_password: Option<Secret> as Option<&Secret>
        = Password, None;

    /// Trusted CA certificates, as PEM text (KIP-651).
    "ssl.truststore.certificates" => pub ssl_truststore_certificates: Option<Secret> as Option<&Secret>
        = Password, None;
}
