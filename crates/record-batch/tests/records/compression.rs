use bytes::Bytes;
use record_batch::{BatchErrorKind, Compression, DecodeOptions, Decoder, FreshBuffers, entries};

use crate::support::consume::{consume, consume_with};
use crate::support::encoder::{Codec, TestBatch, TestRecord, gzip, lz4, snappy_block, xerial};
use crate::support::vectors;

/// The size of a v2 batch's header.
const HEADER: usize = 61;

fn three() -> TestBatch {
    TestBatch::run(0, 3)
}

/// Returns the error for a batch of `codec` whose compressed records are replaced by `body`.
fn garbage(codec: Codec, body: &[u8]) -> BatchErrorKind {
    let bytes = three().codec(codec).encode_body(body);
    let consumed = consume(&bytes, 0);
    assert!(consumed.records.is_empty());
    assert_eq!(consumed.next, 0);
    let error = consumed.expect_error();
    assert_eq!((error.base_offset(), error.last_offset()), (0, Some(2)));
    assert!(error.offsets_verified());
    error.kind().clone()
}

fn assert_corrupt(codec: Codec, body: &[u8], because: &str) {
    match garbage(codec, body) {
        BatchErrorKind::Decompression { reason, .. } => {
            assert!(reason.contains(because), "{reason}");
        }
        other => panic!("{other}"),
    }
}

fn assert_reads(codec: Codec, body: &[u8]) {
    let bytes = three().codec(codec).encode_body(body);
    assert_eq!(consume(&bytes, 0).expect_ok(), (vec![0, 1, 2], 3));
}

#[test]
fn every_codec_decodes_to_the_same_records() {
    let plain = consume(&TestBatch::run(7, 500).encode(), 7);
    assert_eq!(plain.records.len(), 500);
    for codec in Codec::ALL {
        let read = consume(&TestBatch::run(7, 500).codec(codec).encode(), 7);
        assert_eq!(read.error, None, "{codec:?}");
        assert_eq!(read.records, plain.records, "{codec:?}");
        assert_eq!(read.next, 507);
    }
}

#[test]
fn raw_and_xerial_snappy_are_decoded() {
    for name in ["SNAPPY_RAW", "SNAPPY_XERIAL", "SNAPPY_SPLIT"] {
        let read = consume(&vectors::bytes(name), 0);
        assert_eq!(read.expect_ok(), (vec![0, 1, 2], 3), "{name}");
    }
    // This bare block is shorter than a xerial header.
    let mut one = TestBatch::run(0, 1).codec(Codec::SnappyRaw);
    one.body = vec![0x0c, 0, 0, 0, 1, 1, 0];
    assert!(snappy_block(&one.body).len() < 16);
    assert_eq!(consume(&one.encode(), 0).expect_ok(), (vec![0], 1));

    // A stream without chunks decompresses to nothing.
    let empty = xerial([].into_iter());
    let emptied = TestBatch::emptied(0, 2).codec(Codec::SnappyXerial);
    assert_eq!(
        consume(&emptied.encode_body(&empty), 0).expect_ok(),
        (vec![], 3)
    );
    let kind = garbage(Codec::SnappyXerial, &empty);
    let none = BatchErrorKind::ImpossibleRecordCount {
        count: 3,
        bytes: 0,
        most: 0,
    };
    assert_eq!(kind, none);
}

#[test]
fn concatenated_xerial_streams_and_unknown_versions_are_decoded() {
    let body = three().body;
    let (a, b) = body.split_at(10);
    let row = [xerial([a].into_iter()), xerial([b].into_iter())].concat();
    assert_reads(Codec::SnappyXerial, &row);

    let mut versions = xerial([&body[..]].into_iter());
    versions[8..16].copy_from_slice(&[0, 0, 0, 2, 0xff, 0xff, 0xff, 0xff]);
    assert_reads(Codec::SnappyXerial, &versions);
}

#[test]
fn malformed_snappy_is_rejected() {
    let stream = xerial([&three().body[..]].into_iter());
    assert_corrupt(Codec::SnappyRaw, b"", "");
    assert_corrupt(Codec::SnappyXerial, &stream[..12], "header ends early");
    assert_corrupt(Codec::SnappyXerial, &stream[..18], "length ends early");
    assert_corrupt(
        Codec::SnappyXerial,
        &stream[..30],
        "longer than what is left",
    );
    let mut negative = stream.clone();
    negative[16] = 0x80;
    assert_corrupt(Codec::SnappyXerial, &negative, "longer than what is left");
    // These 10 bytes declare 1 MB.
    assert_corrupt(
        Codec::SnappyRaw,
        b"\x80\x80\x40\0\0\0\0\0\0\0",
        "impossible decompressed size",
    );
}

#[test]
fn records_straddle_chunks_and_frames() {
    for name in ["SNAPPY_SPLIT", "ZSTD_2FRAMES"] {
        let read = consume(&vectors::bytes(name), 0);
        assert_eq!(read.expect_ok(), (vec![0, 1, 2], 3), "{name}");
    }
    let body = three().body;
    for cut in 0..body.len() {
        let (a, b) = body.split_at(cut);
        let zstd = |plain| zstd::bulk::compress(plain, 1).unwrap();
        assert_reads(Codec::Zstd, &[zstd(a), zstd(b)].concat());
        assert_reads(Codec::Gzip, &[gzip(a), gzip(b)].concat());
        assert_reads(
            Codec::Lz4,
            &[lz4(a, Default::default()), lz4(b, Default::default())].concat(),
        );
        assert_reads(Codec::SnappyXerial, &xerial([a, b].into_iter()));
    }
}

#[test]
fn zstd_without_a_content_size_is_decoded_at_a_ratio_of_50() {
    let records: Vec<_> = (0..200)
        .map(|delta| TestRecord::at(delta, &"abcdefghij".repeat(100)))
        .collect();
    let batch = TestBatch::new(0, &records);
    let compressed = zstd::stream::encode_all(&batch.body[..], 3).unwrap();
    assert!(compressed.len() * 50 < batch.body.len());
    let bytes = batch.codec(Codec::ZstdNoSize).encode_body(&compressed);
    let (offsets, next) = consume(&bytes, 0).expect_ok();
    assert_eq!((offsets.len(), next), (200, 200));
}

#[test]
fn empty_frames_members_and_chunks_are_skipped() {
    let body = three().body;
    let many = |empty: Vec<u8>, full: Vec<u8>| [empty.repeat(1000), full, empty].concat();
    assert_reads(Codec::Gzip, &many(gzip(b""), gzip(&body)));
    let zstd = |plain: &[u8]| zstd::bulk::compress(plain, 1).unwrap();
    assert_reads(Codec::Zstd, &many(zstd(b""), zstd(&body)));
    let lz4 = |plain: &[u8]| lz4(plain, Default::default());
    assert_reads(Codec::Lz4, &many(lz4(b""), lz4(&body)));
    let empties = vec![&b""[..]; 1000];
    let chunks = empties.into_iter().chain([&body[..], b""]);
    assert_reads(Codec::SnappyXerial, &xerial(chunks));
}

#[test]
fn a_wrong_lz4_header_checksum_is_accepted_only_for_magic_0() {
    let old = vectors::bytes("V0_LZ4_BROKENHC");
    assert_eq!(consume(&old, 40).expect_ok(), (vec![40, 41, 42], 43));
    let right = vectors::bytes("LZ4_V2");
    assert_eq!(consume(&right, 0).expect_ok(), (vec![0, 1, 2], 3));

    let mut body = right[HEADER..].to_vec();
    assert_eq!(body[6], 0x82);
    body[6] = 0x1a;
    assert_corrupt(Codec::Lz4, &body, "header checksum");
}

/// Builds an lz4 frame with this descriptor, a valid header checksum, and the three records in one
/// uncompressed block.
fn stored_frame(flg: u8, bd: u8, optional: &[u8]) -> Vec<u8> {
    let descriptor = [&[flg, bd], optional].concat();
    let checksum = twox_hash::XxHash32::oneshot(0, &descriptor).to_be_bytes()[2];
    let body = three().body;
    let mut frame = 0x184D_2204u32.to_le_bytes().to_vec();
    frame.extend(descriptor);
    frame.push(checksum);
    frame.extend((body.len() as u32 | 1 << 31).to_le_bytes());
    frame.extend(body);
    frame.extend([0; 4]);
    frame
}

#[test]
fn lz4_frame_descriptors_are_validated_as_in_java() {
    assert_reads(Codec::Lz4, &stored_frame(0x60, 0x40, b""));
    assert_reads(Codec::Lz4, &stored_frame(0x60, 0x70, b""));
    // A wrong content size is ignored.
    assert_reads(
        Codec::Lz4,
        &stored_frame(0x68, 0x40, &1000u64.to_le_bytes()),
    );
    // The content checksum is not verified.
    let checked = [stored_frame(0x64, 0x40, b""), vec![1, 2, 3, 4]].concat();
    assert_reads(Codec::Lz4, &checked);
    assert_corrupt(
        Codec::Lz4,
        &checked[..checked.len() - 1],
        "checksum ends early",
    );

    assert_corrupt(Codec::Lz4, &stored_frame(0x40, 0x40, b""), "depend");
    assert_corrupt(Codec::Lz4, &stored_frame(0xa0, 0x40, b""), "version");
    assert_corrupt(Codec::Lz4, &stored_frame(0x62, 0x40, b""), "reserved");
    assert_corrupt(Codec::Lz4, &stored_frame(0x60, 0x41, b""), "reserved");
    assert_corrupt(
        Codec::Lz4,
        &stored_frame(0x61, 0x40, &[0; 4]),
        "dictionaries",
    );
    assert_corrupt(Codec::Lz4, &stored_frame(0x60, 0x30, b""), "block size");
    let claim = stored_frame(0x68, 0x40, &u64::MAX.to_le_bytes());
    assert!(garbage(Codec::Lz4, &claim).is_too_large());
}

#[test]
fn lz4_block_checksums_and_sizes_are_validated() {
    let good = Codec::Lz4Checked.compress(&three().body);
    assert_reads(Codec::Lz4Checked, &good);
    // The only block's checksum precedes the end mark and the content checksum.
    let mut bad = good.clone();
    let at = bad.len() - 9;
    bad[at] ^= 1;
    assert_corrupt(Codec::Lz4Checked, &bad, "block's checksum");

    // The block exceeds the frame's limit of 64 KiB.
    let mut frame = stored_frame(0x60, 0x40, b"");
    frame[7..11].copy_from_slice(&(65_537u32 | 1 << 31).to_le_bytes());
    frame.extend([0; 70_000]);
    assert_corrupt(Codec::Lz4, &frame, "larger than its frame allows");
    // This block exceeds the limit only when decompressed: one literal, then a match that grows by
    // 255 bytes per input byte.
    let mut block = vec![0x1f, b'a', 1, 0];
    block.extend([255; 300]);
    block.extend([0, 0x50]);
    block.extend(b"abcde");
    let mut frame = stored_frame(0x60, 0x40, b"")[..7].to_vec();
    frame.extend((block.len() as u32).to_le_bytes());
    frame.extend(&block);
    frame.extend([0; 4]);
    assert_corrupt(Codec::Lz4, &frame, "more than its frame allows");
}

#[test]
fn compressed_data_truncated_at_any_byte_is_an_error() {
    for codec in Codec::ALL {
        if codec == Codec::None {
            continue;
        }
        let whole = codec.compress(&three().body);
        for length in 0..whole.len() {
            // A cut between members or frames also fails, because records are then missing.
            garbage(codec, &whole[..length]);
        }
    }
}

#[test]
fn invalid_compressed_data_is_corrupt_and_can_be_skipped() {
    for codec in Codec::ALL {
        let garbage = garbage(codec, &[0xa5; 40]);
        assert!(garbage.is_corrupt(), "{codec:?}: {garbage}");
        // The valid batch after it is read once the application seeks to it.
        let log = [
            three().codec(codec).encode_body(&[0xa5; 40]),
            TestBatch::run(3, 2).codec(codec).encode(),
        ]
        .concat();
        let step_over = consume(&log, 0).expect_error().step_over().unwrap();
        assert_eq!(step_over, 3);
        assert_eq!(consume(&log, step_over).expect_ok(), (vec![3, 4], 5));
    }
}

#[test]
fn bytes_after_the_last_frame_are_an_error_where_java_rejects_them() {
    for codec in Codec::ALL {
        for length in [3, 4] {
            let body = [codec.compress(&three().body), vec![0xa5; length]].concat();
            match (codec, length) {
                (Codec::Gzip | Codec::GzipMembers | Codec::Lz4 | Codec::Lz4Checked, _)
                | (Codec::SnappyXerial, 3) => assert_reads(codec, &body),
                _ => assert!(garbage(codec, &body).is_corrupt(), "{codec:?}"),
            }
        }
    }
}

#[test]
fn an_unknown_codec_is_reported_with_its_id() {
    for codec in 5..=7 {
        let batch = TestBatch {
            flags: codec,
            ..three()
        };
        let error = consume(&batch.encode(), 0);
        let kind = error.expect_error().kind();
        assert_eq!(
            kind,
            &BatchErrorKind::UnknownCompression { codec, magic: 2 }
        );
        assert!(kind.is_unsupported());
    }
    for id in 0..=4 {
        assert_eq!(Compression::from_id(id).unwrap().id(), id);
    }
}

#[test]
fn the_decoder_is_reusable_after_an_error() {
    let mut decoder = Decoder::new(DecodeOptions::default());
    for codec in Codec::ALL {
        let whole = codec.compress(&three().body);
        for length in 0..=whole.len() {
            let bytes = Bytes::from(three().codec(codec).encode_body(&whole[..length]));
            let entry = entries(&bytes).next().unwrap().unwrap();
            let decoded = decoder.decode(&bytes, &entry, &mut FreshBuffers);
            assert_eq!(decoded.is_ok(), length == whole.len(), "{codec:?}");
        }
    }
}

#[test]
fn cap_is_exact_and_names_the_offsets() {
    // Incompressible data takes different paths through the codecs.
    let mut state = 1u32;
    let noise = (0..20_000).map(|_| {
        state ^= state << 13;
        state ^= state >> 17;
        state ^= state << 5;
        state as u8
    });
    let noise = TestRecord {
        value: Some(noise.collect()),
        ..TestRecord::at(1999, "")
    };
    for batch in [TestBatch::run(0, 2000), TestBatch::new(0, &[noise])] {
        for codec in Codec::ALL.into_iter().filter(|codec| *codec != Codec::None) {
            let bytes = batch.clone().codec(codec).encode();
            let size = batch.body.len();
            let read = |max_decompressed_bytes| {
                let options = DecodeOptions {
                    max_decompressed_bytes,
                    ..DecodeOptions::default()
                };
                consume_with(&bytes, 0, options)
            };
            assert_eq!(read(size).records.len(), batch.count as usize, "{codec:?}");
            for cap in [0, 1, size / 2, size - 1] {
                let consumed = read(cap);
                let error = consumed.expect_error();
                assert!(error.kind().is_too_large(), "{codec:?}: {error}");
                assert_eq!((error.base_offset(), error.last_offset()), (0, Some(1999)));
            }
        }
    }
}

/// Java's `GZIPInputStream` and Kafka's `Lz4BlockInputStream` ignore these bytes, so brokers store
/// such batches.
#[test]
fn padding_after_the_last_gzip_member_or_lz4_frame_is_ignored() {
    let body = three().body;
    for padding in [
        &[0][..],
        &[0; 4],
        &[0; 512],
        b"\x1f\x8b",
        b"\x1f\x8b\x08\0",
        b"\x1f\x8b\x08\x08\0\0\0\0\0\0a name without an end",
        b"neither gzip nor lz4",
    ] {
        let gzip = |plain| [&gzip(plain), padding].concat();
        let lz4 = |plain| [&lz4(plain, Default::default()), padding].concat();
        assert_reads(Codec::Gzip, &gzip(&body));
        assert_reads(Codec::Lz4, &lz4(&body));
        assert_corrupt(Codec::Gzip, padding, "");
        assert_corrupt(Codec::Lz4, padding, "");
        // Padding in place of records is still an error.
        garbage(Codec::Gzip, &gzip(&body[..10]));
        garbage(Codec::Lz4, &lz4(&body[..10]));
    }
}

#[test]
fn gzip_headers_and_trailers_are_checked_as_flate2_checks_them() {
    use std::io::Read;

    let body = three().body;
    let plain = gzip(&body);
    // This header has an extra field, a name, a comment and a checksum.
    let mut full = [&plain[..10], b"\x02\0xyname\0comment\0"].concat();
    full[3] = 0x1e;
    full.extend(&crc32fast::hash(&full).to_le_bytes()[..2]);
    full.extend(&plain[10..]);
    for member in [plain, full] {
        assert_reads(Codec::Gzip, &member);
        for bit in 0..8 * member.len() {
            let mut damaged = member.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            match flate2::read::GzDecoder::new(&damaged[..]).read_to_end(&mut Vec::new()) {
                Ok(_) => assert_reads(Codec::Gzip, &damaged),
                Err(_) => assert_corrupt(Codec::Gzip, &damaged, ""),
            }
        }
        for length in 1..member.len() {
            assert_corrupt(Codec::Gzip, &member[..length], "ends early");
        }
    }
}
