//! Keys of `sasl.mechanism=GSSAPI`. With another mechanism they are accepted and unused.

use super::ConsumerConfig;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{Kind, Optional, ParseFailure, Shown, Text};
use super::section::{returned, section};

section! {
    /// Kerberos.
    Kerberos in kerberos, None;

    /// The first part of the brokers' principals. Defaults to `serviceName` in `sasl.jaas.config`,
    /// then to `kafka`.
    "sasl.kerberos.service.name" => pub sasl_kerberos_service_name: Option<String> as Option<&str> = Optional(Text::ANY), None;

    /// The client's principal (librdkafka). Defaults to the keytab's first principal, or that of
    /// the ticket cache.
    "sasl.kerberos.principal" => pub sasl_kerberos_principal: Option<String> as Option<&str> = Optional(Text::ANY), None;

    /// The keytab to log in with (librdkafka). Without one, the default ticket cache is used.
    "sasl.kerberos.keytab" => pub sasl_kerberos_keytab: Option<String> as Option<&str> = Optional(Text::ANY), None;

    /// Never run, because the client logs in from the keytab itself. A command with arguments is an
    /// error if there is no keytab.
    "sasl.kerberos.kinit.cmd" => pub sasl_kerberos_kinit_cmd: String as &str = Command, "/usr/bin/kinit".to_owned();
}

/// A command line. Its arguments may contain a password, so they are not stored.
struct Command;

impl Kind for Command {
    type Value = String;

    fn type_name(&self) -> &'static str {
        Text::ANY.type_name()
    }

    fn allowed(&self) -> String {
        Text::ANY.allowed()
    }

    fn parse(&self, text: &str) -> Result<String, ParseFailure> {
        Ok(if text.contains(char::is_whitespace) {
            "[hidden command]"
        } else {
            text
        }
        .to_owned())
    }

    fn write(&self, value: &String) -> Option<String> {
        Some(value.clone())
    }
}
