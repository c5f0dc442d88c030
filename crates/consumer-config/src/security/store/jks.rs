//! Parses JKS, Java's default store format before Java 9, which is still common. A store is a
//! sequence of entries, each with an alias, followed by a hash of the password and the content.
//! Keys are encrypted with a SHA-1 key stream derived from their password.
//!
//! The parser is our own, because the format is frozen and the `jks` crate is little used.

use bytes::Buf;
use kafka_wire::connect::tls::{CertificateDer, Identity, PrivateKeyDer};
use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::{Reader as _, SliceReader};
use pkcs8::spki::AlgorithmIdentifierRef;
use sha1::{Digest, Sha1};

const HASH: usize = 20;
/// The object identifier of the JKS key protection algorithm.
const KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";
const DAMAGED: &str = "the JKS store is damaged";

/// The entries of a store.
#[derive(Default)]
pub(super) struct Jks {
    pub(super) trusted: Vec<CertificateDer<'static>>,
    keys: Vec<Protected>,
}

struct Protected {
    key: Vec<u8>,
    chain: Vec<CertificateDer<'static>>,
}

impl Jks {
    /// Parses a store. As in Java, its integrity is verified only if there is a password.
    pub(super) fn read(store: &[u8], password: Option<&str>) -> Result<Self, String> {
        let (content, hash) = store.split_last_chunk::<HASH>().ok_or(DAMAGED)?;
        if let Some(password) = password {
            let hashed = Sha1::new_with_prefix(utf_16(password))
                .chain_update("Mighty Aphrodite")
                .chain_update(content);
            if hashed.finalize()[..] != hash[..] {
                return Err(
                    "the store cannot be read as JKS with the configured password".to_owned(),
                );
            }
        }
        Self::entries(content).ok_or_else(|| DAMAGED.to_owned())
    }

    fn entries(mut content: &[u8]) -> Option<Self> {
        let mut found = Self::default();
        content = content.strip_prefix(&super::JKS_MAGIC)?;
        let version = content.try_get_u32().ok()?;
        for _ in 0..content.try_get_u32().ok()? {
            let kind = content.try_get_u32().ok()?;
            let alias = content.try_get_u16().ok()?;
            take_bytes(&mut content, alias.into())?;
            let _created = content.try_get_u64().ok()?;
            match kind {
                1 => {
                    let length = content.try_get_u32().ok()?;
                    let key = take_bytes(&mut content, length)?.to_vec();
                    let mut chain = Vec::new();
                    for _ in 0..content.try_get_u32().ok()? {
                        chain.push(certificate(&mut content, version)?);
                    }
                    // As in Java, a key's own certificate is trusted.
                    found.trusted.extend(chain.first().cloned());
                    found.keys.push(Protected { key, chain });
                }
                2 => found.trusted.push(certificate(&mut content, version)?),
                _ => return None,
            }
        }
        Some(found)
    }

    /// The keys that `password` decrypts; at least one.
    pub(super) fn identities(self, password: &str) -> Result<Vec<Identity>, String> {
        let mut found = Vec::new();
        let mut error = super::all_formats::NO_KEY;
        for entry in self
            .keys
            .into_iter()
            .filter(|entry| !entry.chain.is_empty())
        {
            match entry.decrypt(password) {
                Ok(identity) => found.push(identity),
                Err(reason) => error = reason,
            }
        }
        super::at_least_one(found, error)
    }
}

impl Protected {
    fn decrypt(self, password: &str) -> Result<Identity, &'static str> {
        let Self { key, chain } = self;
        let encrypted = protected(&key).ok_or("the key uses an unknown protection algorithm")?;
        let key = decrypt_key(encrypted, password).ok_or(
            "the key cannot be decrypted; set ssl.key.password if it differs from the store password",
        )?;
        Ok(Identity {
            chain,
            key: PrivateKeyDer::Pkcs8(key.into()),
        })
    }
}

fn take_bytes<'a>(content: &mut &'a [u8], length: u32) -> Option<&'a [u8]> {
    content.split_off(..usize::try_from(length).ok()?)
}

fn certificate(content: &mut &[u8], version: u32) -> Option<CertificateDer<'static>> {
    // Version 1 stores only X.509 certificates, and has no type field.
    if version > 1 {
        let kind = content.try_get_u16().ok()?;
        take_bytes(content, kind.into())?;
    }
    let length = content.try_get_u32().ok()?;
    Some(CertificateDer::from(take_bytes(content, length)?.to_vec()))
}

/// The encrypted data of an `EncryptedPrivateKeyInfo` (RFC 5208); `None` unless it uses the JKS
/// algorithm.
fn protected(key: &[u8]) -> Option<&[u8]> {
    let mut reader = SliceReader::new(key).ok()?;
    let parts = reader.sequence(|reader| {
        let algorithm = reader.decode::<AlgorithmIdentifierRef<'_>>()?;
        let content = reader.decode::<&OctetStringRef>()?;
        Ok::<_, pkcs8::der::Error>((algorithm.oid, content.as_bytes()))
    });
    let (algorithm, content) = parts.ok()?;
    (algorithm.to_string() == KEY_PROTECTOR).then_some(content)
}

/// Decrypts a salt, an encrypted key and a hash to the key; `None` if the password is wrong.
fn decrypt_key(encrypted: &[u8], password: &str) -> Option<Vec<u8>> {
    let password = utf_16(password);
    let (salt, encrypted) = encrypted.split_first_chunk::<HASH>()?;
    let (encrypted, hash) = encrypted.split_last_chunk::<HASH>()?;
    let mut key = encrypted.to_vec();
    let mut stream = salt.to_vec();
    for block in key.chunks_mut(HASH) {
        stream = hash_of(&password, &stream);
        for (byte, mask) in block.iter_mut().zip(&stream) {
            *byte ^= mask;
        }
    }
    (hash_of(&password, &key) == hash).then_some(key)
}

fn hash_of(password: &[u8], text: &[u8]) -> Vec<u8> {
    let hashed = Sha1::new_with_prefix(password).chain_update(text);
    hashed.finalize().to_vec()
}

/// Encodes the password as Java's characters, in big-endian UTF-16.
fn utf_16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
