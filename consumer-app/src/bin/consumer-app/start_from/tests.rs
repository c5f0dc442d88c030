//! Tests of the values that `--from` accepts.

use super::*;

fn read(text: &str) -> Result<StartFrom, StartFromError> {
    text.parse()
}

#[test]
fn keywords_and_offsets_are_parsed() {
    assert_eq!(read("beginning"), Ok(StartFrom::Beginning));
    assert_eq!(read("latest"), Ok(StartFrom::Latest));
    assert_eq!(read("0"), Ok(StartFrom::Offset(0)));
    assert_eq!(read("9223372036854775807"), Ok(StartFrom::Offset(i64::MAX)));
    for text in [
        "-9223372036854775808",
        "9223372036854775808",
        "99999999999999999999999999",
    ] {
        assert_eq!(read(text), Err(StartFromError::NoOffset), "{text}");
    }
    for text in [
        "",
        " ",
        "s@",
        "s@soon",
        "Beginning",
        "1.5",
        "1e3",
        "0x10",
        "12:00",
        "yesterday",
        "@1700000000",
        "-",
        "PT1H",
        "1 ",
        "１",
    ] {
        assert_eq!(read(text), Err(StartFromError::Unknown), "{text}");
    }
}

#[test]
fn times_are_milliseconds_in_utc() {
    // The expected milliseconds come from date(1) of GNU coreutils.
    let cases = [
        ("1970-01-01T00:00:00Z", 0),
        ("2023-11-14T22:13:20Z", 1_700_000_000_000),
        ("2023-11-14T22:13:20.123Z", 1_700_000_000_123),
        ("2023-11-15T00:13:20+02:00", 1_700_000_000_000),
        ("2023-11-14T17:13:20-05:00", 1_700_000_000_000),
        ("2023-11-14 22:13:20z", 1_700_000_000_000),
        ("2024-02-29T12:00:00Z", 1_709_208_000_000),
        ("9999-12-30T00:00:00Z", 253_402_128_000_000),
    ];
    for (text, millis) in cases {
        assert_eq!(read(text), Ok(StartFrom::Time(millis)), "{text}");
    }
}

#[test]
fn a_fraction_of_a_millisecond_is_rounded_up() {
    // Record timestamps are whole milliseconds, so rounding down would match an older record.
    assert_eq!(
        read("2023-11-14T22:13:20.123000001Z"),
        Ok(StartFrom::Time(1_700_000_000_124))
    );
    assert_eq!(
        read("2023-11-14T22:13:20.999999999Z"),
        Ok(StartFrom::Time(1_700_000_001_000))
    );
    assert_eq!(
        read("2023-11-14T22:13:20.123000000Z"),
        Ok(StartFrom::Time(1_700_000_000_123))
    );
}

#[test]
fn a_time_without_a_zone_is_rejected_with_an_example() {
    for text in ["2023-11-14T22:13:20", "2023-11-14 22:13:20"] {
        assert_eq!(
            read(text).unwrap_err().to_string(),
            "the time has no zone: use 2023-11-14T22:13:20Z, or a UTC offset such as +02:00"
        );
    }
    let message = read("2023-11-14").unwrap_err().to_string();
    assert!(message.contains("use 2023-11-14T00:00:00Z"), "{message}");
}

#[test]
fn invalid_dates_and_times_before_1970_are_rejected() {
    // In ListOffsets, the timestamps -1 and -2 mean the end and the beginning of the log.
    for text in [
        "1969-12-31T23:59:59.999Z",
        "1969-12-31T23:59:59.998Z",
        "0001-01-01T00:00:00Z",
    ] {
        assert_eq!(read(text), Err(StartFromError::BeforeEpoch), "{text}");
    }
    for text in [
        "2023-02-29T00:00:00Z",
        "2023-13-01T00:00:00Z",
        "2023-11-14T25:00:00Z",
        "12023-11-14T22:13:20Z",
    ] {
        assert_eq!(read(text), Err(StartFromError::Unknown), "{text}");
    }
}

#[test]
fn an_offset_that_looks_like_a_unix_time_causes_a_note() {
    let seconds = StartFrom::Offset(1_700_000_000).note().unwrap();
    assert_eq!(
        seconds,
        "1700000000 is interpreted as an offset, not as seconds since 1970 (2023-11-14T22:13:20Z)"
    );
    let millis = StartFrom::Offset(1_700_000_000_123).note().unwrap();
    assert!(
        millis.contains("milliseconds") && millis.ends_with("(2023-11-14T22:13:20.123Z)"),
        "{millis}"
    );
    for offset in [
        0,
        999_999_999,
        4_102_444_800,
        999_999_999_999,
        4_102_444_800_000,
        i64::MAX,
    ] {
        assert_eq!(StartFrom::Offset(offset).note(), None, "{offset}");
    }
    for other in [
        StartFrom::Beginning,
        StartFrom::Latest,
        StartFrom::Time(1_700_000_000_000),
    ] {
        assert_eq!(other.note(), None);
    }
}

#[test]
fn start_positions_round_trip_through_display() {
    for text in [
        "beginning",
        "latest",
        "stored",
        "-5",
        "42",
        "2023-11-14T22:13:20.123Z",
    ] {
        assert_eq!(read(text).unwrap().to_string(), text);
    }
}
