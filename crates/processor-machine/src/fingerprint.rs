//! A name for a record's key that is the same in every process and release.

use std::fmt::Debug;

use sha2::{Digest, Sha256};

/// A record whose key the [`Tracker`](crate::Tracker) can read.
///
/// The tracker keeps the record instead of a fingerprint, so that records which finish in order
/// cost no second hash.
pub trait Keyed: Debug + Send + Sync {
    /// The raw key; `None` if it is null.
    fn key(&self) -> Option<&[u8]>;

    /// The record's timestamp in milliseconds since 1970, for reports.
    fn timestamp(&self) -> Option<i64> {
        None
    }
}

/// The first 128 bits of a key's SHA-256. The [commit metadata](crate::commit_metadata) stores it,
/// so its definition can never change.
///
/// A key that shares the fingerprint of a stuck one would have its records repeated, even under
/// exactly-once. With 64 bits, a producer could compute such a pair of keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fingerprint(pub(crate) [u8; Self::BYTES]);

impl Fingerprint {
    pub(crate) const BYTES: usize = 16;

    /// The null key has only zeros, which sets it apart from the empty key.
    pub(crate) fn of(key: Option<&[u8]>) -> Self {
        let mut bytes = [0; Self::BYTES];
        if let Some(key) = key {
            bytes.copy_from_slice(&Sha256::digest(key)[..Self::BYTES]);
        }
        Self(bytes)
    }
}
