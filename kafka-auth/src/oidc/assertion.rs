//! Signed JWT assertions (RFC 7523).
//!
//! Signing uses aws-lc-rs directly, as rustls does. `jsonwebtoken` selects its backend
//! process-wide, so enabling one here could break an application that uses the other.

use std::time::Duration;

use aws_lc_rs::rand::{self, SystemRandom};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair,
};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};

/// The signature algorithm of an assertion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Algorithm {
    /// RSA PKCS #1 v1.5 with SHA-256.
    Rs256,
    /// ECDSA on P-256 with SHA-256.
    Es256,
}

/// Which value is used for a claim that is both set and in the template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Precedence {
    /// The template's value, as in Java.
    Template,
    /// The value that was set, as in librdkafka.
    Claims,
}

/// The content of an assertion.
#[derive(Debug, Clone)]
pub struct Assertion {
    algorithm: Algorithm,
    header: Value,
    claims: Value,
    /// Time until `exp`; 300 s by default.
    pub lifetime: Duration,
    /// How far `nbf` is backdated; 60 s by default.
    pub backdate: Duration,
    /// Whether each signed assertion has a random `jti`; false by default.
    pub include_id: bool,
}

impl Assertion {
    /// Creates an assertion with only the time claims.
    pub fn new(algorithm: Algorithm) -> Self {
        Self {
            algorithm,
            header: json!({}),
            claims: json!({}),
            lifetime: Duration::from_secs(300),
            backdate: Duration::from_secs(60),
            include_id: false,
        }
    }

    /// Sets a claim such as `iss`.
    pub fn set_claim(&mut self, name: &str, value: &str) {
        self.claims[name] = value.into();
    }

    /// Adds the members of a template, `{"header": {...}, "payload": {...}}`.
    pub fn apply_template(&mut self, template: &str, precedence: Precedence) -> Result<(), String> {
        const SHAPE: &str =
            r#"the template must have the form {"header": {...}, "payload": {...}}"#;
        let template: Value =
            serde_json::from_str(template).map_err(|error| format!("invalid JSON: {error}"))?;
        let template = template.as_object().ok_or(SHAPE)?;
        for (part, target) in [("header", &mut self.header), ("payload", &mut self.claims)] {
            let Some(members) = template.get(part) else {
                continue;
            };
            for (name, value) in members.as_object().ok_or(SHAPE)? {
                if precedence == Precedence::Template || target.get(name).is_none() {
                    target[name] = value.clone();
                }
            }
        }
        Ok(())
    }

    /// Returns the JWT, issued at the current time. Fails if the key does not fit the algorithm.
    pub fn sign(mut self, key: &PrivateKeyDer<'_>) -> Result<String, String> {
        let now = crate::unix_time();
        self.header["typ"] = "JWT".into();
        self.header["alg"] = match self.algorithm {
            Algorithm::Rs256 => "RS256".into(),
            Algorithm::Es256 => "ES256".into(),
        };
        self.claims["iat"] = now.as_secs().into();
        self.claims["exp"] = now.saturating_add(self.lifetime).as_secs().into();
        self.claims["nbf"] = now.saturating_sub(self.backdate).as_secs().into();
        if self.include_id {
            let mut random = [0; 16];
            rand::fill(&mut random).map_err(|_| "the random number generator failed")?;
            self.claims["jti"] = uuid::Builder::from_random_bytes(random)
                .into_uuid()
                .to_string()
                .into();
        }
        let message = [self.header, self.claims]
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let signature =
            match self.algorithm {
                Algorithm::Rs256 => sign_rsa(key, &message)
                    .ok_or("RS256 requires an RSA key of 2048 to 8192 bits")?,
                Algorithm::Es256 => sign_ecdsa(key, &message)
                    .ok_or("ES256 requires an EC key on the curve P-256")?,
            };
        Ok(format!(
            "{message}.{}",
            BASE64_URL_SAFE_NO_PAD.encode(signature)
        ))
    }
}

fn sign_rsa(key: &PrivateKeyDer<'_>, message: &str) -> Option<Vec<u8>> {
    let key = match key {
        PrivateKeyDer::Pkcs1(_) => RsaKeyPair::from_der(key.secret_der()).ok()?,
        _ => RsaKeyPair::from_pkcs8(key.secret_der()).ok()?,
    };
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(
        &RSA_PKCS1_SHA256,
        &SystemRandom::new(),
        message.as_bytes(),
        &mut signature,
    )
    .ok()?;
    Some(signature)
}

fn sign_ecdsa(key: &PrivateKeyDer<'_>, message: &str) -> Option<Vec<u8>> {
    let key =
        EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_FIXED_SIGNING, key.secret_der())
            .ok()?;
    Some(
        key.sign(&SystemRandom::new(), message.as_bytes())
            .ok()?
            .as_ref()
            .to_vec(),
    )
}

#[cfg(test)]
mod tests {
    use jsonwebtoken::{
        Algorithm::{ES256, RS256},
        DecodingKey, Validation,
    };
    use rcgen::KeyPair;

    use super::*;

    #[test]
    fn an_independent_library_verifies_both_algorithms() {
        let rsa = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
        let ec = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let der = |key: &KeyPair| PrivateKeyDer::Pkcs8(key.serialize_der().into());
        for (algorithm, expected, key, wrong_key, public) in [
            (
                Algorithm::Rs256,
                RS256,
                &rsa,
                &ec,
                DecodingKey::from_rsa_der(rsa.public_key_raw()),
            ),
            (
                Algorithm::Es256,
                ES256,
                &ec,
                &rsa,
                DecodingKey::from_ec_der(ec.public_key_raw()),
            ),
        ] {
            let mut assertion = Assertion::new(algorithm);
            assertion.include_id = true;
            let template = r#"{"header": {"kid": "k1", "alg": "none"}, "payload": {"exp": 1}}"#;
            assertion
                .apply_template(template, Precedence::Template)
                .unwrap();
            let [first, second] = [(); 2].map(|()| {
                let jwt = assertion.clone().sign(&der(key)).unwrap();
                jsonwebtoken::decode::<Value>(&jwt, &public, &Validation::new(expected)).unwrap()
            });
            assert_eq!(first.header.kid.as_deref(), Some("k1"));
            assert_ne!(first.claims["jti"], second.claims["jti"]);
            let [nbf, iat, exp] =
                ["nbf", "iat", "exp"].map(|name| first.claims[name].as_u64().unwrap());
            assert_eq!((iat - nbf, exp - iat), (60, 300));
            assert!(
                assertion
                    .sign(&der(wrong_key))
                    .unwrap_err()
                    .contains("requires")
            );
        }
    }

    #[test]
    fn templates_are_validated_and_merged() {
        for (precedence, issuer) in [(Precedence::Template, "file"), (Precedence::Claims, "key")] {
            let mut assertion = Assertion::new(Algorithm::Rs256);
            assertion.set_claim("iss", "key");
            assertion
                .apply_template(r#"{"payload": {"iss": "file", "n": 1}}"#, precedence)
                .unwrap();
            assert_eq!(assertion.claims, json!({"iss": issuer, "n": 1}));
            for invalid in ["", "[]", r#"{"header": 1}"#] {
                assert!(assertion.apply_template(invalid, precedence).is_err());
            }
        }
    }
}
