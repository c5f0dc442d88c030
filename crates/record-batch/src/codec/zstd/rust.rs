//! zstd through `ruzstd`, for builds without a C compiler.
//!
//! The buffer of `ruzstd` is a second copy of the output, and grows in powers of two. A
//! decompression bomb with a large window briefly costs three times the default cap, and up to six
//! times a cap that is just above a power of two. A compressed block of up to 128 KiB is decoded
//! before its size is checked.

use std::io::Read;

use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use crate::codec::{CodecError, extend, take, take_slice};

const MAGIC: u32 = 0xFD2F_B528;
/// The magic numbers of skippable frames differ in their lowest four bits.
const SKIPPABLE: u32 = 0x184D_2A50;
const TRUNCATED: &str = "the zstd frame is truncated";

const SINGLE_SEGMENT: u8 = 1 << 5;
const RESERVED: u8 = 1 << 3;
const HAS_CHECKSUM: u8 = 1 << 2;

/// `ruzstd` allocates the window that a frame declares. It is given this window instead, the
/// smallest that allows every block size, and keeps more than that only because we leave its output
/// uncollected. Memory thus follows the actual output.
const BASE_WINDOW: usize = 128 << 10;
const BASE_WINDOW_DESCRIPTOR: u8 = 0x38;
/// The decoder's buffer never shrinks, so the decoder is dropped after a larger output.
const MAX_KEPT_BYTES: usize = 1 << 20;

pub(in crate::codec) struct Zstd {
    decoder: Box<FrameDecoder>,
}

impl Zstd {
    pub(in crate::codec) fn new() -> Result<Self, CodecError> {
        Ok(Self {
            decoder: Box::default(),
        })
    }

    /// Decompresses all frames of `input`. The decoder has a buffer of its own, so it needs no
    /// estimate of the output's size.
    pub(in crate::codec) fn decompress(
        &mut self,
        mut input: &[u8],
        _guess: usize,
        cap: usize,
        output: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        output.clear();
        let mut result = Ok(());
        while result.is_ok() && !input.is_empty() {
            result = self.frame(&mut input, cap, output);
        }
        if result.is_err() || output.len() > MAX_KEPT_BYTES {
            *self.decoder = FrameDecoder::new();
        }
        result
    }

    /// Takes one frame off `input`, and appends its content to `output`.
    fn frame(
        &mut self,
        input: &mut &[u8],
        cap: usize,
        output: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        let Some(header) = Header::take(input)? else {
            return Ok(());
        };
        let start = output.len();
        if header.content_size.is_some_and(|size| size > cap - start) {
            return Err(CodecError::TooLarge);
        }
        // A block takes at least three bytes, and yields at most `BASE_WINDOW`.
        let most = (input.len() / 3).saturating_mul(BASE_WINDOW);
        if header.content_size.is_some_and(|size| size > most) {
            return Err(TRUNCATED.into());
        }
        if cap < MAX_KEPT_BYTES {
            // A reused decoder allocates its whole window in advance, which would exceed a small
            // cap.
            *self.decoder = FrameDecoder::new();
        }
        self.decoder
            .reset(&header.with_base_window()[..])
            .map_err(CodecError::corrupt)?;
        let history = header.window.saturating_sub(BASE_WINDOW);
        loop {
            if plain_block_size(input).is_some_and(|size| size > cap - output.len()) {
                return Err(CodecError::TooLarge);
            }
            let block = self
                .decoder
                .decode_blocks(&mut *input, BlockDecodingStrategy::UptoBlocks(1));
            let is_last = block.map_err(CodecError::corrupt)?;
            let available = self.decoder.can_collect();
            if available > cap - output.len() {
                return Err(CodecError::TooLarge);
            }
            let count = if is_last {
                available
            } else {
                available.saturating_sub(history)
            };
            let filled = output.len();
            extend(output, filled + count, cap);
            self.decoder
                .read_exact(&mut output[filled..])
                .map_err(CodecError::corrupt)?;
            if is_last {
                break;
            }
        }
        if header
            .content_size
            .is_some_and(|size| size != output.len() - start)
        {
            return Err("the zstd frame's content differs from its declared size".into());
        }
        if header.has_checksum
            && self.decoder.get_checksum_from_data() != self.decoder.get_calculated_checksum()
        {
            return Err("the zstd frame's checksum does not match".into());
        }
        Ok(())
    }
}

/// A frame header (RFC 8878, section 3.1.1.1).
struct Header {
    /// How far back a block may refer.
    window: usize,
    content_size: Option<usize>,
    has_checksum: bool,
}

impl Header {
    /// Takes a header off `input`, or a whole skippable frame, for which it returns `None`.
    fn take(input: &mut &[u8]) -> Result<Option<Self>, CodecError> {
        let magic = u32::from_le_bytes(take(input).ok_or(TRUNCATED)?);
        if magic & !0xf == SKIPPABLE {
            let length = number(input, 4)?;
            take_slice(input, length).ok_or(TRUNCATED)?;
            return Ok(None);
        }
        let [descriptor] = take(input).ok_or(TRUNCATED)?;
        if magic != MAGIC || descriptor & RESERVED != 0 {
            return Err("not a zstd frame".into());
        }
        let is_single_segment = descriptor & SINGLE_SEGMENT != 0;
        let window = if is_single_segment {
            // The window is the whole content.
            usize::MAX
        } else {
            let [code] = take(input).ok_or(TRUNCATED)?;
            let base = 1_u64 << (10 + (code >> 3));
            usize::try_from(base + base / 8 * u64::from(code & 7)).unwrap_or(usize::MAX)
        };
        if number(input, [0, 1, 2, 4][usize::from(descriptor & 3)])? != 0 {
            return Err("the zstd frame needs a dictionary".into());
        }
        let content_size = match descriptor >> 6 {
            0 if !is_single_segment => None,
            0 => Some(number(input, 1)?),
            1 => Some(number(input, 2)? + 256),
            2 => Some(number(input, 4)?),
            _ => Some(number(input, 8)?),
        };
        Ok(Some(Self {
            window,
            content_size,
            has_checksum: descriptor & HAS_CHECKSUM != 0,
        }))
    }

    /// The header that `ruzstd` reads in place of this one.
    const fn with_base_window(&self) -> [u8; 6] {
        let [a, b, c, d] = MAGIC.to_le_bytes();
        let descriptor = if self.has_checksum { HAS_CHECKSUM } else { 0 };
        [a, b, c, d, descriptor, BASE_WINDOW_DESCRIPTOR]
    }
}

/// The output size of the next block, if it is a raw or run-length block, whose header states that
/// size.
fn plain_block_size(mut input: &[u8]) -> Option<usize> {
    const COMPRESSED_OR_RESERVED: usize = 1 << 2;
    let header = number(&mut input, 3).ok()?;
    let size = header >> 3;
    (header & COMPRESSED_OR_RESERVED == 0 && size <= BASE_WINDOW).then_some(size)
}

/// Takes a little-endian number of up to eight bytes off `input`.
fn number(input: &mut &[u8], length: usize) -> Result<usize, CodecError> {
    let mut bytes = [0; 8];
    bytes[..length].copy_from_slice(take_slice(input, length).ok_or(TRUNCATED)?);
    Ok(usize::try_from(u64::from_le_bytes(bytes)).unwrap_or(usize::MAX))
}
