//! Inflates the usual gzip batch with libdeflate, which is faster than `flate2` but cannot stream.

use libdeflater::Decompressor;
use memchr::memmem::Finder;

use super::{MEMBER_START, skip_header};

/// libdeflate leaves its fast loop once the buffer has no room for the longest match and a few
/// words.
const SPARE_BYTES: usize = 320;

pub(super) struct SingleMember {
    decompressor: Decompressor,
    member_start: Finder<'static>,
}

impl SingleMember {
    pub(super) fn new() -> Self {
        Self {
            decompressor: Decompressor::new(),
            member_start: Finder::new(&MEMBER_START),
        }
    }

    /// Replaces the contents of `output`, if `input` is one valid member that fits into its
    /// capacity and into `cap`. After `None`, the contents are arbitrary.
    pub(super) fn decompress(
        &mut self,
        input: &[u8],
        cap: usize,
        output: &mut Vec<u8>,
    ) -> Option<()> {
        let mut body = input;
        // libdeflate ignores the header's checksum.
        skip_header(&mut body).ok()?;
        let size = u32::from_le_bytes(*body.last_chunk()?) as usize;
        // `libdeflater` does not report where the first member ended, so it would silently drop a
        // second one.
        if size > cap.min(output.capacity()) || self.member_start.find(body).is_some() {
            return None;
        }
        output.resize((size + SPARE_BYTES).min(output.capacity()), 0);
        let written = self.decompressor.gzip_decompress(input, output).ok()?;
        (written == size).then(|| output.truncate(size))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::write::GzEncoder;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::super::Gzip;
    use super::*;

    fn member(plain: &[u8], level: u32) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::new(level));
        encoder.write_all(plain).unwrap();
        encoder.finish().unwrap()
    }

    /// The buffer starts with the bytes of an earlier batch.
    fn inflate(input: &[u8], cap: usize, capacity: usize) -> Option<Vec<u8>> {
        let mut output = vec![0xee; capacity];
        let result = SingleMember::new().decompress(input, cap, &mut output);
        assert_eq!(output.capacity(), capacity);
        result.map(|()| output)
    }

    #[test]
    fn a_member_is_inflated_only_within_the_cap_and_the_capacity() {
        let input = member(&[7; 1000], 6);
        assert_eq!(inflate(&input, 1000, 1000), Some(vec![7; 1000]));
        assert_eq!(inflate(&input, 1000, 4000), Some(vec![7; 1000]));
        assert_eq!(inflate(&input, 999, 4000), None);
        assert_eq!(inflate(&input, 4000, 999), None);
        let padded = [&input[..], &999u32.to_le_bytes()].concat();
        assert_eq!(inflate(&padded, 999, 4000), None);
    }

    /// The last trailer also matches the first member.
    #[test]
    fn the_second_of_two_equal_members_is_not_dropped() {
        let (input, mut output) = (member(b"order", 6).repeat(2), Vec::with_capacity(100));
        Gzip::new().decompress(&input, 100, &mut output).unwrap();
        assert_eq!(output, b"orderorder");
    }

    proptest! {
        #[test]
        fn damaged_or_padded_input_yields_the_original_bytes_or_nothing(
            plain in vec(0..8u8, 0..1000),
            level in 0..10u32,
            padding in vec(any::<u8>(), 0..2),
            (position, flipped) in any::<(Index, u8)>(),
        ) {
            let mut input = member(&plain, level);
            *position.get_mut(&mut input) ^= flipped;
            input.extend(padding);
            prop_assert!(inflate(&input, 2000, 2000).is_none_or(|output| output == plain));
        }
    }
}
