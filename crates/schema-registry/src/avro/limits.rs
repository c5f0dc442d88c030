//! The limits on the memory and the nesting of one datum.

use std::sync::OnceLock;

use crate::memory::{FREE_VALUES, RESULT_BYTES, own_limit};

const DEFAULT_DEPTH: usize = 256;
/// Half of the stack that Rust and Tokio allocate for a thread.
const STACK_BYTES: usize = 1 << 20;

/// Below 439 KiB of data, this limit on the decoder's own memory is lower than the one of all
/// formats.
const SMALL_BASE: usize = 8 << 20;
const SMALL_FACTOR: usize = 64;
/// Records take no bytes, so one byte can be an item of an array, and a field in each of three
/// nested records.
const VALUES_PER_BYTE: usize = 4;

/// Holds `None` once a datum has been decoded with the default.
static ALLOCATION: OnceLock<Option<usize>> = OnceLock::new();
static DEPTH: OnceLock<usize> = OnceLock::new();

/// Limits the memory that the decoded form of one datum may take, whatever its encoded size.
///
/// This replaces the three default limits: 128 MiB for the whole result; 32 MiB plus 8 times the
/// encoded size, or less for a small datum, for text and the decoder's buffers; and 16,384 values
/// plus 4 for each byte.
///
/// Only the first call has an effect, and only before the first datum is decoded. Returns the limit
/// in force.
pub fn max_allocation_bytes(num_bytes: usize) -> usize {
    let limit = ALLOCATION.get_or_init(|| Some(num_bytes));
    limit.unwrap_or(RESULT_BYTES)
}

/// Limits the nesting of records, arrays and maps in one datum. The default is 256.
///
/// Up to that depth, the decoder also rejects a datum that needs more than 1 MiB of stack, which
/// can happen with very large Rust types. With a higher limit, the caller must provide enough
/// stack.
///
/// Only the first call has an effect, and only before the first datum is decoded. Returns the limit
/// in force.
pub fn max_decode_recursion_depth(depth: usize) -> usize {
    *DEPTH.get_or_init(|| depth)
}

/// The limits for one datum.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// For text and the decoder's buffers.
    pub(super) bytes: usize,
    /// For those and the collections of the Rust type.
    pub(super) total_bytes: usize,
    /// For the number of fields, items and entries. A null takes no bytes, so a few bytes could
    /// declare work without end.
    pub(super) values: usize,
    pub(super) depth: usize,
    pub(super) stack: usize,
}

impl Limits {
    #[inline]
    pub(super) fn for_size(encoded: usize) -> Self {
        let proportional = |base, factor| encoded.saturating_mul(factor).saturating_add(base);
        let (bytes, total_bytes, values) = match *ALLOCATION.get_or_init(|| None) {
            Some(bytes) => (bytes, bytes, usize::MAX),
            None => (
                own_limit(encoded).min(proportional(SMALL_BASE, SMALL_FACTOR)),
                RESULT_BYTES,
                proportional(FREE_VALUES, VALUES_PER_BYTE),
            ),
        };
        let depth = *DEPTH.get_or_init(|| DEFAULT_DEPTH);
        Self {
            bytes,
            total_bytes,
            values,
            depth,
            stack: if depth > DEFAULT_DEPTH {
                usize::MAX
            } else {
                STACK_BYTES
            },
        }
    }
}
