//! Tests of the public API. Expected values come from the vectors in `tests/fixtures.txt`, which
//! other decoders confirmed, and from an encoder that shares no code with the reader.

mod allocations;
mod bombs;
mod compression;
mod corruption;
mod entries;
mod fixtures;
mod legacy;
mod offsets;
mod produced;
mod properties;
mod records;
mod support;
mod transactions;
