//! Keys of authentication, in effect when `security.protocol` is `SASL_PLAINTEXT` or `SASL_SSL`.

use super::ConsumerConfig;
use super::choice::SaslMechanism;
use super::feature::Feature;
use super::key::{ConfigKey, Field, Nature, Slot};
use super::kind::{Kind, OneOf, Password, Shown, shown_by_copy};
use super::secret::Secret;
use super::section::{returned, section};

shown_by_copy!(SaslMechanism);

section! {
    /// SASL.
    Sasl in sasl, Some(Feature::Sasl);

    /// The SASL mechanism. Required with SASL: the default, Java's `GSSAPI`, is not supported.
    "sasl.mechanism" => pub sasl_mechanism: SaslMechanism
        = OneOf::<SaslMechanism>::exactly(), SaslMechanism::Gssapi;

    /// The credentials, as a JAAS entry: `LOGIN_MODULE required username="..." password="...";`
    "sasl.jaas.config" => pub sasl_jaas_config: Option<Secret> as Option<&Secret> = Password, None;
}
