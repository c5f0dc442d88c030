//! Looks up, compiles and caches schemas with their references.

use std::collections::HashSet;
use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use reqwest::{Url, redirect};

use crate::cache::Cache;
use crate::http::{Api, Credentials, Document, MAX_SCHEMA_BYTES};
use crate::payload::{Payload, Schema};
use crate::{Error, ErrorKind, SchemaId, wire};

/// The limit for a schema's direct and indirect references.
const MAX_REFERENCES: usize = 256;

/// A registry client. Clones share the cache and the connections. It needs a Tokio runtime.
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    api: Api,
    schemas: Cache<SchemaId, Schema>,
    /// By subject and version.
    references: Cache<(String, i32), Document>,
    max_payload_bytes: usize,
}

impl Client {
    /// Starts with comma-separated base URLs, which are tried in turn. A URL may contain `user:password@`.
    pub fn builder(urls: &str) -> ClientBuilder {
        ClientBuilder {
            urls: urls.to_owned(),
            credentials: None,
            headers: Vec::new(),
            tls: None,
            timeout: Duration::from_secs(5),
            cache_capacity: 1000,
            max_payload_bytes: 8 << 20,
        }
    }

    /// Pairs a key or value with its schema. `header` is the value of the record's [`KEY_HEADER`](crate::KEY_HEADER) or
    /// [`VALUE_HEADER`](crate::VALUE_HEADER); without it, the id is read from the start of `bytes`. Cancel-safe.
    ///
    /// # Errors
    /// See [`ErrorKind`]. A failed lookup is repeated after a second at the earliest.
    pub async fn payload<'a>(
        &self,
        bytes: &'a [u8],
        header: Option<&'a [u8]>,
    ) -> Result<Payload<'a>, Error> {
        let (size, limit) = (bytes.len(), self.0.max_payload_bytes);
        if size > limit {
            return Err(Error::malformed(format_args!(
                "{size} bytes exceed the payload limit of {limit}"
            )));
        }
        let (id, after_id) = wire::split_id(header.unwrap_or(bytes))?;
        // Boxed on a miss, which keeps the future of a hit small.
        let load = async { Box::pin(self.load(id)).await };
        let schema = self.0.schemas.get(id, load).await;
        schema
            .and_then(|schema| Payload::new(id, schema, after_id, header.and(Some(bytes))))
            .map_err(|error| error.context(id))
    }

    async fn load(&self, id: SchemaId) -> Result<Schema, Error> {
        let root = Arc::new(self.0.api.schema(id).await?);
        let references = self.references(&root).await?;
        let references = references
            .iter()
            .map(|(name, document)| (name.as_str(), document.schema.as_str()));
        Schema::compile(
            root.schema_type.unwrap_or_default(),
            &root.schema,
            &Vec::from_iter(references),
        )
    }

    /// Every schema that `root` refers to, by name, each after its own references.
    async fn references(
        &self,
        root: &Arc<Document>,
    ) -> Result<Vec<(String, Arc<Document>)>, Error> {
        let (mut ordered, mut seen, mut size) = (Vec::new(), HashSet::new(), root.schema.len());
        let mut path = vec![(String::new(), Arc::clone(root))];
        while let Some((_, document)) = path.last() {
            let Some(next) = document
                .references
                .iter()
                .flatten()
                .find(|next| !seen.contains(&next.name))
            else {
                ordered.extend(path.pop());
                continue;
            };
            let key = (next.subject.clone(), next.version);
            let document = self
                .0
                .references
                .get(key, self.0.api.reference(next))
                .await?;
            seen.insert(next.name.clone());
            size += document.schema.len();
            if seen.len() > MAX_REFERENCES || size > MAX_SCHEMA_BYTES {
                return Err(Error::unusable(format_args!(
                    "exceeds {MAX_REFERENCES} references or {MAX_SCHEMA_BYTES} bytes"
                )));
            }
            path.push((next.name.clone(), document));
        }
        // The last is the root.
        ordered.pop();
        Ok(ordered)
    }
}

/// The settings of a [`Client`].
#[must_use]
pub struct ClientBuilder {
    urls: String,
    credentials: Option<Credentials>,
    headers: Vec<(String, String)>,
    tls: Option<rustls::ClientConfig>,
    timeout: Duration,
    cache_capacity: usize,
    max_payload_bytes: usize,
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

    /// Adds a header to every request.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the CAs and the client certificate. Defaults to the system trust store.
    pub fn tls(mut self, config: rustls::ClientConfig) -> Self {
        self.tls = Some(config);
        self
    }

    /// Limits each request, including its connection setup. Defaults to 5 s.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Keeps this many schemas, and as many references; the least recently used is evicted. Defaults to 1000.
    pub const fn cache_capacity(mut self, schemas: usize) -> Self {
        self.cache_capacity = schemas;
        self
    }

    /// Rejects larger keys and values as malformed. Defaults to 8 MiB.
    pub const fn max_payload_bytes(mut self, bytes: usize) -> Self {
        self.max_payload_bytes = bytes;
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
        let capacity = NonZeroUsize::new(self.cache_capacity)
            .ok_or_else(|| invalid("the cache capacity must be at least 1"))?;
        let headers = self.headers.iter().map(|(name, value)| {
            Some((
                HeaderName::try_from(name).ok()?,
                HeaderValue::try_from(value).ok()?,
            ))
        });
        let headers: Option<HeaderMap> = headers.collect();
        let mut http = reqwest::Client::builder()
            .default_headers(
                headers.ok_or_else(|| invalid("invalid character in a request header"))?,
            )
            .redirect(redirect::Policy::none())
            .timeout(self.timeout);
        if let Some(tls) = self.tls {
            http = http.tls_backend_preconfigured(tls);
        } else if urls.iter().all(|url| url.scheme() == "http") {
            // Plain HTTP must work on a system without a trust store.
            http = http.tls_certs_only([]);
        }
        if urls
            .iter()
            .all(|url| matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]")))
        {
            http = http.no_proxy();
        }
        let http = http
            .build()
            .map_err(|_| invalid("cannot set up TLS; install CA certificates or configure a CA"))?;
        Ok(Client(Arc::new(Shared {
            api: Api {
                http,
                urls,
                credentials: self.credentials,
                preferred: 0.into(),
            },
            schemas: Cache::new(capacity),
            references: Cache::new(capacity),
            max_payload_bytes: self.max_payload_bytes,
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
