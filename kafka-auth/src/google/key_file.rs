//! Exchanges a service account key for access tokens (RFC 7523), as Google's Java library does.
//!
//! The SDK would return a self-signed JWT instead, which the Kafka service does not document.

use std::env::var_os;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};

use super::SCOPE;
use crate::oidc::{Algorithm, Assertion, ClientAuth, Endpoint, Grant, Precedence, TokenRequest};

/// Google requires this audience even if the key names another endpoint, such as a private one.
const TOKEN_URL: &str = "https://oauth2.googleapis.com/token";

/// A service account's address, and the endpoint that issues its access tokens.
pub(super) struct KeyFile {
    pub(super) address: String,
    pub(super) endpoint: Endpoint,
}

impl KeyFile {
    /// Reads the file that the SDK would read. Blocks.
    pub(super) fn application_default() -> Result<Option<Self>, String> {
        let well_known = || {
            let directory = if cfg!(windows) {
                PathBuf::from(var_os("APPDATA")?)
            } else {
                Path::new(&var_os("HOME")?).join(".config")
            };
            Some(directory.join("gcloud/application_default_credentials.json"))
        };
        let path = var_os("GOOGLE_APPLICATION_CREDENTIALS").map(PathBuf::from);
        // The SDK reports a file that cannot be read.
        let Some(Ok(content)) = path.or_else(well_known).map(std::fs::read) else {
            return Ok(None);
        };
        Self::parse(&content).map_err(|reason| {
            format!("Google service account key: {reason}; check GOOGLE_APPLICATION_CREDENTIALS")
        })
    }

    /// `None` for credentials that are left to the SDK. Errors do not quote the file.
    pub(super) fn parse(content: &[u8]) -> Result<Option<Self>, String> {
        let json: Value = serde_json::from_slice(content).unwrap_or_default();
        let text = |field: &str| json[field].as_str().filter(|text| !text.is_empty());
        // Other universes have no token endpoint, and accept self-signed JWTs.
        let has_endpoint = text("universe_domain").is_none_or(|name| name == "googleapis.com");
        if text("type") != Some("service_account") || !has_endpoint {
            return Ok(None);
        }
        let required = |field| text(field).ok_or_else(|| format!("{field} is missing"));
        let address = required("client_email")?.to_owned();
        let key = PrivateKeyDer::from_pem_slice(required("private_key")?.as_bytes())
            .map_err(|_| "private_key is not a PEM key")?;

        let mut assertion = Assertion::new(Algorithm::Rs256);
        for (name, value) in [("iss", &*address), ("scope", SCOPE), ("aud", TOKEN_URL)] {
            assertion.set_claim(name, value);
        }
        if let Some(id) = text("private_key_id") {
            let template = json!({"header": {"kid": id}}).to_string();
            assertion.apply_template(&template, Precedence::Claims)?;
        }
        let grant = Grant::JwtBearer(Arc::new(move || assertion.clone().sign(&key)));
        let request = TokenRequest::new(grant, ClientAuth::None);
        let endpoint = Endpoint::with_tls(text("token_uri").unwrap_or(TOKEN_URL), request, None)
            .map_err(|reason| format!("token_uri: {reason}"))?;
        Ok(Some(Self { address, endpoint }))
    }
}
