//! Converts a decimal's text into the bytes of its unscaled value. It never rounds.
//!
//! The parser of `bigdecimal` is not used, because it reads `.-5` as a number, and an exponent can
//! make it compute a huge power of ten.

use std::iter::repeat_n;

use crate::avro::decimal::MAX_DIGITS;

/// Returns big-endian two's complement, of `size` bytes for a fixed. No error quotes `text`.
pub(super) fn bytes(
    text: &str,
    precision: u64,
    scale: u32,
    size: Option<usize>,
) -> Result<Vec<u8>, String> {
    let (sign, unsigned) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    if !is_number(whole) || !is_number(fraction) {
        return Err("expected a decimal number, such as \"-12.50\"".to_owned());
    }
    let whole = whole.trim_start_matches('0');
    let fraction = fraction.trim_end_matches('0');
    let Some(zeros) = (scale as usize).checked_sub(fraction.len()) else {
        return Err(format!(
            "the decimal has more than {scale} decimal places; round it first"
        ));
    };
    // The schema is untrusted, so neither its precision nor its size may cause a large allocation.
    let precision = precision.min(MAX_DIGITS as u64);
    let count = whole.len().saturating_add(scale as usize);
    if count as u64 > precision {
        return Err(format!("the decimal exceeds {precision} digits"));
    }
    let shortest = size.unwrap_or(1);
    if shortest > MAX_DIGITS {
        return Err(format!("a decimal of {shortest} bytes is too large"));
    }

    // A byte holds more than two digits, and one more byte leaves room for the sign.
    let mut bytes = vec![0; shortest.max(count / 2 + 1)];
    let digits = whole.bytes().chain(fraction.bytes());
    for digit in digits.chain(repeat_n(b'0', zeros)) {
        append_digit(&mut bytes, sign * i32::from(digit - b'0'));
    }
    let redundant = redundant_bytes(&bytes).min(bytes.len() - shortest);
    bytes.drain(..redundant);
    match size {
        Some(size) if bytes.len() > size => Err(format!("the decimal exceeds {size} bytes")),
        _ => Ok(bytes),
    }
}

/// Multiplies the number by ten and adds `digit`, which has the number's sign.
fn append_digit(number: &mut [u8], digit: i32) {
    let mut carry = digit;
    for byte in number.iter_mut().rev() {
        let sum = i32::from(*byte) * 10 + carry;
        *byte = sum as u8;
        carry = sum >> 8;
    }
}

/// The number of leading bytes that only repeat the sign.
fn redundant_bytes(number: &[u8]) -> usize {
    let is_redundant = |pair: &&[u8]| matches!(pair, [0, 0..=0x7f] | [0xff, 0x80..=0xff]);
    number.windows(2).take_while(is_redundant).count()
}
