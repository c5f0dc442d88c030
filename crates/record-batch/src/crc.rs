//! The checksums of entries.
//!
//! The checksum is the largest per-byte cost of an uncompressed batch. `crc-fast` is faster than
//! `crc32c`, covers the old formats' CRC-32, and selects its implementation at run time.

use crate::batch_header::{LEGACY_CRC_START, V2_CRC_START};

/// The CRC-32C (RFC 3720) of a whole v2 batch, which covers the bytes from its attributes to its
/// end.
pub(crate) fn of_batch(batch: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(batch.get(V2_CRC_START..).unwrap_or_default())
}

/// Like [`of_batch`], for a batch whose records follow its header in several parts.
pub(crate) fn of_parts<'a>(header: &[u8], records: impl Iterator<Item = &'a [u8]>) -> u32 {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    digest.update(&header[V2_CRC_START..]);
    records.for_each(|part| digest.update(part));
    digest.finalize() as u32
}

/// The CRC-32 of a whole message of magic 0 or 1, which covers the bytes from its magic to its end.
pub(crate) fn of_message(message: &[u8]) -> u32 {
    crc_fast::crc32_iso_hdlc(message.get(LEGACY_CRC_START..).unwrap_or_default())
}
