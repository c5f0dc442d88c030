//! Compares the Rust decoder with libzstd.

use std::io::Write;
use std::ops::Range;

use proptest::prelude::*;
use zstd::stream::Encoder;
use zstd::zstd_safe::CParameter;

use super::rust::Zstd;
use crate::codec::CodecError;

const CAP: usize = 4 << 20;

fn decode(input: &[u8], cap: usize) -> Result<Vec<u8>, CodecError> {
    let mut output = Vec::new();
    Zstd::new()?.decompress(input, 0, cap, &mut output)?;
    Ok(output)
}

/// Bytes that do not compress.
fn noise(length: usize) -> Vec<u8> {
    let states = std::iter::successors(Some(1_u64), |state| {
        Some(
            state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1),
        )
    });
    states
        .map(|state| (state >> 56) as u8)
        .take(length)
        .collect()
}

fn compress(plain: &[u8], level: i32, parameters: &[CParameter], declares_size: bool) -> Vec<u8> {
    let mut encoder = Encoder::new(Vec::new(), level).unwrap();
    for parameter in parameters {
        encoder.set_parameter(*parameter).unwrap();
    }
    let size = declares_size.then_some(plain.len() as u64);
    encoder.set_pledged_src_size(size).unwrap();
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

/// A content and its frame, with any combination of header fields.
fn frames() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
    let pieces = prop::collection::vec(("[a-h]{1,60}", 1..20_usize), 0..30);
    (pieces, -3..8, 10..20_u32, any::<(bool, bool)>()).prop_map(
        |(pieces, level, window_log, (has_checksum, declares_size))| {
            let plain: String = pieces
                .iter()
                .map(|(text, count)| text.repeat(*count))
                .collect();
            let parameters = [
                CParameter::WindowLog(window_log),
                CParameter::ChecksumFlag(has_checksum),
            ];
            let frame = compress(plain.as_bytes(), level, &parameters, declares_size);
            (plain.into_bytes(), frame)
        },
    )
}

/// Where a valid frame states the lengths of a block's four Huffman streams (RFC 8878, section
/// 3.1.1.3.1.6).
fn jump_tables(frame: &[u8]) -> Vec<Range<usize>> {
    let byte = |at: usize| usize::from(frame[at]);
    let single_segment = byte(4) >> 5 & 1;
    let mut at = 6 - single_segment + [single_segment, 2, 4, 8][byte(4) >> 6];
    let mut tables = Vec::new();
    loop {
        let header = byte(at) | byte(at + 1) << 8 | byte(at + 2) << 16;
        let (is_run, is_compressed) = (header >> 1 & 3 == 1, header >> 1 & 3 == 2);
        at += 3;
        if is_compressed && byte(at) & 2 != 0 && byte(at) >> 2 & 3 != 0 {
            let tree = at + 2 + (byte(at) >> 2 & 3);
            let start = match (byte(at) & 1 == 0).then(|| byte(tree)) {
                None => tree,
                Some(length @ ..128) => tree + 1 + length,
                Some(weights) => tree + 1 + (weights - 127).div_ceil(2),
            };
            tables.push(start..start + 6);
        }
        if header & 1 == 1 {
            return tables;
        }
        at += if is_run { 1 } else { header >> 3 };
    }
}

proptest! {
    #[test]
    fn frames_of_libzstd_decode_exactly_within_the_cap(frames in prop::collection::vec(frames(), 1..4)) {
        let skippable = b"\x5a\x2a\x4d\x18\x02\0\0\0xy";
        let plain: Vec<u8> = frames.iter().flat_map(|(plain, _)| plain.clone()).collect();
        let input: Vec<u8> = frames.iter().flat_map(|(_, frame)| [frame, &skippable[..]].concat()).collect();
        prop_assert_eq!(&decode(&input, plain.len()).unwrap(), &plain);
        if let Some(smaller) = plain.len().checked_sub(1) {
            prop_assert!(matches!(decode(&input, smaller), Err(CodecError::TooLarge)));
        }
    }

    #[test]
    fn damaged_frame_never_yields_other_bytes_than_with_libzstd(
        (_, frame) in frames(),
        damage in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 40),
    ) {
        let jump_tables = jump_tables(&frame);
        for (index, byte) in damage {
            let mut damaged = frame.clone();
            *index.get_mut(&mut damaged) = byte;
            // The decoders need not reject the same frames, since neither checks every rule of the
            // format.
            if let (Ok(ours), Ok(theirs)) = (decode(&damaged, CAP), zstd::bulk::decompress(&damaged, CAP)) {
                // Neither checks that each Huffman stream holds its share of the literals, and the
                // format defines no content if one does not.
                let moves_a_stream = jump_tables.iter().any(|table| table.contains(&index.index(frame.len())));
                prop_assert!(moves_a_stream || ours == theirs, "{damaged:?}");
            }
            let cut = index.index(frame.len()).max(1);
            prop_assert!(matches!(decode(&frame[..cut], CAP), Err(CodecError::Corrupt(_))));
        }
    }
}

#[test]
fn matches_reach_back_across_the_declared_window() {
    let plain = noise(900 << 10).repeat(4);
    for declares_size in [false, true] {
        let frame = compress(&plain, 6, &[CParameter::WindowLog(20)], declares_size);
        assert!(frame.len() < plain.len() / 2, "{}", frame.len());
        assert!(decode(&frame, CAP).unwrap() == plain);
    }
}

#[test]
fn dictionary_id_zero_and_the_unused_header_bit_are_accepted() {
    let frame = b"\x28\xb5\x2f\xfd\x31\x00\x01\x09\x00\x00x";
    assert_eq!(zstd::bulk::decompress(frame, CAP).unwrap(), b"x");
    assert_eq!(decode(frame, CAP).unwrap(), b"x");
}

#[test]
fn wrong_checksum_is_rejected() {
    let mut frame = compress(b"abc", 1, &[CParameter::ChecksumFlag(true)], true);
    *frame.last_mut().unwrap() ^= 1;
    assert!(
        matches!(decode(&frame, CAP), Err(CodecError::Corrupt(reason)) if reason.contains("checksum"))
    );
}

#[test]
fn declared_window_allocates_nothing() {
    let frame = compress(b"abc", 1, &[CParameter::WindowLog(27)], false);
    let memory = allocation_counter::measure(|| {
        assert_eq!(decode(&frame.repeat(2), CAP).unwrap(), b"abcabc")
    });
    assert!(memory.bytes_max < 512 << 10, "{memory:?}");
}

#[test]
fn bomb_with_the_largest_window_costs_at_most_three_times_the_cap() {
    let run = [0x02, 0x00, 0x10, b'x'];
    let bomb = [&b"\x28\xb5\x2f\xfd\x00\xf8"[..], &run.repeat(32 << 10)].concat();
    let memory = allocation_counter::measure(|| {
        assert!(matches!(decode(&bomb, CAP), Err(CodecError::TooLarge)))
    });
    assert!(
        memory.bytes_max <= 3 * CAP as u64 + (64 << 10),
        "{memory:?}"
    );
}

#[test]
#[cfg(feature = "libzstd")]
#[ignore = "a measurement; see integration-tests/README.md"]
#[expect(clippy::disallowed_methods, reason = "measures real time")]
fn speed_of_both_decoders() {
    type Decompress<'a> = &'a mut dyn FnMut(&[u8], &mut Vec<u8>) -> Result<(), CodecError>;
    let (mut c, mut rust) = (super::libzstd::Zstd::new().unwrap(), Zstd::new().unwrap());
    let order = |id: &[u8]| {
        format!(
            r#"{{"id":"{id:02x?}","status":"paid","cents":{},"currency":"EUR"}}"#,
            u16::from(id[0]) * 97
        )
    };
    let text: String = noise(1 << 16).chunks(4).map(order).collect();
    for size in [1 << 10, 16 << 10, 512 << 10] {
        let plain = &text.as_bytes()[..size];
        let frame = compress(plain, 3, &[], false);
        let speed = |decompress: Decompress<'_>| {
            let (mut output, rounds) = (Vec::with_capacity(size), (256 << 20) / size);
            let start = std::time::Instant::now();
            (0..rounds).for_each(|_| decompress(&frame, &mut output).unwrap());
            assert!(output == plain);
            (rounds * size) as f64 / 1e6 / start.elapsed().as_secs_f64()
        };
        let c = speed(&mut |frame, output| c.decompress(frame, size, CAP, output));
        let rust = speed(&mut |frame, output| rust.decompress(frame, size, CAP, output));
        println!(
            "{size} bytes: libzstd {c:.0} MB/s, Rust {rust:.0} MB/s, ratio {:.1}",
            c / rust
        );
    }
}
