//! The registry's REST API, with failover between URLs.

use std::error::Error as StdError;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use reqwest::{StatusCode, Url};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::credentials::Credentials;
use crate::rules::RuleSet;
use crate::transport::Transport;
use crate::{Error, ErrorKind, Format, SchemaId, subject};

/// The limit for a response, and for a schema together with its references.
pub(crate) const MAX_SCHEMA_BYTES: usize = 8 << 20;
/// The registry's codes for an unknown subject, version and schema. Any other 404 comes from a
/// wrong URL or a proxy.
const NOT_FOUND: [u32; 3] = [40401, 40402, 40403];

/// A schema as the registry returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Document {
    pub(crate) schema: String,
    pub(crate) schema_type: Option<Format>,
    pub(crate) rule_set: Option<RuleSet>,
    subject: Option<String>,
    references: Option<Vec<Reference>>,
}

impl Document {
    /// The references, each with its context.
    pub(crate) fn references(&self) -> &[Reference] {
        self.references.as_deref().unwrap_or_default()
    }

    /// The subject in the response names the context that the registry selected. The one in the
    /// request is the fallback.
    fn qualify_references(mut self, requested: Option<&str>) -> Self {
        let parent = [self.subject.as_deref(), requested]
            .into_iter()
            .flatten()
            .find_map(subject::context_of);
        for reference in self.references.iter_mut().flatten() {
            reference.subject = subject::qualified(&reference.subject, parent);
        }
        self
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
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

pub(crate) struct Api {
    pub(crate) transport: Transport,
    pub(crate) urls: Vec<Url>,
    pub(crate) credentials: Option<Credentials>,
    pub(crate) timeout: Duration,
    /// The index of the URL to try first.
    pub(crate) preferred: AtomicUsize,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    // Karapace reports a missing permission in the same way.
    #[error("not found, or the registry user lacks the permission to read its subject")]
    NotFound,
    #[error("the response exceeds {MAX_SCHEMA_BYTES} bytes")]
    TooLarge,
    #[error("HTTP {0}{advice}", advice = advice(*.0))]
    Status(StatusCode),
    #[error("unexpected response; check schema.registry.url")]
    Unexpected,
    #[error("{0}")]
    Transport(String),
    #[error("cannot obtain a token: {0}")]
    Token(String),
}

const fn advice(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 | 403 => "; check the registry credentials and their permissions",
        407 => "; check the proxy credentials",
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
    pub(crate) async fn schema(
        &self,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<Document, Error> {
        let lookup = |url| async move {
            match id {
                SchemaId::Number(id) => self.schema_by_id(url, &id.to_string(), subject).await,
                SchemaId::Guid(guid) => self.schema_by_guid(url, &guid.to_string()).await,
            }
        };
        let found = self.with_failover(ErrorKind::UnknownSchema, lookup).await?;
        Ok(found.qualify_references(subject))
    }

    async fn schema_by_id(
        &self,
        url: &Url,
        id: &str,
        subject: Option<&str>,
    ) -> Result<Document, Failure> {
        let path = ["schemas", "ids", id];
        let query = |subject| ("subject", subject);
        match (self.get(url, &path, subject.map(query)).await, subject) {
            // A mirrored topic, or one with another naming strategy, has no such subject.
            // Confluent's registry then searches the default context itself, but Karapace does not,
            // and neither does a URL that names a context.
            (Err(Failure::NotFound), Some(subject)) => {
                let context = subject::context_of(subject);
                self.get(url, &path, context.map(query)).await
            }
            (response, _) => response,
        }
    }

    async fn schema_by_guid(&self, url: &Url, guid: &str) -> Result<Document, Failure> {
        match self.get(url, &["schemas", "guids", guid], None).await {
            // Older registries lack this route. That is no outage, or any record that starts with
            // byte 1 would be retried forever.
            Err(Failure::Status(StatusCode::NOT_FOUND)) => {
                self.get::<Vec<String>>(url, &["schemas", "types"], None)
                    .await?;
                Err(Failure::NotFound)
            }
            other => other,
        }
    }

    pub(crate) async fn reference(&self, reference: &Reference) -> Result<Document, Error> {
        let subject = &reference.subject;
        let version = reference.version.to_string();
        let path = ["subjects", subject, "versions", &version];
        // Records outlive the soft deletion of their schemas.
        let lookup = |url| self.get(url, &path, Some(("deleted", "true")));
        let found = self.with_failover(ErrorKind::UnusableSchema, lookup).await;
        found
            .map(|found| found.qualify_references(Some(subject)))
            .map_err(|error| error.context(format_args!("reference {subject:?} version {version}")))
    }

    /// Makes the request that decoding makes, for an id that need not exist.
    pub(crate) async fn check(&self, url: &Url) -> Result<(), Error> {
        let result = match self.schema_by_id(url, "0", None).await {
            Ok(_) | Err(Failure::NotFound) => Ok(()),
            // Permissions are granted by subject, and an unknown id has none.
            Err(Failure::Status(StatusCode::FORBIDDEN)) => self
                .get::<Vec<IgnoredAny>>(url, &["subjects"], None)
                .await
                .map(drop),
            Err(failure) => Err(failure),
        };
        result.map_err(|failure| ErrorKind::Unavailable.error(failure))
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

    async fn get<T: DeserializeOwned>(
        &self,
        base: &Url,
        path: &[&str],
        query: Option<(&str, &str)>,
    ) -> Result<T, Failure> {
        let mut url = base.clone();
        // Setting the path or the credentials fails only for a URL without a host, which the
        // builder rejects.
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        if self.credentials.is_some() {
            let _ = url.set_username("");
            let _ = url.set_password(None);
        }
        if let Some((name, value)) = query {
            url.query_pairs_mut().append_pair(name, value);
        }
        let client = self.transport.client().await.map_err(Failure::Transport)?;
        let request = client.get(url);
        let response = match &self.credentials {
            None => request.send().await?,
            Some(Credentials::Basic { user, password }) => {
                request.basic_auth(user, Some(password)).send().await?
            }
            Some(Credentials::RenewedBasic(source)) => {
                let (user, password) = source.latest().await.map_err(Failure::Transport)?;
                request.basic_auth(user, Some(password)).send().await?
            }
            Some(Credentials::Bearer(token)) => request.bearer_auth(token).send().await?,
            Some(Credentials::Source(source)) => {
                let token = tokio::time::timeout(self.timeout, source.token())
                    .await
                    .unwrap_or_else(|_| Err("the request timed out".to_owned()))
                    .map_err(Failure::Token)?;
                let response = request.bearer_auth(&token).send().await?;
                if response.status() == StatusCode::UNAUTHORIZED {
                    source.rejected(&token);
                }
                response
            }
        };
        receive(response).await
    }
}

async fn receive<T: DeserializeOwned>(mut response: reqwest::Response) -> Result<T, Failure> {
    let status = response.status();
    let mut body = Vec::new();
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
