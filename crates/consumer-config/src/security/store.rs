//! Parses key stores, trust stores and CRLs. The format is detected from the content.
//!
//! The configured type is no guide, because Kafka's default, JKS, is wrong for most stores since
//! Java 9.

#[cfg(feature = "tls")]
mod all_formats;
#[cfg(feature = "tls")]
mod encrypted;
mod files;
#[cfg(feature = "tls")]
mod jks;
#[cfg(not(feature = "tls"))]
mod pem_only;
#[cfg(all(test, feature = "tls"))]
mod tests;

use kafka_wire::connect::tls::pem::{self, PemObject};
use kafka_wire::connect::tls::{
    CertificateDer, CertificateRevocationListDer, Identity, PrivateKeyDer,
};

#[cfg(feature = "tls")]
use self::all_formats as formats;
pub(super) use self::files::{read, system_roots};
#[cfg(not(feature = "tls"))]
use self::pem_only as formats;

const BEGIN: &str = "-----BEGIN ";
/// The first byte of a PKCS12 store or a DER-encoded CRL.
const DER_SEQUENCE: u8 = 0x30;
const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// The first bytes of a JCEKS store, which is rare with Kafka and not supported.
const JCEKS_MAGIC: [u8; 4] = [0xce, 0xce, 0xce, 0xce];

/// Passwords of a store and of the key in it.
#[derive(Clone, Copy, Default)]
pub(super) struct Passwords<'a> {
    pub(super) store: Option<&'a str>,
    pub(super) key: Option<&'a str>,
}

impl<'a> Passwords<'a> {
    fn of_key(self) -> Option<&'a str> {
        self.key.or(self.store)
    }
}

enum Form {
    Pem(String),
    Binary(Binary),
}

#[derive(Clone, Copy)]
enum Binary {
    Pkcs12,
    Jks,
}

fn form(store: &[u8]) -> Result<Form, String> {
    if store.starts_with(&JKS_MAGIC) {
        return Ok(Form::Binary(Binary::Jks));
    }
    if store.starts_with(&JCEKS_MAGIC) {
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
        Some(&DER_SEQUENCE) => Ok(Form::Binary(Binary::Pkcs12)),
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

/// Restores the line breaks of PEM text that was joined into one line, as in an environment
/// variable. Java reads both forms.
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
        Form::Binary(format) => formats::trusted(format, store, passwords)?,
    };
    at_least_one(certificates, "no certificate found")
}

/// The keys of a store with their certificate chains; at least one.
pub(super) fn identities(store: &[u8], passwords: Passwords<'_>) -> Result<Vec<Identity>, String> {
    match form(store)? {
        Form::Pem(text) => Ok(vec![Identity {
            key: private_key(&text, passwords.of_key())?,
            chain: certificates(&text)?,
        }]),
        Form::Binary(format) => formats::identities(format, store, passwords),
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

/// The certificates of a PEM text; at least one.
pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    // The parser rejects the headers of a traditionally encrypted key, even when it looks for
    // certificates.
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
    if let Some(key) = formats::decrypt(text, password)? {
        return Ok(key);
    }
    match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Err(pem::Error::NoItemsFound) => Err("no private key found".to_owned()),
        key => key.map_err(unreadable),
    }
}

/// Whether PEM text, a Base64 key or a JWT was pasted in place of its path, so that no error may
/// quote it.
pub(crate) fn is_content(path: &str) -> bool {
    let is_encoded = ["LS0tLS1CRUdJTi", "MII", "MIG", "eyJ"]
        .iter()
        .any(|prefix| path.starts_with(prefix));
    path.contains("-----BEGIN") || (is_encoded && !std::path::Path::new(path).exists())
}
