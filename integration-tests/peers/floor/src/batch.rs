//! Reads record batches of magic 2: parses the header, checks the CRC, decompresses, and iterates
//! over the records.

use anyhow::{Context, Result, bail, ensure};
use contract::Tally;
use flate2::{Decompress, FlushDecompress};
use zstd::bulk::Decompressor;

/// The size of the base offset and length fields, which the batch length excludes.
const PREFIX: usize = 12;
const CRC: usize = 17;
/// The CRC covers everything from this position on.
const ATTRIBUTES: usize = 21;
const LAST_OFFSET_DELTA: usize = 23;
const COUNT: usize = 57;
const HEADER: usize = 61;
/// The size of the decompression buffer, which exceeds every batch in the benchmark's topics.
const ROOM: usize = 8 << 20;
/// The size of the header that Java's Snappy writes before its chunks: a magic string and two
/// versions.
const SNAPPY_HEADER: usize = 16;
/// The header size of Java's LZ4 frames, which have no content size and no block or content
/// checksums.
const LZ4_HEADER: usize = 7;

/// The offset after the last complete batch; `None` if there is none.
pub(crate) fn next_offset(records: &[u8]) -> Result<Option<i64>> {
    let mut next = None;
    for batch in batches(records) {
        let last = long(batch, 0)? + i64::from(int(batch, LAST_OFFSET_DELTA)?);
        next = Some(last + 1);
    }
    Ok(next)
}

/// Iterates over the complete batches. The broker may truncate the last one at the fetch's size
/// limit.
fn batches(mut records: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = i32::from_be_bytes(*records.get(8..)?.first_chunk()?);
        let (batch, rest) = records.split_at_checked(PREFIX + usize::try_from(length).ok()?)?;
        records = rest;
        (batch.len() >= HEADER).then_some(batch)
    })
}

/// Decodes batches into one reused buffer.
pub(crate) struct Decoder {
    gzip: Decompress,
    zstd: Decompressor<'static>,
    snappy: snap::raw::Decoder,
    plain: Vec<u8>,
}

impl Decoder {
    pub(crate) fn new() -> Result<Self> {
        Ok(Self {
            gzip: Decompress::new_gzip(15),
            zstd: Decompressor::new()?,
            snappy: snap::raw::Decoder::new(),
            plain: vec![0; ROOM],
        })
    }

    /// Adds the records at and after offset `from` to the tally.
    pub(crate) fn read(&mut self, records: &[u8], from: i64, tally: &mut Tally) -> Result<()> {
        for batch in batches(records) {
            let covered = crc_fast::crc32_iscsi(&batch[ATTRIBUTES..]);
            ensure!(
                covered == int(batch, CRC)?.cast_unsigned(),
                "a checksum that differs"
            );
            let (base, count) = (long(batch, 0)?, int(batch, COUNT)?);
            let body = &batch[HEADER..];
            let plain = match batch[ATTRIBUTES + 1] & 7 {
                0 => body,
                1 => {
                    self.gzip.reset(true);
                    self.gzip
                        .decompress(body, &mut self.plain, FlushDecompress::Finish)?;
                    &self.plain[..usize::try_from(self.gzip.total_out())?]
                }
                2 => self.snappy(body)?,
                3 => self.lz4(body)?,
                4 => {
                    let length = self.zstd.decompress_to_buffer(body, &mut self.plain[..])?;
                    &self.plain[..length]
                }
                other => bail!("no codec has the number {other}"),
            };
            walk(plain, base, count, from, tally).context("a batch that ends early")?;
        }
        Ok(())
    }

    /// Decompresses an LZ4 frame block by block, because a frame decoder would allocate per batch.
    /// Each block follows its length, whose top bit marks it as uncompressed.
    fn lz4(&mut self, body: &[u8]) -> Result<&[u8]> {
        let (mut at, mut filled) = (LZ4_HEADER, 0);
        loop {
            let size = int(body, at)?.swap_bytes();
            let length = usize::try_from(size & i32::MAX)?;
            if length == 0 {
                return Ok(&self.plain[..filled]);
            }
            let block = body.get(at + 4..at + 4 + length).context("a cut block")?;
            filled += if size < 0 {
                self.plain[filled..filled + length].copy_from_slice(block);
                length
            } else {
                lz4_flex::block::decompress_into(block, &mut self.plain[filled..])?
            };
            at += 4 + length;
        }
    }

    /// Decompresses Java's Snappy format, a sequence of length-prefixed chunks.
    fn snappy(&mut self, body: &[u8]) -> Result<&[u8]> {
        let mut chunks = body.get(SNAPPY_HEADER..).context("no Snappy of Java's")?;
        let mut filled = 0;
        while !chunks.is_empty() {
            let length = usize::try_from(int(chunks, 0)?)?;
            let chunk = chunks.get(4..4 + length).context("a cut chunk")?;
            filled += self.snappy.decompress(chunk, &mut self.plain[filled..])?;
            chunks = &chunks[4 + length..];
        }
        Ok(&self.plain[..filled])
    }
}

#[inline]
fn walk(records: &[u8], base: i64, count: i32, from: i64, tally: &mut Tally) -> Option<()> {
    let mut at = 0;
    for _ in 0..count {
        let length = varint(records, &mut at)?;
        let end = at.checked_add(usize::try_from(length).ok()?)?;
        at += 1; // attributes
        varint(records, &mut at)?; // timestamp
        let offset = base + varint(records, &mut at)?;
        let key = usize::try_from(varint(records, &mut at)?).unwrap_or(0);
        at += key;
        let value = usize::try_from(varint(records, &mut at)?).unwrap_or(0);
        if offset >= from {
            tally.add(offset, key, value);
        }
        at = end;
    }
    Some(())
}

#[inline]
fn varint(bytes: &[u8], at: &mut usize) -> Option<i64> {
    let (mut value, mut shift) = (0_u64, 0);
    loop {
        let byte = *bytes.get(*at)?;
        *at += 1;
        value |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
        }
        shift += 7;
    }
}

fn int(bytes: &[u8], at: usize) -> Result<i32> {
    let bytes = bytes.get(at..).and_then(|rest| rest.first_chunk());
    Ok(i32::from_be_bytes(*bytes.context("a cut batch")?))
}

fn long(bytes: &[u8], at: usize) -> Result<i64> {
    let bytes = bytes.get(at..).and_then(|rest| rest.first_chunk());
    Ok(i64::from_be_bytes(*bytes.context("a cut batch")?))
}
