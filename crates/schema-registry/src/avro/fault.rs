//! A decoding failure, with the path of the field in which it occurred.

use std::fmt;

use crate::Error;

/// A path in recursive data can be long, so a message shows only its end.
const MAX_STEPS: usize = 16;

/// Boxed, which keeps the results on the fast path small.
#[derive(Debug)]
pub(super) struct Fault(Box<Details>);

#[derive(Debug)]
struct Details {
    message: String,
    /// The Rust type raised the error, so the message may quote the data.
    is_from_type: bool,
    /// Innermost first.
    steps: Vec<String>,
}

#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    Field(&'a str),
    Item(usize),
    /// A map's key is record content, so it is not shown.
    Entry,
}

impl Fault {
    /// `message` must not quote the data.
    pub(super) fn in_data(message: String) -> Self {
        Self(Box::new(Details {
            message,
            is_from_type: false,
            steps: Vec::new(),
        }))
    }

    #[cold]
    pub(super) fn at(mut self, step: Step<'_>) -> Self {
        match (self.0.steps.len(), step) {
            (MAX_STEPS, _) => self.0.steps.push("…".to_owned()),
            (length, _) if length > MAX_STEPS => {}
            (_, Step::Field(name)) => self.0.steps.push(format!(".{name:.200}")),
            (_, Step::Item(index)) => self.0.steps.push(format!("[{index}]")),
            (_, Step::Entry) => self.0.steps.push("[*]".to_owned()),
        }
        self
    }

    /// `T` is the type that was being deserialized.
    #[cold]
    pub(super) fn into_error<T>(self) -> Error {
        let Details {
            message,
            is_from_type,
            steps,
        } = *self.0;
        let error = if is_from_type {
            Error::mismatch::<T>(message)
        } else {
            Error::malformed(message)
        };
        let path = String::from_iter(steps.into_iter().rev());
        match path.strip_prefix('.').unwrap_or(&path) {
            "" => error,
            path => error.context(format_args!("field `{path}`")),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for Fault {}

impl serde::de::Error for Fault {
    #[cold]
    fn custom<T: fmt::Display>(message: T) -> Self {
        let mut fault = Self::in_data(message.to_string());
        fault.0.is_from_type = true;
        fault
    }
}
