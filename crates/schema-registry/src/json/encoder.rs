//! Encodes a value with `serde_json`, and validates the text as a reader does.

use serde::Serialize;

use super::Schema;
use crate::Error;
use crate::wire::Prefix;
use crate::writer::Encode;

/// The capacity that `serde_json::to_vec` starts with.
const INITIAL_BYTES: usize = 128;

impl<T: Serialize + ?Sized> Encode<T> for Schema {
    fn encode(&self, prefix: &Prefix, value: &T) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::with_capacity(INITIAL_BYTES);
        bytes.extend_from_slice(prefix);
        serde_json::to_writer(&mut bytes, value).map_err(Error::malformed)?;
        self.validate(&bytes[prefix.len()..])?;
        Ok(bytes)
    }
}
