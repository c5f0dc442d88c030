//! Errors, classified by whether the record is at fault.

use std::fmt;
use std::sync::Arc;

/// Why a client or a writer could not be built, or data could not be decoded or encoded. It never
/// contains credentials.
#[derive(Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: Arc<str>,
    /// Whether the same request may succeed soon. Rejected credentials are `Unavailable`, but not
    /// transient.
    pub(crate) is_transient: bool,
}

/// Begins with the `Display` text, because `main` and `unwrap` print this form.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self} ({:?})", self.kind)
    }
}

/// The class of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A client setting is invalid.
    Config,
    /// The registry is unreachable, fails or rejects the credentials, or the URL is not a
    /// registry's. Retry the same record.
    Unavailable,
    /// The registry has no schema with this id. The id is wrong or has not been replicated yet, or
    /// the user may not read its subject. For a writer, the subject does not have the schema.
    UnknownSchema,
    /// The schema is invalid, lacks a reference, exceeds a limit, has a rule such as encryption, or
    /// has a format whose Cargo feature is off. For a writer, the registry may also have rejected
    /// the schema, for example as incompatible.
    UnusableSchema,
    /// The data does not match the wire format, its schema or the requested type, or exceeds a
    /// limit. A retry cannot help.
    Malformed,
}

impl ErrorKind {
    pub(crate) fn error(self, message: impl fmt::Display) -> Error {
        Error {
            kind: self,
            message: message.to_string().into(),
            is_transient: false,
        }
    }
}

impl Error {
    /// The class of the error.
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    pub(crate) fn malformed(message: impl fmt::Display) -> Self {
        ErrorKind::Malformed.error(message)
    }

    /// Keeps only the parts of a serde error that cannot quote the data, because handler errors are
    /// logged.
    #[cfg(any(feature = "avro", feature = "json-schema"))]
    pub(crate) fn mismatch<T>(error: impl fmt::Display) -> Self {
        const PROBLEMS: [&str; 5] = [
            "invalid type",
            "invalid value",
            "invalid length",
            "unknown variant",
            "unknown field",
        ];
        let message = error.to_string();
        let problem = PROBLEMS
            .into_iter()
            .find(|problem| message.starts_with(problem));
        // For a type without fields or variants, serde names no expectation. Any `expected` in the
        // message is then part of the data.
        let expectation = message
            .rsplit_once(", expected ")
            .filter(|(_, rest)| !rest.contains("`, there are no "));
        let detail = match problem.zip(expectation) {
            Some((problem, (_, expected))) => format!("{problem}, expected {expected}"),
            None if message.starts_with("missing field") => message,
            None => "it rejected a value".to_owned(),
        };
        Self::malformed(format_args!(
            "cannot deserialize {}: {detail}",
            std::any::type_name::<T>()
        ))
    }

    pub(crate) fn unusable(message: impl fmt::Display) -> Self {
        ErrorKind::UnusableSchema.error(message)
    }

    pub(crate) fn context(self, context: impl fmt::Display) -> Self {
        Self {
            message: format!("{context}: {self}").into(),
            ..self
        }
    }
}

#[cfg(all(test, any(feature = "avro", feature = "json-schema")))]
mod tests {
    use serde::de::{self, value};

    use super::Error;

    #[test]
    fn data_that_resembles_an_expectation_is_not_quoted() {
        for names in [&[][..], &["card"]] {
            let cause: value::Error = de::Error::unknown_field("x, expected 4111", names);
            let message = Error::mismatch::<()>(cause).to_string();
            assert!(!message.contains("4111"), "{message}");
        }
    }
}
