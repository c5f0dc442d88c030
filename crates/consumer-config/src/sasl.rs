//! Keys of authentication, in effect when `security.protocol` is `SASL_PLAINTEXT` or `SASL_SSL`.

pub(crate) mod kinds;

use self::kinds::{CLIENT_HANDLERS, Handler, LOGIN_HANDLERS, METHODS};
use super::ConsumerConfig;
use super::choice::SaslMechanism;
use super::feature::Feature;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{Kind, OneOf, Optional, OrEmpty, Password, Shown, Text, shown_by_copy};
use super::secret::Secret;
use super::section::{returned, section};

shown_by_copy!(SaslMechanism);

section! {
    /// SASL.
    Sasl in sasl, Some(Feature::Sasl);

    /// The SASL mechanism. `GSSAPI` requires the Cargo feature `kerberos`, and `AWS_MSK_IAM`
    /// requires `aws-msk-iam`.
    "sasl.mechanism" => pub sasl_mechanism: SaslMechanism
        = OneOf::<SaslMechanism>::exactly(), SaslMechanism::Gssapi;

    /// The credentials, as a JAAS entry: `LOGIN_MODULE required username="..." password="...";`
    "sasl.jaas.config" => pub sasl_jaas_config: Option<Secret> as Option<&Secret> = Password, None;

    /// Username for PLAIN and SCRAM (librdkafka).
    "sasl.username" => pub(crate) sasl_username: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// Password for PLAIN and SCRAM (librdkafka).
    "sasl.password" => pub(crate) sasl_password: Option<Secret> as Option<&Secret>
        = OrEmpty(Password), None;

    /// Selects a built-in token provider by the name of its Java class.
    "sasl.login.callback.handler.class" => pub(crate) login_handler: Handler = LOGIN_HANDLERS, Handler::Default;

    /// Selects AWS MSK IAM.
    "sasl.client.callback.handler.class" => pub(crate) client_handler: Handler = CLIENT_HANDLERS, Handler::Default;

    /// Selects OIDC (librdkafka). Optional: a token endpoint also selects it.
    "sasl.oauthbearer.method" => pub(crate) oauthbearer_method: Handler = METHODS, Handler::Default;
}

#[cfg(feature = "kerberos")]
impl ConsumerConfig {
    pub(crate) fn has_sasl_mechanism(&self) -> bool {
        self.is_given("sasl.mechanism")
    }
}

/// Setters for the typed builder methods. Unlike `set`, they do not trim.
impl ConsumerConfig {
    pub(crate) fn clear_credentials(&mut self) {
        self.sasl = Sasl::default();
        for key in KEYS {
            self.forget(key.name);
        }
        self.clear_oidc_client();
    }

    pub(crate) fn set_login(&mut self, username: &str, password: &str) {
        self.sasl.sasl_username = Some(username.to_owned());
        self.sasl.sasl_password = Some(Secret::new(password));
        self.given.extend(["sasl.username", "sasl.password"]);
    }

    pub(crate) fn set_login_handler(&mut self, handler: Handler) {
        self.sasl.login_handler = handler;
        self.given.insert("sasl.login.callback.handler.class");
    }
}
