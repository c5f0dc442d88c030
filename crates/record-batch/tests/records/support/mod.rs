//! Test support: an encoder, the test vectors, and a reader that processes a `records` field as a
//! consumer does.

pub(crate) mod consume;
pub(crate) mod encoder;
pub(crate) mod vectors;
