//! Decodes keys and values on demand, so that a record that cannot be decoded does not block its
//! partition.

use std::error::Error as StdError;
use std::fmt;

use kafka_types::TopicPartition;
use record_batch::permanent;

use crate::records::Record;

/// The part of a record that could not be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Field {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

/// A key or value could not be decoded. The position is already past the record, and
/// [`Record::key`] and [`Record::value`] still return its bytes, for example for a dead-letter
/// topic. (Java's `poll` instead throws `RecordDeserializationException` until the application
/// seeks.)
///
/// A processor treats this error as [`Permanent`](crate::processor::Permanent), unless the handler
/// or the decoder marks it otherwise.
///
/// [Decoding errors](crate::error#decoding-errors) compares it with the others.
#[doc(alias("RecordDeserializationException", "DeserializationError"))]
pub struct NotDecodable {
    /// The record's partition.
    pub partition: TopicPartition,
    /// The record's offset.
    pub offset: i64,
    /// The field that failed.
    pub field: Field,
    /// The decoder's error.
    pub source: Box<dyn StdError + Send + Sync>,
}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for NotDecodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for NotDecodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} at offset {}: cannot decode the {}: {}",
            self.partition, self.offset, self.field, self.source
        )
    }
}

impl StdError for NotDecodable {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        permanent::note_visit();
        Some(&*self.source)
    }
}

impl<'a> Record<'a> {
    /// The key as text; `None` is null.
    ///
    /// # Errors
    /// It is not UTF-8.
    pub fn key_str(&self) -> Result<Option<&'a str>, NotDecodable> {
        self.decode(Field::Key, std::str::from_utf8)
    }

    /// The value as text; `None` is null.
    ///
    /// # Errors
    /// It is not UTF-8.
    pub fn value_str(&self) -> Result<Option<&'a str>, NotDecodable> {
        self.decode(Field::Value, std::str::from_utf8)
    }

    /// The key as JSON; `None` is null. `T` may borrow from the record.
    ///
    /// Requires the feature `json`.
    ///
    /// # Errors
    /// It is not valid JSON for `T`.
    #[cfg(feature = "json")]
    pub fn key_json<T: serde::Deserialize<'a>>(&self) -> Result<Option<T>, NotDecodable> {
        self.decode(Field::Key, record_batch::json::from_slice)
    }

    /// The value as JSON; `None` is null. `T` may borrow from the record.
    ///
    /// Requires the feature `json`.
    ///
    /// ```
    /// # use consumer_app::{NotDecodable, Records};
    /// #[derive(serde::Deserialize)]
    /// struct Order<'a> {
    ///     customer: &'a str,
    ///     cents: u64,
    /// }
    ///
    /// fn total(records: &Records) -> Result<u64, NotDecodable> {
    ///     let mut total = 0;
    ///     for record in records {
    ///         if let Some(order) = record.value_json::<Order<'_>>()? {
    ///             println!("{} ordered", order.customer);
    ///             total += order.cents;
    ///         }
    ///     }
    ///     Ok(total)
    /// }
    /// ```
    ///
    /// # Errors
    /// It is not valid JSON for `T`. The error has the position and the expected type, but no data.
    #[cfg(feature = "json")]
    pub fn value_json<T: serde::Deserialize<'a>>(&self) -> Result<Option<T>, NotDecodable> {
        self.decode(Field::Value, record_batch::json::from_slice)
    }

    /// Applies a custom decoder, such as Avro or Protobuf, to a non-null key or value.
    ///
    /// # Errors
    /// The decoder's error, with the partition and offset. A processor logs it, so it should not
    /// quote the data.
    pub fn decode<T, E>(
        &self,
        field: Field,
        decoder: impl FnOnce(&'a [u8]) -> Result<T, E>,
    ) -> Result<Option<T>, NotDecodable>
    where
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        decode_field(self.topic_partition(), self.inner, field, decoder)
    }
}

pub(crate) fn decode_field<'a, T, E: Into<Box<dyn StdError + Send + Sync>>>(
    partition: &TopicPartition,
    record: record_batch::Record<'a>,
    field: Field,
    decoder: impl FnOnce(&'a [u8]) -> Result<T, E>,
) -> Result<Option<T>, NotDecodable> {
    let bytes = match field {
        Field::Key => record.key(),
        Field::Value => record.value(),
    };
    let decoded = bytes.map(decoder).transpose();
    decoded.map_err(|source| NotDecodable {
        partition: partition.clone(),
        offset: record.offset(),
        field,
        source: source.into(),
    })
}

/// The text and JSON accessors of an owned record, in terms of its `decode`.
macro_rules! decoders {
    () => {
        /// The key as text; `None` is null. It fails like
        /// [`Record::key_str`](crate::Record::key_str).
        pub fn key_str(&self) -> Result<Option<&str>, NotDecodable> {
            self.decode(Field::Key, std::str::from_utf8)
        }

        /// The value as text; `None` is null. It fails like
        /// [`Record::value_str`](crate::Record::value_str).
        pub fn value_str(&self) -> Result<Option<&str>, NotDecodable> {
            self.decode(Field::Value, std::str::from_utf8)
        }

        /// The key as JSON; `None` is null. It fails like
        /// [`Record::key_json`](crate::Record::key_json).
        ///
        /// Requires the feature `json`.
        #[cfg(feature = "json")]
        pub fn key_json<'a, T: serde::Deserialize<'a>>(
            &'a self,
        ) -> Result<Option<T>, NotDecodable> {
            self.decode(Field::Key, record_batch::json::from_slice)
        }

        /// The value as JSON; `None` is null. It fails like
        /// [`Record::value_json`](crate::Record::value_json).
        ///
        /// Requires the feature `json`.
        #[cfg(feature = "json")]
        pub fn value_json<'a, T: serde::Deserialize<'a>>(
            &'a self,
        ) -> Result<Option<T>, NotDecodable> {
            self.decode(Field::Value, record_batch::json::from_slice)
        }
    };
}
pub(crate) use decoders;
