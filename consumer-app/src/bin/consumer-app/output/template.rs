//! Text output: kcat's format strings (`-f`), of which `-K` and `-D` are a special case.

use super::pack::{Pack, UnpackError};
use super::separator::{SeparatorError, to_format, unescape};
use super::{Decoded, Dialect, Header, RecordView, Target, append_integer};

/// The text to print for each record.
#[derive(Debug, Clone)]
pub(crate) struct Template {
    pieces: Vec<Piece>,
    dialect: Dialect,
    /// The text for a null key or value.
    pub(crate) null: &'static str,
    pub(crate) key_pack: Option<Pack>,
    pub(crate) value_pack: Option<Pack>,
}

#[derive(Debug, Clone)]
enum Piece {
    Literal(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Headers,
    Key,
    KeyLength,
    Value,
    ValueLength,
    BinaryValueLength,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum TemplateError {
    #[error("% must be followed by one of s, S, R, k, K, T, h, t, p, o and %")]
    UnknownToken,
    #[error(transparent)]
    Escape(#[from] SeparatorError),
}

impl Template {
    pub(crate) fn parse(format: &[u8], dialect: Dialect) -> Result<Self, TemplateError> {
        let mut pieces = Vec::new();
        let mut rest = format;
        while !rest.is_empty() {
            let Some(token) = rest.strip_prefix(b"%") else {
                let (literal, after) = rest.split_at(
                    rest.iter()
                        .position(|&byte| byte == b'%')
                        .unwrap_or(rest.len()),
                );
                pieces.push(Piece::Literal(unescape(literal, dialect)?));
                rest = after;
                continue;
            };
            let mut letters = token.iter();
            pieces.push(match letters.next() {
                Some(b't') => Piece::Topic,
                Some(b'p') => Piece::Partition,
                Some(b'o') => Piece::Offset,
                Some(b'T') => Piece::Timestamp,
                Some(b'h') => Piece::Headers,
                Some(b'k') => Piece::Key,
                Some(b'K') => Piece::KeyLength,
                Some(b's') => Piece::Value,
                Some(b'S') => Piece::ValueLength,
                Some(b'R') => Piece::BinaryValueLength,
                Some(b'%') => Piece::Literal(b"%".into()),
                _ => return Err(TemplateError::UnknownToken),
            });
            rest = letters.as_slice();
        }
        let null = match dialect {
            Dialect::Native => "null",
            Dialect::Kcat => "",
        };
        Ok(Self {
            pieces,
            dialect,
            null,
            key_pack: None,
            value_pack: None,
        })
    }

    /// The value and `end`, preceded by the key if it has a separator.
    pub(crate) fn separated(
        key: Option<&str>,
        end: &str,
        dialect: Dialect,
    ) -> Result<Self, TemplateError> {
        let mut format = Vec::new();
        if let Some(separator) = key {
            format.extend(b"%k");
            format.extend(to_format(separator, dialect)?);
        }
        format.extend(b"%s");
        format.extend(to_format(end, dialect)?);
        Self::parse(&format, dialect)
    }

    /// The bytes after each envelope of `-J`: as in kcat, the text before the first token of the
    /// format string or separator.
    pub(crate) fn envelope_end(
        format: Option<&str>,
        separator: &str,
        dialect: Dialect,
    ) -> Result<Vec<u8>, SeparatorError> {
        let format = match (format, dialect) {
            (Some(format), _) => format.into(),
            (None, Dialect::Kcat) => to_format(separator, dialect)?,
            (None, Dialect::Native) => return unescape(separator.as_bytes(), dialect),
        };
        unescape(
            format
                .split(|&byte| byte == b'%')
                .next()
                .unwrap_or_default(),
            dialect,
        )
    }

    pub(super) fn append<'a>(
        &self,
        record: &RecordView<'a, impl IntoIterator<Item = Header<'a>> + Clone>,
        target: Target,
        output: &mut Vec<u8>,
    ) -> Result<(), UnpackError> {
        let record_start = output.len();
        for piece in &self.pieces {
            let start = output.len();
            let appended = self.append_piece(piece, record, output);
            if !matches!(piece, Piece::Literal(_)) {
                target.escape_text(output, start);
            }
            if appended.is_err() {
                // kcat leaves the incomplete line.
                if self.dialect == Dialect::Native {
                    output.truncate(record_start);
                }
                return appended;
            }
        }
        Ok(())
    }

    fn append_piece<'a>(
        &self,
        piece: &Piece,
        record: &RecordView<'a, impl IntoIterator<Item = Header<'a>> + Clone>,
        output: &mut Vec<u8>,
    ) -> Result<(), UnpackError> {
        // The record format stores lengths as 32-bit integers.
        let length = |field: Option<&[u8]>| field.map_or(-1, |bytes| bytes.len() as i32);
        match piece {
            Piece::Literal(bytes) => output.extend_from_slice(bytes),
            Piece::Topic => output.extend_from_slice(record.topic.as_bytes()),
            Piece::Partition => append_integer(record.partition, output),
            Piece::Offset => append_integer(record.offset, output),
            Piece::Timestamp => append_integer(record.timestamp, output),
            Piece::Key => self.append_field(
                record
                    .decoded
                    .key
                    .as_ref()
                    .map_or(record.key, Decoded::bytes),
                self.key_pack.as_ref(),
                output,
            )?,
            Piece::KeyLength => append_integer(length(record.key), output),
            Piece::Value => self.append_field(
                record
                    .decoded
                    .value
                    .as_ref()
                    .map_or(record.value, Decoded::bytes),
                self.value_pack.as_ref(),
                output,
            )?,
            Piece::ValueLength => append_integer(length(record.value), output),
            Piece::BinaryValueLength => output.extend(length(record.value).to_be_bytes()),
            Piece::Headers => {
                for (index, (name, value)) in record.headers.clone().into_iter().enumerate() {
                    if index > 0 {
                        output.push(b',');
                    }
                    output.extend_from_slice(self.dialect.string(name));
                    output.push(b'=');
                    output.extend_from_slice(
                        value.map_or(b"NULL", |value| self.dialect.string(value)),
                    );
                }
            }
        }
        Ok(())
    }

    fn append_field(
        &self,
        field: Option<&[u8]>,
        pack: Option<&Pack>,
        output: &mut Vec<u8>,
    ) -> Result<(), UnpackError> {
        // kcat prints an empty field as a null.
        let field = field.filter(|bytes| self.dialect == Dialect::Native || !bytes.is_empty());
        match (field, pack) {
            (None, _) => output.extend_from_slice(self.null.as_bytes()),
            (Some(bytes), None) => output.extend_from_slice(bytes),
            (Some(bytes), Some(pack)) => pack.append(bytes, self.dialect, output)?,
        }
        Ok(())
    }
}
