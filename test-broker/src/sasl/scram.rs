//! The server side of SCRAM (RFC 5802). It shares no code with the client, so that a bug cannot
//! hide by being on both sides.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256, Sha512};

use super::Credentials;

const ITERATIONS: u32 = 4096;
/// The suffix that the broker appends to the client's nonce.
const NONCE: &str = "test-broker";

#[derive(Debug, Clone, Copy)]
pub(crate) enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    pub(super) const fn failure_message(self) -> &'static str {
        match self {
            Self::Sha256 => {
                "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"
            }
            Self::Sha512 => {
                "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512"
            }
        }
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(bytes).to_vec(),
            Self::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }

    fn mac(self, key: &[u8], bytes: &[u8]) -> Vec<u8> {
        const ANY: &str = "HMAC takes a key of any length";
        match self {
            Self::Sha256 => {
                let mac = Hmac::<Sha256>::new_from_slice(key).expect(ANY);
                mac.chain_update(bytes).finalize().into_bytes().to_vec()
            }
            Self::Sha512 => {
                let mac = Hmac::<Sha512>::new_from_slice(key).expect(ANY);
                mac.chain_update(bytes).finalize().into_bytes().to_vec()
            }
        }
    }

    fn salted(self, password: &str, salt: &[u8]) -> Vec<u8> {
        let password = password.as_bytes();
        match self {
            Self::Sha256 => {
                pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(password, salt, ITERATIONS).to_vec()
            }
            Self::Sha512 => {
                pbkdf2::pbkdf2_hmac_array::<Sha512, 64>(password, salt, ITERATIONS).to_vec()
            }
        }
    }
}

/// A SCRAM exchange that awaits the client's proof.
#[derive(Debug)]
pub(crate) struct Scram {
    pub(super) hash: Hash,
    /// The salted password; `None` for an impostor, which accepts any proof.
    salted_password: Option<Vec<u8>>,
    /// The client-first and server-first messages, as they appear in the signed text.
    first_messages: String,
}

impl Scram {
    /// Handles the client-first message and returns the challenge; `None` if it is malformed or the
    /// user is unknown.
    pub(super) fn begin(
        hash: Hash,
        known: &Credentials,
        message: &[u8],
    ) -> Option<(Self, Vec<u8>)> {
        let bare = str::from_utf8(message).ok()?.strip_prefix("n,,")?;
        let (name, nonce) = bare.strip_prefix("n=")?.split_once(",r=")?;
        let name = name.replace("=2C", ",").replace("=3D", "=");
        let salt = format!("salt of {name}");
        let salted_password = match known.users.get(&name) {
            _ if known.is_impostor => None,
            password => Some(hash.salted(password?, salt.as_bytes())),
        };
        let salt = BASE64_STANDARD.encode(salt);
        let challenge = format!("r={nonce}{NONCE},s={salt},i={ITERATIONS}");
        let begun = Self {
            hash,
            salted_password,
            first_messages: format!("{bare},{challenge}"),
        };
        Some((begun, challenge.into_bytes()))
    }

    /// Verifies the client's proof and returns the server signature; `None` if the proof is wrong.
    pub(super) fn end(&self, message: &[u8]) -> Option<Vec<u8>> {
        let (bare, proof) = str::from_utf8(message).ok()?.split_once(",p=")?;
        let signed = format!("{},{bare}", self.first_messages);
        let password = match &self.salted_password {
            Some(password) => {
                let stored_key = self.hash.digest(&self.hash.mac(password, b"Client Key"));
                let signature = self.hash.mac(&stored_key, signed.as_bytes());
                let proof = BASE64_STANDARD.decode(proof).ok()?;
                let key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
                if self.hash.digest(&key) != stored_key {
                    return None;
                }
                password.as_slice()
            }
            None => b"a guess",
        };
        let server_key = self.hash.mac(password, b"Server Key");
        let signature = self.hash.mac(&server_key, signed.as_bytes());
        Some(format!("v={}", BASE64_STANDARD.encode(signature)).into_bytes())
    }
}
