//! Backslash escapes in separators and format strings.

use super::Dialect;
use crate::log;

const NUL_NOTE: &str = "as in kcat, a NUL ends a separator or literal; to print it, omit -C and -G";

/// An invalid escape sequence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "a backslash must be followed by n, r, t, 0, another backslash, or x and two hexadecimal digits"
)]
pub(crate) struct SeparatorError;

/// The bytes that `text` stands for.
pub(crate) fn unescape(text: &[u8], dialect: Dialect) -> Result<Vec<u8>, SeparatorError> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(&byte) = rest.split_off_first() {
        let unescaped;
        (unescaped, rest) = match (byte, rest, dialect) {
            (b'\\', [b'n', after @ ..], _) => (b'\n', after),
            (b'\\', [b'r', after @ ..], _) => (b'\r', after),
            (b'\\', [b't', after @ ..], _) => (b'\t', after),
            (b'\\', _, Dialect::Native) => native_escape(rest).ok_or(SeparatorError)?,
            (b'\\', _, Dialect::Kcat) => kcat_escape(rest),
            _ => (byte, rest),
        };
        if unescaped == 0 && dialect == Dialect::Kcat {
            log::note(NUL_NOTE);
            break;
        }
        bytes.push(unescaped);
    }
    Ok(bytes)
}

/// Converts a separator to a format string. kcat expands some escapes first, and then interprets
/// the result again.
pub(super) fn to_format(separator: &str, dialect: Dialect) -> Result<Vec<u8>, SeparatorError> {
    if dialect == Dialect::Native {
        return Ok(separator.replace('%', "%%").into());
    }
    let mut format = Vec::new();
    let mut rest = separator.as_bytes();
    loop {
        let (byte, after) = match rest {
            [] => return Ok(format),
            [b'\\', b'n', after @ ..] => (b'\n', after),
            [b'\\', b'r', after @ ..] => (b'\r', after),
            [b'\\', b't', after @ ..] => (b'\t', after),
            [b'\\', b'x', first, ..] if first.is_ascii_hexdigit() => number(&rest[2..], 16),
            [b'\\', b'x', ..] => return Err(SeparatorError),
            [other, after @ ..] => (*other, after),
        };
        rest = after;
        if byte == 0 {
            log::note(NUL_NOTE);
            return Ok(format);
        }
        format.push(byte);
    }
}

fn native_escape(text: &[u8]) -> Option<(u8, &[u8])> {
    match text {
        [b'0', after @ ..] => Some((0, after)),
        [b'\\', after @ ..] => Some((b'\\', after)),
        [b'x', high, low, after @ ..] => Some((digit(*high, 16)? << 4 | digit(*low, 16)?, after)),
        _ => None,
    }
}

/// A number starts with a decimal digit and is read as by C's `strtoul`. Any other character stands
/// for itself.
fn kcat_escape(text: &[u8]) -> (u8, &[u8]) {
    let (radix, digits) = match text {
        [] => return (b'\\', text),
        [b'x', b'0'..=b'9', ..] => (16, &text[1..]),
        [b'0', b'x' | b'X', after @ ..] => (16, after),
        [b'0', ..] => (8, text),
        [b'1'..=b'9', ..] => (10, text),
        [b'x', other, after @ ..] | [other, after @ ..] => return (*other, after),
    };
    number(digits, radix)
}

/// The low byte of the longest leading number, and the text after it.
fn number(mut rest: &[u8], radix: u8) -> (u8, &[u8]) {
    let mut number = 0_u8;
    while let [first, after @ ..] = rest
        && let Some(digit) = digit(*first, radix)
    {
        number = number.wrapping_mul(radix).wrapping_add(digit);
        rest = after;
    }
    (number, rest)
}

fn digit(byte: u8, radix: u8) -> Option<u8> {
    char::from(byte).to_digit(radix.into())?.try_into().ok()
}
