use proptest::prelude::*;

use super::{any_fields, short_fields};

/// Generates bytes that often form a valid record: a length that fits, followed by mostly small
/// numbers.
fn almost_a_record() -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![6 => 0..8u8, 1 => Just(0x80), 1 => any::<u8>()];
    let body = prop::collection::vec(byte, 5..60);
    (body, 0..4usize, any::<bool>()).prop_map(|(body, trailing, wide)| {
        let length = (body.len() - body.len().min(trailing)) as u8 * 2;
        // The length is encoded in one byte, or overlong in two.
        let mut record = if wide {
            vec![length | 0x80, length >> 7]
        } else {
            vec![length & 0x7f]
        };
        record.extend(body);
        record
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20_000))]

    /// The fast path is only an optimization: whenever it parses a record, the slow path must
    /// agree.
    #[test]
    fn the_fast_path_agrees_with_the_slow_path(record in almost_a_record(), at in 0..3usize) {
        if let Some((short, next)) = short_fields(&record, at) {
            let (full, full_next) = any_fields(&record, at).expect("a record");
            prop_assert_eq!(next, full_next);
            prop_assert_eq!(short.timestamp_delta, full.timestamp_delta);
            prop_assert_eq!(short.offset_delta, full.offset_delta);
            prop_assert_eq!(short.key, full.key);
            prop_assert_eq!(short.value, full.value);
            prop_assert_eq!(short.headers, full.headers);
        }
    }
}

#[test]
fn typical_records_take_the_fast_path() {
    // The record has length 27, timestamp delta 300, offset delta 200, a three-byte key, a null
    // value and no headers.
    let mut record = vec![
        27 << 1,
        0,
        0xd8,
        0x04,
        0x90,
        0x03,
        6,
        b'k',
        b'e',
        b'y',
        1,
        0,
    ];
    record.resize(28, 0);
    let (fields, next) = short_fields(&record, 0).expect("the short walk");
    assert_eq!(
        (fields.timestamp_delta, fields.offset_delta, next),
        (300, 200, 28)
    );
    assert_eq!((fields.key, fields.value), (Some(&b"key"[..]), None));
    // These deltas take three bytes each: -65,537 and 70,000.
    record[2..8].copy_from_slice(&[0x81, 0x80, 0x08, 0xe0, 0xc5, 0x08]);
    record[8..10].copy_from_slice(&[1, 1]);
    let (fields, _) = short_fields(&record, 0).expect("the short walk");
    assert_eq!(
        (fields.timestamp_delta, fields.offset_delta),
        (-65_537, 70_000)
    );
    assert_eq!(fields.key, None);
}
