//! Tests of the timing and the text of the notes.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// An arbitrary starting time.
fn start() -> Instant {
    actor_kit::now()
}

fn view(partition: i32, position: Option<i64>, end: Option<i64>) -> View {
    View {
        waits_for_transaction: false,
        name: TopicPartition::new("orders", partition),
        position,
        end,
    }
}

fn at_end() -> Stage {
    Stage::Reading(vec![view(0, Some(17), Some(17))])
}

fn stuck() -> Stage {
    Stage::Reading(vec![view(0, Some(17), Some(20))])
}

#[test]
fn a_wait_causes_one_note_after_the_delay() {
    let start = start();
    let mut silence = Silence::new(start);
    assert_eq!(silence.check(start, at_end), None);
    let early = start + FIRST_NOTE_DELAY - Duration::from_millis(1);
    assert_eq!(
        silence.check(early, || unreachable!(
            "the stage is not read before the delay ends"
        )),
        None
    );
    assert_eq!(silence.next_check(), start + FIRST_NOTE_DELAY);
    assert_eq!(
        silence.check(start + FIRST_NOTE_DELAY, at_end).as_deref(),
        Some("waiting at the end: no new records in orders-0 at offset 17")
    );
    for second in 1..100 {
        assert_eq!(
            silence.check(start + FIRST_NOTE_DELAY + second * SECOND, at_end),
            None
        );
    }
}

#[test]
fn the_first_note_comes_within_five_seconds() {
    let start = start();
    let mut silence = Silence::new(start);
    let notes = (0..)
        .map(|step| start + step * Duration::from_millis(500))
        .find(|&now| silence.check(now, at_end).is_some());
    assert!(notes.unwrap() <= start + 5 * SECOND);
}

#[test]
fn each_new_cause_of_a_wait_gets_a_note() {
    let topics = || Stage::Topics(vec!["orders".to_owned(), "bills".to_owned()]);
    let unknown = || Stage::Reading(vec![view(0, None, None)]);
    let unanswered = || Stage::Reading(vec![view(0, Some(3), None)]);
    let mut now = start();
    let mut silence = Silence::new(now);
    now += FIRST_NOTE_DELAY;
    let stages: [(&dyn Fn() -> Stage, &str); 5] = [
        (&topics, "waiting: no metadata for orders, bills"),
        (&unknown, "waiting: no position yet for orders-0"),
        (
            &unanswered,
            "waiting: no Fetch response for orders-0 at offset 3",
        ),
        (
            &stuck,
            "waiting: records exist but are not arriving from orders-0 at offset 17 of 20",
        ),
        (
            &at_end,
            "waiting at the end: no new records in orders-0 at offset 17",
        ),
    ];
    for (stage, text) in stages {
        assert_eq!(silence.check(now, stage).as_deref(), Some(text));
        now += SECOND;
        assert_eq!(silence.check(now, stage), None);
        now += SECOND;
    }
}

#[test]
fn a_note_names_the_worst_cause_and_at_most_three_partitions() {
    let start = start();
    let mut silence = Silence::new(start);
    let mut views: Vec<_> = (0..10)
        .map(|partition| view(partition, Some(5), Some(5)))
        .collect();
    views[7].end = Some(9);
    let stage = || Stage::Reading(views.clone());
    assert_eq!(
        silence.check(start + FIRST_NOTE_DELAY, stage).as_deref(),
        Some("waiting: records exist but are not arriving from orders-7 at offset 5 of 9")
    );
    views[7].end = Some(5);
    let stage = || Stage::Reading(views.clone());
    assert_eq!(
        silence
            .check(start + FIRST_NOTE_DELAY + SECOND, stage)
            .as_deref(),
        Some(
            "waiting at the end: no new records in orders-0 at offset 5, orders-1 at offset 5, orders-2 at offset 5 and 7 more"
        )
    );
}

#[test]
fn occasional_records_do_not_repeat_the_end_of_log_note() {
    let mut now = start();
    let mut silence = Silence::new(now);
    let mut notes = 0;
    for _ in 0..10 {
        now += 2 * FIRST_NOTE_DELAY;
        notes += usize::from(silence.check(now, at_end).is_some());
        silence.reset(now);
        assert_eq!(silence.check(now + SECOND, at_end), None);
    }
    assert_eq!(notes, 1);
    // A note about a fault is repeated for each period without records.
    for _ in 0..10 {
        now += 2 * FIRST_NOTE_DELAY;
        notes += usize::from(silence.check(now, stuck).is_some());
        silence.reset(now);
    }
    assert_eq!(notes, 11);
}

#[test]
fn an_empty_assignment_causes_no_note() {
    let start = start();
    let mut silence = Silence::new(start);
    assert_eq!(
        silence.check(start + FIRST_NOTE_DELAY, || Stage::Reading(Vec::new())),
        None
    );
}
