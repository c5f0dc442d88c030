//! The broker's side of a produced batch: validation and offset assignment.

use crate::batch_header::{LOG_OVERHEAD, UP_TO_MAGIC};
use crate::{BatchError, BatchErrorKind, BatchHeader, crc};

/// Checks what a broker checks before an append: `batch` is exactly one complete v2 batch, its CRC
/// matches, and its record count matches its last offset delta.
///
/// # Errors
/// The first check that fails.
pub fn validate(batch: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = one_batch(batch)?;
    let fail = |verified, kind| Err(BatchError::batch(&header, verified, kind));
    let computed = crc::of_batch(batch);
    if computed != header.crc() {
        let stored = header.crc();
        return fail(false, BatchErrorKind::WrongCrc { stored, computed });
    }
    let last_offset_delta = header.last_offset_delta();
    match header.record_count() {
        Some(count) if count > 0 && count - 1 == last_offset_delta => Ok(header),
        count => {
            let count = count.unwrap_or_default();
            let kind = BatchErrorKind::CountAgainstOffsets {
                count,
                last_offset_delta,
            };
            fail(true, kind)
        }
    }
}

/// Sets the base offset and leader epoch of a v2 batch, as a broker does on append. The CRC covers
/// neither. `log_append_time`, in milliseconds, also sets the broker's timestamp for all records;
/// the CRC covers that, and is recomputed.
///
/// Returns the updated header.
///
/// # Errors
/// `batch` is not exactly one complete v2 batch; it is left unchanged.
pub fn assign_offsets(
    batch: &mut [u8],
    base_offset: i64,
    leader_epoch: i32,
    log_append_time: Option<i64>,
) -> Result<BatchHeader, BatchError> {
    one_batch(batch)?;
    put(batch, 0, base_offset.to_be_bytes());
    put(batch, LOG_OVERHEAD, leader_epoch.to_be_bytes());
    if let Some(timestamp) = log_append_time {
        const LOW_ATTRIBUTES: usize = 22;
        const MAX_TIMESTAMP: usize = 35;
        if let Some(attributes) = batch.get_mut(LOW_ATTRIBUTES) {
            *attributes |= crate::batch_header::LOG_APPEND_TIME;
        }
        put(batch, MAX_TIMESTAMP, timestamp.to_be_bytes());
        write_crc(batch)?;
    }
    BatchHeader::parse(batch)
}

/// Recomputes and stores the CRC of one v2 batch.
///
/// # Errors
/// `batch` is not exactly one complete v2 batch; it is left unchanged.
pub fn write_crc(batch: &mut [u8]) -> Result<(), BatchError> {
    one_batch(batch)?;
    let crc = crc::of_batch(batch);
    put(batch, UP_TO_MAGIC, crc.to_be_bytes());
    Ok(())
}

fn one_batch(batch: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let fail = |kind| Err(BatchError::batch(&header, false, kind));
    let needed = header.size();
    let present = batch.len();
    if header.magic() != 2 {
        let found = header.magic().cast_signed();
        return fail(BatchErrorKind::UnknownMagic { found });
    }
    if present < needed {
        return fail(BatchErrorKind::Truncated { needed, present });
    }
    if present > needed {
        let extra = present - needed;
        return fail(BatchErrorKind::MoreThanOneBatch { extra });
    }
    Ok(header)
}

fn put<const N: usize>(batch: &mut [u8], at: usize, field: [u8; N]) {
    if let Some(place) = batch.get_mut(at..at + N) {
        place.copy_from_slice(&field);
    }
}
