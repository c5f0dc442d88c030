//! The formats that the feature `tls` adds to PEM: PKCS12, JKS and encrypted keys.

use kafka_wire::connect::tls::{CertificateDer, Identity, PrivateKeyDer};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};

use super::jks::Jks;
use super::{Binary, Passwords, at_least_one, encrypted};

pub(super) const NO_KEY: &str = "no key with a certificate found";

pub(super) fn trusted(
    format: Binary,
    store: &[u8],
    passwords: Passwords<'_>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    Ok(match format {
        Binary::Pkcs12 => {
            let store = Pkcs12Archive::from_pkcs12(store, pkcs12_password(passwords));
            let store = store.map_err(pkcs12_error)?;
            let has_key = !store.keys.is_empty();
            let certificates = store.certs.iter().filter(|entry| {
                // OpenSSL does not set Java's trust attribute, so a store without a key is trusted
                // as a whole. In a store with a key, the other certificates are the key's issuers
                // and not CAs for brokers. As in Java, only the key's own certificate and those
                // with the attribute are then trusted.
                !has_key || entry.trusted || entry.local_key_id.is_some()
            });
            certificates.map(|entry| der(&entry.cert)).collect()
        }
        Binary::Jks => Jks::read(store, passwords.store)?.trusted,
    })
}

pub(super) fn identities(
    format: Binary,
    store: &[u8],
    passwords: Passwords<'_>,
) -> Result<Vec<Identity>, String> {
    match format {
        Binary::Pkcs12 => {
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
        Binary::Jks => {
            Jks::read(store, passwords.store)?.identities(passwords.of_key().unwrap_or_default())
        }
    }
}

/// Returns `None` if `text` has no encrypted key.
pub(super) fn decrypt(
    text: &str,
    password: Option<&str>,
) -> Result<Option<PrivateKeyDer<'static>>, String> {
    encrypted::decrypt(text, password).map_err(|error| error.to_string())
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
