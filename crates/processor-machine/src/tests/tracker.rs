use std::collections::BTreeSet;

use buffer_actor::JumpCause;
use fastrand::Rng;

use crate::tracker::{Checkpoint, Position, Tracker};

fn at(offset: i64) -> Position {
    Position {
        offset,
        leader_epoch: None,
    }
}

fn covers(checkpoint: &Checkpoint, offset: i64) -> bool {
    offset < checkpoint.position.offset
        || checkpoint
            .finished
            .ranges
            .iter()
            .any(|range| range.contains(&offset))
}

/// Records arrive with gaps and finish in any order. Owners change, and compaction removes records
/// in between.
#[test]
fn p01_a_checkpoint_covers_exactly_the_finished_records() {
    for seed in 0..200 {
        let mut rng = Rng::with_seed(seed);
        let mut log: BTreeSet<i64> = (0..80).filter(|_| rng.u8(..4) > 0).collect();
        let (mut tracker, mut next) = (Tracker::default(), 0);
        let (mut running, mut finished) = (Vec::new(), BTreeSet::new());
        tracker.follow(at(0), JumpCause::Lookup);
        while next < 80 || !running.is_empty() {
            match rng.u8(..40) {
                0 => {
                    let checkpoint = tracker.checkpoint().unwrap();
                    next = checkpoint.position.offset;
                    tracker = Tracker::restore(checkpoint);
                    running.clear();
                    log.retain(|_| rng.u8(..20) > 0);
                }
                1..12 if !running.is_empty() => {
                    let (offset, receipt) = running.swap_remove(rng.usize(..running.len()));
                    tracker.finish(receipt);
                    assert!(
                        finished.insert(offset),
                        "seed {seed}: {offset} was repeated"
                    );
                }
                _ => {
                    if let Some(&offset) = log.range(next..).next() {
                        let receipt = tracker.receive(
                            offset,
                            Some(offset as i32 / 30),
                            None,
                            actor_kit::now(),
                        );
                        running.extend(receipt.map(|receipt| (offset, receipt)));
                        next = offset + 1;
                    } else {
                        next = 80;
                        tracker.advance(Position {
                            offset: next,
                            leader_epoch: Some(2),
                        });
                    }
                }
            }
            let checkpoint = tracker.checkpoint().unwrap();
            assert!(
                !covers(&checkpoint, checkpoint.position.offset),
                "seed {seed}"
            );
            for offset in &log {
                assert_eq!(
                    covers(&checkpoint, *offset),
                    finished.contains(offset),
                    "seed {seed}: {offset}"
                );
            }
        }
        assert_eq!(
            tracker.checkpoint().unwrap().position.offset,
            80,
            "seed {seed}"
        );
    }
}

#[test]
fn a_record_from_before_a_rewind_does_not_finish_its_replacement() {
    let mut tracker = Tracker::default();
    let old = tracker.receive(5, Some(0), None, actor_kit::now()).unwrap();
    tracker.follow(at(5), JumpCause::Lookup);
    let new = tracker.receive(5, Some(1), None, actor_kit::now()).unwrap();
    tracker.finish(old);
    assert_eq!(tracker.checkpoint().unwrap().position.offset, 5);
    tracker.finish(new);
    assert_eq!(
        tracker.checkpoint().unwrap().position,
        Position {
            offset: 6,
            leader_epoch: Some(1)
        }
    );
}

#[test]
fn p01_a_truncation_keeps_the_unfinished_records_before_it() {
    let mut tracker = Tracker::default();
    let [kept, _truncated] = [10, 70].map(|offset| {
        tracker
            .receive(offset, Some(0), None, actor_kit::now())
            .unwrap()
    });
    tracker.follow(at(50), JumpCause::Lookup);
    let checkpoint = tracker.checkpoint().unwrap();
    assert_eq!(checkpoint.position.offset, 10);
    assert!((50..100).all(|offset| !covers(&checkpoint, offset)));
    tracker.finish(kept);
    assert_eq!(tracker.checkpoint().unwrap().position.offset, 50);
}
