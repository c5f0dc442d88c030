//! `enable.ssl.certificate.verification`, whose value `false` needs the Cargo feature
//! `tls-insecure`.

use super::ConsumerConfig;
use super::kind::{Kind, LibrdkafkaFlag};

pub(super) const KEY: &str = "enable.ssl.certificate.verification";

/// Returns `None` if this build rejects the value, or has no use for it.
pub(super) fn parse(text: &str) -> Option<bool> {
    if !cfg!(feature = "tls-insecure") {
        return None;
    }
    LibrdkafkaFlag.parse(text).ok()
}

impl ConsumerConfig {
    pub(super) fn skips_verification(&self) -> bool {
        self.verifies_certificates == Some(false) && self.security_protocol().uses_tls()
    }
}
