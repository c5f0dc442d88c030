//! The part of the commit metadata that says since when the waiting records of a delayed partition
//! exist.
//!
//! This is a stored format, specified in `docs/commit-metadata.md`. It follows the [list of
//! finished offsets](crate::Finished), or stands alone. It is written only for records without a
//! usable timestamp, and a reader that ignores it only delays them again.
//!
//! The delay of such a record counts from an *observed log end*: a log end after the record, and
//! the time at which the processor saw it.

use kafka_types::TopicPartition;

use crate::commit_metadata::{
    LONGEST_METADATA, Version, put_epoch, put_varint, seal, take_epoch, take_varint, unseal,
};
use crate::scheduler::LogId;

const SEPARATOR: char = ';';

/// When the log had reached some offsets after the committed one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seen {
    /// The log that the ends belong to. An owner that finds another one begins the delay again.
    pub(crate) log: LogId,
    /// Commits carry the observed log ends until they reach this offset.
    pub(crate) needed_end: i64,
    /// Log ends, each with a time in milliseconds since 1970. The ends rise, and the times do not
    /// fall.
    pub(crate) ends: Vec<(i64, u64)>,
}

/// Splits commit metadata into the list of finished offsets and the encoded observed log ends.
pub(crate) fn split(text: &str) -> (&str, Option<&str>) {
    let (finished, last) = text.split_once(SEPARATOR).unwrap_or(("", text));
    if last.starts_with(Version::Seen.prefix()) {
        (finished, Some(last))
    } else {
        (text, None)
    }
}

impl Seen {
    /// Appends the lowest ends that keep `text` within `limit` characters. Each must be after
    /// `committed`, as must `needed_end`.
    pub(crate) fn append(
        &self,
        text: &mut String,
        partition: &TopicPartition,
        committed: i64,
        limit: usize,
    ) {
        let used = if text.is_empty() {
            0
        } else {
            text.len() + SEPARATOR.len_utf8()
        };
        let capacity = Version::Seen.capacity(limit.min(LONGEST_METADATA).saturating_sub(used));
        let mut body = Vec::from(self.log.topic.to_be_bytes());
        put_epoch(&mut body, self.log.leader_epoch);
        put_varint(&mut body, self.needed_end.abs_diff(committed));
        // The length of the body after the last end that fits. Without one, nothing is appended.
        let mut length = None;
        let mut previous_end = committed;
        let mut previous_millis = 0;
        for &(end, millis) in &self.ends {
            put_varint(&mut body, end.abs_diff(previous_end));
            put_varint(&mut body, millis - previous_millis);
            if body.len() > capacity {
                break;
            }
            length = Some(body.len());
            previous_end = end;
            previous_millis = millis;
        }
        let Some(length) = length else { return };
        body.truncate(length);
        if !text.is_empty() {
            text.push(SEPARATOR);
        }
        text.push_str(&seal(Version::Seen, body, partition, committed));
    }

    /// Reads the observed log ends in the metadata of the offset `committed`; `None` if it has
    /// none, or they are damaged.
    pub(crate) fn decode(text: &str, partition: &TopicPartition, committed: i64) -> Option<Self> {
        if text.len() > LONGEST_METADATA {
            return None;
        }
        let (_, encoded) = split(text);
        let encoded = encoded?;
        let body = unseal(Version::Seen, encoded, partition, committed)?;
        let (topic, mut body) = body.split_first_chunk()?;
        let log = LogId {
            topic: u32::from_be_bytes(*topic),
            leader_epoch: take_epoch(&mut body)?,
        };
        let needed_end = committed.checked_add_unsigned(take_varint(&mut body)?)?;
        let mut ends = Vec::new();
        let mut end = committed;
        let mut millis = 0_u64;
        while !body.is_empty() {
            let step = take_varint(&mut body)?;
            if step == 0 {
                return None;
            }
            end = end.checked_add_unsigned(step)?;
            millis = millis.checked_add(take_varint(&mut body)?)?;
            ends.push((end, millis));
        }
        Some(Self {
            log,
            needed_end,
            ends,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Finished;

    /// Every release must read this.
    const FIXTURE: &str = "seen.v1:AQIDBAbmLuYugKDxwrE0ZODUA_Nb-xI";
    const FINISHED: &str = "done.v1:AQGxBQHLIV-z_V4";

    fn example() -> (Seen, TopicPartition) {
        let seen = Seen {
            log: LogId {
                topic: 0x0102_0304,
                leader_epoch: Some(5),
            },
            needed_end: 6_000,
            ends: vec![(6_000, 1_800_000_000_000), (6_100, 1_800_000_060_000)],
        };
        (seen, TopicPartition::new("orders", 0))
    }

    #[test]
    fn observed_ends_stand_alone_or_follow_the_finished_offsets() {
        let (seen, name) = example();
        for (finished, expected) in [
            ("", FIXTURE.to_owned()),
            (FINISHED, format!("{FINISHED};{FIXTURE}")),
        ] {
            let mut text = finished.to_owned();
            seen.append(&mut text, &name, 10, usize::MAX);
            assert_eq!(text, expected);
            assert_eq!(Seen::decode(&text, &name, 10).as_ref(), Some(&seen));
            let listed = Finished::decode(finished, &name, 10).unwrap();
            assert_eq!(Finished::decode(&text, &name, 10), Ok(listed));
        }
    }

    #[test]
    fn observed_ends_follow_finished_offsets_that_exceed_the_default_limit() {
        let ((seen, name), mut text) = (example(), FINISHED.to_owned() + &"A".repeat(5_000));
        seen.append(&mut text, &name, 10, 8_000);
        assert_eq!(Seen::decode(&text, &name, 10), Some(seen));
    }

    #[test]
    fn a_limit_drops_the_highest_ends_and_no_finished_offset() {
        let (seen, name) = example();
        for limit in FINISHED.len()..100 {
            let mut text = FINISHED.to_owned();
            seen.append(&mut text, &name, 10, limit);
            assert!(text.len() <= limit && split(&text).0 == FINISHED);
            let read = Seen::decode(&text, &name, 10);
            assert!(read.map_or(text == FINISHED, |read| seen.ends.starts_with(&read.ends)));
        }
    }

    #[test]
    fn damaged_observed_ends_and_those_of_another_offset_or_partition_are_ignored() {
        let (_, name) = example();
        assert_eq!(Seen::decode(FIXTURE, &name, 11), None);
        assert_eq!(
            Seen::decode(FIXTURE, &TopicPartition::new("orders", 1), 10),
            None
        );
        for length in 0..FIXTURE.len() {
            assert_eq!(Seen::decode(&FIXTURE[..length], &name, 10), None);
            let changed = format!("{}~{}", &FIXTURE[..length], &FIXTURE[length + 1..]);
            assert_eq!(Seen::decode(&changed, &name, 10), None);
        }
    }
}
