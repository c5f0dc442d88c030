//! SCRAM (RFC 5802, RFC 7677): each side proves that it knows the password without sending it.
//!
//! [`Scram`] is an [`Exchange`] of two round trips. It sends client-first, turns server-first into
//! client-final with the proof, and completes once it has verified the signature in server-final.
//!
//! There is no SASLprep, as in Kafka. SCRAM accepts 4,096 to 100,000 iterations: fewer expose the
//! password to guessing, and more block the actor thread.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hmac::digest::{KeyInit, Mac};
use hmac::{EagerHash, Hmac};
use sha2::Digest;

use super::{AuthenticationError, Exchange, Login};

/// The accepted iteration counts. With fewer, an impostor could brute-force the password (4,096 is
/// the minimum of RFC 7677, section 4). With more, it could block the client's thread for as long
/// as it likes. Kafka's brokers use 4,096 to 16,384.
const ITERATIONS: RangeInclusive<u32> = 4_096..=100_000;

/// The client's side of the exchange. `D` is the hash function.
pub(super) struct Scram<D> {
    login: Login,
    /// The client nonce: random, printable and without a comma.
    nonce: String,
    state: State,
    hash: std::marker::PhantomData<D>,
}

enum State {
    /// The client waits for the server-first message.
    AwaitingServerFirst,
    /// The client has sent its proof, and the server-final message must carry `signature`.
    AwaitingServerFinal {
        signature: Vec<u8>,
    },
    Complete,
}

impl<D: EagerHash + Digest> Scram<D> {
    pub(super) fn new(login: &Login, nonce: String) -> Self {
        Self {
            login: login.clone(),
            nonce,
            state: State::AwaitingServerFirst,
            hash: std::marker::PhantomData,
        }
    }

    /// The client-first message without its GS2 header. Both signatures cover it.
    fn first_bare(&self) -> String {
        let name = self.login.name().replace('=', "=3D").replace(',', "=2C");
        format!("n={name},r={}", self.nonce)
    }

    fn prove(&mut self, received: &[u8]) -> Result<Vec<u8>, AuthenticationError> {
        let challenge = Challenge::parse(received)?;
        let theirs = challenge.nonce.strip_prefix(&*self.nonce);
        if theirs.is_none_or(str::is_empty) {
            return Err(AuthenticationError::Impostor(
                "the server nonce does not extend the client nonce",
            ));
        }
        if !ITERATIONS.contains(&challenge.iterations) {
            let reason = "the iteration count is outside 4,096 to 100,000";
            return Err(AuthenticationError::Impostor(reason));
        }
        let mut salted = vec![0; <D as Digest>::output_size()];
        let password = self.login.password().as_bytes();
        pbkdf2::pbkdf2_hmac::<D>(password, &challenge.salt, challenge.iterations, &mut salted);

        // `biws` is the GS2 header `n,,` in Base64.
        let last_bare = format!("c=biws,r={}", challenge.nonce);
        let signed = [self.first_bare().as_str(), challenge.text, &last_bare].join(",");
        let client_key = mac::<D>(&salted, b"Client Key");
        let client_signature = mac::<D>(&D::digest(&client_key), signed.as_bytes());
        let pairs = client_key.iter().zip(&client_signature);
        let proof: Vec<u8> = pairs.map(|(key, signature)| key ^ signature).collect();
        let server_key = mac::<D>(&salted, b"Server Key");
        self.state = State::AwaitingServerFinal {
            signature: mac::<D>(&server_key, signed.as_bytes()),
        };
        Ok(format!("{last_bare},p={}", BASE64_STANDARD.encode(proof)).into_bytes())
    }
}

impl<D: EagerHash + Digest> Exchange for Scram<D> {
    fn begin(&mut self) -> Vec<u8> {
        // The header `n,,` requests no channel binding and no authorization id.
        format!("n,,{}", self.first_bare()).into_bytes()
    }

    fn reply(&mut self, received: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        match &self.state {
            State::AwaitingServerFirst => self.prove(received).map(Some),
            State::AwaitingServerFinal { signature } => {
                verify(signature, received)?;
                self.state = State::Complete;
                Ok(None)
            }
            State::Complete => Err(AuthenticationError::Impostor(
                "unexpected extra SCRAM message",
            )),
        }
    }
}

/// Checks the signature in the server-final message, which proves that the broker knows the
/// credentials.
fn verify(signature: &[u8], received: &[u8]) -> Result<(), AuthenticationError> {
    let text = str::from_utf8(received).unwrap_or_default();
    if let Some(error) = text.strip_prefix("e=") {
        return Err(AuthenticationError::Refused(super::error::printable(error)));
    }
    let theirs = text.strip_prefix("v=").map(first_value);
    let theirs = theirs.and_then(|theirs| BASE64_STANDARD.decode(theirs).ok());
    match theirs {
        // The comparison need not take constant time, because the signature is valid for this
        // exchange only.
        Some(theirs) if theirs == signature => Ok(()),
        _ => Err(AuthenticationError::Impostor("invalid server signature")),
    }
}

fn mac<D: EagerHash>(key: &[u8], message: &[u8]) -> Vec<u8> {
    let mac = <Hmac<D> as KeyInit>::new_from_slice(key).expect("any length will do");
    mac.chain_update(message).finalize().into_bytes().to_vec()
}

/// The server-first message.
struct Challenge<'a> {
    text: &'a str,
    nonce: &'a str,
    salt: Vec<u8>,
    iterations: u32,
}

impl<'a> Challenge<'a> {
    fn parse(received: &'a [u8]) -> Result<Self, AuthenticationError> {
        let parsed = str::from_utf8(received).ok().and_then(|text| {
            // A message that starts with a mandatory extension (`m=`) is rejected, since none is
            // supported.
            let (nonce, rest) = text.strip_prefix("r=")?.split_once(",s=")?;
            let (salt, rest) = rest.split_once(",i=")?;
            Some(Self {
                text,
                nonce,
                salt: BASE64_STANDARD.decode(salt).ok()?,
                iterations: first_value(rest).parse().ok()?,
            })
        });
        parsed.ok_or(AuthenticationError::Impostor("malformed SCRAM challenge"))
    }
}

/// Strips the extensions that may follow a value; the RFC requires ignoring unknown ones.
fn first_value(text: &str) -> &str {
    text.split_once(',').map_or(text, |(value, _)| value)
}
