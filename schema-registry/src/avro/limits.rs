//! The limits on the memory and the nesting of one datum.

use std::sync::OnceLock;

const DEFAULT_DEPTH: usize = 256;
/// Half of the stack that Rust and Tokio allocate for a thread.
const STACK_BYTES: usize = 1 << 20;

const BASE_BYTES: usize = 8 << 20;
const BYTES_PER_ENCODED_BYTE: usize = 64;
/// In a `serde_json::Value`, a record with one byte of data takes about 700 bytes, and records may nest.
const TOTAL_BYTES_PER_ENCODED_BYTE: usize = 4096;
const MAX_DEFAULT_BYTES: usize = 128 << 20;

/// Holds `None` once a datum has been decoded with the default.
static ALLOCATION: OnceLock<Option<usize>> = OnceLock::new();
static DEPTH: OnceLock<usize> = OnceLock::new();

/// Limits the memory that the decoded form of one datum may take, whatever its encoded size. The default is 8 MiB plus
/// 4096 times the encoded size, and at most 128 MiB. Of that, text may take 8 MiB plus 64 times the encoded size.
///
/// Only the first call has an effect, and only before the first datum is decoded. Returns the limit in force.
pub fn max_allocation_bytes(num_bytes: usize) -> usize {
    let limit = ALLOCATION.get_or_init(|| Some(num_bytes));
    limit.unwrap_or(MAX_DEFAULT_BYTES)
}

/// Limits the nesting of records, arrays and maps in one datum. The default is 256.
///
/// Up to that depth, the decoder also rejects a datum that needs more than 1 MiB of stack, which can happen with very
/// large Rust types. With a higher limit, the caller must provide enough stack.
///
/// Only the first call has an effect, and only before the first datum is decoded. Returns the limit in force.
pub fn max_decode_recursion_depth(depth: usize) -> usize {
    *DEPTH.get_or_init(|| depth)
}

/// The limits for one datum.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// For the content: text, and a minimum for each value.
    pub(super) bytes: usize,
    /// For the content and the collections that hold it.
    pub(super) total_bytes: usize,
    pub(super) depth: usize,
    pub(super) stack: usize,
}

impl Limits {
    #[inline]
    pub(super) fn for_size(encoded: usize) -> Self {
        let proportional = |factor| {
            encoded
                .saturating_mul(factor)
                .saturating_add(BASE_BYTES)
                .min(MAX_DEFAULT_BYTES)
        };
        let bytes = ALLOCATION.get_or_init(|| None);
        let depth = *DEPTH.get_or_init(|| DEFAULT_DEPTH);
        Self {
            bytes: bytes.unwrap_or_else(|| proportional(BYTES_PER_ENCODED_BYTE)),
            total_bytes: bytes.unwrap_or_else(|| proportional(TOTAL_BYTES_PER_ENCODED_BYTE)),
            depth,
            stack: if depth > DEFAULT_DEPTH {
                usize::MAX
            } else {
                STACK_BYTES
            },
        }
    }
}
