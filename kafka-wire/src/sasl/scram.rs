//! SCRAM (RFC 5802, RFC 7677): both sides prove that they know the password, and neither tells it.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hmac::digest::{KeyInit, Mac};
use hmac::{EagerHash, Hmac};
use sha2::Digest;

use super::{AuthenticationError, Exchange, Login};

/// How often the password is hashed at a broker's word. Below, somebody in its place could find the password by trying (RFC 7677, section
/// 4: the least); above, it could keep this client's thread busy for as long as it likes. Kafka's brokers keep 4,096 to 16,384.
const ITERATIONS: RangeInclusive<u32> = 4_096..=100_000;

/// Our side. `D` is the hash function.
pub(super) struct Scram<'a, D> {
    login: &'a Login,
    /// Random, printable, without a comma.
    nonce: String,
    state: State,
    hash: std::marker::PhantomData<D>,
}

enum State {
    /// Our first message was made.
    Asked,
    /// We have proved it, and the broker has to: so it must sign.
    Proved {
        signature: Vec<u8>,
    },
    Sure,
}

impl<'a, D: EagerHash + Digest> Scram<'a, D> {
    pub(super) const fn new(login: &'a Login, nonce: String) -> Self {
        Self {
            login,
            nonce,
            state: State::Asked,
            hash: std::marker::PhantomData,
        }
    }

    /// The first message without its header, which is signed with the others.
    fn first_bare(&self) -> String {
        let name = self.login.name().replace('=', "=3D").replace(',', "=2C");
        format!("n={name},r={}", self.nonce)
    }

    fn prove(&mut self, said: &[u8]) -> Result<Vec<u8>, AuthenticationError> {
        let challenge = Challenge::parse(said)?;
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

        // c is the header of our first message
        let last_bare = format!("c=biws,r={}", challenge.nonce);
        let signed = [self.first_bare().as_str(), challenge.text, &last_bare].join(",");
        let client_key = mac::<D>(&salted, b"Client Key");
        let client_signature = mac::<D>(&D::digest(&client_key), signed.as_bytes());
        let pairs = client_key.iter().zip(&client_signature);
        let proof: Vec<u8> = pairs.map(|(key, signature)| key ^ signature).collect();
        let server_key = mac::<D>(&salted, b"Server Key");
        self.state = State::Proved {
            signature: mac::<D>(&server_key, signed.as_bytes()),
        };
        Ok(format!("{last_bare},p={}", BASE64_STANDARD.encode(proof)).into_bytes())
    }
}

impl<D: EagerHash + Digest> Exchange for Scram<'_, D> {
    fn begin(&mut self) -> Vec<u8> {
        // no channel binding, no authorization id
        format!("n,,{}", self.first_bare()).into_bytes()
    }

    fn reply(&mut self, said: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        match &self.state {
            State::Asked => self.prove(said).map(Some),
            State::Proved { signature } => {
                verify(signature, said)?;
                self.state = State::Sure;
                Ok(None)
            }
            State::Sure => Err(AuthenticationError::Impostor(
                "unexpected extra SCRAM message",
            )),
        }
    }
}

/// The broker's last word must be signed with what only those know who know the password.
fn verify(signature: &[u8], said: &[u8]) -> Result<(), AuthenticationError> {
    let text = str::from_utf8(said).unwrap_or_default();
    if let Some(error) = text.strip_prefix("e=") {
        return Err(AuthenticationError::Refused(super::error::shown(error)));
    }
    let theirs = text.strip_prefix("v=").map(first_value);
    let theirs = theirs.and_then(|theirs| BASE64_STANDARD.decode(theirs).ok());
    match theirs {
        // it is no secret any more, so it does not matter how long this takes
        Some(theirs) if theirs == signature => Ok(()),
        _ => Err(AuthenticationError::Impostor("invalid server signature")),
    }
}

fn mac<D: EagerHash>(key: &[u8], message: &[u8]) -> Vec<u8> {
    let mac = <Hmac<D> as KeyInit>::new_from_slice(key).expect("any length will do");
    mac.chain_update(message).finalize().into_bytes().to_vec()
}

/// What the broker answers to our first message.
struct Challenge<'a> {
    text: &'a str,
    nonce: &'a str,
    salt: Vec<u8>,
    iterations: u32,
}

impl<'a> Challenge<'a> {
    fn parse(said: &'a [u8]) -> Result<Self, AuthenticationError> {
        let parsed = str::from_utf8(said).ok().and_then(|text| {
            // a message that begins otherwise has an extension that must be understood (m=)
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

/// Extensions may follow a value; those that are not known are to be ignored.
fn first_value(text: &str) -> &str {
    text.split_once(',').map_or(text, |(value, _)| value)
}
