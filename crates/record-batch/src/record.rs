//! A record that borrows from its batch.

use std::fmt::Display;

use bytes::Bytes;

use crate::{FieldError, Headers, TimestampType};

/// A record that borrows from a decoded batch. It is `Copy`, and creating it does not allocate.
///
/// There are two ways to keep its data after the batch is dropped. [`to_owned`](Self::to_owned)
/// copies it, so that a small record does not keep a whole response in memory.
/// [`DecodedBatch::bytes_of`](crate::DecodedBatch::bytes_of) shares the batch's memory instead.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Record<'a> {
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) timestamp_type: TimestampType,
    pub(crate) leader_epoch: i32,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: Headers<'a>,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for Record<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Record")
            .field("offset", &self.offset)
            .field("timestamp", &self.timestamp)
            .field("key", &self.key.map(<[u8]>::len))
            .field("value", &self.value.map(<[u8]>::len))
            .field("headers", &self.headers)
            .finish_non_exhaustive()
    }
}

impl<'a> Record<'a> {
    /// The offset in the partition.
    #[inline]
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// The stored Unix time in milliseconds, or -1 if absent. A producer may have set any value.
    #[inline]
    pub fn timestamp(&self) -> i64 {
        self.timestamp
    }

    /// Whether the producer or the broker set the timestamp (KIP-32).
    #[inline]
    pub fn timestamp_type(&self) -> TimestampType {
        self.timestamp_type
    }

    /// The leader epoch in which the record's batch was appended (KIP-320); `None` for magic 0
    /// and 1.
    #[inline]
    pub fn leader_epoch(&self) -> Option<i32> {
        (self.leader_epoch >= 0).then_some(self.leader_epoch)
    }

    /// The key; `None` is null, as distinct from empty.
    #[inline]
    pub fn key(&self) -> Option<&'a [u8]> {
        self.key
    }

    /// The value; `None` is null (a tombstone in a compacted topic), as distinct from empty.
    #[inline]
    pub fn value(&self) -> Option<&'a [u8]> {
        self.value
    }

    /// The headers (KIP-82), which are parsed on demand. Records of magic 0 and 1 have none.
    #[inline]
    pub fn headers(&self) -> Headers<'a> {
        self.headers
    }

    /// Copies the record into its own allocation.
    pub fn to_owned(self) -> OwnedRecord {
        let key = self.key.unwrap_or_default();
        let value = self.value.unwrap_or_default();
        let headers = self.headers.encoded();
        let mut copy = Vec::with_capacity(key.len() + value.len() + headers.len());
        copy.extend_from_slice(key);
        copy.extend_from_slice(value);
        copy.extend_from_slice(headers);
        let mut copy = Bytes::from(copy);
        let key = copy.split_to(key.len());
        let value = copy.split_to(value.len());
        OwnedRecord {
            offset: self.offset,
            timestamp: self.timestamp,
            timestamp_type: self.timestamp_type,
            leader_epoch: self.leader_epoch,
            key: self.key.map(|_| key),
            value: self.value.map(|_| value),
            headers: copy,
        }
    }
}

/// A record copied out of its batch into one exactly sized allocation.
///
/// The key, value and headers share it, so cloning them copies no data.
#[derive(Clone, PartialEq, Eq)]
pub struct OwnedRecord {
    offset: i64,
    timestamp: i64,
    timestamp_type: TimestampType,
    leader_epoch: i32,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Bytes,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for OwnedRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OwnedRecord")
            .field("offset", &self.offset)
            .field("timestamp", &self.timestamp)
            .field("key", &self.key.as_ref().map(Bytes::len))
            .field("value", &self.value.as_ref().map(Bytes::len))
            .field("headers", &self.headers())
            .finish_non_exhaustive()
    }
}

impl OwnedRecord {
    /// The offset in the partition.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// The stored Unix time in milliseconds, or -1 if absent.
    pub fn timestamp(&self) -> i64 {
        self.timestamp
    }

    /// The source of the timestamp.
    pub fn timestamp_type(&self) -> TimestampType {
        self.timestamp_type
    }

    /// The leader epoch in which the record's batch was appended; `None` for magic 0 and 1.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.as_record().leader_epoch()
    }

    /// The key; `None` is null.
    pub fn key(&self) -> Option<&Bytes> {
        self.key.as_ref()
    }

    /// The value; `None` is null.
    pub fn value(&self) -> Option<&Bytes> {
        self.value.as_ref()
    }

    /// The key as text; `None` is null.
    ///
    /// # Errors
    /// It is not UTF-8.
    pub fn key_str(&self) -> Result<Option<&str>, FieldError> {
        self.decode("key", self.key.as_deref(), std::str::from_utf8)
    }

    /// The value as text; `None` is null.
    ///
    /// # Errors
    /// It is not UTF-8.
    pub fn value_str(&self) -> Result<Option<&str>, FieldError> {
        self.decode("value", self.value.as_deref(), std::str::from_utf8)
    }

    /// The key as JSON; `None` is null. `T` may borrow from the record.
    ///
    /// Requires the feature `json`.
    ///
    /// # Errors
    /// It is not valid JSON for `T`.
    #[cfg(feature = "json")]
    pub fn key_json<'a, T: serde::Deserialize<'a>>(&'a self) -> Result<Option<T>, FieldError> {
        self.decode("key", self.key.as_deref(), crate::json::from_slice)
    }

    /// The value as JSON; `None` is null. `T` may borrow from the record.
    ///
    /// Requires the feature `json`.
    ///
    /// # Errors
    /// It is not valid JSON for `T`.
    #[cfg(feature = "json")]
    pub fn value_json<'a, T: serde::Deserialize<'a>>(&'a self) -> Result<Option<T>, FieldError> {
        self.decode("value", self.value.as_deref(), crate::json::from_slice)
    }

    fn decode<'a, T, E: Display>(
        &self,
        field: &str,
        bytes: Option<&'a [u8]>,
        decoder: impl FnOnce(&'a [u8]) -> Result<T, E>,
    ) -> Result<Option<T>, FieldError> {
        let decoded = bytes.map(decoder).transpose();
        decoded.map_err(|cause| FieldError::of_record(field, self.offset, cause))
    }

    /// The headers.
    pub fn headers(&self) -> Headers<'_> {
        Headers::new(&self.headers)
    }

    /// The bytes of the key, the value and the encoded headers.
    pub fn size(&self) -> usize {
        let fields = self.key.iter().chain(&self.value).chain([&self.headers]);
        fields.map(Bytes::len).sum()
    }

    /// A borrowed view, equal to the original record.
    pub fn as_record(&self) -> Record<'_> {
        Record {
            offset: self.offset,
            timestamp: self.timestamp,
            timestamp_type: self.timestamp_type,
            leader_epoch: self.leader_epoch,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: self.headers(),
        }
    }
}

impl From<Record<'_>> for OwnedRecord {
    fn from(record: Record<'_>) -> Self {
        record.to_owned()
    }
}
