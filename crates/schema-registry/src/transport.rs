//! The HTTP client, which is replaced when its certificates are renewed.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use reqwest::header::HeaderMap;
use reqwest::{Proxy, redirect};
use rustls::ClientConfig;

use crate::Renewed;

/// The CAs and the client certificate.
pub(crate) enum Tls {
    /// No URL uses TLS.
    Unused,
    System,
    Fixed(Box<ClientConfig>),
    /// The source returns the same `Arc` until a file changes.
    Renewed(Arc<dyn Renewed<Arc<ClientConfig>>>),
}

pub(crate) enum Route {
    Direct,
    /// Through the proxy that the environment selects, if any.
    Environment,
    Proxy(Box<Proxy>),
}

/// Whether the environment's proxy for plain HTTP has a user name or a password in its URL.
pub(crate) fn environment_has_proxy_credentials() -> bool {
    let names = ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"];
    let mut urls = names
        .into_iter()
        .filter_map(|name| std::env::var(name).ok());
    urls.any(|url| url.contains('@'))
}

/// The settings of the HTTP client other than TLS.
pub(crate) struct Settings {
    pub(crate) headers: HeaderMap,
    pub(crate) timeout: Duration,
    pub(crate) route: Route,
}

impl Settings {
    fn builder(&self) -> reqwest::ClientBuilder {
        let builder = reqwest::Client::builder()
            .default_headers(self.headers.clone())
            .redirect(redirect::Policy::none())
            .timeout(self.timeout);
        match &self.route {
            Route::Direct => builder.no_proxy(),
            Route::Environment => builder,
            Route::Proxy(proxy) => builder.proxy(Proxy::clone(proxy)),
        }
    }
}

pub(crate) enum Transport {
    Fixed(reqwest::Client),
    Renewed {
        settings: Settings,
        source: Arc<dyn Renewed<Arc<ClientConfig>>>,
        /// The client of the last request, and the configuration that it was built from.
        current: Mutex<Option<(Arc<ClientConfig>, reqwest::Client)>>,
    },
}

impl Transport {
    pub(crate) fn new(settings: Settings, tls: Tls) -> reqwest::Result<Self> {
        let builder = match tls {
            // Plain HTTP must work on a system without a trust store.
            Tls::Unused => settings.builder().tls_certs_only([]),
            Tls::System => settings.builder(),
            Tls::Fixed(config) => settings.builder().tls_backend_preconfigured(*config),
            Tls::Renewed(source) => {
                return Ok(Self::Renewed {
                    settings,
                    source,
                    current: Mutex::default(),
                });
            }
        };
        builder.build().map(Self::Fixed)
    }

    /// Returns the client for the next request.
    pub(crate) async fn client(&self) -> Result<reqwest::Client, String> {
        let (settings, source, current) = match self {
            Self::Fixed(client) => return Ok(client.clone()),
            Self::Renewed {
                settings,
                source,
                current,
            } => (settings, source, current),
        };
        let tls = source.latest().await?;
        let mut current = current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((built_from, client)) = &*current
            && Arc::ptr_eq(built_from, &tls)
        {
            return Ok(client.clone());
        }
        // A new client also drops the open connections, which have the old certificate.
        let builder = settings.builder();
        let builder = builder.tls_backend_preconfigured(ClientConfig::clone(&tls));
        let client = builder.build().map_err(|error| error.to_string())?;
        *current = Some((tls, client.clone()));
        Ok(client)
    }
}
