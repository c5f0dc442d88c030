//! Treats arbitrary bytes as commit metadata, and as the body of each version with a valid
//! checksum. Whatever a member accepts, it must be able to restore and to commit again, without
//! marking another offset as finished.

#![no_main]

use std::time::Duration;

use actor_kit::{Backoff, Jitter};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use processor_machine::*;
use record_batch::TopicPartition;

const HOUR: Duration = Duration::from_secs(3600);

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let [offset, limit, body @ ..] = input else {
        return;
    };
    let committed = [0, 1 << 40, i64::MAX - 100, i64::MAX][usize::from(offset % 4)];
    let (name, limit) = (TopicPartition::new("t", 0), usize::from(*limit) * 16);
    let sealed = ["done.v1:", "done.v2:", "done.v3:", "seen.v1:"]
        .map(|prefix| seal(prefix, body, committed));
    for text in sealed
        .iter()
        .map(String::as_str)
        .chain(str::from_utf8(body))
    {
        restore_finished(text, &name, committed, limit);
        restore_delay(text, &name, committed, limit);
    }
});

/// As `docs/commit-metadata.md` specifies.
fn seal(prefix: &str, body: &[u8], committed: i64) -> String {
    let covered = if prefix == "done.v1:" { "" } else { prefix };
    let input = [
        covered.as_bytes(),
        b"t",
        &[0; 4],
        &committed.to_be_bytes(),
        body,
    ];
    let checksum = crc32fast::hash(&input.concat()).to_be_bytes();
    prefix.to_owned() + &URL_SAFE_NO_PAD.encode([body, &checksum].concat())
}

fn restore_finished(text: &str, name: &TopicPartition, committed: i64, limit: usize) {
    let Ok(finished) = Finished::decode(text, name, committed) else {
        return;
    };
    let bounds = (finished.ranges.iter()).flat_map(|range| [range.start, range.end]);
    assert!(
        bounds.clone().is_sorted_by(|a, b| a < b)
            && bounds.min().is_none_or(|first| first >= committed)
    );

    let position = Position::new(committed, None);
    let tracker = Tracker::restore(Checkpoint::new(position, finished.clone()));
    let commit = tracker.commit(name, limit).expect("a restored position");
    assert!(commit.position == position && commit.metadata.len() <= limit);
    let carried = Finished::decode(&commit.metadata, name, committed).expect("our own metadata");
    assert!(carried.ranges.len() <= finished.ranges.len());
    for (new, old) in carried.ranges.iter().zip(&finished.ranges) {
        assert!(new.start == old.start && new.end <= old.end);
    }
}

fn restore_delay(text: &str, name: &TopicPartition, committed: i64, limit: usize) {
    let backoff = Backoff {
        base: HOUR,
        max: HOUR,
    };
    let mut route = RouteLimits::new(1, backoff);
    route.delay = Some(HOUR);
    let mut scheduler = Scheduler::<()>::new(Limits::new(1 << 20, 500), [route], Jitter::new(1));
    scheduler.assign([(name.clone(), RouteId::ONLY, Tracker::default())]);
    let (now, wall) = (actor_kit::now(), WallTime::from_nanos(1 << 60));
    scheduler.restore_delay(name, committed, text, now, wall);

    // No stored time makes a record wait for longer than one delay.
    scheduler.delay(
        name,
        committed,
        -1,
        LogView::new(LogId::new(None, None), None, now, wall),
    );
    assert!(scheduler.delayed(now).all(|(_, rest)| rest <= HOUR));
    let mut stored = String::new();
    scheduler.store_delay(name, committed, &mut stored, limit);
    assert!(stored.len() <= limit);
    assert_eq!(
        Finished::decode(&stored, name, committed),
        Ok(Finished::default())
    );
}
