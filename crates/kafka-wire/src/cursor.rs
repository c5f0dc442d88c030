//! Bounds-checked reading of untrusted messages.

use super::malformed::{Malformed, Problem};

/// Reads an untrusted message. Every declared count and length is checked against the remaining
/// bytes, so no read leaves the slice and no unchecked size reaches an allocation.
#[derive(Debug, Clone)]
pub(super) struct Cursor<'a> {
    /// The bytes that are not read yet.
    rest: &'a [u8],
    /// The position in the message at which `rest` ends.
    end: usize,
    message: &'static str,
    version: i16,
    flexible: bool,
}

impl<'a> Cursor<'a> {
    /// In a `flexible` version, counts and lengths are compact and structures end with tagged
    /// fields (KIP-482).
    pub(super) fn new(
        bytes: &'a [u8],
        message: &'static str,
        version: i16,
        flexible: bool,
    ) -> Self {
        Self {
            rest: bytes,
            end: bytes.len(),
            message,
            version,
            flexible,
        }
    }

    pub(super) fn position(&self) -> usize {
        self.end - self.rest.len()
    }

    pub(super) fn left(&self) -> usize {
        self.rest.len()
    }

    pub(super) fn version(&self) -> i16 {
        self.version
    }

    pub(super) fn is_flexible(&self) -> bool {
        self.flexible
    }

    pub(super) fn fault(
        &self,
        position: usize,
        field: &'static str,
        problem: Problem,
    ) -> Malformed {
        Malformed {
            message: self.message,
            version: self.version,
            position,
            field,
            problem,
        }
    }

    pub(super) fn take(
        &mut self,
        needed: usize,
        field: &'static str,
    ) -> Result<&'a [u8], Malformed> {
        let Some((taken, rest)) = self.rest.split_at_checked(needed) else {
            return Err(self.ended(needed, field));
        };
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], Malformed> {
        let Some((taken, rest)) = self.rest.split_first_chunk() else {
            return Err(self.ended(N, field));
        };
        self.rest = rest;
        Ok(*taken)
    }

    #[cold]
    fn ended(&self, needed: usize, field: &'static str) -> Malformed {
        let left = self.left();
        self.fault(self.position(), field, Problem::Ended { needed, left })
    }

    pub(super) fn i8(&mut self, field: &'static str) -> Result<i8, Malformed> {
        self.array(field).map(i8::from_be_bytes)
    }

    pub(super) fn i16(&mut self, field: &'static str) -> Result<i16, Malformed> {
        self.array(field).map(i16::from_be_bytes)
    }

    pub(super) fn i32(&mut self, field: &'static str) -> Result<i32, Malformed> {
        self.array(field).map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self, field: &'static str) -> Result<i64, Malformed> {
        self.array(field).map(i64::from_be_bytes)
    }

    pub(super) fn uuid(&mut self, field: &'static str) -> Result<uuid::Uuid, Malformed> {
        self.array(field).map(uuid::Uuid::from_bytes)
    }

    /// Most counts and all empty lists of tagged fields take one byte, for which a call would cost
    /// more than the read.
    #[inline(always)]
    pub(super) fn unsigned_varint(&mut self, field: &'static str) -> Result<u32, Malformed> {
        match self.rest.split_first() {
            Some((&byte, rest)) if byte < 0x80 => {
                self.rest = rest;
                Ok(byte.into())
            }
            _ => self.long_varint(field),
        }
    }

    #[inline(never)]
    fn long_varint(&mut self, field: &'static str) -> Result<u32, Malformed> {
        let position = self.position();
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array(field)?;
            if shift == 28 && byte > 0x0f {
                return Err(self.fault(position, field, Problem::Varint));
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        Ok(value)
    }

    /// Reads the count of an array whose entries take at least `least` bytes each; `None` for null.
    #[inline(always)]
    pub(super) fn count(
        &mut self,
        least: usize,
        field: &'static str,
    ) -> Result<Option<usize>, Malformed> {
        let position = self.position();
        let Some(claimed) = self.claim_i32(field)? else {
            return Ok(None);
        };
        let left = self.left();
        match usize::try_from(claimed) {
            Ok(count) if count.saturating_mul(least.max(1)) <= left => Ok(Some(count)),
            _ => Err(self.fault(
                position,
                field,
                Problem::Count {
                    claimed,
                    least,
                    left,
                },
            )),
        }
    }

    /// Reads a string without checking that it is UTF-8; `None` for null.
    pub(super) fn string(&mut self, field: &'static str) -> Result<Option<&'a [u8]>, Malformed> {
        let position = self.position();
        let claimed = if self.flexible {
            self.unsigned_varint(field)?.checked_sub(1)
        } else {
            match self.i16(field)? {
                -1 => None,
                claimed => Some(u32::try_from(claimed).map_err(|_| {
                    let claimed = i32::from(claimed);
                    self.fault(position, field, Problem::Negative { claimed })
                })?),
            }
        };
        self.content(position, claimed, field)
    }

    /// Reads a byte array or a records field; `None` for null.
    pub(super) fn bytes(&mut self, field: &'static str) -> Result<Option<&'a [u8]>, Malformed> {
        let position = self.position();
        let claimed = self.claim_i32(field)?;
        self.content(position, claimed, field)
    }

    /// Reads the size of a tagged field and returns a cursor over its content. `self` skips the
    /// content.
    pub(super) fn section(&mut self, field: &'static str) -> Result<Self, Malformed> {
        let position = self.position();
        let claimed = self.unsigned_varint(field)?;
        let content = self.content(position, Some(claimed), field)?;
        Ok(Self {
            rest: content.unwrap_or_default(),
            end: self.position(),
            ..*self
        })
    }

    /// Reads the number of tagged fields at the end of a structure in a flexible version.
    #[inline]
    pub(super) fn tags(&mut self) -> Result<u32, Malformed> {
        let position = self.position();
        let claimed = self.unsigned_varint("tagged fields")?;
        let left = self.left();
        // A tagged field takes at least one byte each for its tag and its size.
        let least = 2;
        match usize::try_from(claimed) {
            Ok(count) if count <= left / least => Ok(claimed),
            _ => Err(self.fault(
                position,
                "tagged fields",
                Problem::Count {
                    claimed,
                    least,
                    left,
                },
            )),
        }
    }

    /// Skips a structure's tagged fields. Does nothing in a version that is not flexible.
    #[inline(always)]
    pub(super) fn skip_tags(&mut self) -> Result<(), Malformed> {
        if self.flexible {
            for _ in 0..self.tags()? {
                self.skip_tag()?;
            }
        }
        Ok(())
    }

    #[cold]
    fn skip_tag(&mut self) -> Result<(), Malformed> {
        self.unsigned_varint("tag")?;
        self.section("tagged field").map(drop)
    }

    /// Fails if any bytes remain.
    pub(super) fn finish(&self, field: &'static str) -> Result<(), Malformed> {
        match self.left() {
            0 => Ok(()),
            left => Err(self.fault(self.position(), field, Problem::Trailing { left })),
        }
    }

    /// Reads the declared size of an array or byte array; `None` for null.
    #[inline(always)]
    fn claim_i32(&mut self, field: &'static str) -> Result<Option<u32>, Malformed> {
        if self.flexible {
            return Ok(self.unsigned_varint(field)?.checked_sub(1));
        }
        let position = self.position();
        match self.i32(field)? {
            -1 => Ok(None),
            claimed => u32::try_from(claimed)
                .map(Some)
                .map_err(|_| self.fault(position, field, Problem::Negative { claimed })),
        }
    }

    fn content(
        &mut self,
        position: usize,
        claimed: Option<u32>,
        field: &'static str,
    ) -> Result<Option<&'a [u8]>, Malformed> {
        let Some(claimed) = claimed else {
            return Ok(None);
        };
        let left = self.left();
        match usize::try_from(claimed) {
            Ok(len) if len <= left => self.take(len, field).map(Some),
            _ => Err(self.fault(position, field, Problem::Length { claimed, left })),
        }
    }
}
