//! Looks up, compiles and caches schemas with their references.

use std::fmt;
use std::num::NonZeroUsize;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use reqwest::{Proxy, Url};

use crate::cache::Cache;
use crate::credentials::Credentials;
use crate::http::{Api, Document, password_of, query_secrets};
use crate::in_memory::InMemory;
use crate::payload::{Payload, Schema};
use crate::references::Resolved;
use crate::subject::{CacheKey, SchemaKey};
use crate::transport::{Route, Settings, Tls, Transport, environment_has_proxy_credentials};
use crate::{
    Error, ErrorKind, Format, Renewed, SchemaId, Subject, TokenSource, WriterBuilder, references,
    wire,
};

/// A registry client. Clones share the cache and the connections. It needs a Tokio runtime.
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    api: Api,
    schemas: Cache<SchemaKey, Schema>,
    /// By subject and version.
    references: Cache<(String, i32), Document>,
    decoding: Decoding,
    schema_selector: Option<&'static str>,
}

type Fetch<'a> = Pin<Box<dyn Future<Output = Result<Arc<Schema>, Error>> + Send + 'a>>;

/// The settings that do not concern the connection.
struct Decoding {
    max_payload_bytes: usize,
    validates_json: bool,
    ignores_rules: bool,
    sends_key_subject: bool,
    sends_value_subject: bool,
}

impl Client {
    /// Starts with comma-separated base URLs, which are tried in turn. A URL may contain
    /// `user:password@`.
    pub fn builder(urls: &str) -> ClientBuilder {
        ClientBuilder {
            urls: urls.to_owned(),
            credentials: None,
            headers: Vec::new(),
            tls: None,
            timeout: Duration::from_secs(5),
            cache_capacity: 1000,
            proxy: None,
            in_memory: None,
            schema_selector: None,
            decoding: Decoding {
                max_payload_bytes: 8 << 20,
                validates_json: true,
                ignores_rules: false,
                sends_key_subject: true,
                sends_value_subject: true,
            },
        }
    }

    /// Starts a client of an empty registry in memory, which does no I/O and sets no timer.
    #[doc(hidden)]
    pub fn in_memory() -> ClientBuilder {
        ClientBuilder {
            in_memory: Some(InMemory::default()),
            ..Self::builder("http://in-memory.invalid")
        }
    }

    /// Starts a writer for one schema of `subject`, such as `invoices-value`.
    pub fn writer(&self, subject: &str) -> WriterBuilder {
        WriterBuilder::new(self.clone(), subject)
    }

    /// Pairs a key or value with its schema. `header` is the value of the record's
    /// [`KEY_HEADER`](crate::KEY_HEADER) or [`VALUE_HEADER`](crate::VALUE_HEADER); without it, the
    /// id is read from the start of `bytes`. Cancel-safe.
    ///
    /// # Errors
    /// See [`ErrorKind`]. A failed lookup is repeated after a second at the earliest.
    pub async fn payload_of<'a>(
        &self,
        subject: Subject<'_>,
        bytes: &'a [u8],
        header: Option<&'a [u8]>,
    ) -> Result<Payload<'a>, Error> {
        let is_sent = match subject {
            Subject::KeyOf(_) => self.0.decoding.sends_key_subject,
            Subject::ValueOf(_) => self.0.decoding.sends_value_subject,
            Subject::Named(_) => true,
        };
        self.look_up(is_sent.then_some(subject), bytes, header)
            .await
    }

    /// Like [`payload_of`](Self::payload_of) without a subject, so the registry searches only its
    /// default context or that of the URL.
    ///
    /// # Errors
    /// As [`payload_of`](Self::payload_of).
    pub async fn payload<'a>(
        &self,
        bytes: &'a [u8],
        header: Option<&'a [u8]>,
    ) -> Result<Payload<'a>, Error> {
        self.look_up(None, bytes, header).await
    }

    /// Tests whether each URL is a registry's and accepts the credentials. Returns each URL's
    /// origin with its result.
    pub async fn check(&self) -> Vec<(String, Result<(), Error>)> {
        let mut results = Vec::new();
        for url in &self.0.api.urls {
            let origin = url.origin().ascii_serialization();
            results.push((origin, self.0.api.check(url).await));
        }
        results
    }

    pub(crate) fn api(&self) -> &Api {
        &self.0.api
    }

    /// See [`ClientBuilder::schema_selector`].
    pub(crate) fn schema_selector(&self) -> Option<&'static str> {
        self.0.schema_selector
    }

    #[cfg(feature = "json-schema")]
    pub(crate) fn validates_json(&self) -> bool {
        self.0.decoding.validates_json
    }

    pub(crate) async fn references(&self, root: &Document) -> Result<Vec<Resolved>, Error> {
        references::resolve(&self.0.api, &self.0.references, root).await
    }

    async fn look_up<'a>(
        &self,
        subject: Option<Subject<'_>>,
        bytes: &'a [u8],
        header: Option<&'a [u8]>,
    ) -> Result<Payload<'a>, Error> {
        let size = bytes.len();
        let limit = self.0.decoding.max_payload_bytes;
        if size > limit {
            return Err(Error::malformed(format_args!(
                "{size} bytes exceed the payload limit of {limit}"
            )));
        }
        let (id, after_id) = wire::split_id(header.unwrap_or(bytes))?;
        // The subject selects the context of a numeric id. A GUID is unique across contexts.
        let is_numeric = matches!(id, SchemaId::Number(_));
        let subject = if is_numeric { subject } else { None };
        let schema = match self.0.schemas.loaded::<dyn CacheKey>(&(id, subject)) {
            Some(schema) => schema,
            None => self
                .fetch(id, subject)
                .await
                .map_err(|error| error.context(id))?,
        };
        Payload::new(id, schema, after_id, header.and(Some(bytes)))
            .map_err(|error| error.context(id))
    }

    /// A miss takes tens of kilobytes of future and of stack, which a hit would also pay for if
    /// they were inlined.
    #[cold]
    #[inline(never)]
    fn fetch<'a>(&'a self, id: SchemaId, subject: Option<Subject<'a>>) -> Fetch<'a> {
        let key = SchemaKey::new(id, subject);
        Box::pin(self.0.schemas.get(key, self.load(id, subject)))
    }

    async fn load(&self, id: SchemaId, subject: Option<Subject<'_>>) -> Result<Schema, Error> {
        let Shared { api, decoding, .. } = &*self.0;
        let subject = subject.map(|subject| subject.to_string());
        let root = api.schema(id, subject.as_deref()).await?;
        if !decoding.ignores_rules
            && let Some(rules) = &root.rule_set
        {
            rules.check()?;
        }
        let format = root.schema_type.unwrap_or_default();
        if format == Format::Json && !decoding.validates_json {
            return Schema::compile(format, &root.schema, &[], decoding.max_payload_bytes);
        }
        let references = self.references(&root).await?;
        #[cfg(feature = "json-schema")]
        if format == Format::Json {
            let schema = crate::json::Schema::validating(&root, &references)?;
            return Ok(Schema::Json(Box::new(schema)));
        }
        let texts = references::texts(&references);
        Schema::compile(format, &root.schema, &texts, decoding.max_payload_bytes)
    }
}

/// The settings of a [`Client`].
#[must_use]
pub struct ClientBuilder {
    urls: String,
    credentials: Option<Credentials>,
    headers: Vec<(String, String)>,
    tls: Option<Tls>,
    timeout: Duration,
    cache_capacity: usize,
    proxy: Option<String>,
    in_memory: Option<InMemory>,
    schema_selector: Option<&'static str>,
    decoding: Decoding,
}

impl ClientBuilder {
    /// Uses HTTP basic authentication, in place of any other credentials.
    pub fn basic_auth(mut self, user: &str, password: &str) -> Self {
        self.credentials = Some(Credentials::Basic {
            user: user.to_owned(),
            password: password.to_owned(),
        });
        self
    }

    /// Uses a bearer token, in place of any other credentials.
    pub fn bearer_token(mut self, token: &str) -> Self {
        self.credentials = Some(Credentials::Bearer(token.to_owned()));
        self
    }

    /// Uses bearer tokens from `source`, in place of any other credentials.
    pub fn token_source(mut self, source: impl TokenSource + 'static) -> Self {
        self.credentials = Some(Credentials::Source(Arc::new(source)));
        self
    }

    /// Sends every request through this HTTP proxy, whose URL may contain `user:password@`. By
    /// default `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` apply, unless all URLs are on loopback.
    pub fn proxy(mut self, url: &str) -> Self {
        self.proxy = Some(url.to_owned());
        self
    }

    /// Adds a header to every request.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the CAs and the client certificate. Defaults to the system trust store.
    pub fn tls(mut self, config: rustls::ClientConfig) -> Self {
        self.tls = Some(Tls::Fixed(Box::new(config)));
        self
    }

    /// Like [`tls`](Self::tls), for certificates that are renewed.
    #[doc(hidden)]
    pub fn renewed_tls(
        mut self,
        source: impl Renewed<Arc<rustls::ClientConfig>> + 'static,
    ) -> Self {
        self.tls = Some(Tls::Renewed(Arc::new(source)));
        self
    }

    /// Like [`basic_auth`](Self::basic_auth), for a user and password that are rotated.
    #[doc(hidden)]
    pub fn renewed_basic_auth(mut self, source: impl Renewed<(String, String)> + 'static) -> Self {
        self.credentials = Some(Credentials::RenewedBasic(Arc::new(source)));
        self
    }

    /// Limits each request, including its connection setup. Defaults to 5 s.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Keeps this many schemas, and as many references; the least recently used is evicted.
    /// Defaults to 1000.
    pub const fn cache_capacity(mut self, schemas: usize) -> Self {
        self.cache_capacity = schemas;
        self
    }

    /// Rejects larger keys and values as malformed. Defaults to 8 MiB.
    ///
    /// The lists and maps that one Protobuf record is decoded into may take 16 times this size, and
    /// at least 128 MiB.
    pub const fn max_payload_bytes(mut self, bytes: usize) -> Self {
        self.decoding.max_payload_bytes = bytes;
        self
    }

    /// Whether JSON data must match its schema, when it is read and when it is written. Defaults to
    /// true, unlike Java's `json.fail.invalid.schema`.
    pub const fn validate_json(mut self, validates: bool) -> Self {
        self.decoding.validates_json = validates;
        self
    }

    /// Whether to decode the stored values, **including ciphertext**, of a schema whose rules
    /// encrypt or transform the data. By default such a schema is unusable, since this client
    /// executes no rules.
    pub const fn ignore_rules(mut self, ignores: bool) -> Self {
        self.decoding.ignores_rules = ignores;
        self
    }

    /// Names a configured key with which Confluent's serializers choose another schema than the
    /// application's. A writer cannot do that, so none starts. Readers are not affected.
    #[doc(hidden)]
    pub const fn schema_selector(mut self, key: &'static str) -> Self {
        self.schema_selector = Some(key);
        self
    }

    /// Whether lookups send [`Subject::KeyOf`] and [`Subject::ValueOf`], as they do by default.
    /// Turn it off for subjects that are named after their records.
    pub const fn topic_subjects(mut self, for_keys: bool, for_values: bool) -> Self {
        self.decoding.sends_key_subject = for_keys;
        self.decoding.sends_value_subject = for_values;
        self
    }

    /// Creates the client without contacting the registry.
    ///
    /// # Errors
    /// [`ErrorKind::Config`].
    pub fn build(self) -> Result<Client, Error> {
        let invalid = |message| ErrorKind::Config.error(message);
        let urls: Option<Vec<_>> = self.urls.split(',').map(parse_url).collect();
        let urls = urls.ok_or_else(|| {
            invalid("expected http:// or https:// URLs, with any credentials percent-encoded")
        })?;
        let invalid_proxy = || invalid("expected an http:// or https:// URL for the proxy");
        let proxy = self
            .proxy
            .as_deref()
            .map(|url| parse_url(url).ok_or_else(invalid_proxy))
            .transpose()?;
        let capacity = NonZeroUsize::new(self.cache_capacity)
            .ok_or_else(|| invalid("the cache capacity must be at least 1"))?;
        let headers = self.headers.iter().map(|(name, value)| {
            let mut value = HeaderValue::try_from(value).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(name).ok()?, value))
        });
        let headers: Option<HeaderMap> = headers.collect();
        let headers = headers.ok_or_else(|| invalid("invalid character in a request header"))?;
        // A response may quote a header such as `Authorization: Bearer KEY` without its first word.
        let header_values = self
            .headers
            .iter()
            .filter_map(|(_, value)| value.rsplit(' ').next());
        let mut secrets = Vec::from_iter(header_values.map(str::to_owned));
        secrets.extend(self.headers.iter().map(|(_, value)| value.clone()));
        secrets.extend(urls.iter().chain(&proxy).filter_map(password_of));
        secrets.extend(urls.iter().flat_map(query_secrets));
        let tls = match self.tls {
            Some(tls) => tls,
            None if urls.iter().chain(&proxy).all(|url| url.scheme() == "http") => Tls::Unused,
            None => Tls::System,
        };
        let is_loopback =
            |url: &Url| matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
        let route = match proxy {
            Some(url) => Route::Proxy(Box::new(Proxy::all(url).map_err(|_| invalid_proxy())?)),
            None if urls.iter().all(is_loopback) => Route::Direct,
            None => Route::Environment,
        };
        let has_proxy_credentials = match route {
            Route::Direct => false,
            Route::Environment => environment_has_proxy_credentials(),
            Route::Proxy(_) => self.proxy.is_some_and(|url| url.contains('@')),
        };
        let settings = Settings {
            headers,
            timeout: self.timeout,
            route,
        };
        let transport = Transport::new(settings, tls)
            .map_err(|_| invalid("cannot set up TLS; install CA certificates or configure a CA"))?;
        Ok(Client(Arc::new(Shared {
            api: Api {
                transport,
                in_memory: self.in_memory,
                urls,
                credentials: self.credentials,
                secrets,
                has_proxy_credentials,
                timeout: self.timeout,
                preferred: 0.into(),
            },
            schemas: Cache::new(capacity),
            references: Cache::new(capacity),
            decoding: self.decoding,
            schema_selector: self.schema_selector,
        })))
    }
}

fn parse_url(text: &str) -> Option<Url> {
    let url = Url::parse(text.trim()).ok()?;
    // An unescaped `/`, `?` or `#` in a password would turn the user name into the host.
    let has_stray_credentials = text.contains('@') && url.username().is_empty();
    (matches!(url.scheme(), "http" | "https") && !has_stray_credentials).then_some(url)
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").finish_non_exhaustive()
    }
}
