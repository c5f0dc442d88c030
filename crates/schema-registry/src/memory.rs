//! The memory limits that the Avro and Protobuf decoders share, and the estimate of what a Rust
//! type allocates.
//!
//! A decoder holds little: its buffers, and the text that it takes from the schema or prints. The
//! Rust type decides how much memory each value takes, so that part is estimated from the sizes of
//! the types, and has a fixed ceiling.
//!
//! A single limit in bytes could not reject a small record with a huge result and also accept
//! ordinary ones. A record of one byte takes 4 bytes as a struct, and 700 as a `serde_json::Value`.

/// The decoder's own memory may take this many bytes, plus [`OWN_FACTOR`] times the record's size.
pub(crate) const OWN_BASE: usize = 32 << 20;
pub(crate) const OWN_FACTOR: usize = 8;
/// The default ceiling for a result, which lets a process with 256 MiB reject the largest record.
pub(crate) const RESULT_BYTES: usize = 128 << 20;
/// A record of any size may yield this many values that take no bytes in it.
pub(crate) const FREE_VALUES: usize = 1 << 14;

/// The first entry of a `BTreeMap` allocates a node for about this many.
const FIRST_NODE_ENTRIES: usize = 12;
/// The smallest allocation, which a key takes besides its text.
const KEY_BYTES: usize = 32;

#[inline]
pub(crate) const fn own_limit(encoded: usize) -> usize {
    encoded.saturating_mul(OWN_FACTOR).saturating_add(OWN_BASE)
}

/// The memory for an item of a list. A `Vec` starts with four items, and doubles as it grows.
#[inline]
pub(crate) const fn item_bytes<T>(is_first: bool) -> usize {
    size_of::<T>() * if is_first { 4 } else { 2 }
}

/// The memory for a value in a map, whose nodes may be half empty.
#[inline]
pub(crate) const fn slot_bytes<T>(is_first: bool) -> usize {
    size_of::<T>() * if is_first { FIRST_NODE_ENTRIES } else { 2 }
}

/// The memory for a key in a map, without its text.
#[inline]
pub(crate) const fn key_bytes<T>(is_first: bool) -> usize {
    slot_bytes::<T>(is_first) + KEY_BYTES
}
