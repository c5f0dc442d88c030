//! Parses the start position of `--from`.

#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

/// One `--from` option. As in kcat, it can also set the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    Start(StartFrom),
    /// `e@MS`.
    StopTime(i64),
}

impl FromStr for Bound {
    type Err = StartFromError;

    fn from_str(text: &str) -> Result<Self, StartFromError> {
        match text.strip_prefix("e@") {
            Some(time) => milliseconds(time).map(Self::StopTime),
            None => text.parse().map(Self::Start),
        }
    }
}

fn milliseconds(text: &str) -> Result<i64, StartFromError> {
    match text.parse() {
        Ok(..0) => Err(StartFromError::BeforeEpoch),
        Ok(time) => Ok(time),
        Err(_) => Err(StartFromError::Unknown),
    }
}

/// The start position of each partition.
///
/// A number is always an offset, even if it looks like a Unix time, because a long-lived partition
/// can reach such offsets. [`note`](Self::note) then points out the ambiguity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartFrom {
    /// The first record that each partition has.
    Beginning,
    /// The end of each partition.
    Latest,
    /// The committed offset of `group.id`.
    Stored,
    /// This many offsets before the end.
    BeforeEnd(i64),
    /// This offset.
    Offset(i64),
    /// The first record at or after this Unix time in milliseconds.
    Time(i64),
}

/// The reason why a `--from` value is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum StartFromError {
    /// The number is too large for an offset.
    #[error("an offset is a number from 0 to {}", i64::MAX)]
    NoOffset,
    /// The time has no zone.
    #[error("the time has no zone: use {example}, or a UTC offset such as +02:00")]
    NoZone {
        /// The same date and time in UTC, as a suggestion.
        example: Timestamp,
    },
    /// The time is before 1970. ListOffsets gives negative timestamps other meanings.
    #[error("the time is before 1970")]
    BeforeEpoch,
    /// The value has none of the accepted forms.
    #[error(
        "expected beginning, latest, stored, an offset, -N, s@MS, e@MS, or a time like 2026-01-31T12:00:00Z"
    )]
    Unknown,
}

impl FromStr for StartFrom {
    type Err = StartFromError;

    fn from_str(text: &str) -> Result<Self, StartFromError> {
        match text {
            "beginning" | "earliest" => return Ok(Self::Beginning),
            "stored" => return Ok(Self::Stored),
            "latest" | "end" => return Ok(Self::Latest),
            _ => {}
        }
        if let Some(time) = text.strip_prefix("s@") {
            return milliseconds(time).map(Self::Time);
        }
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        if !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return match digits.parse() {
                Ok(count @ 1..) if text.starts_with('-') => Ok(Self::BeforeEnd(count)),
                Ok(offset) => Ok(Self::Offset(offset)),
                Err(_) => Err(StartFromError::NoOffset),
            };
        }
        match text.parse::<Timestamp>() {
            Ok(time) => Self::at(time),
            Err(_) => Err(zoneless(text).map_or(StartFromError::Unknown, |example| {
                StartFromError::NoZone { example }
            })),
        }
    }
}

/// Parses a time without a zone as UTC.
fn zoneless(text: &str) -> Option<Timestamp> {
    let time: DateTime = text.parse().ok()?;
    Offset::UTC.to_timestamp(time).ok()
}

impl StartFrom {
    /// Rounds the time up to a whole millisecond, the resolution of record timestamps, so that no
    /// older record matches.
    fn at(time: Timestamp) -> Result<Self, StartFromError> {
        let nanos =
            u128::try_from(time.as_nanosecond()).map_err(|_| StartFromError::BeforeEpoch)?;
        let millis =
            i64::try_from(nanos.div_ceil(1_000_000)).map_err(|_| StartFromError::Unknown)?;
        Ok(Self::Time(millis))
    }

    /// Returns a note for the user if the offset looks like a Unix time.
    pub(crate) fn note(self) -> Option<String> {
        let Self::Offset(offset) = self else {
            return None;
        };
        // The range covers the years 2001 to 2100: ten digits in seconds, thirteen in milliseconds.
        const SECONDS: std::ops::Range<i64> = 1_000_000_000..4_102_444_800;
        let (unit, time) = if SECONDS.contains(&offset) {
            ("seconds", Timestamp::from_second(offset).ok()?)
        } else if SECONDS.contains(&(offset / 1_000)) {
            ("milliseconds", Timestamp::from_millisecond(offset).ok()?)
        } else {
            return None;
        };
        Some(format!(
            "{offset} is interpreted as an offset, not as {unit} since 1970 ({time})"
        ))
    }
}

/// Formats the position as a value of `--from`, with times in UTC.
impl fmt::Display for StartFrom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Beginning => f.write_str("beginning"),
            Self::Latest => f.write_str("latest"),
            Self::Stored => f.write_str("stored"),
            Self::BeforeEnd(count) => write!(f, "-{count}"),
            Self::Offset(offset) => write!(f, "{offset}"),
            Self::Time(millis) => match Timestamp::from_millisecond(*millis) {
                Ok(time) => write!(f, "{time}"),
                Err(_) => write!(f, "{millis} ms"),
            },
        }
    }
}
