//! Converts the text of `[default = …]` to the form in which the reader returns a value.

use super::descriptor::Enum;
use super::lexer::{integer, unescape};
use super::plan::Kind;
use super::reader::span;

/// Returns `None` for an invalid default, which must not make the records unreadable.
pub(super) fn parse(kind: Kind, text: &[u8], enums: &[&Enum]) -> Option<(u64, Vec<u8>)> {
    let bytes = |bytes: Vec<u8>| Some((span(0, bytes.len()), bytes));
    let word = str::from_utf8(text).unwrap_or_default();
    let signed = || i64::try_from(integer(word)?).ok();
    // An integer zero would lose the sign of `-0`.
    let whole = || integer(word).filter(|&number| number != 0);
    let raw = match kind {
        Kind::String(_) => return bytes(text.to_vec()),
        Kind::Bytes => return bytes(unescape(text)),
        Kind::Message(_) => return None,
        Kind::Bool => u64::from(word.parse::<bool>().ok()?),
        Kind::Int32 | Kind::Int64 => signed()? as u64,
        Kind::Uint32 | Kind::Uint64 => u64::try_from(integer(word)?).ok()?,
        Kind::Sint32 | Kind::Sint64 => signed().map(|n| ((n << 1) ^ (n >> 63)) as u64)?,
        Kind::Float => {
            let number = whole().map(|n| n as f32).or_else(|| word.parse().ok())?;
            number.to_bits().into()
        }
        Kind::Double => (whole().map(|n| n as f64).or_else(|| word.parse().ok())?).to_bits(),
        Kind::Enum(id) => {
            let mut values = enums[id].values.iter();
            values.find(|value| value.name == word)?.number as u64
        }
    };
    Some((raw, Vec::new()))
}
