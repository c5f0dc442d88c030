//! Maps keys to partitions as the Java client and librdkafka do.

/// How a record's key selects its partition. The variants are librdkafka's values of `partitioner`.
/// A record that is *spread* may go to any available partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Partitioner {
    /// Spreads all records.
    Random,
    /// CRC-32. A null key counts as empty.
    Consistent,
    /// CRC-32, and spreads null and empty keys. This is librdkafka's default.
    ConsistentRandom,
    /// Murmur2. A null key counts as empty.
    Murmur2,
    /// Murmur2, and spreads null keys. This is Java's default.
    #[default]
    Murmur2Random,
    /// FNV-1a. A null key counts as empty.
    Fnv1a,
    /// FNV-1a, and spreads null keys.
    Fnv1aRandom,
}

impl Partitioner {
    /// All partitioners, in the order of their declarations, so that a discriminant is an index.
    pub(crate) const ALL: [Self; 7] = [
        Self::Random,
        Self::Consistent,
        Self::ConsistentRandom,
        Self::Murmur2,
        Self::Murmur2Random,
        Self::Fnv1a,
        Self::Fnv1aRandom,
    ];

    /// The partition of `key` among `count`, which includes partitions without a leader. `None` if
    /// the record is spread, or if there are no partitions.
    pub(crate) fn partition_of(self, key: Option<&[u8]>, count: i32) -> Option<i32> {
        let hash = match (self, key.unwrap_or_default()) {
            (Self::Random, _) | (Self::ConsistentRandom, []) => return None,
            (Self::Murmur2Random | Self::Fnv1aRandom, _) if key.is_none() => return None,
            (Self::Consistent | Self::ConsistentRandom, key) => crc32fast::hash(key),
            // Java clears the sign bit, whereas Sarama, which defined the use of FNV-1a, takes the
            // absolute value.
            (Self::Murmur2 | Self::Murmur2Random, key) => murmur2(key) & 0x7fff_ffff,
            (Self::Fnv1a | Self::Fnv1aRandom, key) => fnv1a(key).cast_signed().unsigned_abs(),
        };
        hash.checked_rem(count.try_into().ok()?)
            .map(u32::cast_signed)
    }
}

/// The 32-bit FNV-1a hash.
fn fnv1a(key: &[u8]) -> u32 {
    key.iter().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}

/// The 32-bit MurmurHash2, with the seed of Java's `Utils.murmur2`.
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
                (
                    murmur2(key),
                    Partitioner::default().partition_of(Some(key), 12)
                ),
                (hash, Some(partition))
            );
        }
    }
}
