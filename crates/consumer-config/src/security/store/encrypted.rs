//! Decrypts PEM private keys. The `pkcs8` crate handles PBES2; Java and librdkafka users often have
//! the older schemes.

use aes::{Aes128, Aes192, Aes256};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use des::{Des, TdesEde2, TdesEde3};
use kafka_wire::connect::tls::PrivateKeyDer;
use md5::Md5;
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::der::{AnyRef, Decode};
use pkcs8::pkcs5::EncryptionScheme;
use pkcs8::pkcs5::pbes2::Kdf;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rc2::Rc2;
use rc4::{Rc4, StreamCipher};
use sha1::{Digest, Sha1};

/// The limits on iterations and on scrypt's memory keep a key derivation to seconds.
const MAX_ITERATIONS: u32 = 10_000_000;
const MAX_SCRYPT_BYTES: u64 = 256 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum DecryptError {
    #[error("the key is encrypted; set ssl.key.password")]
    NoPassword,
    #[error("the key cannot be decrypted with ssl.key.password")]
    WrongPassword,
    #[error("the encrypted key is malformed")]
    Malformed,
    #[error(
        "the key's encryption is not supported; convert it: openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW"
    )]
    Unsupported,
    #[error("the key derivation cost exceeds the limit")]
    TooCostly,
}

use DecryptError::{Malformed, NoPassword, TooCostly, Unsupported, WrongPassword};

type Cipher = fn(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>>;

/// `None` if `text` has no encrypted key.
pub(super) fn decrypt(
    text: &str,
    password: Option<&str>,
) -> Result<Option<PrivateKeyDer<'static>>, DecryptError> {
    let plain = if let Some(body) = body_after(text, "-----BEGIN ENCRYPTED PRIVATE KEY-----") {
        decrypt_pkcs8(&base64(body)?, password.ok_or(NoPassword)?)?
    } else if let Some(body) = body_after(text, "DEK-Info:") {
        decrypt_traditional(body, password.ok_or(NoPassword)?)?
    } else {
        return Ok(None);
    };
    // No scheme authenticates its output, and a wrong password can produce valid padding.
    AnyRef::from_der(&plain).map_err(|_| WrongPassword)?;
    plain.try_into().map(Some).map_err(|_| WrongPassword)
}

fn decrypt_pkcs8(der: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let info = EncryptedPrivateKeyInfo::from_der(der).map_err(|_| Malformed)?;
    // RFC 8018, appendix A.3, and RFC 7292, appendix C.
    let (derive, cipher, key_len): (Derive, Cipher, _) =
        match info.encryption_algorithm.oid.to_string().as_str() {
            "1.2.840.113549.1.5.3" => (pbkdf1::<Md5>, cbc::<Des>, 8),
            "1.2.840.113549.1.5.10" => (pbkdf1::<Sha1>, cbc::<Des>, 8),
            "1.2.840.113549.1.12.1.1" => (pkcs12_kdf, rc4, 16),
            "1.2.840.113549.1.12.1.2" => (pkcs12_kdf, rc4, 5),
            "1.2.840.113549.1.12.1.3" => (pkcs12_kdf, cbc::<TdesEde3>, 24),
            "1.2.840.113549.1.12.1.4" => (pkcs12_kdf, cbc::<TdesEde2>, 16),
            "1.2.840.113549.1.12.1.5" => (pkcs12_kdf, cbc::<Rc2>, 16),
            "1.2.840.113549.1.12.1.6" => (pkcs12_kdf, cbc::<Rc2>, 5),
            _ => return decrypt_pbes2(der, password),
        };
    let parameters = info.encryption_algorithm.parameters.ok_or(Malformed)?;
    let parameters: Pkcs12PbeParams = parameters.decode_as().map_err(|_| Malformed)?;
    match u32::try_from(parameters.iterations) {
        Ok(1..=MAX_ITERATIONS) => {}
        Ok(0) | Err(_) => return Err(Malformed),
        Ok(_) => return Err(TooCostly),
    }
    let (key, iv) = derive(password, &parameters, key_len).ok_or(Unsupported)?;
    cipher(&key, &iv, info.encrypted_data.as_bytes()).ok_or(WrongPassword)
}

fn decrypt_pbes2(der: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let info = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| Unsupported)?;
    let EncryptionScheme::Pbes2(parameters) = &info.encryption_algorithm else {
        return Err(Unsupported);
    };
    let is_affordable = match &parameters.kdf {
        Kdf::Pbkdf2(kdf) => kdf.iteration_count <= MAX_ITERATIONS,
        Kdf::Scrypt(kdf) => {
            let blocks = kdf
                .cost_parameter
                .saturating_mul(u64::from(kdf.parallelization));
            blocks.saturating_mul(128 * u64::from(kdf.block_size)) <= MAX_SCRYPT_BYTES
        }
        _ => return Err(Unsupported),
    };
    if !is_affordable {
        return Err(TooCostly);
    }
    let key = info.decrypt(password).map_err(|_| WrongPassword)?;
    Ok(key.as_bytes().to_vec())
}

/// OpenSSL's traditional format. `body` is `CIPHER,IV`, then the Base64 text.
fn decrypt_traditional(body: &str, password: &str) -> Result<Vec<u8>, DecryptError> {
    let (name, body) = body.split_once(',').ok_or(Malformed)?;
    let (iv, data) = body.split_once(char::is_whitespace).ok_or(Malformed)?;
    let (cipher, key_len, iv_len): (Cipher, _, usize) = match name.trim() {
        "AES-128-CBC" => (cbc::<Aes128>, 16, 16),
        "AES-192-CBC" => (cbc::<Aes192>, 24, 16),
        "AES-256-CBC" => (cbc::<Aes256>, 32, 16),
        "DES-EDE3-CBC" => (cbc::<TdesEde3>, 24, 8),
        "DES-CBC" => (cbc::<Des>, 8, 8),
        _ => return Err(Unsupported),
    };
    let iv = u128::from_str_radix(iv, 16)
        .map_err(|_| Malformed)?
        .to_be_bytes();
    let iv = &iv[iv.len() - iv_len..];
    // EVP_BytesToKey with MD5 and one iteration; the salt is the start of the IV.
    let block =
        |previous: &[u8]| Md5::digest([previous, password.as_bytes(), &iv[..8]].concat()).to_vec();
    let mut key = block(&[]);
    key.extend(block(&key));
    cipher(&key[..key_len], iv, &base64(data)?).ok_or(WrongPassword)
}

/// Derives a key and an 8-byte IV.
type Derive = fn(password: &str, &Pkcs12PbeParams, key_len: usize) -> Option<(Vec<u8>, Vec<u8>)>;

fn pbkdf1<D: Digest>(
    password: &str,
    parameters: &Pkcs12PbeParams,
    key_len: usize,
) -> Option<(Vec<u8>, Vec<u8>)> {
    let first = D::digest([password.as_bytes(), parameters.salt.as_bytes()].concat());
    let hash = (1..parameters.iterations).fold(first, |hash, _| D::digest(hash));
    let (key, rest) = hash.split_at_checked(key_len)?;
    Some((key.to_vec(), rest.get(..8)?.to_vec()))
}

fn pkcs12_kdf(
    password: &str,
    parameters: &Pkcs12PbeParams,
    key_len: usize,
) -> Option<(Vec<u8>, Vec<u8>)> {
    let salt = parameters.salt.as_bytes();
    let derive = |purpose, len| {
        derive_key_utf8::<Sha1>(password, salt, purpose, parameters.iterations, len).ok()
    };
    derive(Pkcs12KeyType::EncryptionKey, key_len).zip(derive(Pkcs12KeyType::Iv, 8))
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(data).ok()
}

fn rc4(key: &[u8], _iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mut data = data.to_vec();
    Rc4::new_from_slice(key).ok()?.apply_keystream(&mut data);
    Some(data)
}

/// The text between `start` and the end of its PEM section.
pub(super) fn body_after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(start)?;
    Some(rest.split_once("-----END ")?.0)
}

fn base64(text: &str) -> Result<Vec<u8>, DecryptError> {
    let text: String = text.split_ascii_whitespace().collect();
    BASE64_STANDARD.decode(text).map_err(|_| Malformed)
}
