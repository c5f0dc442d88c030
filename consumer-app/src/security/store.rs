//! Keys and certificates in the files and texts in which users have them. What a store is, it says itself, so nobody needs to.

mod jks;
#[cfg(test)]
mod tests;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kafka_wire::connect::tls::pem::{self, PemObject};
use kafka_wire::connect::tls::{CertificateDer, Identity, PrivateKeyDer};
use p12_keystore::{KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::pkcs5::EncryptionScheme;
use pkcs8::pkcs5::pbes2::Kdf;

use self::jks::Jks;

/// Passwords of a store and of the key in it.
#[derive(Clone, Copy, Default)]
pub(super) struct Passwords<'a> {
    pub(super) store: Option<&'a str>,
    pub(super) key: Option<&'a str>,
}

enum Form {
    Pem(String),
    Pkcs12,
    Jks,
}

fn form(store: &[u8]) -> Result<Form, String> {
    const BEGIN: &[u8] = b"-----BEGIN ";
    if store.starts_with(&jks::MAGIC) {
        return Ok(Form::Jks);
    }
    if store.starts_with(&jks::JCEKS) {
        return Err(
            "JCEKS stores are not supported; convert to PKCS12: keytool -importkeystore -srckeystore OLD -destkeystore \
             NEW.p12 -deststoretype PKCS12"
                .to_owned(),
        );
    }
    if store.windows(BEGIN.len()).any(|window| window == BEGIN) {
        let text = str::from_utf8(store).map_err(|_| "the PEM text is not UTF-8")?;
        return Ok(Form::Pem(in_lines(text)));
    }
    // the tag of a sequence, with which a PKCS12 store begins
    match store.first() {
        Some(0x30) => Ok(Form::Pkcs12),
        _ => Err("the store is neither PEM nor PKCS12 nor JKS".to_owned()),
    }
}

/// A PEM text that was put into one line, as happens to those in environment variables, in lines again: Java reads it either way.
fn in_lines(text: &str) -> String {
    let text = text
        .replace("----- ", "-----\n")
        .replace(" -----", "\n-----");
    let lines = text.lines().map(|line| {
        if line.contains("-----") || line.contains(':') {
            line.to_owned()
        } else {
            line.replace(' ', "\n")
        }
    });
    lines.collect::<Vec<_>>().join("\n") + "\n"
}

/// The certificates of a store that are there to be trusted.
pub(super) fn trusted(
    store: &[u8],
    passwords: Passwords<'_>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = match form(store)? {
        Form::Pem(text) => certificates(&text)?,
        Form::Pkcs12 => {
            let store = Pkcs12Archive::from_pkcs12(store, pkcs12_password(passwords));
            let store = store.map_err(no_pkcs12)?;
            let has_key = !store.keys.is_empty();
            let certificates = store.certs.iter().filter(|entry| {
                // Also those without Java's mark of trust, which OpenSSL does not make. But beside a key stand those who vouch for it, and not
                // for brokers: of them Java, too, trusts the key's own certificate alone.
                !has_key || entry.trusted || entry.local_key_id.is_some()
            });
            certificates.map(|entry| der(&entry.cert)).collect()
        }
        Form::Jks => Jks::read(store, passwords.store)?.trusted,
    };
    if certificates.is_empty() {
        return Err("no certificate found".to_owned());
    }
    Ok(certificates)
}

/// The key of a store, and its certificates.
pub(super) fn identity(store: &[u8], passwords: Passwords<'_>) -> Result<Identity, String> {
    match form(store)? {
        Form::Pem(text) => {
            let key = private_key(&text, passwords.key)?;
            let chain = certificates(&text)?;
            if chain.is_empty() {
                return Err("no certificate found".to_owned());
            }
            Ok(Identity { chain, key })
        }
        Form::Pkcs12 => {
            let password = pkcs12_password(passwords);
            let store = KeyStore::from_pkcs12(store, password, Pkcs12ImportPolicy::Strict);
            let store = store.map_err(no_pkcs12)?;
            let (_, chain) = store
                .private_key_chain()
                .ok_or("no key with a certificate found")?;
            let key = chain.key().as_der().to_vec();
            Ok(Identity {
                chain: chain.certs().iter().map(der).collect(),
                key: PrivateKeyDer::Pkcs8(key.into()),
            })
        }
        Form::Jks => {
            let store = Jks::read(store, passwords.store)?;
            store.identity(passwords.key.or(passwords.store).unwrap_or_default())
        }
    }
}

/// A key and its certificates from two PEM texts.
pub(super) fn identity_of(
    key: &str,
    chain: &str,
    password: Option<&str>,
) -> Result<Identity, String> {
    let both = format!("{key}\n{chain}");
    let passwords = Passwords {
        store: None,
        key: password,
    };
    identity(both.as_bytes(), passwords)
}

fn der(certificate: &p12_keystore::Certificate) -> CertificateDer<'static> {
    CertificateDer::from(certificate.as_der().to_vec())
}

/// A key has the store's password there, as `keytool` has it.
fn pkcs12_password(passwords: Passwords<'_>) -> &str {
    passwords.store.or(passwords.key).unwrap_or_default()
}

fn no_pkcs12(error: p12_keystore::error::Error) -> String {
    format!("the store cannot be read as PKCS12 with the configured password ({error})")
}

fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_slice_iter(text.as_bytes());
    all.collect::<Result<_, _>>().map_err(unreadable)
}

/// No part of the text is told: it may be one of a key.
fn unreadable(error: pem::Error) -> String {
    let what = match error {
        pem::Error::MissingSectionEnd { .. } => "a section has no END line",
        pem::Error::IllegalSectionStart { .. } => "a section has an invalid BEGIN line",
        pem::Error::Base64Decode(_) => "a section is not in Base64",
        _ => "a section is missing",
    };
    format!("invalid PEM: {what}")
}

fn private_key(text: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, String> {
    if text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err("the key uses legacy OpenSSL encryption; convert it: openssl pkcs8 -topk8 -in OLD -out NEW".to_owned());
    }
    let Some(encrypted) = section(text, "ENCRYPTED PRIVATE KEY") else {
        return match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
            Err(pem::Error::NoItemsFound) => Err("no private key found".to_owned()),
            key => key.map_err(unreadable),
        };
    };
    let Some(password) = password else {
        return Err("the key is encrypted; set ssl.key.password".to_owned());
    };
    let encrypted: String = encrypted.split_ascii_whitespace().collect();
    let encrypted = BASE64_STANDARD.decode(encrypted);
    let encrypted = encrypted.map_err(|_| "the key is not in Base64")?;
    let info = EncryptedPrivateKeyInfoRef::try_from(&*encrypted);
    let info = info.map_err(|error| format!("the encrypted key cannot be read: {error}"))?;
    if !is_bearable(&info.encryption_algorithm) {
        return Err("the key derivation cost exceeds the limit".to_owned());
    }
    let key = info.decrypt(password).map_err(|error| {
        format!("the key cannot be decrypted with ssl.key.password ({error}); if the password is right, encrypt the key with AES: openssl pkcs8 -topk8 -v2 aes256")
    })?;
    Ok(PrivateKeyDer::Pkcs8(key.as_bytes().to_vec().into()))
}

/// Whether what the file asks for, to make a key of the password, takes seconds at most and not much memory.
fn is_bearable(encryption: &EncryptionScheme) -> bool {
    const ITERATIONS: u32 = 10_000_000;
    const BYTES: u64 = 256 << 20;
    match encryption.pbes2().map(|parameters| &parameters.kdf) {
        Some(Kdf::Pbkdf2(kdf)) => kdf.iteration_count <= ITERATIONS,
        Some(Kdf::Scrypt(kdf)) => {
            let blocks = kdf
                .cost_parameter
                .saturating_mul(u64::from(kdf.parallelization));
            blocks.saturating_mul(128 * u64::from(kdf.block_size)) <= BYTES
        }
        _ => true,
    }
}

/// What stands in the first section of a kind.
fn section<'a>(text: &'a str, kind: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("-----BEGIN {kind}-----"))?;
    let (section, _) = rest.split_once("-----END ")?;
    Some(section)
}
