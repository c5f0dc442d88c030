//! Selects the zstd decoder: libzstd with the feature of that name, and otherwise one in Rust.

#[cfg(feature = "libzstd")]
mod libzstd;
#[cfg(any(test, not(feature = "libzstd")))]
mod rust;
#[cfg(test)]
mod tests;

#[cfg(feature = "libzstd")]
pub(super) use self::libzstd::Zstd;
#[cfg(not(feature = "libzstd"))]
pub(super) use self::rust::Zstd;
