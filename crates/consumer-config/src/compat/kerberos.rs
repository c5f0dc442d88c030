//! Kerberos keys that have no field of their own.

use super::skipped;
use crate::key::ConfigKey;

pub(crate) const NO_KERBEROS: &str = "GSSAPI (Kerberos), the default, requires the Cargo feature `kerberos`; enable it, or use SCRAM-SHA-512, PLAIN or OAUTHBEARER";
const RENEWAL: &str = "the Kerberos library replaces a ticket after half its lifetime";

pub(crate) static KEYS: &[ConfigKey] = &[
    skipped("sasl.kerberos.ticket.renew.window.factor", RENEWAL).typed("double"),
    skipped("sasl.kerberos.ticket.renew.jitter", RENEWAL).typed("double"),
    skipped("sasl.kerberos.min.time.before.relogin", RENEWAL).typed("long"),
];
