//! Restricts a crypto provider to the configured cipher suites and key exchange groups.

mod cipher_list;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{NamedGroup, SupportedCipherSuite};

use super::provider::default_provider;
use super::{LOG_TARGET, TlsOptionsError};

pub(super) fn provider(
    supplied: Option<&Arc<CryptoProvider>>,
    suites: &[String],
    groups: &[String],
) -> Result<CryptoProvider, TlsOptionsError> {
    let mut provider = match supplied {
        Some(supplied) => CryptoProvider::clone(supplied),
        None => default_provider().ok_or(TlsOptionsError::NoCryptoProvider)?,
    };
    let unsupported = |name| match supplied {
        Some(supplied) => TlsOptionsError::CipherSuiteNotProvided {
            name,
            supported: suite_names(supplied),
        },
        None => TlsOptionsError::CipherSuite { name },
    };
    let is_iana = |name: &String| without_prefix(name).is_some() && !name.contains(':');
    if suites.iter().any(is_iana) {
        let find = |name: &str| {
            provider
                .cipher_suites
                .iter()
                .copied()
                .find(|suite| iana_name(suite) == name)
        };
        provider.cipher_suites =
            usable_subset("ssl.cipher.suites", suites, find, is_suite).map_err(unsupported)?;
    } else if !suites.is_empty() {
        provider.cipher_suites =
            cipher_list::select(&suites.join(":"), &provider.cipher_suites).map_err(unsupported)?;
    }
    if !groups.is_empty() {
        let find = |name: &str| {
            provider
                .kx_groups
                .iter()
                .copied()
                .find(|known| Some(known.name()) == group(name))
        };
        provider.kx_groups = usable_subset("ssl.curves.list", groups, find, |name| {
            group(name).is_some()
        })
        .map_err(TlsOptionsError::KeyExchangeGroup)?;
    }
    Ok(provider)
}

/// The cipher suites of the default provider.
pub(super) fn supported() -> String {
    default_provider()
        .as_ref()
        .map(suite_names)
        .unwrap_or_default()
}

fn suite_names(provider: &CryptoProvider) -> String {
    let names: Vec<_> = provider.cipher_suites.iter().map(iana_name).collect();
    names.join(", ")
}

/// Skips names that exist but are unsupported. Fails with a misspelt name, or with the first name
/// if none is supported.
fn usable_subset<T>(
    key: &str,
    names: &[String],
    find: impl Fn(&str) -> Option<T>,
    exists: fn(&str) -> bool,
) -> Result<Vec<T>, String> {
    let mut usable = Vec::new();
    let mut skipped = Vec::new();
    for name in names {
        match find(name) {
            Some(found) => usable.push(found),
            None if exists(name) => skipped.push(name.as_str()),
            None => return Err(name.clone()),
        }
    }
    if let Some(first) = skipped.first() {
        if usable.is_empty() {
            return Err((*first).to_owned());
        }
        tracing::warn!(target: LOG_TARGET, "{key}: skipping unsupported {}", skipped.join(", "));
    }
    Ok(usable)
}

/// rustls adds the version to the names of TLS 1.3 suites.
fn iana_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1)
}

/// Java spells the oldest suites with `SSL_`.
fn without_prefix(name: &str) -> Option<&str> {
    name.strip_prefix("TLS_")
        .or_else(|| name.strip_prefix("SSL_"))
}

/// Whether the name has the form `TLS_[EXCHANGE_WITH_]CIPHER[_HASH]` with known parts.
fn is_suite(name: &str) -> bool {
    const EXCHANGES: &str = "RSA DHE_RSA DHE_DSS DH_RSA DH_DSS DH_anon ECDHE_RSA ECDHE_ECDSA ECDH_RSA ECDH_ECDSA ECDH_anon KRB5";
    const CIPHERS: &str = "AES_128_GCM AES_256_GCM AES_128_CBC AES_256_CBC AES_128_CCM AES_256_CCM AES_128_CCM_8 AES_256_CCM_8 \
                           CHACHA20_POLY1305 3DES_EDE_CBC DES_CBC DES40_CBC RC4_128 RC4_40 NULL";
    let is_in = |list: &str, part| list.split(' ').any(|known| known == part);
    let Some(name) = without_prefix(name) else {
        return false;
    };
    let (cipher, is_complete) = match name.rsplit_once('_') {
        Some((cipher, "MD5" | "SHA" | "SHA256" | "SHA384")) => (cipher, true),
        _ => (name, name.contains("_CCM")),
    };
    let is_known = match cipher.split_once("_WITH_") {
        Some((exchange, cipher)) => {
            is_in(EXCHANGES, exchange.trim_end_matches("_EXPORT")) && is_in(CIPHERS, cipher)
        }
        None => is_in(CIPHERS, cipher),
    };
    (is_known && is_complete) || name == "EMPTY_RENEGOTIATION_INFO_SCSV"
}

/// Looks up a key exchange group by its OpenSSL name.
fn group(name: &str) -> Option<NamedGroup> {
    Some(match name.to_ascii_lowercase().as_str() {
        "p-256" | "prime256v1" | "secp256r1" => NamedGroup::secp256r1,
        "p-384" | "secp384r1" => NamedGroup::secp384r1,
        "p-521" | "secp521r1" => NamedGroup::secp521r1,
        "x25519" => NamedGroup::X25519,
        "x448" => NamedGroup::X448,
        "x25519mlkem768" => NamedGroup::X25519MLKEM768,
        "secp256r1mlkem768" => NamedGroup::secp256r1MLKEM768,
        "ffdhe2048" => NamedGroup::FFDHE2048,
        "ffdhe3072" => NamedGroup::FFDHE3072,
        "ffdhe4096" => NamedGroup::FFDHE4096,
        "ffdhe6144" => NamedGroup::FFDHE6144,
        "ffdhe8192" => NamedGroup::FFDHE8192,
        _ => return None,
    })
}
