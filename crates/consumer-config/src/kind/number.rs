//! Booleans, numbers and durations.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use super::{Kind, ParseFailure};

/// `true` or `false`, in any case.
pub(crate) struct Flag;

impl Kind for Flag {
    type Value = bool;

    fn type_name(&self) -> &'static str {
        "boolean"
    }

    fn allowed(&self) -> String {
        "true, false".to_owned()
    }

    fn parse(&self, text: &str) -> Result<bool, ParseFailure> {
        match text {
            _ if text.eq_ignore_ascii_case("true") => Ok(true),
            _ if text.eq_ignore_ascii_case("false") => Ok(false),
            _ => Err(None),
        }
    }

    fn write(&self, value: &bool) -> Option<String> {
        Some(value.to_string())
    }
}

/// A boolean of a key that librdkafka has: it also takes `t`, `f`, `1` and `0`.
pub(crate) struct LibrdkafkaFlag;

impl Kind for LibrdkafkaFlag {
    type Value = bool;

    fn type_name(&self) -> &'static str {
        Flag.type_name()
    }

    fn allowed(&self) -> String {
        Flag.allowed()
    }

    fn parse(&self, text: &str) -> Result<bool, ParseFailure> {
        match text {
            "t" | "T" | "1" => Ok(true),
            "f" | "F" | "0" => Ok(false),
            _ => Flag.parse(text),
        }
    }

    fn write(&self, value: &bool) -> Option<String> {
        Flag.write(value)
    }
}

/// A number in a range.
pub(crate) struct Number<T> {
    least: T,
    most: T,
    type_name: &'static str,
}

impl Number<i32> {
    pub(crate) const fn int(least: i32) -> Self {
        Self::int_between(least, i32::MAX)
    }

    pub(crate) const fn int_between(least: i32, most: i32) -> Self {
        Self {
            least,
            most,
            type_name: "int",
        }
    }
}

impl Number<usize> {
    pub(crate) const fn size(least: usize) -> Self {
        Self {
            least,
            most: i32::MAX as usize,
            type_name: "int",
        }
    }
}

impl Number<u64> {
    pub(crate) const fn long(least: u64) -> Self {
        Self {
            least,
            most: LONG_MAX,
            type_name: "long",
        }
    }
}

impl Number<f64> {
    pub(crate) const fn double(least: f64, most: f64) -> Self {
        Self {
            least,
            most,
            type_name: "double",
        }
    }
}

const INT_MAX: u64 = i32::MAX.unsigned_abs() as u64;
const LONG_MAX: u64 = i64::MAX.unsigned_abs();

impl<T: Display + FromStr + PartialOrd + Copy> Kind for Number<T> {
    type Value = T;

    fn type_name(&self) -> &'static str {
        self.type_name
    }

    fn allowed(&self) -> String {
        format!("{} to {}", self.least, self.most)
    }

    fn parse(&self, text: &str) -> Result<T, ParseFailure> {
        let value = text.parse().map_err(|_| None)?;
        // The test is for being inside the range, so that NaN fails it.
        if value >= self.least && value <= self.most {
            Ok(value)
        } else {
            Err(None)
        }
    }

    fn write(&self, value: &T) -> Option<String> {
        Some(value.to_string())
    }
}

/// A time span, given as a whole number of milliseconds or seconds.
pub(crate) struct Span {
    least: u64,
    most: u64,
    unit: Duration,
    type_name: &'static str,
}

impl Span {
    const MILLISECOND: Duration = Duration::from_millis(1);

    pub(crate) const fn int_ms(least: u64) -> Self {
        Self {
            least,
            most: INT_MAX,
            unit: Self::MILLISECOND,
            type_name: "int",
        }
    }

    pub(crate) const fn long_ms(least: u64) -> Self {
        Self {
            least,
            most: LONG_MAX,
            unit: Self::MILLISECOND,
            type_name: "long",
        }
    }

    pub(crate) const fn int_seconds() -> Self {
        Self {
            unit: Duration::from_secs(1),
            ..Self::int_ms(0)
        }
    }

    pub(crate) const fn short_seconds(most: u64) -> Self {
        Self {
            least: 0,
            most,
            unit: Duration::from_secs(1),
            type_name: "short",
        }
    }

    fn number(&self) -> Number<u64> {
        Number {
            least: self.least,
            most: self.most,
            type_name: self.type_name,
        }
    }
}

impl Kind for Span {
    type Value = Duration;

    fn type_name(&self) -> &'static str {
        self.type_name
    }

    fn allowed(&self) -> String {
        self.number().allowed()
    }

    fn parse(&self, text: &str) -> Result<Duration, ParseFailure> {
        let units = self.number().parse(text)?;
        Ok(if self.unit == Self::MILLISECOND {
            Duration::from_millis(units)
        } else {
            Duration::from_secs(units)
        })
    }

    fn write(&self, value: &Duration) -> Option<String> {
        Some((value.as_millis() / self.unit.as_millis()).to_string())
    }
}

/// A number for which -1 means no limit or the operating system's default. For a duration, any
/// negative number does.
pub(crate) struct OrMinusOne<K> {
    kind: K,
    minus_one: &'static str,
}

impl<K> OrMinusOne<K> {
    pub(crate) const fn new(kind: K, minus_one: &'static str) -> Self {
        Self { kind, minus_one }
    }
}

impl Kind for OrMinusOne<Span> {
    type Value = Option<Duration>;

    fn type_name(&self) -> &'static str {
        self.kind.type_name()
    }

    fn allowed(&self) -> String {
        format!("{}, or -1: {}", self.kind.allowed(), self.minus_one)
    }

    fn parse(&self, text: &str) -> Result<Self::Value, ParseFailure> {
        if text.parse::<i64>().is_ok_and(i64::is_negative) {
            return Ok(None);
        }
        self.kind.parse(text).map(Some)
    }

    fn write(&self, value: &Self::Value) -> Option<String> {
        value
            .as_ref()
            .map_or_else(|| Some("-1".to_owned()), |value| self.kind.write(value))
    }
}

impl Kind for OrMinusOne<Number<i32>> {
    type Value = Option<u32>;

    fn type_name(&self) -> &'static str {
        self.kind.type_name()
    }

    fn allowed(&self) -> String {
        format!("{}, or -1: {}", self.kind.allowed(), self.minus_one)
    }

    fn parse(&self, text: &str) -> Result<Self::Value, ParseFailure> {
        if text == "-1" {
            return Ok(None);
        }
        let value = self.kind.parse(text)?;
        u32::try_from(value).map(Some).map_err(|_| None)
    }

    fn write(&self, value: &Self::Value) -> Option<String> {
        Some(value.map_or_else(|| "-1".to_owned(), |value| value.to_string()))
    }
}
