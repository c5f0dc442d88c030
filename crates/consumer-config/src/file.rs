//! Configuration files: size limit and encodings.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use super::{ConfigError, ConfigErrors, ConsumerConfig};

/// The size limit of a configuration file, 1 MiB.
pub const MAX_FILE_BYTES: usize = 1 << 20;

impl ConsumerConfig {
    /// Reads a Java or librdkafka properties file of any name, with [`read_text`] and
    /// [`from_properties`](Self::from_properties).
    ///
    /// # Errors
    /// [`ConfigError::File`], or the errors in the file's entries.
    pub fn from_properties_file(path: impl AsRef<Path>) -> Result<Self, ConfigErrors> {
        let text = read_text(&path).map_err(|error| {
            let mut errors = ConfigErrors::new();
            errors.push(ConfigError::File {
                path: path.as_ref().to_owned(),
                reason: error.to_string(),
            });
            errors
        })?;
        Self::from_properties(&text)
    }
}

/// Reads a configuration file or pipe as UTF-16 if it has that byte order mark, else as UTF-8, else
/// as ISO 8859-1.
///
/// # Errors
/// The file cannot be read, is larger than [`MAX_FILE_BYTES`], or is not text.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(MAX_FILE_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > MAX_FILE_BYTES {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            "too large: the limit for a configuration file is 1 MiB",
        ));
    }
    decode(&bytes)
        .filter(|text| !text.contains('\0'))
        .ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "not a text file; save the configuration as UTF-8",
            )
        })
}

fn decode(bytes: &[u8]) -> Option<String> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Line by line, so that a Latin-1 comment does not change a UTF-8 password.
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => Some(
            rest.split_inclusive(|byte| matches!(byte, b'\n' | b'\r'))
                .map(utf8_or_latin1)
                .collect(),
        ),
    }
}

fn utf8_or_latin1(line: &[u8]) -> String {
    String::from_utf8(line.to_vec())
        .unwrap_or_else(|_| line.iter().copied().map(char::from).collect())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let units = bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit));
    String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
}
