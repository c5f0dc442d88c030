//! What a successor repeats or skips after the events that random runs rarely combine: jumps,
//! leader epochs and other logs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use buffer_actor::JumpCause;
use kafka_types::TopicPartition;

use crate::commit_metadata::{Finished, KeyEntry};
use crate::fingerprint::{Fingerprint, Keyed};
use crate::segments::Receipt;
use crate::tracker::{Checkpoint, Position, Tracker};

/// Room for two entries, but not for the holes of a stuck key.
const LIMIT: usize = 120;
const END: i64 = 400;
const STUCK: &[u8] = b"stuck";
const OTHER: &[u8] = b"other";

#[derive(Debug)]
struct Record(&'static [u8]);

impl Keyed for Record {
    fn key(&self) -> Option<&[u8]> {
        Some(self.0)
    }
}

const fn key_at(offset: i64) -> &'static [u8] {
    if offset % 2 == 0 { STUCK } else { b"healthy" }
}

const fn at(offset: i64) -> Position {
    Position::new(offset, None)
}

fn receive(tracker: &mut Tracker, offset: i64, epoch: Option<i32>) -> Option<Receipt> {
    let record = Arc::new(Record(key_at(offset)));
    tracker.receive(offset, epoch, Some(record), actor_kit::now())
}

/// Finishes the healthy records, and returns the others.
fn process(tracker: &mut Tracker, offsets: Range<i64>) -> BTreeMap<i64, Receipt> {
    let mut stuck = BTreeMap::new();
    for offset in offsets {
        match receive(tracker, offset, None) {
            Some(receipt) if key_at(offset) == STUCK => _ = stuck.insert(offset, receipt),
            Some(receipt) => tracker.finish(receipt),
            None => {}
        }
    }
    stuck
}

/// Continues from a commit of offset 10.
fn restored(range: Range<i64>, entries: &[(&[u8], i64)], leader_epoch: Option<i32>) -> Tracker {
    let entries = entries.iter().map(|&(key, from)| KeyEntry {
        from,
        key: Fingerprint::of(Some(key)),
    });
    let finished = Finished {
        ranges: vec![range],
        entries: entries.collect(),
        leader_epoch,
        failing_since: None,
    };
    Tracker::restore(Checkpoint::new(at(10), finished))
}

/// `None` if the commit does not list all finished records.
fn successor(tracker: &Tracker) -> Option<Tracker> {
    let partition = TopicPartition::new("t", 0);
    let commit = tracker.commit(&partition, LIMIT).unwrap();
    let finished = Finished::decode(&commit.metadata, &partition, commit.position.offset).unwrap();
    (commit.is_complete).then(|| Tracker::restore(Checkpoint::new(commit.position, finished)))
}

#[track_caller]
fn assert_only_the_unfinished_return(tracker: &Tracker) {
    let mut next = successor(tracker).unwrap();
    let delivered = (0..END).filter(|offset| receive(&mut next, *offset, None).is_some());
    assert_eq!(
        Vec::from_iter(delivered),
        Vec::from_iter(tracker.unfinished())
    );
}

#[test]
fn an_entry_begins_after_the_highest_finished_record_of_its_key() {
    let mut tracker = Tracker::default();
    let stuck = process(&mut tracker, 0..END);
    for offset in [10, 6, 0] {
        tracker.finish(stuck[&offset]);
    }
    assert_only_the_unfinished_return(&tracker);
}

#[test]
fn an_entry_begins_after_the_records_that_a_seek_has_passed() {
    let mut tracker = Tracker::default();
    let stuck = process(&mut tracker, 0..10);
    tracker.finish(stuck[&2]);
    tracker.follow(at(20), JumpCause::Seek);
    process(&mut tracker, 20..END);
    assert_only_the_unfinished_return(&tracker);
}

#[test]
fn a_truncated_record_does_not_prevent_an_entry() {
    let mut tracker = Tracker::default();
    let stuck = process(&mut tracker, 0..END);
    tracker.finish(stuck[&(END - 2)]);
    tracker.follow(at(10), JumpCause::Lookup);
    process(&mut tracker, 10..END);
    assert_only_the_unfinished_return(&tracker);
}

#[test]
fn a_successors_commit_keeps_the_entries_that_it_has_not_reached() {
    // The commit has holes after a few records, and is folded after many.
    for position in [14, END] {
        let mut tracker = restored(11..600, &[(STUCK, 12), (OTHER, 500)], None);
        process(&mut tracker, 10..position);
        let next = successor(&tracker).unwrap();
        let is_known = |offset| next.is_known(offset, None, Some(OTHER));
        assert_eq!([499, 500].map(is_known), [true, false], "at {position}");
    }
}

#[test]
fn no_new_entry_covers_restored_ranges_whose_keys_are_unknown() {
    let mut tracker = restored(500..600, &[], None);
    process(&mut tracker, 10..END);
    assert!(successor(&tracker).is_none());
}

#[test]
fn a_restored_range_is_passed_only_up_to_its_first_entry() {
    let mut tracker = restored(11..20, &[(STUCK, 14)], None);
    let first = receive(&mut tracker, 10, None).unwrap();
    tracker.finish(first);
    assert_eq!(tracker.checkpoint().unwrap().position, at(14));
    // A record whose key is not known may be the stuck one.
    assert!(tracker.receive(14, None, None, actor_kit::now()).is_some());
}

#[test]
fn a_truncation_or_a_later_leader_epoch_discards_the_restored_ranges() {
    let mut truncated = restored(11..20, &[], None);
    truncated.follow(at(5), JumpCause::Lookup);
    assert!(!truncated.is_known(12, None, None));

    let mut rewritten = restored(11..20, &[], Some(1));
    assert_eq!(
        [1, 2].map(|epoch| rewritten.is_known(12, Some(epoch), None)),
        [true, false]
    );
    receive(&mut rewritten, 10, Some(2));
    assert_eq!(rewritten.checkpoint().unwrap().finished.ranges, []);
}

#[test]
fn ranges_beyond_the_log_end_are_discarded_unless_a_later_leader_reports_it() {
    for (end, epoch, is_kept) in [(19, 1, false), (20, 1, true), (19, 2, true)] {
        let mut tracker = restored(11..20, &[], Some(1));
        tracker.check_log_end(Position::new(end, Some(epoch)));
        assert_eq!(
            tracker.is_known(12, Some(1), None),
            is_kept,
            "{end}, {epoch}"
        );
    }
}

#[test]
fn a_commit_has_the_leader_epochs_of_its_records_through_jumps_and_gaps() {
    let mut tracker = restored(11..20, &[], Some(5));
    tracker.follow(at(0), JumpCause::Seek);
    let first = receive(&mut tracker, 0, Some(1)).unwrap();
    tracker.finish(first);
    receive(&mut tracker, 5, Some(2));
    tracker.follow(at(8), JumpCause::Seek);
    let Checkpoint { position, finished } = tracker.checkpoint().unwrap();
    assert_eq!(
        (position, finished.leader_epoch),
        (Position::new(5, Some(2)), Some(2))
    );
}

#[test]
fn a_new_topic_forgets_the_records_below_its_position() {
    let mut tracker = Tracker::default();
    receive(&mut tracker, 0, None);
    tracker.follow(at(5), JumpCause::NewTopic);
    assert_eq!(tracker.checkpoint().unwrap().position, at(5));
}

#[test]
fn a_rewind_forgets_what_was_known_about_its_offsets() {
    let mut tracker = Tracker::default();
    let stuck = process(&mut tracker, 0..10);
    tracker.finish_for_good(stuck[&8]);

    tracker.follow(at(0), JumpCause::Seek);
    receive(&mut tracker, 0, None);
    receive(&mut tracker, 5, None);
    assert!(!tracker.is_unfinished(stuck[&0]));
    let transaction = tracker.commit_after(std::iter::empty(), Some).unwrap();
    assert_eq!(transaction.finished.ranges, []);
}
