//! Decompresses all chunks or frames of an entry into one buffer, which no input can grow beyond
//! the cap.

mod gzip;
mod lz4;
mod snappy;
mod zstd;

use std::borrow::Cow;

use crate::Compression;

pub(crate) use lz4::HeaderChecksum;

/// Why decompression failed.
#[derive(Debug)]
pub(crate) enum CodecError {
    /// The input is invalid for its codec.
    Corrupt(Cow<'static, str>),
    /// The output would exceed the cap.
    TooLarge,
}

impl CodecError {
    fn corrupt(error: impl ToString) -> Self {
        Self::Corrupt(Cow::Owned(error.to_string()))
    }
}

impl From<&'static str> for CodecError {
    fn from(reason: &'static str) -> Self {
        Self::Corrupt(Cow::Borrowed(reason))
    }
}

/// The codec contexts and size estimates, which are reused across batches.
pub(crate) struct Codecs {
    gzip: Option<gzip::Gzip>,
    zstd: Option<zstd::Zstd>,
    expansion: [Expansion; 5],
}

impl Codecs {
    pub(crate) fn new() -> Self {
        Self {
            gzip: None,
            zstd: None,
            expansion: [Expansion::INITIAL; 5],
        }
    }

    /// Estimates the buffer size for `input` from the previous batches. The bound from an lz4
    /// frame's blocks is preferred, but it is untrusted and therefore limited by the size of recent
    /// batches.
    pub(crate) fn guess(&self, codec: Compression, input: &[u8]) -> usize {
        let expansion = &self.expansion[codec as usize];
        let bound = match codec {
            Compression::Lz4 => lz4::max_output(input),
            _ => None,
        };
        bound.map_or_else(
            || expansion.estimate(input.len()),
            |bound| bound.min(expansion.max_preallocation(input.len())),
        )
    }

    /// Estimates the decompressed size of `input` bytes from the previous batches alone.
    pub(crate) fn expected(&self, codec: Compression, input: usize) -> usize {
        self.expansion[codec as usize].estimate(input).max(input)
    }

    /// Decompresses `input`, replacing the contents of `output`. `output` grows as needed up to
    /// `cap` bytes; no size that the input declares can make it larger.
    pub(crate) fn decompress(
        &mut self,
        codec: Compression,
        checksum: HeaderChecksum,
        input: &[u8],
        cap: usize,
        output: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        match codec {
            Compression::None => return Err("not compressed".into()),
            Compression::Gzip => self
                .gzip
                .get_or_insert_with(gzip::Gzip::new)
                .decompress(input, cap, output)?,
            Compression::Snappy => snappy::decompress(input, cap, output)?,
            Compression::Lz4 => {
                let guess = self.guess(codec, input);
                lz4::decompress(input, checksum, guess, cap, output)?;
            }
            Compression::Zstd => {
                let guess = self.guess(codec, input);
                match &mut self.zstd {
                    Some(zstd) => zstd,
                    none => none.insert(zstd::Zstd::new()?),
                }
                .decompress(input, guess, cap, output)?;
            }
        }
        self.expansion[codec as usize].observe(input.len(), output.len());
        Ok(())
    }
}

/// Estimates a batch's decompressed size from the previous batches.
#[derive(Clone, Copy)]
struct Expansion {
    /// Output bytes per input byte, in sixteenths. It falls gradually, because a small batch
    /// compresses worse than its neighbours.
    ratio: usize,
    /// Roughly the largest recent output. It limits the estimate, because the ratio of a batch that
    /// compressed to almost nothing does not predict the next one.
    largest: Option<usize>,
}

impl Expansion {
    const INITIAL: Self = Self {
        ratio: 4 * 16,
        largest: None,
    };
    const MAX_RATIO: usize = 1024 * 16;
    /// An estimate within this ratio and [`ORDINARY_BYTES`](Self::ORDINARY_BYTES) is used even if
    /// no recent batch was that large.
    const ORDINARY_RATIO: usize = 8;
    const ORDINARY_BYTES: usize = 256 << 10;

    /// Records a batch's sizes. The ratio includes a margin of one eighth for the next batch.
    fn observe(&mut self, input: usize, output: usize) {
        let ratio = output.saturating_mul(18) / input.max(1);
        let ratio = ratio.saturating_add(1).clamp(16, Self::MAX_RATIO);
        self.ratio = (self.ratio - 1).clamp(ratio, ratio + ratio / 2);
        let before = self.largest.unwrap_or(0);
        self.largest = Some(output.max(before - before / 16));
    }

    fn estimate(&self, input: usize) -> usize {
        let ordinary = input
            .saturating_mul(Self::ORDINARY_RATIO)
            .min(Self::ORDINARY_BYTES);
        self.by_ratio(input)
            .min(self.max_preallocation(input).max(ordinary))
    }

    fn by_ratio(&self, input: usize) -> usize {
        (input / 16 + 1).saturating_mul(self.ratio)
    }

    /// The largest buffer that recent batches justify allocating in advance.
    fn max_preallocation(&self, input: usize) -> usize {
        let most = self.largest.map(|largest| largest + largest / 4);
        most.unwrap_or_else(|| self.by_ratio(input))
    }
}

/// The next capacity of a growing buffer: doubled and limited to `cap`, but at least `needed`.
fn next_capacity(capacity: usize, needed: usize, cap: usize) -> usize {
    const SMALLEST: usize = 4096;
    capacity
        .saturating_mul(2)
        .max(SMALLEST)
        .min(cap)
        .max(needed)
}

/// Grows `output` to at least `end` initialized bytes. Its capacity doubles, up to `cap`.
fn extend(output: &mut Vec<u8>, end: usize, cap: usize) {
    if output.capacity() < end {
        let capacity = next_capacity(output.capacity(), end, cap);
        output.reserve_exact(capacity - output.len());
    }
    if output.len() < end {
        output.resize(end, 0);
    }
}

/// Takes `N` bytes off the front.
fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(*taken)
}

/// Takes `count` bytes off the front.
fn take_slice<'a>(input: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, rest) = input.split_at_checked(count)?;
    *input = rest;
    Some(taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An estimate that is too low makes lz4 and zstd decompress again.
    #[test]
    fn the_estimate_covers_a_larger_batch_after_small_ones() {
        let mut expansion = Expansion::INITIAL;
        expansion.observe(4_000, 10_000);
        for _ in 0..3 {
            expansion.observe(550, 1_000);
        }
        assert!((40_000..50_000).contains(&expansion.estimate(16_000)));
    }

    #[test]
    fn an_extreme_ratio_does_not_size_the_next_buffer() {
        let mut expansion = Expansion::INITIAL;
        expansion.observe(100, 50_000);
        assert!(expansion.estimate(10_000) <= 80_000);
        assert!(expansion.estimate(200_000) <= 256 << 10);
    }
}
