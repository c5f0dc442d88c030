//! Formats a decimal without an exponent.

use std::fmt::Write;
use std::iter::repeat_n;

/// The limit for a decimal's digits and scale. Formatting takes quadratic time.
pub(super) const MAX_DIGITS: usize = 1000;
/// Enough for any number of [`MAX_DIGITS`].
const MAX_BYTES: usize = 418;

/// `unscaled` is big-endian two's complement. Returns `None` past the limit.
pub(super) fn format(mut unscaled: &[u8], scale: i64) -> Option<String> {
    let is_negative = unscaled.first().is_some_and(|byte| *byte >= 0x80);
    // A fixed pads the number with copies of its sign.
    while let [first, rest @ ..] = unscaled
        && *first == if is_negative { 0xff } else { 0 }
    {
        unscaled = rest;
    }
    let places = usize::try_from(scale.unsigned_abs()).ok()?;
    if unscaled.len() > MAX_BYTES || places > MAX_DIGITS {
        return None;
    }
    let mut text = String::with_capacity(unscaled.len() * 3 + places + 3);
    if is_negative {
        text.push('-');
    }
    let start = text.len();
    write_magnitude(&mut text, unscaled, is_negative).ok()?;
    if scale > 0 {
        let zeros = (places + 1).saturating_sub(text.len() - start);
        text.insert_str(start, &"0".repeat(zeros));
        text.insert(text.len() - places, '.');
    } else if text != "0" {
        text.extend(repeat_n('0', places));
    }
    Some(text)
}

/// Writes the decimal digits of a big-endian two's complement number, without its sign.
fn write_magnitude(text: &mut String, bytes: &[u8], is_negative: bool) -> std::fmt::Result {
    const BASE: u64 = 10_u64.pow(16);
    // The magnitude of a negative number is its inverted bits plus one.
    let (mask, increment): (u8, u8) = if is_negative { (0xff, 1) } else { (0, 0) };
    let bytes = bytes.iter().map(|byte| byte ^ mask);
    if bytes.len() < size_of::<u128>() {
        let number = bytes.fold(0, |number, byte| number << 8 | u128::from(byte));
        return write!(text, "{}", number + u128::from(increment));
    }
    // Groups of 16 digits, lowest first.
    let mut groups: Vec<u64> = Vec::new();
    // Each step multiplies the number by a factor and then adds a byte or, last, the increment.
    let byte_steps = bytes.map(|byte| (256, u64::from(byte)));
    let last_step = (1, u64::from(increment));
    for (factor, mut carry) in byte_steps.chain([last_step]) {
        for group in &mut groups {
            let sum = *group * factor + carry;
            *group = sum % BASE;
            carry = sum / BASE;
        }
        if carry > 0 {
            groups.push(carry);
        }
    }
    write!(text, "{}", groups.pop().unwrap_or_default())?;
    let mut lower = groups.iter().rev();
    lower.try_for_each(|group| write!(text, "{group:016}"))
}
