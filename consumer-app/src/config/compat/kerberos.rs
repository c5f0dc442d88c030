//! Kerberos keys that have no field of their own.

use super::{NONE, row};
use crate::config::key::{ConfigKey, KeyStatus};

pub(in crate::config) const NO_KERBEROS: &str =
    "Kerberos is unavailable; use SCRAM-SHA-512 or OAUTHBEARER";
const KERBEROS: KeyStatus = KeyStatus::Refused(NO_KERBEROS);

pub(in crate::config) static KEYS: &[ConfigKey] = &[
    row(
        "sasl.kerberos.service.name",
        "string",
        NONE,
        KERBEROS,
        "The brokers' Kerberos principal.",
    ),
    row(
        "sasl.kerberos.kinit.cmd",
        "string",
        &["/usr/bin/kinit"],
        KERBEROS,
        "Path of `kinit`.",
    ),
    row(
        "sasl.kerberos.ticket.renew.window.factor",
        "double",
        &["0.8"],
        KERBEROS,
        "Ticket renewal window factor.",
    ),
    row(
        "sasl.kerberos.ticket.renew.jitter",
        "double",
        &["0.05"],
        KERBEROS,
        "Ticket renewal jitter.",
    ),
    row(
        "sasl.kerberos.min.time.before.relogin",
        "long",
        &["60000"],
        KERBEROS,
        "Minimum time between logins.",
    ),
];
