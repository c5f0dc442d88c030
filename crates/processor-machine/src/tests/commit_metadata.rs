use std::collections::BTreeSet;

use actor_kit::{Sweep, sweep};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fastrand::Rng;
use kafka_types::TopicPartition;

use crate::commit_metadata::{Finished, KeyEntry, MAX_METADATA_LENGTH, Unreadable, Version, seal};
use crate::fingerprint::Fingerprint;
use crate::tracker::{Checkpoint, Position, Tracker};
use crate::wall_time::WallTime;

type Fixture = (TopicPartition, i64, &'static str, Finished);

/// Parses `key=fingerprint@from`, and checks the fingerprint.
fn entry(field: &str) -> Option<KeyEntry> {
    let (key, from) = field.split_once('@')?;
    let (key, expected) = key.split_once('=')?;
    let key = Fingerprint::of((key != "null").then(|| key.trim_matches('"').as_bytes()));
    assert_eq!(format!("{:032x}", u128::from_be_bytes(key.0)), expected);
    let from = from.parse().unwrap();
    Some(KeyEntry { from, key })
}

fn fixtures() -> Vec<Fixture> {
    let files = [
        include_str!("metadata-v1.txt"),
        include_str!("metadata-v2.txt"),
        include_str!("metadata-v3.txt"),
    ];
    let lines = files
        .into_iter()
        .flat_map(str::lines)
        .filter(|line| !line.starts_with('#'));
    let parse = |line: &'static str| {
        let fields: Vec<_> = line.split(' ').collect();
        let ranges = fields[5..]
            .iter()
            .filter_map(|range| range.split_once(".."));
        let since = fields[5..]
            .iter()
            .find_map(|field| field.strip_prefix("since="));
        let finished = Finished {
            ranges: ranges
                .map(|(start, end)| start.parse().unwrap()..end.parse().unwrap())
                .collect(),
            entries: fields[5..].iter().copied().filter_map(entry).collect(),
            leader_epoch: fields[3].parse().ok(),
            failing_since: since.map(|nanos| WallTime::from_nanos(nanos.parse().unwrap())),
        };
        (
            TopicPartition::new(fields[0], fields[1].parse().unwrap()),
            fields[2].parse().unwrap(),
            fields[4],
            finished,
        )
    };
    lines.map(parse).collect()
}

#[test]
fn the_fixtures_of_all_versions_are_read_and_written() {
    assert_eq!(fixtures().len(), 11);
    for (partition, offset, text, finished) in fixtures() {
        assert_eq!(
            finished.encode(&partition, offset, MAX_METADATA_LENGTH).0,
            text
        );
        assert_eq!(Finished::decode(text, &partition, offset), Ok(finished));
    }
}

#[test]
fn damaged_moved_and_foreign_metadata_is_rejected() {
    for (partition, offset, text, _) in fixtures() {
        let decode = |text: &str| Finished::decode(text, &partition, offset);
        for index in 1..text.len() {
            assert!(decode(&text[..index]).is_err());
            for other in (' '..='~').chain(['é']) {
                let changed = format!("{}{other}{}", &text[..index], &text[index + 1..]);
                assert_eq!(decode(&changed).is_ok(), changed == text, "{changed}");
            }
        }
        for (partition, offset) in [
            (partition.clone(), offset + 1),
            (TopicPartition::new(partition.topic(), 1), offset),
            (TopicPartition::new("other", partition.partition()), offset),
        ] {
            assert_eq!(
                Finished::decode(text, &partition, offset),
                Err(Unreadable::Damaged)
            );
        }
        assert_eq!(
            decode(&format!("done.v4{}", &text[7..])),
            Err(Unreadable::Foreign)
        );
        assert_eq!(
            decode(&seal(Version::V1, vec![1; 25_001], &partition, offset)),
            Err(Unreadable::Damaged)
        );
    }
}

#[test]
fn a_length_limit_drops_only_the_highest_ranges() {
    let partition = TopicPartition::new("t", 0);
    for seed in 0..300 {
        let mut rng = Rng::with_seed(seed);
        let (count, longest, limit) = (rng.usize(..2000), 1 << rng.u32(..30), rng.usize(..5000));
        let mut position = 5;
        let mut step = || {
            position += rng.i64(1..=longest);
            position
        };
        let finished = Finished {
            ranges: (0..count).map(|_| step()..step()).collect(),
            entries: Vec::new(),
            leader_epoch: Some(3),
            failing_since: rng.bool().then(|| WallTime::from_nanos(rng.u64(..1 << 63))),
        };
        let (text, kept) = finished.encode(&partition, 5, limit);
        let unused = limit
            .min(MAX_METADATA_LENGTH)
            .checked_sub(text.len())
            .expect("too long");
        assert!(kept == count || unused < 30, "seed {seed}");
        assert_eq!(
            Finished::decode(&text, &partition, 5).unwrap().ranges,
            finished.ranges[..kept],
            "seed {seed}"
        );
    }
}

sweep!(a_length_limit_ends_the_ranges_before_any_entry_that_it_drops);
fn a_length_limit_ends_the_ranges_before_any_entry_that_it_drops(sweep: &Sweep) {
    let (partition, mut shortened) = (TopicPartition::new("t", 0), 0);
    let seeds: usize = sweep.size(100, 1000);
    for seed in 0..seeds as u64 {
        let mut rng = Rng::with_seed(seed);
        let (count, keys, limit) = (rng.usize(1..400), rng.u8(1..), rng.usize(..5000));
        let mut end = 5;
        let mut step = || {
            end += rng.i64(1..200);
            end
        };
        let mut ranges = Vec::from_iter((0..count).map(|_| step()..step()));
        let mut entries = Vec::from_iter((0..keys).map(|key| KeyEntry {
            from: rng.i64(5..end),
            key: Fingerprint::of(Some(&[key])),
        }));
        if rng.bool() {
            (ranges[0].start, entries[0].from) = (5, 5);
        }
        entries.sort_unstable();
        let whole = Finished {
            ranges,
            entries,
            leader_epoch: Some(3),
            failing_since: rng
                .bool()
                .then(|| WallTime::from_nanos(rng.u64(1..1 << 63))),
        };
        let (text, kept) = whole.encode(&partition, 5, limit);
        assert!(text.len() <= limit.min(MAX_METADATA_LENGTH), "seed {seed}");
        let part = Finished::decode(&text, &partition, 5).unwrap();
        assert_eq!(kept == count, part == whole, "seed {seed}");
        let end = part.end().unwrap_or(5);
        let ranges = whole.ranges.iter().filter(|range| range.start < end);
        let ranges = ranges.map(|range| range.start..range.end.min(end));
        assert_eq!(part.ranges, Vec::from_iter(ranges), "seed {seed}");
        let entries = whole.entries.iter().filter(|entry| entry.from < end);
        assert_eq!(
            part.entries,
            Vec::from_iter(entries.copied()),
            "seed {seed}"
        );
        shortened += usize::from(kept < count && !part.entries.is_empty());
    }
    assert!(shortened > seeds / 10, "{shortened}");
}

sweep!(mutated_and_resealed_metadata_is_rejected_or_keeps_the_invariants);
/// The damage gets a valid checksum, so that it reaches the parser. What that accepts must be a
/// commit that a tracker could have made, and a tracker must carry it on without passing an entry.
fn mutated_and_resealed_metadata_is_rejected_or_keeps_the_invariants(sweep: &Sweep) {
    let (fixtures, mut accepted) = (fixtures(), 0);
    let seeds: usize = sweep.size(20_000, 200_000);
    for seed in 0..seeds as u64 {
        let mut rng = Rng::with_seed(seed);
        let (partition, committed, text, _) = rng.choice(&fixtures).unwrap();
        let mut body = URL_SAFE_NO_PAD.decode(&text[8..]).unwrap();
        body.truncate(body.len() - 4);
        for _ in 0..rng.usize(..4) {
            let at = rng.usize(..=body.len());
            let until = body.len().min(at + [0, 1, 1, 17, 1000][rng.usize(..5)]);
            let replacement = match rng.u8(..5) {
                0 => Vec::new(),
                1 => body[at.saturating_sub(17)..until].to_vec(),
                2 => vec![0xff; rng.usize(..11)],
                _ => vec![[0, 1, 0x80, rng.u8(..)][rng.usize(..4)]],
            };
            body.splice(at..until, replacement);
        }
        let version = [Version::V1, Version::V2, Version::V3, Version::V3][rng.usize(..4)];
        let text = seal(version, body, partition, *committed);
        let Ok(finished) = Finished::decode(&text, partition, *committed) else {
            continue;
        };
        let (entries, ranges) = (&finished.entries, &finished.ranges);
        assert_eq!(entries.is_empty(), version != Version::V3, "seed {seed}");
        let keys = BTreeSet::from_iter(entries.iter().map(|entry| entry.key));
        assert_eq!(keys.len(), entries.len(), "seed {seed}");
        let span = *committed..finished.end().unwrap_or(*committed);
        assert!(
            entries.iter().all(|entry| span.contains(&entry.from)),
            "seed {seed}"
        );
        let has_entry_at_start = entries.iter().any(|entry| entry.from == *committed);
        let bounds = ranges.iter().flat_map(|range| [range.start, range.end]);
        let mut bounds = Vec::from_iter(bounds);
        bounds.insert(0, committed - i64::from(has_entry_at_start));
        assert!(bounds.is_sorted_by(|a, b| a < b), "seed {seed}");

        let position = Position::new(*committed, None);
        let tracker = Tracker::restore(Checkpoint::new(position, finished.clone()));
        let next = tracker.commit(partition, MAX_METADATA_LENGTH).unwrap();
        assert_eq!(next.position, position, "seed {seed}");
        let mut carried = Finished::decode(&next.metadata, partition, *committed).unwrap();
        assert_eq!(&carried.ranges, ranges, "seed {seed}");
        carried.entries.retain(|entry| entries.contains(entry));
        assert_eq!(carried.entries.len(), entries.len(), "seed {seed}");
        accepted += usize::from(version == Version::V3);
    }
    assert!(accepted > seeds / 20, "{accepted}");
}

/// Random bodies get a valid checksum, so that they reach the parser.
#[test]
fn fuzzed_bodies_never_cover_the_committed_offset() {
    let partition = TopicPartition::new("t", 0);
    let mut accepted = 0;
    for seed in 0..100_000 {
        let mut rng = Rng::with_seed(seed);
        let committed = rng.choice([0, 1 << 40, i64::MAX - 100, i64::MAX]).unwrap();
        let body =
            (0..rng.usize(..40)).map(|_| [rng.u8(..), rng.u8(..4), 0xff, 0x80][rng.usize(..4)]);
        let body = body.collect();
        let text = seal(
            rng.choice([Version::V1, Version::V2]).unwrap(),
            body,
            &partition,
            committed,
        );
        let Ok(finished) = Finished::decode(&text, &partition, committed) else {
            continue;
        };
        let bounds = finished
            .ranges
            .iter()
            .flat_map(|range| [range.start, range.end]);
        assert!(
            [committed]
                .into_iter()
                .chain(bounds)
                .is_sorted_by(|a, b| a < b),
            "seed {seed}"
        );
        accepted += 1;
    }
    assert!(accepted > 1000, "{accepted}");
}

#[test]
fn a_tracker_that_keeps_to_its_room_has_only_complete_commits() {
    let (partition, now) = (TopicPartition::new("t", 0), actor_kit::now());
    for seed in 0..40 {
        let (mut rng, mut tracker) = (Rng::with_seed(seed), Tracker::default());
        let (limit, gap) = (rng.usize(50..200), 1 << rng.u32(..20));
        let (mut offset, mut unfinished) = (0, Vec::new());
        for _ in 0..200 {
            for _ in 0..tracker.room(limit) {
                offset += rng.i64(1..=gap);
                let receipt = tracker.receive(offset, Some(i32::MAX), None, now).unwrap();
                tracker.failed(receipt, WallTime::from_nanos(1 << 62));
                unfinished.push(receipt);
            }
            assert!(
                tracker.commit(&partition, limit).unwrap().is_complete,
                "seed {seed}"
            );
            tracker.finish(unfinished.swap_remove(rng.usize(..unfinished.len())));
        }
    }
}
