//! `auto.offset.reset`, and the durations in it.

use std::fmt;
use std::time::Duration;

/// Where a group, or a consumer without one, first starts on a topic: `auto.offset.reset`.
///
/// Any other partition without a valid position starts at its oldest record, except under
/// [`None`](Self::None):
///
/// - one whose position is out of range, because of retention, a truncation or **a seek past the
///   end**;
/// - one that was added, or whose topic was created or recreated, after the member subscribed;
/// - one without an offset, if another partition of its topic has one. Another client may have
///   left a group in that state.
///
/// A group commits the start that `Latest` or `ByDuration` has chosen, so that all members and
/// later runs use the same one. A plain consumer with `enable.auto.commit=false` does not. Each of
/// its partitions without an offset follows this setting, unless the member saw it appear.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OffsetReset {
    /// At the end: only records produced from now on.
    Latest,
    /// At the log start offset.
    Earliest,
    /// No reset: `poll` returns an error, and the application must seek.
    None,
    /// At the first record that is no older than this (KIP-1106).
    ByDuration(Duration),
}

const BY_DURATION: &str = "by_duration:";

impl OffsetReset {
    /// Parses a value of the key; `None` if it is invalid.
    pub(super) fn parse(text: &str) -> Option<Self> {
        // The first name in each arm is Java's. The others, and the case insensitivity, are
        // librdkafka's.
        match text.to_ascii_lowercase().as_str() {
            "latest" | "largest" | "end" => Some(Self::Latest),
            "earliest" | "smallest" | "beginning" => Some(Self::Earliest),
            "none" | "error" => Some(Self::None),
            _ => text
                .strip_prefix(BY_DURATION)
                .and_then(parse_duration)
                .map(Self::ByDuration),
        }
    }
}

/// Formats as a value of `auto.offset.reset`.
impl fmt::Display for OffsetReset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Earliest => f.write_str("earliest"),
            Self::None => f.write_str("none"),
            Self::ByDuration(duration) => match duration.subsec_nanos() {
                0 => write!(f, "{BY_DURATION}PT{}S", duration.as_secs()),
                nanos => write!(f, "{BY_DURATION}PT{}.{nanos:09}S", duration.as_secs()),
            },
        }
    }
}

/// Parses an ISO 8601 duration as `java.time.Duration` does: `PnDTnHnMn.nS`, with 24-hour days,
/// letters of either case, and an optional sign before the whole and before each number. Returns
/// `None` for a negative duration, which Kafka rejects.
pub(super) fn parse_duration(text: &str) -> Option<Duration> {
    let (negated, unsigned) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let parts = unsigned.strip_prefix(['P', 'p'])?;
    let (days, time) = match parts.split_once(['T', 't']) {
        Some((_, "")) => return None,
        Some((days, time)) => (days, time),
        None if parts.is_empty() => return None,
        None => (parts, ""),
    };
    let mut nanos: i128 = 0;
    if !days.is_empty() {
        nanos += whole_seconds(days.strip_suffix(['D', 'd'])?, 86_400)?;
    }
    let mut time = time;
    for (unit, seconds) in [(['H', 'h'], 3_600), (['M', 'm'], 60)] {
        if let Some((number, rest)) = time.split_once(unit) {
            nanos += whole_seconds(number, seconds)?;
            time = rest;
        }
    }
    if !time.is_empty() {
        nanos += decimal_seconds(time.strip_suffix(['S', 's'])?)?;
    }
    let nanos = u128::try_from(if negated { -nanos } else { nanos }).ok()?;
    let seconds = i64::try_from(nanos / NANOS_PER_SECOND.unsigned_abs()).ok()?;
    let subsecond = u32::try_from(nanos % NANOS_PER_SECOND.unsigned_abs()).ok()?;
    Some(Duration::new(seconds.unsigned_abs(), subsecond))
}

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// Converts a whole number of units, each `unit` seconds long, to nanoseconds.
fn whole_seconds(number: &str, unit: i64) -> Option<i128> {
    let seconds = number.parse::<i64>().ok()?.checked_mul(unit)?;
    Some(i128::from(seconds) * NANOS_PER_SECOND)
}

/// Converts seconds with at most nine decimals to nanoseconds.
fn decimal_seconds(number: &str) -> Option<i128> {
    let Some((whole, decimals)) = number.split_once(['.', ',']) else {
        return whole_seconds(number, 1);
    };
    if decimals.len() > 9 || !decimals.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let fraction = format!("{decimals:0<9}").parse::<i128>().ok()?;
    // The sign applies to the fraction too, even in "-0.5", whose whole part is zero.
    let signed = if whole.starts_with('-') {
        -fraction
    } else {
        fraction
    };
    Some(whole_seconds(whole, 1)? + signed)
}
