//! The wire format: tags, numbers and byte ranges. Nothing here allocates.

use std::ops::Range;

use super::fault::Fault;

/// The limit of Google's libraries and of prost for nested messages.
pub(super) const MAX_DEPTH: u32 = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wire {
    Varint,
    Fixed64,
    Length,
    Group,
    EndGroup,
    Fixed32,
}

/// Packs a byte range into the integer that holds any other value. A record is shorter than 4 GiB.
#[inline]
pub(super) const fn span(start: usize, end: usize) -> u64 {
    ((start as u64) << 32) | end as u64
}

/// Unpacks a [`span`]. Zero is the empty range.
#[inline]
pub(super) const fn range(span: u64) -> Range<usize> {
    (span >> 32) as usize..span as u32 as usize
}

#[cold]
pub(super) fn too_deep() -> Fault {
    Fault::limit(format_args!(
        "recursion limit reached: more than {MAX_DEPTH} messages are nested"
    ))
}

#[cold]
fn truncated() -> Fault {
    Fault::corrupt("the data ends inside a field")
}

#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) data: &'a [u8],
    pub(super) position: usize,
}

impl<'a> Reader<'a> {
    #[inline]
    pub(super) const fn new(data: &'a [u8]) -> Self {
        Self { data, position: 0 }
    }

    #[inline]
    pub(super) const fn is_empty(&self) -> bool {
        self.position >= self.data.len()
    }

    #[inline]
    pub(super) fn rest(&self) -> &'a [u8] {
        &self.data[self.position..]
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn varint(&mut self) -> Result<u64, Fault> {
        let mut value = 0;
        let mut shift = 0;
        while let Some(&byte) = self.data.get(self.position) {
            self.position += 1;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
            if shift > 63 {
                return Err(Fault::corrupt("a varint is longer than 10 bytes"));
            }
        }
        Err(truncated())
    }

    /// Returns the field number and the wire type.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn tag(&mut self) -> Result<(u32, Wire), Fault> {
        let Ok(tag @ 8..) = u32::try_from(self.varint()?) else {
            return Err(Fault::corrupt("invalid field number"));
        };
        let wire = match tag & 7 {
            0 => Wire::Varint,
            1 => Wire::Fixed64,
            2 => Wire::Length,
            3 => Wire::Group,
            4 => Wire::EndGroup,
            5 => Wire::Fixed32,
            _ => return Err(Fault::corrupt("invalid wire type")),
        };
        Ok((tag >> 3, wire))
    }

    /// Reads the value after a tag: a number's bits, or the [`span`] of the content.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn value(&mut self, number: u32, wire: Wire) -> Result<u64, Fault> {
        match wire {
            Wire::Varint => self.varint(),
            Wire::Fixed64 => self.fixed().map(u64::from_le_bytes),
            Wire::Fixed32 => self.fixed().map(|bytes| u32::from_le_bytes(bytes).into()),
            Wire::Length => {
                let length = self.varint()?;
                let start = self.position;
                if length > (self.data.len() - start) as u64 {
                    return Err(truncated());
                }
                self.position += length as usize;
                Ok(span(start, self.position))
            }
            Wire::Group => {
                // The call takes a copy, so that the position can stay in a register on the other
                // paths.
                let (content, end) = self.group(number, 1)?;
                self.position = end;
                Ok(content)
            }
            Wire::EndGroup => Err(Fault::corrupt("a group ends that has not started")),
        }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let bytes = *self.rest().first_chunk().ok_or_else(truncated)?;
        self.position += N;
        Ok(bytes)
    }

    /// Returns the span of a group's content, and the position after its end tag.
    #[inline(never)]
    fn group(mut self, number: u32, depth: u32) -> Result<(u64, usize), Fault> {
        if depth > MAX_DEPTH {
            return Err(too_deep());
        }
        let start = self.position;
        loop {
            let end = self.position;
            match self.tag()? {
                (inner, Wire::EndGroup) if inner == number => {
                    return Ok((span(start, end), self.position));
                }
                (inner, Wire::Group) => self.position = self.group(inner, depth + 1)?.1,
                (inner, wire) => _ = self.value(inner, wire)?,
            }
        }
    }
}
