//! Compresses the records of a batch, in framings that every Kafka client reads.

use std::borrow::Cow;
use std::io::{self, Write};

use flate2::write::GzEncoder;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use crate::Compression;

/// Compresses the output of [`put_record`](super::put_record) at the codec's default level. Every
/// codec is available in every build; without the feature `libzstd`, zstd compresses less and more
/// slowly.
///
/// ```
/// use record_batch::{Compression, encode::compress};
///
/// assert!(compress(Compression::Lz4, &[0; 1000]).len() < 100);
/// ```
///
/// # Panics
/// If the records exceed the format's 2 GiB limit, or memory runs out.
pub fn compress(codec: Compression, records: &[u8]) -> Cow<'_, [u8]> {
    match codec {
        Compression::None => Cow::Borrowed(records),
        _ => Cow::Owned(compress_parts(codec, None, &[records])),
    }
}

/// Whether this build's encoder for `codec` has levels. Those of LZ4 and zstd in Rust have none.
#[doc(hidden)]
pub const fn has_levels(codec: Compression) -> bool {
    match codec {
        Compression::Gzip => true,
        Compression::Zstd => cfg!(feature = "libzstd"),
        Compression::None | Compression::Snappy | Compression::Lz4 => false,
    }
}

/// Like [`compress`], for records that may be divided at any byte. A `level` applies if the codec
/// [has levels](has_levels), and one above the codec's range counts as its highest.
#[doc(hidden)]
pub fn compress_parts(codec: Compression, level: Option<i32>, parts: &[&[u8]]) -> Vec<u8> {
    let compressed = match codec {
        Compression::None => Ok(parts.concat()),
        Compression::Gzip => gzip(level, parts),
        Compression::Snappy => snappy(&parts.concat()),
        Compression::Lz4 => lz4(parts),
        Compression::Zstd => zstd(level, &parts.concat()),
    };
    compressed.expect("compressing less than 2 GiB into memory")
}

fn gzip(level: Option<i32>, parts: &[&[u8]]) -> io::Result<Vec<u8>> {
    let level = match level.map(u32::try_from) {
        Some(Ok(level)) => flate2::Compression::new(level.min(flate2::Compression::best().level())),
        // As in zlib, a negative level selects the default.
        Some(Err(_)) | None => flate2::Compression::default(),
    };
    let mut encoder = GzEncoder::new(Vec::new(), level);
    parts.iter().try_for_each(|part| encoder.write_all(part))?;
    encoder.finish()
}

/// One bare block, as librdkafka writes it.
fn snappy(records: &[u8]) -> io::Result<Vec<u8>> {
    Ok(snap::raw::Encoder::new().compress_vec(records)?)
}

/// Independent blocks of 64 KiB, as the Java client writes them. It cannot read linked blocks.
fn lz4(parts: &[&[u8]]) -> io::Result<Vec<u8>> {
    let frame = FrameInfo::new().block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(frame, Vec::new());
    parts.iter().try_for_each(|part| encoder.write_all(part))?;
    Ok(encoder.finish()?)
}

#[cfg(feature = "libzstd")]
fn zstd(level: Option<i32>, records: &[u8]) -> io::Result<Vec<u8>> {
    zstd::bulk::compress(records, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL))
}

#[cfg(not(feature = "libzstd"))]
fn zstd(_level: Option<i32>, records: &[u8]) -> io::Result<Vec<u8>> {
    Ok(zstd_in_rust(records))
}

#[cfg(any(test, not(feature = "libzstd")))]
fn zstd_in_rust(records: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(records, ruzstd::encoding::CompressionLevel::Fastest)
}

#[cfg(test)]
mod tests {
    #[test]
    fn libzstd_reads_the_output_of_the_rust_encoder() {
        let text: Vec<u8> = (0..20_000_u32)
            .flat_map(|n| (n * n).to_string().into_bytes())
            .collect();
        for input in [
            &text[..1],
            &text[..100],
            &text[..128 << 10],
            &text,
            &[7; 5000],
        ] {
            let compressed = super::zstd_in_rust(input);
            assert_eq!(zstd::decode_all(&compressed[..]).unwrap(), input);
        }
    }
}
