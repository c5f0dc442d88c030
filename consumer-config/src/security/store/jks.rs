//! JKS, which was Java's own form of store before Java 9 and is still about: entries behind each other, each with an alias, and at the end a
//! hash of the password and all of it. Keys are hidden by a stream that SHA-1 makes of their password.

use bytes::Buf;
use kafka_wire::connect::tls::{CertificateDer, Identity, PrivateKeyDer};
use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::{Reader as _, SliceReader};
use pkcs8::spki::AlgorithmIdentifierRef;
use sha1::{Digest, Sha1};

/// The first bytes of a store.
pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// Those of JCEKS, which Kafka's users hardly have.
pub(super) const JCEKS: [u8; 4] = [0xce, 0xce, 0xce, 0xce];

const HASH: usize = 20;
/// The name of the key's protection among algorithms.
const KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";
const DAMAGED: &str = "the JKS store is damaged";

/// What is in a store.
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
    /// Without a password it is not looked at whether the store is as it was, as in Java.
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
        content = content.strip_prefix(&MAGIC)?;
        let version = content.try_get_u32().ok()?;
        for _ in 0..content.try_get_u32().ok()? {
            let kind = content.try_get_u32().ok()?;
            let alias = content.try_get_u16().ok()?;
            taken(&mut content, alias.into())?;
            let _created = content.try_get_u64().ok()?;
            match kind {
                1 => {
                    let length = content.try_get_u32().ok()?;
                    let key = taken(&mut content, length)?.to_vec();
                    let mut chain = Vec::new();
                    for _ in 0..content.try_get_u32().ok()? {
                        chain.push(certificate(&mut content, version)?);
                    }
                    // as in Java, of a key its own certificate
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
        let (mut found, mut error) = (Vec::new(), super::NO_KEY);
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
        let hidden = protected(&key).ok_or("the key uses an unknown protection algorithm")?;
        let key = revealed(hidden, password).ok_or(
            "the key cannot be decrypted; set ssl.key.password if it differs from the store password",
        )?;
        Ok(Identity {
            chain,
            key: PrivateKeyDer::Pkcs8(key.into()),
        })
    }
}

fn taken<'a>(content: &mut &'a [u8], length: u32) -> Option<&'a [u8]> {
    content.split_off(..usize::try_from(length).ok()?)
}

fn certificate(content: &mut &[u8], version: u32) -> Option<CertificateDer<'static>> {
    // the first version had no other kind than X.509, and did not say so
    if version > 1 {
        let kind = content.try_get_u16().ok()?;
        taken(content, kind.into())?;
    }
    let length = content.try_get_u32().ok()?;
    Some(CertificateDer::from(taken(content, length)?.to_vec()))
}

/// What is in an `EncryptedPrivateKeyInfo` (RFC 5208) of this protection.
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

/// The key behind salt, hidden key and hash; `None` if the password is another one.
fn revealed(hidden: &[u8], password: &str) -> Option<Vec<u8>> {
    let password = utf_16(password);
    let (salt, hidden) = hidden.split_first_chunk::<HASH>()?;
    let (hidden, hash) = hidden.split_last_chunk::<HASH>()?;
    let mut key = hidden.to_vec();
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

/// As Java has characters, the upper byte first.
fn utf_16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
