//! The failure to decode a part of a record whose partition is not known.

use std::error::Error;
use std::fmt;

use crate::permanent;

/// A header's name is a producer's input, and can have any length.
const MAX_SHOWN_NAME: usize = 64;

/// The key or value of an [`OwnedRecord`](crate::OwnedRecord), or the value of a
/// [header](crate::RecordHeader), could not be decoded. Its message includes the decoder's.
///
/// A processor does not retry a handler that returns this error.
#[non_exhaustive]
pub struct FieldError {
    message: String,
}

impl FieldError {
    /// `field` is `key` or `value`.
    pub(crate) fn of_record(field: &str, offset: i64, cause: impl fmt::Display) -> Self {
        let message = format!("cannot decode the {field} at offset {offset}: {cause}");
        Self { message }
    }

    pub(crate) fn of_header(name: &[u8], cause: impl fmt::Display) -> Self {
        let name = name.get(..MAX_SHOWN_NAME).unwrap_or(name).escape_ascii();
        let message = format!("cannot decode the value of the header \"{name}\": {cause}");
        Self { message }
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for FieldError {
    /// The message has the cause, which a report of the whole chain would otherwise repeat.
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        permanent::note_visit();
        None
    }
}
