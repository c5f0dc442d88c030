use fastrand::Rng;
use kafka_types::TopicPartition;

use crate::commit_metadata::{Finished, MAX_METADATA_LENGTH, Unreadable, Version, seal};
use crate::wall_time::WallTime;

type Fixture = (TopicPartition, i64, &'static str, Finished);

fn fixtures() -> Vec<Fixture> {
    let files = [
        include_str!("metadata-v1.txt"),
        include_str!("metadata-v2.txt"),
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
    assert_eq!(fixtures().len(), 7);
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
            decode(&format!("done.v3{}", &text[7..])),
            Err(Unreadable::Foreign)
        );
        assert_eq!(
            decode(&seal(Version::V1, vec![1; 4001], &partition, offset)),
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
