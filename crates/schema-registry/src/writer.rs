//! Obtains a schema's id once, and then encodes values without the registry.

use std::any::type_name;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};

use crate::http::{Document, Reference};
use crate::references::Resolved;
use crate::wire::{self, Prefix};
use crate::{Client, Error, ErrorKind, Format};

/// The waits before each retry of a request. As in Java's client, there are three, and they double
/// from a second.
const BACKOFFS: [Duration; 3] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
];

/// A format's encoder for one schema.
pub(crate) trait Encode<T: ?Sized>: Send + Sync {
    /// Returns `prefix`, followed by the encoded value.
    fn encode(&self, prefix: &Prefix, value: &T) -> Result<Vec<u8>, Error>;
}

/// Encodes values of `T` with one registered schema. Cloning it is cheap.
pub struct Writer<T: ?Sized> {
    subject: Arc<str>,
    prefix: Prefix,
    encoder: Arc<dyn Encode<T>>,
}

impl<T: ?Sized> Writer<T> {
    /// Returns a key or value in Confluent's wire format. It does no I/O.
    ///
    /// # Errors
    /// [`ErrorKind::Malformed`], if `value` does not match the schema.
    pub fn encode(&self, value: &T) -> Result<Bytes, Error> {
        match self.encoder.encode(&self.prefix, value) {
            Ok(bytes) => Ok(bytes.into()),
            Err(error) => Err(error.context(format_args!(
                "cannot encode {} for subject {:?}",
                type_name::<T>(),
                self.subject
            ))),
        }
    }
}

impl<T: ?Sized> Clone for Writer<T> {
    fn clone(&self) -> Self {
        Self {
            subject: Arc::clone(&self.subject),
            prefix: self.prefix,
            encoder: Arc::clone(&self.encoder),
        }
    }
}

impl<T: ?Sized> fmt::Debug for Writer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer")
            .field("subject", &self.subject)
            .finish_non_exhaustive()
    }
}

/// The settings of a [`Writer`]. Finish it with `avro`, `protobuf` or `json`.
///
/// # Errors
/// Each of those methods fails with the subject and the registry's reason:
///
/// - [`ErrorKind::UnknownSchema`], if the subject does not have the schema;
/// - [`ErrorKind::UnusableSchema`], if the schema is invalid or incompatible, or lacks a reference,
///   or if the subject has a rule that a writer must run;
/// - [`ErrorKind::Unavailable`], if the registry rejects the credentials, or still fails after
///   three retries;
/// - [`ErrorKind::Config`], if a subject's name is invalid, a reference's version is below 1, or a
///   key such as `use.latest.version` selects another schema.
#[derive(Debug)]
#[must_use]
pub struct WriterBuilder {
    client: Client,
    subject: String,
    registers: bool,
    references: Vec<Reference>,
}

impl WriterBuilder {
    pub(crate) fn new(client: Client, subject: &str) -> Self {
        Self {
            client,
            subject: subject.to_owned(),
            registers: false,
            references: Vec::new(),
        }
    }

    /// Registers the schema if the subject lacks it. By default the schema is only looked up.
    pub const fn register(mut self) -> Self {
        self.registers = true;
        self
    }

    /// Adds a registered schema that this one refers to. `name` is the Avro type's full name, the
    /// Protobuf import's path, or the JSON Schema's `$ref`.
    pub fn reference(mut self, name: &str, subject: &str, version: i32) -> Self {
        self.references.push(Reference {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version,
        });
        self
    }

    /// Creates a writer for an Avro schema.
    ///
    /// # Errors
    /// See [`WriterBuilder`].
    #[cfg(feature = "avro-writer")]
    pub async fn avro<T>(self, schema: &str) -> Result<Writer<T>, Error>
    where
        T: serde::Serialize + ?Sized,
    {
        let compile = crate::avro::encoder::Encoder::compile;
        self.finish(Format::Avro, schema, compile).await
    }

    /// Creates a writer for the message of a `.proto` file that has the full name of `M`.
    ///
    /// # Errors
    /// See [`WriterBuilder`].
    #[cfg(feature = "protobuf")]
    pub async fn protobuf<M: prost::Name>(self, schema: &str) -> Result<Writer<M>, Error> {
        let compile = crate::protobuf::encoder::Encoder::compile::<M>;
        self.finish(Format::Protobuf, schema, compile).await
    }

    /// Creates a writer for a JSON Schema.
    ///
    /// # Errors
    /// See [`WriterBuilder`].
    #[cfg(feature = "json-schema")]
    pub async fn json<T>(self, schema: &str) -> Result<Writer<T>, Error>
    where
        T: serde::Serialize + ?Sized,
    {
        use crate::json::Schema;

        let validates = self.client.validates_json();
        let compile = |root: &Document, references: &[Resolved]| {
            if validates {
                Schema::validating(root, references)
            } else {
                Ok(Schema::unvalidated(&root.schema))
            }
        };
        self.finish(Format::Json, schema, compile).await
    }

    async fn finish<T: ?Sized, E: Encode<T> + 'static>(
        self,
        format: Format,
        schema: &str,
        compile: impl FnOnce(&Document, &[Resolved]) -> Result<E, Error>,
    ) -> Result<Writer<T>, Error> {
        let subject = self.subject.as_str();
        let in_context = |error: Error| {
            error.context(format_args!(
                "cannot create a writer for subject {subject:?}"
            ))
        };
        self.check_settings().map_err(in_context)?;
        self.check_subjects().map_err(in_context)?;
        self.check_versions().map_err(in_context)?;
        let root = Document::new(subject, format, schema, &self.references);
        let references = with_retries(|| self.client.references(&root)).await;
        let references = references.map_err(in_context)?;
        // Compiling comes first, so that a schema that this client cannot write is not registered.
        let encoder = compile(&root, &references).map_err(in_context)?;
        self.check_latest_rules().await.map_err(in_context)?;
        let id = self.identify(format, schema).await.map_err(in_context)?;
        Ok(Writer {
            subject: subject.into(),
            prefix: wire::prefix(id),
            encoder: Arc::new(encoder),
        })
    }

    fn check_settings(&self) -> Result<(), Error> {
        match self.client.schema_selector() {
            Some(key) => Err(ErrorKind::Config.error(format_args!(
                "{key} is not supported, because a writer uses the schema that you pass to it; remove the key"
            ))),
            None => Ok(()),
        }
    }

    /// A URL's path loses dot segments, tabs and line breaks, so a request with such a subject
    /// would address another one.
    fn check_subjects(&self) -> Result<(), Error> {
        let referenced = self.references.iter().map(|reference| &reference.subject);
        for subject in referenced.chain([&self.subject]) {
            if matches!(subject.as_str(), "" | "." | "..") || subject.contains(char::is_control) {
                return Err(ErrorKind::Config.error(format_args!(
                    "{subject:?} is no valid subject; use a name such as TOPIC-value"
                )));
            }
        }
        Ok(())
    }

    /// A registry takes -1 for the latest version. That can change between the request for the
    /// reference and the one for the id, which would then describe other data than the encoder's.
    fn check_versions(&self) -> Result<(), Error> {
        match self.references.iter().find(|it| it.version < 1) {
            Some(Reference {
                subject, version, ..
            }) => Err(ErrorKind::Config.error(format_args!(
                "the reference to {subject:?} has version {version}; name a version from 1 on"
            ))),
            None => Ok(()),
        }
    }

    /// The version that has the writer's schema does not show a rule that was added later, because
    /// Confluent's registry prefers a version without rules. The check must also precede a
    /// registration: the new version would inherit the rule without the tags of its fields, and
    /// producers that follow the latest version would then protect no field.
    async fn check_latest_rules(&self) -> Result<(), Error> {
        match with_retries(|| self.client.api().latest_rules(&self.subject)).await? {
            Some(rules) => rules.check_writing(),
            None => Ok(()),
        }
    }

    /// Looks up or registers the schema, and returns its id.
    async fn identify(&self, format: Format, schema: &str) -> Result<i32, Error> {
        let mut path = vec!["subjects", &self.subject];
        if self.registers {
            path.push("versions");
        }
        let body = self.body(format, schema);
        let registered = with_retries(|| self.client.api().identify(&path, &body)).await?;
        if let Some(rules) = &registered.rule_set {
            rules.check_writing()?;
        }
        Ok(registered.id)
    }

    fn body(&self, format: Format, schema: &str) -> Value {
        let mut body = json!({"schema": schema, "references": self.references});
        match format {
            Format::Protobuf => body["schemaType"] = json!("PROTOBUF"),
            Format::Json => body["schemaType"] = json!("JSON"),
            // Avro is the default, and Confluent's clients omit it.
            Format::Avro | Format::Other => {}
        }
        body
    }
}

/// A reader's lookup is retried with its record. A writer has no record yet, so it retries itself.
async fn with_retries<T, F>(request: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    for backoff in BACKOFFS {
        match request().await {
            Err(error) if error.is_transient => tokio::time::sleep(backoff).await,
            result => return result,
        }
    }
    request().await
}
