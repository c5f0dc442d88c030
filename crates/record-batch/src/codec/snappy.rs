//! Decompresses Snappy, as a xerial stream or as a bare block.

use super::{CodecError, extend, take, take_slice};

/// The start of every xerial stream. No valid bare block starts this way: its first element would
/// be a copy, with no earlier output to copy from.
const XERIAL_MAGIC: [u8; 8] = *b"\x82SNAPPY\0";
/// The size of the version and the lowest compatible version after the magic. Producers write
/// various values, so both are ignored.
const XERIAL_VERSIONS: usize = 8;
/// A block expands by at most 64 output bytes for every 3 input bytes.
const MAX_BYTES_OUT: usize = 64;
const PER_BYTES_IN: usize = 3;

/// Decompresses a bare block, or the chunks of an xerial stream.
pub(super) fn decompress(input: &[u8], cap: usize, output: &mut Vec<u8>) -> Result<(), CodecError> {
    let mut filled = 0;
    if !input.starts_with(&XERIAL_MAGIC) {
        block(input, cap, output, &mut filled)?;
    } else {
        let mut rest = input;
        while !rest.is_empty() {
            // Streams may be concatenated. The magic cannot be a chunk's length, which it would
            // make negative.
            if rest.starts_with(&XERIAL_MAGIC) {
                take_slice(&mut rest, XERIAL_MAGIC.len() + XERIAL_VERSIONS)
                    .ok_or("the xerial header ends early")?;
                continue;
            }
            // snappy-java treats an incomplete length as the end of the stream, so brokers store
            // such batches.
            if filled > 0 && rest.len() < size_of::<i32>() {
                break;
            }
            let length = take(&mut rest).ok_or("a chunk's length ends early")?;
            let chunk = usize::try_from(i32::from_be_bytes(length))
                .ok()
                .and_then(|length| take_slice(&mut rest, length))
                .ok_or("a chunk is longer than what is left")?;
            block(chunk, cap, output, &mut filled)?;
        }
    }
    output.truncate(filled);
    Ok(())
}

/// Decompresses one block into `output`, after its `filled` bytes.
fn block(
    block: &[u8],
    cap: usize,
    output: &mut Vec<u8>,
    filled: &mut usize,
) -> Result<(), CodecError> {
    let claimed = snap::raw::decompress_len(block).map_err(CodecError::corrupt)?;
    let end = filled.saturating_add(claimed);
    if end > cap {
        return Err(CodecError::TooLarge);
    }
    if claimed / MAX_BYTES_OUT > block.len() / PER_BYTES_IN {
        return Err("a block declares an impossible decompressed size".into());
    }
    extend(output, end, cap);
    let room = output.get_mut(*filled..end).unwrap_or_default();
    snap::raw::Decoder::new()
        .decompress(block, room)
        .map_err(CodecError::corrupt)?;
    *filled = end;
    Ok(())
}
