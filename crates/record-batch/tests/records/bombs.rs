use allocation_counter::measure;
use bytes::Bytes;
use record_batch::{BatchErrorKind, Buffers, DecodeOptions, Decoder, FreshBuffers, entries};

use crate::support::encoder::{Codec, TestBatch, gzip, xerial};
use crate::support::vectors;

const CAP: usize = 8 << 20;
/// The test's allocator never grows a block in place, so a growing buffer briefly exists twice. The
/// largest codec state is gzip's, of about 50 KB.
const MAX_MEMORY: u64 = 2 * CAP as u64 + (64 << 10);

/// Asserts that decoding a batch with this compressed body stops at the cap, with bounded memory.
fn assert_stops_at_cap(codec: Codec, body: &[u8]) {
    let bytes = Bytes::from(TestBatch::run(0, 3).codec(codec).encode_body(body));
    let entry = entries(&bytes).next().unwrap().unwrap();
    let mut decoder = Decoder::new(DecodeOptions {
        max_decompressed_bytes: CAP,
        ..DecodeOptions::default()
    });
    let mut error = None;
    let memory = measure(|| error = decoder.decode(&bytes, &entry, &mut FreshBuffers).err());
    let error = error.expect("an error");
    assert!(error.kind().is_too_large(), "{codec:?}: {error}");
    assert_eq!(error.base_offset(), 0);
    assert!(memory.bytes_max <= MAX_MEMORY, "{codec:?}: {memory:?}");
}

#[test]
fn a_1_gb_gzip_bomb_stops_at_the_cap() {
    let member = gzip(&vec![0; 64 << 20]);
    let bomb = member.repeat(16);
    assert!(bomb.len() < 1_100_000);
    assert_stops_at_cap(Codec::Gzip, &bomb);
}

/// Builds a zstd frame from `header` and `runs` RLE blocks, each of which expands 4 bytes to
/// 128 KiB.
fn zstd_runs(header: &[u8], runs: usize) -> Vec<u8> {
    let mut frame = 0xFD2F_B528u32.to_le_bytes().to_vec();
    frame.extend(header);
    for left in (0..runs).rev() {
        let run = (128 << 10) << 3 | 1 << 1 | u32::from(left == 0);
        frame.extend(&run.to_le_bytes()[..3]);
        frame.push(b'x');
    }
    frame
}

#[test]
fn a_4_gb_zstd_bomb_stops_at_the_cap() {
    // The header declares no content size and a window of 128 KiB.
    let header = [0, 0x38];
    let bomb = zstd_runs(&header, 32 << 10);
    assert!(bomb.len() < 1_000_000);
    assert_stops_at_cap(Codec::ZstdNoSize, &bomb);
    // The zstd library decodes a frame with one such block, which shows that the frame is valid.
    let small = zstd::stream::decode_all(&zstd_runs(&header, 1)[..]);
    assert_eq!(small.unwrap(), vec![b'x'; 128 << 10]);
}

#[test]
fn a_zstd_bomb_with_a_declared_size_stops_at_the_cap() {
    let with_size = |size: u64| [&[0xe0][..], &size.to_le_bytes()].concat();
    assert_stops_at_cap(Codec::Zstd, &zstd_runs(&with_size(1 << 30), 8 << 10));
    let small = zstd::bulk::decompress(&zstd_runs(&with_size(128 << 10), 1), 1 << 20);
    assert_eq!(small.unwrap(), vec![b'x'; 128 << 10]);
}

#[test]
fn a_250_mb_lz4_bomb_stops_at_the_cap() {
    // The block expands to 4 MB: one literal, then a match that grows by 255 bytes per input byte.
    let mut block = vec![0x1f, b'a', 1, 0];
    block.extend([255; 16_448 - 2]);
    block.extend([0, 0x50]);
    block.extend(b"abcde");
    let mut frame = 0x184D_2204u32.to_le_bytes().to_vec();
    frame.extend([0x60, 0x70, 0x73]);
    for _ in 0..60 {
        frame.extend((block.len() as u32).to_le_bytes());
        frame.extend(&block);
    }
    frame.extend([0; 4]);
    assert!(frame.len() < 1_000_000);
    assert_stops_at_cap(Codec::Lz4, &frame);
}

#[test]
fn a_20_mb_snappy_bomb_stops_at_the_cap() {
    let chunk = vec![0; 1 << 20];
    let bomb = xerial(std::iter::repeat_n(&chunk[..], 20));
    assert!(bomb.len() < 1_100_000);
    assert_stops_at_cap(Codec::SnappyXerial, &bomb);
}

/// Decodes a batch with this compressed body, which must fail. Returns the error and the peak
/// memory.
fn expect_error(codec: Codec, body: &[u8]) -> (BatchErrorKind, u64) {
    let bytes = Bytes::from(TestBatch::run(0, 1).codec(codec).encode_body(body));
    let entry = entries(&bytes).next().unwrap().unwrap();
    let mut decoder = Decoder::new(DecodeOptions::default());
    let mut decoded = None;
    let memory = measure(|| decoded = Some(decoder.decode(&bytes, &entry, &mut FreshBuffers)));
    let error = decoded.unwrap().unwrap_err();
    (error.kind().clone(), memory.bytes_max)
}

/// A zstd frame that declares `size` and has one empty block.
fn zstd_claim(size: u64) -> Vec<u8> {
    let magic = 0xFD2F_B528u32.to_le_bytes();
    [&magic[..], &[0xe0], &size.to_le_bytes(), &[1, 0, 0]].concat()
}

#[test]
fn a_false_decompressed_size_causes_no_large_allocation() {
    let snappy = vectors::bytes("SNAPPY_BOMB");
    for (codec, body) in [
        (Codec::SnappyRaw, &snappy[61..]),
        (Codec::Zstd, &zstd_claim(1 << 63)),
    ] {
        let (kind, memory) = expect_error(codec, body);
        assert!(kind.is_too_large(), "{codec:?}: {kind}");
        assert!(memory < 8192, "{codec:?}: {memory}");
    }
    // These sizes are within the cap but false. Snappy cannot expand that much, whereas zstd could.
    for (codec, body) in [
        (Codec::SnappyRaw, &b"\x80\x80\x80\x18\0\0\0\0"[..]),
        (Codec::Zstd, &zstd_claim(50 << 20)),
    ] {
        let (kind, memory) = expect_error(codec, body);
        assert!(kind.is_corrupt(), "{codec:?}: {kind}");
        assert!(memory < 8192, "{codec:?}: {memory}");
    }
}

/// Returns vectors that are larger than the cap.
struct Large;

impl Buffers for Large {
    fn take(&mut self, _: usize) -> Vec<u8> {
        vec![0xee; 1 << 20]
    }

    fn seal(&mut self, filled: Vec<u8>) -> Bytes {
        filled.into()
    }
}

#[test]
fn cap_holds_in_a_large_buffer() {
    let batch = TestBatch::run(0, 2000);
    let size = batch.body.len();
    for codec in Codec::ALL.into_iter().filter(|codec| *codec != Codec::None) {
        let bytes = Bytes::from(batch.clone().codec(codec).encode());
        let entry = entries(&bytes).next().unwrap().unwrap();
        let decode = |max_decompressed_bytes| {
            let options = DecodeOptions {
                max_decompressed_bytes,
                ..DecodeOptions::default()
            };
            Decoder::new(options).decode(&bytes, &entry, &mut Large)
        };
        assert_eq!(decode(size).unwrap().bytes(), &batch.body, "{codec:?}");
        let error = decode(size - 1).unwrap_err();
        assert!(error.kind().is_too_large(), "{codec:?}: {error}");
    }
}

#[test]
fn an_impossible_record_count_allocates_nothing() {
    for name in ["NEGCOUNT", "HUGECOUNT"] {
        let bytes = Bytes::from(vectors::bytes(name));
        let entry = entries(&bytes).next().unwrap().unwrap();
        let mut decoder = Decoder::new(DecodeOptions::default());
        let mut failed = false;
        let memory = measure(|| {
            failed = decoder.decode(&bytes, &entry, &mut FreshBuffers).is_err();
        });
        assert!(failed);
        assert_eq!(memory.bytes_total, 0, "{name}");
    }
}
