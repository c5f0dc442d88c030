//! Keys of encrypted connections, in effect when `security.protocol` is `SSL` or `SASL_SSL`.

mod kinds;

use self::kinds::{CONTEXT, IDENTIFICATION, VersionList, Versions};
use super::ConsumerConfig;
use super::choice::{EndpointIdentification, StoreType, TlsVersion};
use super::feature::Feature;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{Kind, ListOf, OneOf, Optional, OrEmpty, Password, Shown, Text, shown_by_copy};
use super::secret::Secret;
use super::section::{returned, section};

shown_by_copy!(EndpointIdentification, StoreType, TlsVersion);

section! {
    /// TLS.
    Tls in tls, Some(Feature::Tls);

    /// Accepted for Java compatibility; the highest common version of `ssl.enabled.protocols` is
    /// negotiated.
    "ssl.protocol" => pub ssl_protocol: TlsVersion = CONTEXT, TlsVersion::Tls13;

    /// Enabled TLS versions; older ones in the list are skipped with a warning.
    "ssl.enabled.protocols" => pub ssl_enabled_protocols: Versions as &[TlsVersion]
        = VersionList, Versions::of(&[TlsVersion::Tls12, TlsVersion::Tls13]);

    /// Enabled cipher suites, as IANA names or an OpenSSL cipher list; unsupported ones are
    /// skipped. Empty enables all.
    "ssl.cipher.suites" => pub ssl_cipher_suites: Vec<String> as &[String]
        = ListOf(Text::NOT_EMPTY), Vec::new();

    /// Hostname verification of the broker's certificate; `none` or an empty value disables it.
    "ssl.endpoint.identification.algorithm" => pub ssl_endpoint_identification_algorithm: EndpointIdentification
        = IDENTIFICATION, EndpointIdentification::Https;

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

    /// File or directory with the trusted CA or broker certificates; defaults to the system trust
    /// store.
    "ssl.truststore.location" => pub ssl_truststore_location: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Trust store password.
    "ssl.truststore.password" => pub ssl_truststore_password: Option<Secret> as Option<&Secret>
        = Password, None;

    /// Trusted CA certificates, as PEM text (KIP-651).
    "ssl.truststore.certificates" => pub ssl_truststore_certificates: Option<Secret> as Option<&Secret>
        = Password, None;

    /// librdkafka's form of `ssl.truststore.location`; `probe` selects the system trust store.
    "ssl.ca.location" => pub ssl_ca_location: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// librdkafka's form of `ssl.truststore.certificates`.
    "ssl.ca.pem" => pub ssl_ca_pem: Option<Secret> as Option<&Secret>
        = OrEmpty(Password), None;

    /// PEM file with the client's certificate chain (librdkafka).
    "ssl.certificate.location" => pub ssl_certificate_location: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// librdkafka's form of `ssl.keystore.certificate.chain`.
    "ssl.certificate.pem" => pub ssl_certificate_pem: Option<Secret> as Option<&Secret>
        = OrEmpty(Password), None;

    /// PEM file with the client's private key (librdkafka).
    "ssl.key.location" => pub ssl_key_location: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// librdkafka's form of `ssl.keystore.key`.
    "ssl.key.pem" => pub ssl_key_pem: Option<Secret> as Option<&Secret>
        = OrEmpty(Password), None;

    /// File with certificate revocation lists; a broker's certificate then needs a current CRL from
    /// its issuer (librdkafka).
    "ssl.crl.location" => pub ssl_crl_location: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// Enabled key exchange groups, such as `X25519:P-256` (librdkafka).
    "ssl.curves.list" => pub ssl_curves_list: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;
}

/// The passwords of the typed builder methods bypass `set`, which trims its value.
impl ConsumerConfig {
    /// Unsets every source of trusted certificates.
    pub(crate) fn reset_trust_store(&mut self, password: Option<&str>) {
        self.tls.ssl_truststore_location = None;
        self.tls.ssl_truststore_certificates = None;
        self.tls.ssl_ca_location = None;
        self.tls.ssl_ca_pem = None;
        self.tls.ssl_truststore_password = password.map(Secret::new);
        for key in [
            "ssl.truststore.location",
            "ssl.truststore.certificates",
            "ssl.ca.location",
            "ssl.ca.pem",
            "ssl.truststore.password",
        ] {
            self.forget(key);
        }
        self.given.insert("ssl.truststore.password");
    }

    /// Unsets every source of client keys and certificates.
    pub(crate) fn reset_key_store(&mut self, password: Option<&str>) {
        self.tls.ssl_keystore_location = None;
        self.tls.ssl_keystore_key = None;
        self.tls.ssl_keystore_certificate_chain = None;
        self.tls.ssl_key_location = None;
        self.tls.ssl_key_pem = None;
        self.tls.ssl_certificate_location = None;
        self.tls.ssl_certificate_pem = None;
        self.tls.ssl_keystore_password = password.map(Secret::new);
        for key in [
            "ssl.keystore.location",
            "ssl.keystore.key",
            "ssl.keystore.certificate.chain",
            "ssl.key.location",
            "ssl.key.pem",
            "ssl.certificate.location",
            "ssl.certificate.pem",
            "ssl.keystore.password",
        ] {
            self.forget(key);
        }
        self.given.insert("ssl.keystore.password");
    }

    pub(crate) fn set_key_password(&mut self, password: &str) {
        self.tls.ssl_key_password = Some(Secret::new(password));
        self.forget("ssl.key.password");
        self.given.insert("ssl.key.password");
    }

    /// The entries of `ssl.enabled.protocols` that are skipped.
    #[cfg(feature = "tls-core")]
    pub(crate) fn obsolete_tls_versions(&self) -> &[&'static str] {
        &self.tls.ssl_enabled_protocols.obsolete
    }
}
