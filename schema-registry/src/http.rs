//! The registry's REST API, with failover between URLs.

use std::error::Error as StdError;
use std::sync::atomic::{AtomicUsize, Ordering};

use reqwest::{RequestBuilder, StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::{Error, ErrorKind, Format, SchemaId};

/// The limit for a response, and for a schema together with its references.
pub(crate) const MAX_SCHEMA_BYTES: usize = 8 << 20;
/// The registry's codes for an unknown subject, version and schema. Any other 404 comes from a wrong URL or a proxy.
const NOT_FOUND: [u32; 3] = [40401, 40402, 40403];

/// A schema as the registry returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Document {
    pub(crate) schema: String,
    pub(crate) schema_type: Option<Format>,
    pub(crate) references: Option<Vec<Reference>>,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Reference {
    /// The type name, import path or `$ref` in the referring schema.
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: i32,
}

#[derive(Deserialize)]
struct ErrorBody {
    error_code: u32,
}

pub(crate) enum Credentials {
    Basic { user: String, password: String },
    Bearer(String),
}

pub(crate) struct Api {
    pub(crate) http: reqwest::Client,
    pub(crate) urls: Vec<Url>,
    pub(crate) credentials: Option<Credentials>,
    /// The index of the URL to try first.
    pub(crate) preferred: AtomicUsize,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("not found")]
    NotFound,
    #[error("the response exceeds {MAX_SCHEMA_BYTES} bytes")]
    TooLarge,
    #[error("HTTP {0}{advice}", advice = advice(*.0))]
    Status(StatusCode),
    #[error("unexpected response; check schema.registry.url")]
    Unexpected,
    #[error("{0}")]
    Transport(String),
}

const fn advice(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 | 403 => "; check the registry credentials and their permissions",
        300..=399 | 404 => "; check schema.registry.url",
        _ => "",
    }
}

impl From<reqwest::Error> for Failure {
    /// Keeps the root cause, since the outer messages only repeat the URL.
    fn from(error: reqwest::Error) -> Self {
        let mut cause: &dyn StdError = &error.without_url();
        while let Some(source) = cause.source() {
            cause = source;
        }
        Self::Transport(cause.to_string())
    }
}

impl Api {
    pub(crate) async fn schema(&self, id: SchemaId) -> Result<Document, Error> {
        let lookup = |url| async move {
            match id {
                SchemaId::Number(id) => {
                    receive(self.request(url, &["schemas", "ids", &id.to_string()])).await
                }
                SchemaId::Guid(guid) => self.schema_by_guid(url, &guid.to_string()).await,
            }
        };
        self.with_failover(ErrorKind::UnknownSchema, lookup).await
    }

    async fn schema_by_guid(&self, url: &Url, guid: &str) -> Result<Document, Failure> {
        match receive(self.request(url, &["schemas", "guids", guid])).await {
            // Older registries lack this route. That is no outage, or any record that starts with byte 1 would be retried forever.
            Err(Failure::Status(StatusCode::NOT_FOUND)) => {
                receive::<Vec<String>>(self.request(url, &["schemas", "types"])).await?;
                Err(Failure::NotFound)
            }
            other => other,
        }
    }

    pub(crate) async fn reference(&self, reference: &Reference) -> Result<Document, Error> {
        let (subject, version) = (&reference.subject, reference.version.to_string());
        let lookup = |url: &Url| {
            // Records outlive the soft deletion of their schemas.
            let mut url = url.clone();
            url.query_pairs_mut().append_pair("deleted", "true");
            receive(self.request(&url, &["subjects", subject, "versions", &version]))
        };
        let found = self.with_failover(ErrorKind::UnusableSchema, lookup).await;
        found
            .map_err(|error| error.context(format_args!("reference {subject:?} version {version}")))
    }

    async fn with_failover<'a, F>(
        &'a self,
        not_found: ErrorKind,
        lookup: impl Fn(&'a Url) -> F,
    ) -> Result<Document, Error>
    where
        F: Future<Output = Result<Document, Failure>>,
    {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for index in (first..self.urls.len()).chain(0..first) {
            // If the caller gives up on a silent registry, the next lookup starts elsewhere.
            self.preferred
                .store((index + 1) % self.urls.len(), Ordering::Relaxed);
            let url = &self.urls[index];
            let response = lookup(url).await;
            if matches!(response, Ok(_) | Err(Failure::NotFound | Failure::TooLarge)) {
                self.preferred.store(index, Ordering::Relaxed);
            }
            let failure = match response {
                Ok(document) => return Ok(document),
                Err(failure) => failure,
            };
            let message = format!("registry {}: {failure}", url.origin().ascii_serialization());
            match failure {
                Failure::NotFound => return Err(not_found.error(message)),
                Failure::TooLarge => return Err(Error::unusable(message)),
                _ => failures.push(message),
            }
        }
        Err(ErrorKind::Unavailable.error(failures.join("; ")))
    }

    fn request(&self, base: &Url, path: &[&str]) -> RequestBuilder {
        let mut url = base.clone();
        // These methods fail only for URLs without a host, which the builder rejects.
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        if self.credentials.is_some() {
            let _ = (url.set_username(""), url.set_password(None));
        }
        let request = self.http.get(url);
        match &self.credentials {
            Some(Credentials::Basic { user, password }) => request.basic_auth(user, Some(password)),
            Some(Credentials::Bearer(token)) => request.bearer_auth(token),
            None => request,
        }
    }
}

async fn receive<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, Failure> {
    let mut response = request.send().await?;
    let (status, mut body) = (response.status(), Vec::new());
    while body.len() <= MAX_SCHEMA_BYTES
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    let is_unknown = || {
        serde_json::from_slice(&body)
            .is_ok_and(|error: ErrorBody| NOT_FOUND.contains(&error.error_code))
    };
    match status {
        StatusCode::OK if body.len() > MAX_SCHEMA_BYTES => Err(Failure::TooLarge),
        StatusCode::OK => serde_json::from_slice(&body).map_err(|_| Failure::Unexpected),
        StatusCode::NOT_FOUND if is_unknown() => Err(Failure::NotFound),
        _ => Err(Failure::Status(status)),
    }
}
