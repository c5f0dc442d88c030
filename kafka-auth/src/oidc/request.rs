//! The content of a token request (RFC 6749, RFC 7523).

use std::cmp::Reverse;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use percent_encoding::percent_decode_str;
use reqwest::Url;

use super::Loader;
use crate::url_encode;

/// The length below which a value in the URL's query is not treated as a secret by itself.
const SHORTEST_KEY: usize = 6;

/// What the client exchanges for a token.
#[derive(Clone)]
#[non_exhaustive]
pub enum Grant {
    /// The client's own credentials.
    ClientCredentials,
    /// A signed assertion (KIP-1139).
    JwtBearer(Loader<String>),
    /// A reusable refresh token.
    RefreshToken(Loader<String>),
    /// A user's credentials.
    Password {
        /// The username.
        username: String,
        /// The password.
        password: String,
    },
}

/// How the client authenticates to the token endpoint.
#[derive(Clone)]
#[non_exhaustive]
pub enum ClientAuth {
    /// The grant suffices.
    None,
    /// HTTP Basic authentication (KIP-768).
    Secret {
        /// The client id.
        id: String,
        /// The client secret.
        secret: String,
        /// Whether both are URL-encoded first. RFC 6749 requires it, but some providers do not
        /// decode them.
        url_encoded: bool,
    },
    /// A signed assertion (KIP-1258).
    Assertion(Loader<String>),
}

/// The credentials and parameters to send to an [`Endpoint`](super::Endpoint).
#[derive(Clone)]
pub struct TokenRequest {
    grant: Grant,
    client: ClientAuth,
    parameters: Vec<(String, String)>,
}

impl TokenRequest {
    /// Creates a request without optional parameters.
    pub const fn new(grant: Grant, client: ClientAuth) -> Self {
        Self {
            grant,
            client,
            parameters: Vec::new(),
        }
    }

    /// Sets a form parameter such as `scope`, replacing a standard one of the same name.
    pub fn set(&mut self, name: &str, value: &str) {
        self.parameters.push((name.to_owned(), value.to_owned()));
    }

    /// Sets the parameters of an `application/x-www-form-urlencoded` string.
    pub fn set_encoded(&mut self, form: &str) {
        for pair in form.replace('+', " ").split('&') {
            let decode = |text| percent_decode_str(text).decode_utf8_lossy();
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            self.set(&decode(name), &decode(value));
        }
    }

    /// Runs the loaders.
    pub(super) fn load(&self) -> Result<Content, String> {
        let mut content = Content::default();
        match &self.grant {
            Grant::ClientCredentials => content.set("grant_type", "client_credentials"),
            Grant::JwtBearer(load) => {
                content.set("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer");
                content.set_secret("assertion", load()?);
            }
            Grant::RefreshToken(load) => {
                content.set("grant_type", "refresh_token");
                content.set_secret("refresh_token", load()?);
            }
            Grant::Password { username, password } => {
                content.set("grant_type", "password");
                content.set("username", username);
                content.set_secret("password", password.clone());
            }
        }
        match &self.client {
            ClientAuth::None => {}
            ClientAuth::Secret {
                id,
                secret,
                url_encoded,
            } => {
                let encode = if *url_encoded {
                    url_encode
                } else {
                    str::to_owned
                };
                let basic = (encode(id), encode(secret));
                let header = BASE64_STANDARD.encode(format!("{}:{}", basic.0, basic.1));
                content.secrets.extend([header, secret.clone()]);
                content.basic_auth = Some(basic);
            }
            ClientAuth::Assertion(load) => {
                content.set(
                    "client_assertion_type",
                    "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
                );
                content.set_secret("client_assertion", load()?);
            }
        }
        for (name, value) in &self.parameters {
            content.set(name, value);
        }
        Ok(content)
    }
}

#[derive(Default)]
pub(super) struct Content {
    form: Vec<(String, String)>,
    pub(super) basic_auth: Option<(String, String)>,
    secrets: Vec<String>,
    /// Whether the request has a secret that `secrets` lacks, so that no response may be quoted.
    pub(super) has_unknown_secret: bool,
}

impl Content {
    fn set(&mut self, name: &str, value: &str) {
        self.form.retain(|(existing, _)| existing != name);
        self.form.push((name.to_owned(), value.to_owned()));
    }

    fn set_secret(&mut self, name: &str, value: String) {
        self.set(name, &value);
        self.secrets.push(value);
    }

    /// Treats the query, its parameters and their values as secrets, since each may be a key.
    pub(super) fn hide_query_of(&mut self, url: &Url) {
        let Some(query) = url.query() else { return };
        self.secrets.push(query.to_owned());
        let parameters = query.split('&');
        let pairs = parameters.clone().filter_map(|it| it.split_once('='));
        let values = pairs.map(|(_, value)| value);
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        for sent in parameters.chain(values) {
            let decoded = decode(sent);
            // A short value, as in `version=2`, is no key, and would match parts of any message.
            if decoded.len() >= SHORTEST_KEY {
                // An endpoint may quote the text as it was sent, or decode it as a URL or a form.
                let as_form = decode(&sent.replace('+', " "));
                self.secrets.extend([sent.to_owned(), decoded, as_form]);
            }
        }
    }

    pub(super) fn body(&self) -> String {
        let pairs = self
            .form
            .iter()
            .map(|(name, value)| format!("{}={}", url_encode(name), url_encode(value)));
        pairs.collect::<Vec<_>>().join("&")
    }

    /// Removes this request's secrets from a response that quotes them.
    pub(super) fn redact(&self, text: String) -> String {
        if self.has_unknown_secret {
            return "***".to_owned();
        }
        let secrets = self.secrets.iter().filter(|secret| !secret.is_empty());
        let mut forms = Vec::from_iter(secrets.flat_map(|it| [it.clone(), url_encode(it)]));
        // The longest goes first, because one secret may contain another.
        forms.sort_by_key(|form| Reverse(form.len()));
        forms
            .iter()
            .fold(text, |text, form| text.replace(form, "***"))
    }
}
