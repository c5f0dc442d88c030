//! The headers of a record (KIP-82).

use std::fmt;
use std::str::Utf8Error;

use crate::reader::Reader;
use crate::{FieldError, v2};

/// The headers of a record (KIP-82), in the order in which they were added; names may repeat,
/// values may be null.
///
/// This view is `Copy`, and parses the headers during iteration.
///
/// ```
/// fn trace_id<'a>(record: &record_batch::Record<'a>) -> Option<&'a [u8]> {
///     for header in record.headers() {
///         println!("{:?} = {:?}", header.key_str(), header.value());
///     }
///     record.headers().last("trace-id").and_then(|header| header.value())
/// }
/// ```
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Headers<'a> {
    /// The encoded header count and headers of a validated record; empty for magic 0 and 1.
    encoded: &'a [u8],
}

impl<'a> Headers<'a> {
    #[inline(always)]
    pub(crate) fn new(encoded: &'a [u8]) -> Self {
        Self { encoded }
    }

    pub(crate) fn encoded(&self) -> &'a [u8] {
        self.encoded
    }

    /// The number of headers.
    pub fn len(&self) -> usize {
        self.iter().left
    }

    /// Whether the record has no headers.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Iterates in insertion order.
    pub fn iter(&self) -> HeadersIter<'a> {
        let mut reader = Reader::new(self.encoded, 0);
        let left = v2::header_count(&mut reader).unwrap_or_default();
        HeadersIter { reader, left }
    }

    /// The last header with this name; Java's `lastHeader`.
    pub fn last(&self, name: &str) -> Option<RecordHeader<'a>> {
        self.iter()
            .filter(|header| header.key == name.as_bytes())
            .last()
    }
}

impl fmt::Debug for Headers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a> IntoIterator for Headers<'a> {
    type Item = RecordHeader<'a>;
    type IntoIter = HeadersIter<'a>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Iterates over the headers of a record; see [`Headers::iter`].
#[derive(Clone)]
pub struct HeadersIter<'a> {
    reader: Reader<'a>,
    left: usize,
}

impl fmt::Debug for HeadersIter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.clone()).finish()
    }
}

impl<'a> Iterator for HeadersIter<'a> {
    type Item = RecordHeader<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        // Parsing cannot fail, because the record was validated.
        let (key, value) = v2::header(&mut self.reader).ok()?;
        Some(RecordHeader { key, value })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for HeadersIter<'_> {}

/// One header of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RecordHeader<'a> {
    key: &'a [u8],
    value: Option<&'a [u8]>,
}

/// Shows the name, but only the length of the value, which must not reach a log.
impl fmt::Debug for RecordHeader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordHeader")
            .field("key", &String::from_utf8_lossy(self.key))
            .field("value", &self.value.map(<[u8]>::len))
            .finish()
    }
}

impl<'a> RecordHeader<'a> {
    /// The raw name, which may not be UTF-8.
    pub fn key(&self) -> &'a [u8] {
        self.key
    }

    /// The name as text.
    ///
    /// # Errors
    /// The key is not UTF-8; [`key`](Self::key) returns the bytes.
    pub fn key_str(&self) -> Result<&'a str, Utf8Error> {
        std::str::from_utf8(self.key)
    }

    /// The value; `None` is null, as distinct from empty.
    pub fn value(&self) -> Option<&'a [u8]> {
        self.value
    }

    /// The value as text; `None` is null.
    ///
    /// # Errors
    /// The value is not UTF-8; [`value`](Self::value) returns the bytes.
    pub fn value_str(&self) -> Result<Option<&'a str>, FieldError> {
        let decoded = self.value.map(std::str::from_utf8).transpose();
        decoded.map_err(|cause| FieldError::of_header(self.key, cause))
    }
}
