//! TLS keys that have no field of their own.

use super::{JVM_CLASS, NONE, row};
use crate::config::key::{ConfigKey, KeyStatus};

const JVM_TLS: KeyStatus = KeyStatus::Refused("specific to the JVM's TLS");

pub(in crate::config) static KEYS: &[ConfigKey] = &[
    row("ssl.provider", "string", NONE, JVM_TLS, "TLS provider."),
    row(
        "ssl.engine.factory.class",
        "class",
        NONE,
        JVM_CLASS,
        "TLS engine factory class.",
    ),
    row(
        "ssl.keymanager.algorithm",
        "string",
        &["SunX509", "PKIX"],
        JVM_TLS,
        "Key manager algorithm.",
    ),
    row(
        "ssl.trustmanager.algorithm",
        "string",
        &["PKIX"],
        JVM_TLS,
        "Trust manager algorithm.",
    ),
    row(
        "ssl.secure.random.implementation",
        "string",
        NONE,
        JVM_TLS,
        "Random number generator.",
    ),
];
