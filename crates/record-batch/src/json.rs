//! Decodes a key or value as JSON, with errors that quote none of it.

use serde::Deserialize;
use serde::de::Error as _;
use serde_json::Error;

/// The beginnings of serde's messages that continue with the data, and then with what was expected.
const QUOTING: [&str; 5] = [
    "invalid type: ",
    "invalid value: ",
    "invalid length ",
    "unknown variant `",
    "unknown field `",
];

/// The beginnings of serde's messages that have only names of the Rust type.
const NAMING: [&str; 3] = [
    "missing field `",
    "duplicate field `",
    "data did not match any variant of untagged enum ",
];

/// Like [`serde_json::from_slice`], but the error can be logged.
///
/// # Errors
/// The bytes are not valid JSON for `T`.
#[inline]
pub fn from_slice<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(without_data)
}

#[cold]
fn without_data(error: Error) -> Error {
    // A syntax error has a position and no content.
    if !error.is_data() {
        return error;
    }
    let message = error.to_string();
    // `Error::custom` reads the line and the column from this suffix.
    let position = match error.line() {
        0 => String::new(),
        line => format!(" at line {line} column {}", error.column()),
    };
    let problem = describe(message.strip_suffix(&position).unwrap_or(&message));
    Error::custom(format_args!("{problem}{position}"))
}

fn describe(message: &str) -> String {
    if NAMING.iter().any(|start| message.starts_with(start)) {
        return message.to_owned();
    }
    let Some(problem) = QUOTING.iter().find(|start| message.starts_with(**start)) else {
        // The type's own message may quote the value.
        return "the type rejected a value".to_owned();
    };
    let problem = problem.trim_end_matches([':', ' ', '`']);
    // For a type without fields or variants, serde names no expectation. Any `expected` in the
    // message is then part of the data.
    let expects_nothing =
        message.ends_with("there are no fields") || message.ends_with("there are no variants");
    match message.rsplit_once(", expected ") {
        Some((_, expected)) if !expects_nothing => format!("{problem}, expected {expected}"),
        _ => problem.to_owned(),
    }
}
