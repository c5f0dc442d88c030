//! The kinds of values that keys have. A kind parses, validates and formats its values.

mod combined;
mod named;
mod number;
mod text;

use std::time::Duration;

use super::bootstrap::BootstrapServers;
use super::offset_reset::OffsetReset;
use super::secret::Secret;

pub(super) use combined::{ListOf, Optional, OrEmpty, Unchecked};
pub(super) use named::{Assignors, Protocol, Reset, Servers};
pub(super) use number::{Flag, LibrdkafkaFlag, Number, OrMinusOne, Span};
pub(super) use text::{OneOf, Password, Text};

/// The specific reason why a value is invalid; `None` if the description of the valid values
/// explains it.
pub(super) type ParseFailure = Option<String>;

/// A kind of value. The caller trims the text before parsing.
pub(super) trait Kind {
    /// The stored type.
    type Value;

    /// The type's name in the Java client's documentation.
    fn type_name(&self) -> &'static str;

    /// Describes the valid values; empty if all values of the type are valid.
    fn allowed(&self) -> String;

    /// Parses and validates a value.
    fn parse(&self, text: &str) -> Result<Self::Value, ParseFailure>;

    /// Formats a value as text that `parse` accepts; `None` if it is not set. A secret is replaced
    /// by a placeholder.
    fn write(&self, value: &Self::Value) -> Option<String>;
}

/// Converts a stored value to the type that its getter returns.
pub(super) trait Shown<'a> {
    type As;
    fn shown(&'a self) -> Self::As;
}

macro_rules! shown_by_copy {
    ($($stored:ty),+) => {
        $(impl<'a> Shown<'a> for $stored {
            type As = Self;
            fn shown(&'a self) -> Self {
                *self
            }
        })+
    };
}
pub(super) use shown_by_copy;

shown_by_copy!(
    bool,
    i32,
    u64,
    f64,
    Duration,
    Option<u32>,
    Option<Duration>,
    OffsetReset
);

impl<'a> Shown<'a> for String {
    type As = &'a str;
    fn shown(&'a self) -> &'a str {
        self
    }
}

impl<'a> Shown<'a> for Option<String> {
    type As = Option<&'a str>;
    fn shown(&'a self) -> Option<&'a str> {
        self.as_deref()
    }
}

impl<'a> Shown<'a> for Option<Secret> {
    type As = Option<&'a Secret>;
    fn shown(&'a self) -> Option<&'a Secret> {
        self.as_ref()
    }
}

impl<'a, T: 'a> Shown<'a> for Vec<T> {
    type As = &'a [T];
    fn shown(&'a self) -> &'a [T] {
        self
    }
}

impl<'a> Shown<'a> for BootstrapServers {
    type As = &'a Self;
    fn shown(&'a self) -> &'a Self {
        self
    }
}
