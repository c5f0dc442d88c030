//! The HTTP exchange with a token endpoint.

use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kafka_wire::connect::tls::Phase;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Client, RequestBuilder, Url, redirect};
use rustls::{ClientConfig, RootCertStore};
use tracing::warn;

use super::request::Content;
use super::{Granted, Loader, TokenRequest, blocking, response};
use crate::provider::with_causes;
use crate::{FetchError, FetchFuture, Issued, Provider};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// A token endpoint. Requests use the proxy of `HTTPS_PROXY` or `HTTP_PROXY`, except for loopback
/// and `NO_PROXY` hosts.
#[derive(Clone)]
pub struct Endpoint {
    url: Url,
    request: TokenRequest,
    /// `None` selects the system trust store.
    tls: Option<Loader<ClientConfig>>,
    /// Timeout for connecting, including the TLS handshake; 10 s by default.
    pub connect_timeout: Duration,
    /// Timeout for each read; 10 s by default.
    pub read_timeout: Duration,
    /// An upper limit for the lifetime of tokens.
    pub max_lifetime: Duration,
    /// Whether requests accept only JSON, which is the default, or any type.
    pub accept_header: bool,
    /// Whether a response's ID token is used if its access token is not a JWT with an expiry; false
    /// by default.
    pub id_token_fallback: bool,
}

impl Endpoint {
    /// Validates the URL and, for `https`, the TLS settings. Does not connect.
    pub fn new(
        url: &str,
        request: TokenRequest,
        tls: Loader<ClientConfig>,
    ) -> Result<Self, String> {
        Self::with_tls(url, request, Some(tls))
    }

    pub(crate) fn with_tls(
        url: &str,
        request: TokenRequest,
        tls: Option<Loader<ClientConfig>>,
    ) -> Result<Self, String> {
        // A stray line continuation appends the next setting, which may be a secret.
        if url.trim().contains(char::is_whitespace) {
            return Err("the URL must not contain whitespace".to_owned());
        }
        let url = Url::parse(url).map_err(|error| format!("invalid URL: {error}"))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err("the URL must start with https:// or http://".to_owned());
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(
                "the URL must not contain credentials; set the client id and secret".to_owned(),
            );
        }
        let endpoint = Self {
            url,
            request,
            tls,
            connect_timeout: DEFAULT_TIMEOUT,
            read_timeout: DEFAULT_TIMEOUT,
            max_lifetime: Duration::MAX,
            accept_header: true,
            id_token_fallback: false,
        };
        endpoint.tls_config()?;
        if endpoint.url.scheme() == "http" && !endpoint.is_loopback() {
            warn!(
                "{} receives credentials unencrypted; use https",
                endpoint.name()
            );
        }
        Ok(endpoint)
    }

    /// Omits the query, which may hold a key.
    fn name(&self) -> String {
        format!(
            "token endpoint {}{}",
            self.url.origin().ascii_serialization(),
            self.url.path()
        )
    }

    fn is_loopback(&self) -> bool {
        let host = self
            .url
            .host_str()
            .unwrap_or_default()
            .trim_matches(['[', ']']);
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    fn tls_config(&self) -> Result<Option<ClientConfig>, String> {
        if self.url.scheme() == "https" {
            return self.tls.as_ref().map(|load| load()).transpose();
        }
        // By default reqwest would require a system trust store even for plain HTTP.
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        Ok(Some(config))
    }

    /// Requests are minutes apart, so each gets a new client with the current certificates.
    fn prepare(&self) -> Result<(RequestBuilder, Content), String> {
        let mut client = Client::builder()
            // A redirect would forward the credentials in the body to another host.
            .redirect(redirect::Policy::none())
            .user_agent(concat!(
                env!("CARGO_PKG_NAME"),
                "/",
                env!("CARGO_PKG_VERSION")
            ))
            .connect_timeout(self.connect_timeout)
            .read_timeout(self.read_timeout);
        if let Some(tls) = self.tls_config()? {
            client = client.tls_backend_preconfigured(tls);
        }
        if self.is_loopback() {
            client = client.no_proxy();
        }
        let mut content = self.request.load()?;
        content.hide_query_of(&self.url);
        // The HTTP client adds `Proxy-Authorization` itself. With TLS, only the request for the
        // tunnel has that header, and its response is never quoted.
        content.has_unknown_secret = self.url.scheme() == "http"
            && !self.is_loopback()
            && environment_has_proxy_credentials();
        let mut request = client
            .build()
            .map_err(|error| with_causes(&error))?
            .post(self.url.clone())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(content.body());
        if self.accept_header {
            request = request.header(ACCEPT, "application/json");
        }
        if let Some((id, secret)) = &content.basic_auth {
            request = request.basic_auth(id, Some(secret));
        }
        Ok((request, content))
    }

    fn failed(&self, error: reqwest::Error) -> FetchError {
        let error = error.without_url();
        let message = format!("{}: {}", self.name(), with_causes(&error));
        let phase = match &error {
            error if error.is_connect() => Phase::Opening,
            // In TLS 1.3 a server's rejection of the client certificate arrives in place of the
            // response.
            error if error.is_request() => Phase::Handshake,
            _ => Phase::Established,
        };
        if !tls_cause(&error).is_some_and(|cause| phase.is_permanent(cause)) {
            return FetchError::Unavailable(message);
        }
        let trust = match self.tls {
            Some(_) => "https.ca.location (the brokers' trust store does not apply)",
            None => "the system trust store",
        };
        FetchError::Invalid(format!("{message}; check the URL and {trust}"))
    }

    /// Sends one token request.
    pub(crate) async fn exchange(&self) -> Result<Granted, FetchError> {
        let endpoint = self.clone();
        let name = self.name();
        let (request, content) = blocking(move || endpoint.prepare()).await?;
        let mut response = request.send().await.map_err(|error| self.failed(error))?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.failed(error))? {
            if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(FetchError::Invalid(format!(
                    "{name} returned more than 1 MiB; check the URL"
                )));
            }
            body.extend_from_slice(&chunk);
        }
        response::parse(
            &name,
            &content,
            response.status(),
            &body,
            self.id_token_fallback,
            crate::unix_time(),
        )
    }
}

/// Whether the environment's proxy for plain HTTP has a user name or a password in its URL.
fn environment_has_proxy_credentials() -> bool {
    let names = ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"];
    let mut urls = names
        .into_iter()
        .filter_map(|name| std::env::var(name).ok());
    urls.any(|url| url.contains('@'))
}

impl Provider for Endpoint {
    fn fetch(&self) -> FetchFuture<'_> {
        Box::pin(async {
            let Granted { token, lifetime } = self.exchange().await?;
            Issued::new(&token, lifetime.min(self.max_lifetime))
        })
    }

    fn timeout(&self) -> Duration {
        self.connect_timeout.saturating_add(self.read_timeout)
    }
}

fn tls_cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    // `io::Error::source` skips the error that it wraps.
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(wrapped) => tls_cause(wrapped),
        None => error.downcast_ref().or_else(|| tls_cause(error.source()?)),
    }
}
