//! Parses key stores, trust stores and CRLs. The format is detected from the content.

mod encrypted;
mod files;
mod jks;
#[cfg(test)]
mod tests;

use kafka_wire::connect::tls::pem::{self, PemObject};
use kafka_wire::connect::tls::{
    CertificateDer, CertificateRevocationListDer, Identity, PrivateKeyDer,
};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};

pub(super) use self::files::{read, system_roots};
use self::jks::Jks;

const BEGIN: &str = "-----BEGIN ";
/// The first byte of a PKCS12 store or a DER-encoded CRL.
const DER_SEQUENCE: u8 = 0x30;
const NO_KEY: &str = "no key with a certificate found";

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
    if is_pem(store) {
        return pem_text(store).map(Form::Pem);
    }
    match store.first() {
        Some(&DER_SEQUENCE) => Ok(Form::Pkcs12),
        _ => Err("the store is neither PEM nor PKCS12 nor JKS".to_owned()),
    }
}

fn is_pem(store: &[u8]) -> bool {
    store
        .windows(BEGIN.len())
        .any(|window| window == BEGIN.as_bytes())
}

/// Normalizes PEM for the parser. Comments may be in any encoding.
pub(super) fn pem_text(store: &[u8]) -> Result<String, String> {
    let text = String::from_utf8_lossy(store);
    // The parser would take the start of a truncated section for a comment.
    if text
        .rsplit('\n')
        .next()
        .is_some_and(|last| !last.is_empty() && BEGIN.starts_with(last))
    {
        return Err("invalid PEM: the text ends inside a BEGIN line".to_owned());
    }
    Ok(restore_line_breaks(&text.replace('\u{feff}', "")))
}

/// Restores the line breaks of PEM text that was joined into one line, as in an environment variable. Java reads both
/// forms.
fn restore_line_breaks(text: &str) -> String {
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

/// The trusted certificates of a store.
pub(super) fn trusted(
    store: &[u8],
    passwords: Passwords<'_>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = match form(store)? {
        Form::Pem(text) => certificates(&text)?,
        Form::Pkcs12 => {
            let store = Pkcs12Archive::from_pkcs12(store, pkcs12_password(passwords));
            let store = store.map_err(pkcs12_error)?;
            let has_key = !store.keys.is_empty();
            let certificates = store.certs.iter().filter(|entry| {
                // OpenSSL does not set Java's trust attribute, so a store without a key is trusted as a whole. In a
                // store with a key, the other certificates are the key's issuers and not CAs for brokers. As in Java,
                // only the key's own certificate and those with the attribute are then trusted.
                !has_key || entry.trusted || entry.local_key_id.is_some()
            });
            certificates.map(|entry| der(&entry.cert)).collect()
        }
        Form::Jks => Jks::read(store, passwords.store)?.trusted,
    };
    at_least_one(certificates, "no certificate found")
}

/// The keys of a store with their certificate chains; at least one.
pub(super) fn identities(store: &[u8], passwords: Passwords<'_>) -> Result<Vec<Identity>, String> {
    let key_password = passwords.key.or(passwords.store);
    match form(store)? {
        Form::Pem(text) => Ok(vec![Identity {
            key: private_key(&text, key_password)?,
            chain: certificates(&text)?,
        }]),
        Form::Pkcs12 => {
            let password = pkcs12_password(passwords);
            let store = KeyStore::from_pkcs12(store, password, Pkcs12ImportPolicy::Strict);
            let store = store.map_err(pkcs12_error)?;
            let found = store.entries().filter_map(|(_, entry)| match entry {
                KeyStoreEntry::PrivateKeyChain(entry) => Some(Identity {
                    chain: entry.certs().iter().map(der).collect(),
                    key: PrivateKeyDer::Pkcs8(entry.key().as_der().to_vec().into()),
                }),
                _ => None,
            });
            at_least_one(found.collect(), NO_KEY)
        }
        Form::Jks => {
            Jks::read(store, passwords.store)?.identities(key_password.unwrap_or_default())
        }
    }
}

/// The CRLs of a PEM or DER file; at least one.
pub(super) fn revocation_lists(
    file: &[u8],
) -> Result<Vec<CertificateRevocationListDer<'static>>, String> {
    if file.first() == Some(&DER_SEQUENCE) && !is_pem(file) {
        return Ok(vec![file.to_vec().into()]);
    }
    at_least_one(sections(&pem_text(file)?)?, "no CRL found")
}

fn at_least_one<T>(found: Vec<T>, otherwise: &str) -> Result<Vec<T>, String> {
    if found.is_empty() {
        return Err(otherwise.to_owned());
    }
    Ok(found)
}

fn der(certificate: &p12_keystore::Certificate) -> CertificateDer<'static> {
    CertificateDer::from(certificate.as_der().to_vec())
}

/// The password of a PKCS12 store. As in `keytool`, its key has the same one.
fn pkcs12_password(passwords: Passwords<'_>) -> &str {
    passwords.store.or(passwords.key).unwrap_or_default()
}

fn pkcs12_error(error: p12_keystore::error::Error) -> String {
    format!("the store cannot be read as PKCS12 with the configured password ({error})")
}

/// The certificates of a PEM text; at least one.
pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    // The parser rejects the headers of a traditionally encrypted key, even when it looks for certificates.
    let lines: Vec<_> = text
        .lines()
        .filter(|line| !line.starts_with("Proc-Type:") && !line.starts_with("DEK-Info:"))
        .collect();
    at_least_one(sections(&lines.join("\n"))?, "no certificate found")
}

fn sections<T: PemObject>(text: &str) -> Result<Vec<T>, String> {
    let all = T::pem_slice_iter(text.as_bytes());
    all.collect::<Result<_, _>>().map_err(unreadable)
}

/// Describes a PEM error without quoting the text, which may be part of a private key.
fn unreadable(error: pem::Error) -> String {
    let what = match error {
        pem::Error::MissingSectionEnd { .. } => "a section has no END line",
        pem::Error::IllegalSectionStart { .. } => "a section has an invalid BEGIN line",
        pem::Error::Base64Decode(_) => "a section is not in Base64",
        _ => "a section is missing",
    };
    format!("invalid PEM: {what}")
}

/// The private key of a PEM text, decrypted if necessary.
pub(super) fn private_key(
    text: &str,
    password: Option<&str>,
) -> Result<PrivateKeyDer<'static>, String> {
    if let Some(key) = encrypted::decrypt(text, password).map_err(|error| error.to_string())? {
        return Ok(key);
    }
    match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Err(pem::Error::NoItemsFound) => Err("no private key found".to_owned()),
        key => key.map_err(unreadable),
    }
}

/// Whether PEM text, a Base64 key or a JWT was pasted in place of its path, so that no error may quote it.
pub(crate) fn is_content(path: &str) -> bool {
    let is_encoded = ["LS0tLS1CRUdJTi", "MII", "MIG", "eyJ"]
        .iter()
        .any(|prefix| path.starts_with(prefix));
    path.contains("-----BEGIN") || (is_encoded && !std::path::Path::new(path).exists())
}
