//! gzip members (RFC 1952) around a raw inflater. In gzip mode, `flate2` allocates a new state at
//! every reset.
//!
//! The trailer's checksum uses `crc32fast`, which is faster than `crc-fast` for small members.

#[cfg(feature = "libdeflate")]
mod libdeflate;

use crc32fast::hash as crc32;
use flate2::{Decompress, FlushDecompress, Status};

use super::{CodecError, next_capacity, take, take_slice};

/// The magic number and the deflate method, which begin every member.
const MEMBER_START: [u8; 3] = [0x1f, 0x8b, 8];
const FHCRC: u8 = 0x02;
const FEXTRA: u8 = 0x04;
const FNAME: u8 = 0x08;
const FCOMMENT: u8 = 0x10;
const RESERVED: u8 = 0xe0;
const EARLY: &str = "a member ends early";

pub(super) struct Gzip {
    inflate: Decompress,
    #[cfg(feature = "libdeflate")]
    single: libdeflate::SingleMember,
}

impl Gzip {
    pub(super) fn new() -> Self {
        Self {
            inflate: Decompress::new(false),
            #[cfg(feature = "libdeflate")]
            single: libdeflate::SingleMember::new(),
        }
    }

    /// Decompresses all gzip members of `input`. Like Java's `GZIPInputStream`, it ignores other
    /// bytes after a member.
    pub(super) fn decompress(
        &mut self,
        input: &[u8],
        cap: usize,
        output: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        #[cfg(feature = "libdeflate")]
        if self.single.decompress(input, cap, output).is_some() {
            return Ok(());
        }
        let mut rest = input;
        output.clear();
        if rest.is_empty() {
            return Ok(());
        }
        skip_header(&mut rest)?;
        loop {
            let start = output.len();
            self.inflate.reset(false);
            while !self.step(&mut rest, cap, output)? {}
            check_trailer(&mut rest, output.get(start..).unwrap_or_default())?;
            if !rest.starts_with(&MEMBER_START) || skip_header(&mut rest).is_err() {
                return Ok(());
            }
        }
    }

    /// Inflates as much of a member as fits into `output`. Returns whether the member is complete.
    fn step(
        &mut self,
        rest: &mut &[u8],
        cap: usize,
        output: &mut Vec<u8>,
    ) -> Result<bool, CodecError> {
        if output.len() == output.capacity() {
            // Allow one byte over the cap, to distinguish output that fits exactly from output that
            // is too large.
            let needed = output.len() + 1;
            let capacity = next_capacity(output.capacity(), needed, cap.saturating_add(1));
            output.reserve_exact(capacity - output.len());
        }
        let read_before = self.inflate.total_in();
        let written_before = output.len();
        let status = self
            .inflate
            .decompress_vec(rest, output, FlushDecompress::None)
            .map_err(CodecError::corrupt)?;
        if output.len() > cap {
            return Err(CodecError::TooLarge);
        }
        let read = usize::try_from(self.inflate.total_in() - read_before).unwrap_or(usize::MAX);
        *rest = rest.get(read..).unwrap_or_default();
        match status {
            Status::StreamEnd => Ok(true),
            _ if read == 0 && output.len() == written_before => Err(EARLY.into()),
            _ => Ok(false),
        }
    }
}

fn skip_header(rest: &mut &[u8]) -> Result<(), CodecError> {
    let member = *rest;
    let [id1, id2, method, flags, ..] = take::<10>(rest).ok_or(EARLY)?;
    if [id1, id2, method] != MEMBER_START || flags & RESERVED != 0 {
        return Err("invalid member header".into());
    }
    if flags & FEXTRA != 0 {
        let length = u16::from_le_bytes(take(rest).ok_or(EARLY)?);
        take_slice(rest, length.into()).ok_or(EARLY)?;
    }
    for text in [FNAME, FCOMMENT] {
        while flags & text != 0 && take(rest).ok_or(EARLY)? != [0] {}
    }
    if flags & FHCRC != 0 {
        let header = member.get(..member.len() - rest.len()).unwrap_or_default();
        if u16::from_le_bytes(take(rest).ok_or(EARLY)?) != crc32(header) as u16 {
            return Err("a member's header checksum is wrong".into());
        }
    }
    Ok(())
}

fn check_trailer(rest: &mut &[u8], plain: &[u8]) -> Result<(), CodecError> {
    let mut field = || take(rest).map(u32::from_le_bytes).ok_or(EARLY);
    // The length is stored modulo 2^32.
    if (field()?, field()?) != (crc32(plain), plain.len() as u32) {
        return Err("a member's checksum or length is wrong".into());
    }
    Ok(())
}
