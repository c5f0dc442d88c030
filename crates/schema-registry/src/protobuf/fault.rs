//! Why a record could not be decoded, and in which field. A fault never holds record data, because
//! errors are logged.

use std::fmt;

use serde::de::{Expected, Unexpected};

use crate::Error;

/// The error shows at most this many of the innermost steps of a path.
const MAX_STEPS: usize = 12;

/// Boxed, which keeps every `Result` of the decoder small.
#[derive(Debug)]
pub(super) struct Fault(Box<Details>);

#[derive(Debug)]
struct Details {
    class: Class,
    message: String,
    /// The innermost step comes first.
    path: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Class {
    Corrupt,
    Limit,
    MissingField(&'static str),
    DuplicateField(&'static str),
    Mismatch,
}

impl Fault {
    #[cold]
    fn new(class: Class, message: impl fmt::Display) -> Self {
        Self(Box::new(Details {
            class,
            message: message.to_string(),
            path: Vec::new(),
        }))
    }

    #[cold]
    pub(super) fn corrupt(message: &'static str) -> Self {
        Self::new(Class::Corrupt, message)
    }

    #[cold]
    pub(super) fn limit(message: impl fmt::Display) -> Self {
        Self::new(Class::Limit, message)
    }

    /// Returns `None` if the fault arose in a nested value.
    pub(super) fn own_class(&self) -> Option<Class> {
        self.0.path.is_empty().then_some(self.0.class)
    }

    #[cold]
    pub(super) fn in_field(self, name: &str) -> Self {
        self.within(format_args!(".{name:.200}"))
    }

    #[cold]
    pub(super) fn at_index(self, index: usize) -> Self {
        self.within(format_args!("[{index}]"))
    }

    /// A map's key is record data, so the path leaves it out.
    #[cold]
    pub(super) fn in_entry(self) -> Self {
        self.within(format_args!("[*]"))
    }

    fn within(mut self, step: fmt::Arguments<'_>) -> Self {
        match self.0.path.len() {
            ..MAX_STEPS => self.0.path.push(step.to_string()),
            MAX_STEPS => self.0.path.push("…".to_owned()),
            _ => {}
        }
        self
    }

    pub(super) fn deserializing<T>(self) -> Error {
        let target = std::any::type_name::<T>();
        Error::malformed(format_args!("cannot deserialize {target}: {self}"))
    }

    fn mismatch(problem: &str, expected: impl fmt::Display) -> Self {
        Self::new(
            Class::Mismatch,
            format_args!("{problem}, expected {expected}"),
        )
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = String::from_iter(self.0.path.iter().rev().map(String::as_str));
        if !path.is_empty() {
            write!(f, "field `{}`: ", path.trim_start_matches('.'))?;
        }
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for Fault {}

impl serde::de::Error for Fault {
    /// A type's own message may quote the value.
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::new(Class::Mismatch, "it rejected a value")
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::mismatch("invalid type", expected)
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::mismatch("invalid value", expected)
    }

    fn invalid_length(_: usize, expected: &dyn Expected) -> Self {
        Self::mismatch("invalid length", expected)
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Self {
        Self::mismatch("unknown variant", format_args!("one of {expected:?}"))
    }

    fn unknown_field(_: &str, expected: &'static [&'static str]) -> Self {
        Self::mismatch("unknown field", format_args!("one of {expected:?}"))
    }

    fn missing_field(field: &'static str) -> Self {
        Self::new(
            Class::MissingField(field),
            format_args!("missing field `{field}`"),
        )
    }

    fn duplicate_field(field: &'static str) -> Self {
        Self::new(
            Class::DuplicateField(field),
            format_args!("duplicate field `{field}`"),
        )
    }
}
