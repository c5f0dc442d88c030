//! The registry's REST API, with failover between URLs.

use std::error::Error as StdError;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use percent_encoding::percent_decode_str;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::{Request, StatusCode, Url};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::credentials::Credentials;
use crate::in_memory::InMemory;
use crate::reason::Reason;
use crate::rules::RuleSet;
use crate::transport::Transport;
use crate::{Error, ErrorKind, Format, SchemaId, subject};

/// The limit for a response, and for a schema together with its references.
pub(crate) const MAX_SCHEMA_BYTES: usize = 8 << 20;
/// The registry's codes for an unknown subject, version and schema. Any other 404 comes from a
/// wrong URL or a proxy.
const NOT_FOUND: [u32; 3] = [40401, 40402, 40403];
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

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
    /// The schema that a writer has for `subject`.
    pub(crate) fn new(subject: &str, format: Format, text: &str, references: &[Reference]) -> Self {
        let document = Self {
            schema: text.to_owned(),
            schema_type: Some(format),
            rule_set: None,
            subject: None,
            references: Some(references.to_vec()),
        };
        document.qualify_references(Some(subject))
    }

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

#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Reference {
    /// The type name, import path or `$ref` in the referring schema.
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// What a writer needs of a subject's version.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Registered {
    pub(crate) id: i32,
    pub(crate) rule_set: Option<RuleSet>,
}

pub(crate) struct Api {
    pub(crate) transport: Transport,
    /// A registry for tests, which receives the requests instead of the transport.
    pub(crate) in_memory: Option<InMemory>,
    pub(crate) urls: Vec<Url>,
    pub(crate) credentials: Option<Credentials>,
    /// The values of the custom headers, and the URLs' passwords and queries. No error may quote
    /// them.
    pub(crate) secrets: Vec<String>,
    /// Whether requests may pass through a proxy whose URL has credentials.
    pub(crate) has_proxy_credentials: bool,
    pub(crate) timeout: Duration,
    /// The index of the URL to try first.
    pub(crate) preferred: AtomicUsize,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    // Karapace reports a missing permission in the same way.
    #[error("not found, or the registry user lacks the permission to read its subject")]
    NotFound(Reason),
    #[error(
        "the schema is not registered{0}; register it, or call `register()` on the writer. If it is registered, check that the registry user may read the subject"
    )]
    Unregistered(Reason),
    /// The registry does not accept a writer's schema.
    #[error("HTTP {0}{1}; correct the schema, or the subject's compatibility level or mode")]
    Rejected(StatusCode, Reason),
    #[error("the response exceeds {MAX_SCHEMA_BYTES} bytes")]
    TooLarge,
    /// HTTP 403 for one schema, from a registry that accepts the credentials.
    #[error(
        "HTTP 403 Forbidden{0}; the schema does not exist, or the registry user lacks the permission to read its subject"
    )]
    Hidden(Reason),
    #[error("HTTP {0}{1}{advice}", advice = advice(*.0))]
    Status(StatusCode, Reason),
    #[error("unexpected response; check schema.registry.url")]
    Unexpected,
    #[error("{0}")]
    Transport(String),
    #[error("cannot obtain a token: {0}")]
    Token(String),
}

impl Failure {
    fn is_transient(&self) -> bool {
        match self {
            Self::Transport(_) | Self::Token(_) => true,
            Self::Status(StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS, _) => true,
            Self::Status(status, _) => status.is_server_error(),
            _ => false,
        }
    }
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
        let lookup = |url| self.schema_at(url, id, subject);
        let found = self.with_failover(ErrorKind::UnknownSchema, lookup).await;
        match (found, subject) {
            (Ok(found), _) => Ok(found.qualify_references(subject)),
            (Err(error), Some(subject)) => Err(error.context(format_args!("subject {subject:?}"))),
            (Err(error), None) => Err(error),
        }
    }

    /// A registry with ACLs may respond to an id that does not exist with 403, because permissions
    /// are granted by subject. That is no outage, or a corrupt record would be retried forever.
    async fn schema_at(
        &self,
        url: &Url,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<Document, Failure> {
        let lookup = || async move {
            match id {
                SchemaId::Number(id) => self.schema_by_id(url, &id.to_string(), subject).await,
                SchemaId::Guid(guid) => self.schema_by_guid(url, &guid.to_string()).await,
            }
        };
        let response = lookup().await;
        let is_forbidden = matches!(response, Err(Failure::Status(StatusCode::FORBIDDEN, _)));
        if !is_forbidden || self.check_credentials(url).await.is_err() {
            return response;
        }
        // The first 403 may have rejected credentials that have since been rotated or restored.
        match lookup().await {
            Err(Failure::Status(StatusCode::FORBIDDEN, reason)) => Err(Failure::Hidden(reason)),
            other => other,
        }
    }

    /// Lists the subjects, which needs no permission for any one of them.
    async fn check_credentials(&self, url: &Url) -> Result<(), Failure> {
        match self.get::<Vec<IgnoredAny>>(url, &["subjects"], None).await {
            Ok(_) | Err(Failure::TooLarge) => Ok(()),
            Err(failure) => Err(failure),
        }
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
            (Err(Failure::NotFound(_)), Some(subject)) => {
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
            Err(Failure::Status(StatusCode::NOT_FOUND, reason)) => {
                self.get::<Vec<String>>(url, &["schemas", "types"], None)
                    .await?;
                Err(Failure::NotFound(reason))
            }
            other => other,
        }
    }

    pub(crate) async fn reference(&self, reference: &Reference) -> Result<Document, Error> {
        let subject = &reference.subject;
        let version = reference.version.to_string();
        let path = ["subjects", subject, "versions", &version];
        // Records outlive the soft deletion of their schemas.
        let lookup = |url| self.get::<Document>(url, &path, Some(("deleted", "true")));
        let found = self.with_failover(ErrorKind::UnusableSchema, lookup).await;
        found
            .map(|found| found.qualify_references(Some(subject)))
            .map_err(|error| error.context(format_args!("reference {subject:?} version {version}")))
    }

    /// The rules of the subject's latest version; `None` if it has none, or the subject is new.
    pub(crate) async fn latest_rules(&self, subject: &str) -> Result<Option<RuleSet>, Error> {
        let path = &["subjects", subject, "versions", "latest"];
        let lookup = |url| async move {
            match self.get::<Registered>(url, path, None).await {
                Ok(latest) => Ok(latest.rule_set),
                Err(Failure::NotFound(_)) => Ok(None),
                Err(failure) => Err(failure),
            }
        };
        let found = self.with_failover(ErrorKind::UnknownSchema, lookup).await;
        found.map_err(|error| error.context("cannot read the rules of its latest version"))
    }

    /// Posts a writer's schema to `path`, which either looks it up or registers it. Both requests
    /// are idempotent.
    pub(crate) async fn identify(&self, path: &[&str], body: &Value) -> Result<Registered, Error> {
        let post = |url| self.identify_at(url, path, body);
        self.with_failover(ErrorKind::UnknownSchema, post).await
    }

    async fn identify_at(
        &self,
        url: &Url,
        path: &[&str],
        body: &Value,
    ) -> Result<Registered, Failure> {
        match self.send(url, path, None, Some(body)).await {
            // Readers reject a record with a negative id.
            Ok(Registered { id: ..0, .. }) => Err(Failure::Unexpected),
            Err(Failure::NotFound(reason)) => Err(Failure::Unregistered(reason)),
            Err(Failure::Status(
                status @ (StatusCode::CONFLICT | StatusCode::UNPROCESSABLE_ENTITY),
                reason,
            )) => Err(Failure::Rejected(status, reason)),
            other => other,
        }
    }

    /// Makes the request that decoding makes, for an id that need not exist.
    pub(crate) async fn check(&self, url: &Url) -> Result<(), Error> {
        let result = match self.schema_by_id(url, "0", None).await {
            Ok(_) | Err(Failure::NotFound(_)) => Ok(()),
            // Permissions are granted by subject, and an unknown id has none.
            Err(Failure::Status(StatusCode::FORBIDDEN, _)) => self.check_credentials(url).await,
            Err(failure) => Err(failure),
        };
        result.map_err(|failure| ErrorKind::Unavailable.error(failure))
    }

    async fn with_failover<'a, T, F>(
        &'a self,
        not_found: ErrorKind,
        lookup: impl Fn(&'a Url) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        let mut is_outage = false;
        let mut is_transient = false;
        for index in (first..self.urls.len()).chain(0..first) {
            // If the caller gives up on a silent registry, the next lookup starts elsewhere.
            self.preferred
                .store((index + 1) % self.urls.len(), Ordering::Relaxed);
            let url = &self.urls[index];
            let response = lookup(url).await;
            if matches!(
                response,
                Ok(_) | Err(Failure::NotFound(_) | Failure::TooLarge)
            ) {
                self.preferred.store(index, Ordering::Relaxed);
            }
            let failure = match response {
                Ok(found) => return Ok(found),
                Err(failure) => failure,
            };
            let message = format!("registry {}: {failure}", url.origin().ascii_serialization());
            is_transient |= failure.is_transient();
            match failure {
                Failure::NotFound(_) | Failure::Unregistered(_) => {
                    return Err(not_found.error(message));
                }
                Failure::TooLarge | Failure::Rejected(..) => return Err(Error::unusable(message)),
                // Another replica may already have a grant that this one lacks.
                Failure::Hidden(_) => {}
                _ => is_outage = true,
            }
            failures.push(message);
        }
        // The schema is unknown only if every replica forbids it. One that is down may have it.
        let kind = if is_outage {
            ErrorKind::Unavailable
        } else {
            not_found
        };
        let mut error = kind.error(failures.join("; "));
        error.is_transient = is_transient;
        Err(error)
    }

    async fn get<T: DeserializeOwned>(
        &self,
        base: &Url,
        path: &[&str],
        query: Option<(&str, &str)>,
    ) -> Result<T, Failure> {
        self.send(base, path, query, None).await
    }

    /// Sends a POST if there is a `body`, and otherwise a GET.
    async fn send<T: DeserializeOwned>(
        &self,
        base: &Url,
        path: &[&str],
        query: Option<(&str, &str)>,
        body: Option<&Value>,
    ) -> Result<T, Failure> {
        if let Some(registry) = &self.in_memory {
            let (status, response) = registry.respond(path, body);
            return parse_response(status, response.to_string().as_bytes(), Some(&[]));
        }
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
        let request = match body {
            Some(body) => client
                .post(url)
                .header(CONTENT_TYPE, MEDIA_TYPE)
                .body(body.to_string()),
            None => client.get(url),
        };
        // `secret` is the password or the token.
        let (request, secret) = match &self.credentials {
            None => (request, String::new()),
            Some(Credentials::Basic { user, password }) => {
                (request.basic_auth(user, Some(password)), password.clone())
            }
            Some(Credentials::RenewedBasic(source)) => {
                let (user, password) = source.latest().await.map_err(Failure::Transport)?;
                (request.basic_auth(user, Some(&password)), password)
            }
            Some(Credentials::Bearer(token)) => (request.bearer_auth(token), token.clone()),
            Some(Credentials::Source(source)) => {
                let token = tokio::time::timeout(self.timeout, source.token())
                    .await
                    .unwrap_or_else(|_| Err("the request timed out".to_owned()))
                    .map_err(Failure::Token)?;
                (request.bearer_auth(&token), token)
            }
        };
        let request = request.build()?;
        let mut secrets = self.secrets.clone();
        secrets.extend(encoded_credentials(&request));
        let response = client.execute(request).await?;
        if let Some(Credentials::Source(source)) = &self.credentials
            && response.status() == StatusCode::UNAUTHORIZED
        {
            source.rejected(&secret);
        }
        secrets.push(secret);
        // The HTTP client adds `Proxy-Authorization` itself, so `secrets` lacks its value. With
        // TLS, only the request for the tunnel has that header, and its response is never quoted.
        let has_unknown_secret = self.has_proxy_credentials && base.scheme() == "http";
        let secrets = (!has_unknown_secret).then_some(secrets.as_slice());
        receive(response, secrets).await
    }
}

/// The `Authorization` header without its scheme.
fn encoded_credentials(request: &Request) -> Option<String> {
    let header = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
    let (_, credentials) = header.split_once(' ')?;
    Some(credentials.to_owned())
}

/// The password in a URL, decoded.
pub(crate) fn password_of(url: &Url) -> Option<String> {
    let decoded = percent_decode_str(url.password()?).decode_utf8_lossy();
    Some(decoded.into_owned())
}

/// The query of a URL, and its parameters and their values, since each may be a key.
pub(crate) fn query_secrets(url: &Url) -> Vec<String> {
    /// A shorter value, as in `version=2`, is no key, and would match parts of any message.
    const SHORTEST_KEY: usize = 6;
    let Some(query) = url.query() else {
        return Vec::new();
    };
    let mut secrets = vec![query.to_owned()];
    let parameters = query.split('&');
    let pairs = parameters.clone().filter_map(|it| it.split_once('='));
    let values = pairs.map(|(_, value)| value);
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    for sent in parameters.chain(values) {
        let decoded = decode(sent);
        if decoded.len() >= SHORTEST_KEY {
            // A registry may quote the text as it was sent, or decode it as a URL or a form.
            let as_form = decode(&sent.replace('+', " "));
            secrets.extend([sent.to_owned(), decoded, as_form]);
        }
    }
    secrets
}

async fn receive<T: DeserializeOwned>(
    mut response: reqwest::Response,
    secrets: Option<&[String]>,
) -> Result<T, Failure> {
    let status = response.status();
    let mut body = Vec::new();
    while body.len() <= MAX_SCHEMA_BYTES
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    parse_response(status, &body, secrets)
}

fn parse_response<T: DeserializeOwned>(
    status: StatusCode,
    body: &[u8],
    secrets: Option<&[String]>,
) -> Result<T, Failure> {
    if status == StatusCode::OK {
        if body.len() > MAX_SCHEMA_BYTES {
            return Err(Failure::TooLarge);
        }
        return serde_json::from_slice(body).map_err(|_| Failure::Unexpected);
    }
    let reason = Reason::parse(body, secrets);
    let is_unknown = reason
        .error_code
        .is_some_and(|code| NOT_FOUND.contains(&code));
    if status == StatusCode::NOT_FOUND && is_unknown {
        return Err(Failure::NotFound(reason));
    }
    Err(Failure::Status(status, reason))
}
