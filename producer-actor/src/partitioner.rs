//! The Java client's default partitioner for records with a key.

/// The partition of `key` among `count`, which includes partitions without a leader. `None` if there are none.
pub(crate) fn partition_of(key: &[u8], count: i32) -> Option<i32> {
    // Java clears the sign bit, which differs from the absolute value.
    (murmur2(key).cast_signed() & i32::MAX).checked_rem(count)
}

fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let (words, tail) = key.as_chunks();
    let mut hash = SEED ^ key.len() as u32;
    for word in words {
        let k = u32::from_le_bytes(*word).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ (k ^ (k >> 24)).wrapping_mul(M);
    }
    if !tail.is_empty() {
        let rest = tail
            .iter()
            .rfold(0, |rest, byte| rest << 8 | u32::from(*byte));
        hash = (hash ^ rest).wrapping_mul(M);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_and_partitions_match_the_java_client() {
        let vectors: [(&[u8], u32, i32); 7] = [
            (b"", 0x106e_08d9, 9),
            (b"a", 0xa2d0_b27c, 4),
            (b"ab", 0x12d8_262a, 2),
            (b"abc", 0x1c94_221b, 3),
            (b"abcd", 0xb11a_b5f4, 8),
            (b"order-12345", 0x97d9_69a9, 1),
            (b"\xff\xfe\x80", 0xf66b_8283, 3),
        ];
        for (key, hash, partition) in vectors {
            assert_eq!(
                (murmur2(key), partition_of(key, 12)),
                (hash, Some(partition))
            );
        }
    }
}
