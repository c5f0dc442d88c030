//! The failure to encode the key or the value of an output.

use std::error::Error;
use std::fmt;

use record_batch::permanent;

use crate::decode::Field;

/// A key or value has no JSON form, as with a map whose keys are not strings or numbers, or its
/// `Serialize` has failed. Its message includes the encoder's. Requires the feature `json`.
///
/// A processor treats this error as [`Permanent`](crate::processor::Permanent), unless the handler
/// marks it otherwise.
#[non_exhaustive]
pub struct NotEncodable {
    /// The field that failed.
    pub field: Field,
    message: String,
}

impl NotEncodable {
    pub(crate) fn new(topic: &str, field: Field, cause: &serde_json::Error) -> Self {
        // The topic's name has not been validated yet, so it can be any text.
        let topic = String::from_iter(topic.escape_debug().take(250));
        let message = format!("cannot encode the {field} of a record for {topic} as JSON: {cause}");
        Self { field, message }
    }
}

impl fmt::Display for NotEncodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for NotEncodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for NotEncodable {
    /// The message has the cause, which a report of the whole chain would otherwise repeat.
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        permanent::note_visit();
        None
    }
}
