//! The types of `google.protobuf` that have their own JSON form.
//!
//! A value that has no such form, such as a timestamp after the year 9999, is shown as an ordinary
//! message. The record is valid, so it must not fail.

use std::borrow::Cow;
use std::fmt::Write;

use super::fault::Fault;
use super::fields::{Elements, Fields};
use super::plan::{Field, Message, Name};
use super::value::{Node, Value};

const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// From 0001-01-01 to 9999-12-31.
const TIMESTAMP_SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;
/// 10,000 years.
const MAX_DURATION_SECONDS: u64 = 315_576_000_000;

pub(super) static TYPE: Name = Name {
    schema: Cow::Borrowed("@type"),
    json: Cow::Borrowed("\"@type\""),
};
pub(super) static VALUE: Name = Name {
    schema: Cow::Borrowed("value"),
    json: Cow::Borrowed("\"value\""),
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WellKnown {
    Any,
    Duration,
    FieldMask,
    Timestamp,
    /// `google.protobuf.Value`, which stands for the member of its oneof.
    Value,
    /// A wrapper, `Struct` or `ListValue`, which stands for its only field.
    Wrapper,
}

impl WellKnown {
    /// A reference may define these names differently, so the field numbers must match too.
    pub(super) fn of(full_name: &str, fields: &[Field]) -> Option<Self> {
        let (known, count) = match full_name.strip_prefix("google.protobuf.")? {
            "Any" => (Self::Any, 2),
            "Duration" => (Self::Duration, 2),
            "FieldMask" => (Self::FieldMask, 1),
            "Timestamp" => (Self::Timestamp, 2),
            "Value" => (Self::Value, 6),
            "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue"
            | "Int32Value" | "Int64Value" | "StringValue" | "UInt32Value" | "UInt64Value" => {
                (Self::Wrapper, 1)
            }
            _ => return None,
        };
        let numbers = fields.iter().map(|field| field.number);
        numbers.eq(1..=count).then_some(known)
    }
}

/// How JSON shows a message.
pub(super) enum Form<'a> {
    Object,
    Inner(Node<'a>),
    Text(String),
}

pub(super) fn form<'a>(
    node: Node<'a>,
    message: &'a Message,
    data: &'a [u8],
) -> Result<Form<'a>, Fault> {
    let known = match message.well_known {
        None | Some(WellKnown::Any) => return Ok(Form::Object),
        Some(known) => known,
    };
    let inner = node.descend()?;
    let fields = Fields::scan(node.context, message, data)?;
    let nth = |index: usize| {
        let field = message.fields.get(index)?;
        Some(fields.get_or_default(field))
    };
    let text = match (known, nth(0), nth(1)) {
        (WellKnown::Wrapper, Some(value), _) => return Ok(Form::Inner(inner.with(value))),
        (WellKnown::Value, ..) => {
            let member = message.fields.iter().find_map(|field| fields.get(field));
            return Ok(Form::Inner(inner.with(member.unwrap_or(Value::Null))));
        }
        (WellKnown::Timestamp, Some(Value::Int64(seconds)), Some(Value::Int32(nanos))) => {
            timestamp(seconds, nanos.into())
        }
        (WellKnown::Duration, Some(Value::Int64(seconds)), Some(Value::Int32(nanos))) => {
            duration(seconds, nanos.into())
        }
        (WellKnown::FieldMask, Some(Value::List(paths)), _) => {
            field_mask(Elements::new(node.context, paths))?
        }
        _ => None,
    };
    Ok(text.map_or(Form::Object, Form::Text))
}

/// Formats a `Timestamp` by RFC 3339, in UTC. Returns `None` if it is out of range.
fn timestamp(seconds: i64, nanos: i64) -> Option<String> {
    const SECONDS_PER_DAY: i64 = 86_400;
    const DAYS_PER_ERA: i64 = 146_097;
    /// The days from 1 March of the year 0 to 1 January 1970.
    const DAYS_BEFORE_1970: i64 = 719_468;
    let seconds = seconds.checked_add(nanos.div_euclid(NANOS_PER_SECOND))?;
    if !TIMESTAMP_SECONDS.contains(&seconds) {
        return None;
    }
    // Years start in March here, so that a leap day is the last of its year. An era has 400 years.
    let days = seconds.div_euclid(SECONDS_PER_DAY) + DAYS_BEFORE_1970;
    let time = seconds.rem_euclid(SECONDS_PER_DAY);
    let era = days / DAYS_PER_ERA;
    let day_of_era = days % DAYS_PER_ERA;
    // Without the leap days of every 4th, 100th and 400th year, all years have 365 days.
    let leap_days = day_of_era / 1460 - day_of_era / 36_524 + day_of_era / 146_096;
    let year = (day_of_era - leap_days) / 365;
    let day_of_year = day_of_era - (365 * year + year / 4 - year / 100);
    // From March, which is month 0, the lengths of the months repeat after 5 months or 153 days.
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;
    let mut text = String::with_capacity(30);
    push_digits(&mut text, era * 400 + year + month / 10, 4);
    for (separator, number) in [
        ('-', (month + 2) % 12 + 1),
        ('-', day),
        ('T', time / 3600),
        (':', time / 60 % 60),
        (':', time % 60),
    ] {
        text.push(separator);
        push_digits(&mut text, number, 2);
    }
    push_fraction(&mut text, nanos.rem_euclid(NANOS_PER_SECOND));
    text.push('Z');
    Some(text)
}

fn duration(seconds: i64, nanos: i64) -> Option<String> {
    if seconds.unsigned_abs() > MAX_DURATION_SECONDS || nanos.abs() >= NANOS_PER_SECOND {
        return None;
    }
    let second = i128::from(NANOS_PER_SECOND);
    let total = i128::from(seconds) * second + i128::from(nanos);
    let mut text = String::from(if total < 0 { "-" } else { "" });
    write!(text, "{}", total.abs() / second).ok()?;
    push_fraction(&mut text, (total.abs() % second) as i64);
    text.push('s');
    Some(text)
}

/// The mapping uses 0, 3, 6 or 9 digits.
fn push_fraction(text: &mut String, nanos: i64) {
    let (number, digits) = match nanos {
        0 => return,
        _ if nanos % 1_000_000 == 0 => (nanos / 1_000_000, 3),
        _ if nanos % 1000 == 0 => (nanos / 1000, 6),
        _ => (nanos, 9),
    };
    text.push('.');
    push_digits(text, number, digits);
}

/// Appends the last `count` digits of `number`, padded with zeros. `write!` is several times
/// slower.
fn push_digits(text: &mut String, mut number: i64, count: usize) {
    let mut digits = [b'0'; 9];
    for digit in digits[..count].iter_mut().rev() {
        *digit += (number % 10) as u8;
        number /= 10;
    }
    text.extend(digits[..count].iter().copied().map(char::from));
}

/// Joins the paths in lower camel case, unless that could not be reversed.
fn field_mask(mut paths: Elements<'_>) -> Result<Option<String>, Fault> {
    let mut mask = String::new();
    while let Some(path) = paths.take()? {
        let Value::String(path, utf8) = path else {
            return Ok(None);
        };
        if !mask.is_empty() {
            mask.push(',');
        }
        let mut capital = false;
        for letter in super::value::text(path, utf8)?.chars() {
            match letter {
                'a'..='z' if capital => mask.push(letter.to_ascii_uppercase()),
                _ if capital || letter.is_ascii_uppercase() => return Ok(None),
                '_' => {}
                _ => mask.push(letter),
            }
            capital = letter == '_';
        }
        if capital {
            return Ok(None);
        }
    }
    Ok(Some(mask))
}

/// What follows `@type` in an `Any`.
pub(super) enum Content<'a> {
    /// The fields of an ordinary message.
    Inline(&'a Message, Fields<'a>),
    /// A well-known type, or the bytes of a type that the schema lacks.
    Value(Value<'a>),
}

pub(super) struct Any<'a> {
    pub(super) type_url: Value<'a>,
    pub(super) bytes: Value<'a>,
}

impl<'a> Any<'a> {
    /// Returns `None` for an empty `Any` and for any other message.
    pub(super) fn read(
        node: Node<'a>,
        message: &'a Message,
        data: &'a [u8],
    ) -> Result<Option<Self>, Fault> {
        if message.well_known != Some(WellKnown::Any) {
            return Ok(None);
        }
        let fields = Fields::scan(node.context, message, data)?;
        let [type_url, bytes] = [0, 1].map(|index| fields.get_or_default(&message.fields[index]));
        Ok((!type_url.is_zero() || !bytes.is_zero()).then_some(Self { type_url, bytes }))
    }

    pub(super) fn content(&self, node: Node<'a>) -> Result<Content<'a>, Fault> {
        let (Value::String(url, _), Value::Bytes(data)) = (self.type_url, self.bytes) else {
            return Ok(Content::Value(self.bytes));
        };
        let plan = node.context.plan;
        let name = str::from_utf8(url)
            .ok()
            .and_then(|url| url.rsplit('/').next());
        let Some(&id) = name.and_then(|name| plan.by_name.get(name)) else {
            return Ok(Content::Value(self.bytes));
        };
        let message = &plan.messages[id];
        let fields = Fields::scan(node.context, message, data)?;
        Ok(match message.well_known {
            None => Content::Inline(message, fields),
            Some(_) => Content::Value(Value::Message(message, data)),
        })
    }
}
