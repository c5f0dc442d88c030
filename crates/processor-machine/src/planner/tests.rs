//! The planner with a scheduler, and reports in place of a broker.

use std::ops::Range;

use actor_kit::Backoff;
use producer_actor::{Message, ProduceError, SendFailure, WriteReport};

use super::*;
use crate::{Arrival, Limits, OrderKey, RouteId, RouteLimits, Selection, Tracker};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);

/// An input partition and an offset.
type Id = (i32, i64);

struct Pipeline {
    scheduler: Scheduler<Id>,
    planner: TransactionPlanner,
    is_in_order: bool,
    open: Vec<Selection<Id>>,
    now: Instant,
}

fn input(partition: i32) -> TopicPartition {
    TopicPartition::new("in", partition)
}

fn output(topic: &str, bytes: usize) -> Message {
    Message::keyed(topic.into(), None, Some(vec![0; bytes].into()), Vec::new())
}

fn report(write_time: Duration) -> WriteReport {
    let mut report = WriteReport::default();
    (report.write_time, report.total_time) = (Some(write_time), write_time);
    (report.timeout, report.requests) = (TIMEOUT, 1);
    report
}

fn cut_short(unwritten: Range<usize>) -> WriteReport {
    let mut report = report(TIMEOUT);
    report.unwritten = unwritten.collect();
    report
}

fn outage(topic: &str, partition: Option<(i32, i32)>) -> WriteReport {
    let mut found = Unavailable::new(topic.into(), partition);
    found.error = Some(ProduceError::Closed);
    let mut report = report(SECOND);
    report.unavailable = vec![found];
    report
}

impl Pipeline {
    fn new() -> Self {
        let (base, max, now) = (SECOND, SECOND, actor_kit::now());
        let routes = [RouteLimits::new(1, Backoff { base, max })];
        let mut scheduler = Scheduler::new(Limits::new(1 << 30, 100), routes, Jitter::new(1));
        scheduler.assign((0..2).map(|index| (input(index), RouteId::ONLY, Tracker::default())));
        Self {
            scheduler,
            planner: TransactionPlanner::new(now, Jitter::new(1)),
            is_in_order: false,
            open: Vec::new(),
            now,
        }
    }

    /// Stages records whose keys are their offsets modulo 3.
    fn stage(&mut self, partition: i32, offsets: Range<i64>, outputs: &[Message]) {
        for offset in offsets {
            let key = Some(OrderKey::new(offset as u64 % 3));
            let arrival = Arrival::new((partition, offset), offset, None, key, 100);
            self.scheduler.admit(&input(partition), [arrival], self.now);
            let work = self.scheduler.start(RouteId::ONLY, self.now).unwrap();
            (self.scheduler).stage(work, outputs, Finish::Succeeded, self.now);
        }
    }

    fn begin(&mut self) -> Vec<Id> {
        let assigned = vec![input(0), input(1)];
        for partition in self.planner.begin(&mut self.scheduler, assigned, self.now) {
            let found =
                (self.scheduler).select(&partition, self.is_in_order, &mut self.planner, Some);
            self.open.extend(found.map(|(selection, _)| selection));
        }
        let records = self.open.iter().flat_map(|selection| {
            let partition = selection.owner.partition as i32;
            (selection.records.iter()).map(move |record| (partition, record.offset()))
        });
        records.collect()
    }

    fn end(&mut self, ending: &Ending, report: &WriteReport) -> Conclusion {
        self.now += report.total_time;
        let mut open = Vec::from_iter(&mut self.open);
        let conclusion = self.planner.end(&mut open, ending, report, self.now);
        for selection in self.open.drain(..) {
            match ending {
                Ending::Committed => drop(self.scheduler.committed(selection)),
                _ => self.scheduler.aborted(selection),
            }
        }
        self.scheduler.end_transaction();
        conclusion
    }

    fn commit(&mut self) -> Vec<Id> {
        let records = self.begin();
        self.end(&Ending::Committed, &report(Duration::ZERO));
        records
    }

    fn fail(&mut self, ending: &Ending, report: &WriteReport) -> Conclusion {
        self.begin();
        self.end(ending, report)
    }
}

#[test]
fn an_unavailable_partition_holds_its_records_and_those_ordered_after_them() {
    for (is_in_order, expected) in [
        (false, vec![(1, 0), (0, 0), (0, 2), (0, 3)]),
        (true, vec![(1, 0), (0, 0)]),
    ] {
        let mut test = Pipeline::new();
        test.is_in_order = is_in_order;
        test.stage(0, 0..1, &[output("audit", 1).in_partition(0)]);
        test.stage(0, 1..2, &[output("audit", 1).in_partition(1)]);
        test.stage(0, 2..5, &[output("out", 1)]);
        // A record without a key can go to the other partition.
        test.stage(1, 0..1, &[output("audit", 1)]);
        let next = (test.fail(&Ending::Aborted, &outage("audit", Some((1, 2))))).next;
        assert_eq!(next, NextTransaction::Now);
        assert_eq!(test.commit(), expected);
        assert_eq!(test.planner.held(), [input(0)]);
        assert!(test.planner.unavailable().is_some());
        test.now += SECOND;
        assert_eq!(test.commit().len(), 6 - expected.len());
        assert!(test.planner.suspects().is_empty() && test.planner.held().is_empty());
    }
}

#[test]
fn the_retries_of_an_unavailable_topic_back_off() {
    let mut test = Pipeline::new();
    test.stage(0, 0..1, &[output("audit", 1)]);
    for millis in [250, 500, 1000, 2000, 4000, 4000] {
        assert_eq!(test.begin(), [(0, 0)]);
        test.end(&Ending::Aborted, &outage("audit", None));
        assert_eq!(test.begin(), []);
        let next = test.end(&Ending::Committed, &WriteReport::default()).next;
        test.now += Duration::from_millis(millis);
        assert_eq!(next, NextTransaction::Complete(Some(test.now)));
    }
}

#[test]
fn accepted_outputs_commit_before_a_new_rejection_can_abort_them_again() {
    let mut test = Pipeline::new();
    test.stage(0, 0..3, &[output("out", 1), output("out", 1)]);
    let mut writes = report(SECOND);
    writes.rejected = vec![SendFailure::new(4, ProduceError::Closed); 2];
    let rejections = test.fail(&Ending::Aborted, &writes).rejections;
    let [Rejection { receipt, .. }] = rejections[..] else {
        panic!("{rejections:?}")
    };
    let (work, _) = test.scheduler.reject(&input(0), receipt, test.now).unwrap();
    test.scheduler.stage(work, &[], Finish::Skipped, test.now);
    test.stage(0, 3..4, &[output("out", 1)]);
    // Nothing speaks against the other partition, so its untried record does not wait.
    test.stage(1, 0..1, &[output("out", 1)]);
    assert_eq!(test.commit(), [(1, 0), (0, 0), (0, 1), (0, 2)]);
    assert_eq!(test.commit(), [(0, 3)]);
}

#[test]
fn a_record_that_keeps_timing_out_alone_fails_and_lets_the_others_commit_meanwhile() {
    let mut test = Pipeline::new();
    test.stage(0, 0..1, &vec![output("out", 10_000); 50]);
    test.stage(1, 0..1, &[output("out", 1)]);
    assert_eq!(test.commit(), [(1, 0)]);
    for attempt in 1..=3 {
        assert_eq!(test.begin(), [(0, 0)]);
        let rejections = test.end(&Ending::TimedOut, &cut_short(20..50)).rejections;
        assert_eq!(rejections.len(), usize::from(attempt == 3));
        test.stage(1, attempt..attempt + 1, &[output("out", 1)]);
        if attempt < 3 {
            assert_eq!(test.commit(), [(1, attempt)]);
        }
        test.now += TIMEOUT;
    }
}

#[test]
fn a_timeout_beside_much_smaller_records_counts_against_the_large_one() {
    let mut test = Pipeline::new();
    test.stage(0, 0..1, &vec![output("out", 4_000); 50]);
    test.stage(1, 0..1, &[output("out", 1)]);
    assert_eq!(test.begin(), [(1, 0), (0, 0)]);
    test.end(&Ending::TimedOut, &cut_short(20..51));
    assert_eq!(test.commit(), [(1, 0)]);
    for attempt in 2..=3 {
        test.now += TIMEOUT;
        let rejections = test.fail(&Ending::TimedOut, &cut_short(20..50)).rejections;
        assert_eq!(rejections.len(), usize::from(attempt == 3));
    }
}

#[test]
fn a_timeout_with_a_brokers_error_does_not_count_against_a_record() {
    let mut test = Pipeline::new();
    test.stage(0, 0..1, &vec![output("out", 10_000); 50]);
    let mut writes = cut_short(20..50);
    writes.has_retried = true;
    for _ in 0..10 {
        assert_eq!(test.begin(), [(0, 0)]);
        assert!(test.end(&Ending::TimedOut, &writes).rejections.is_empty());
    }
}

#[test]
fn the_size_limit_recovers_although_each_request_takes_most_of_the_timeout() {
    let mut test = Pipeline::new();
    test.stage(0, 0..2, &[output("out", 1)]);
    test.fail(&Ending::TimedOut, &cut_short(1..2));
    test.stage(0, 2..1000, &[output("out", 1)]);
    let mut transactions = 0;
    while !test.begin().is_empty() {
        test.end(&Ending::Committed, &report(SECOND * 8));
        transactions += 1;
    }
    assert!(transactions <= 11, "{transactions}");
}

#[test]
fn the_size_limit_causes_no_timeout_on_a_broker_that_serves_one_request_at_a_time() {
    let mut test = Pipeline::new();
    test.stage(0, 0..1000, &[output("out", 20_000)]);
    while let records @ 1.. = test.begin().len() as u32 {
        let mut report = report(SECOND / 2 * records);
        report.requests = records;
        assert!(report.total_time < TIMEOUT, "{records} records");
        test.end(&Ending::Committed, &report);
    }
}

#[test]
fn a_timeout_of_the_coordinator_does_not_limit_the_size() {
    let mut test = Pipeline::new();
    test.stage(0, 0..100, &[output("out", 1)]);
    test.fail(&Ending::TimedOut, &report(SECOND));
    assert_eq!(test.commit().len(), 100);
}

#[test]
fn under_a_quota_a_transaction_takes_one_request_until_the_throttling_has_ended() {
    let mut test = Pipeline::new();
    test.stage(0, 0..2000, &[output("out", 10_022)]);
    assert_eq!([(); 2].map(|()| test.commit().len()), [25, 200]);
    let mut writes = cut_short(200..1604);
    (writes.requests, writes.throttle_time) = (2, TIMEOUT);
    test.fail(&Ending::TimedOut, &writes);
    assert_eq!([(); 3].map(|()| test.commit().len()), [75; 3]);
    test.now += SECOND * 12;
    test.commit();
    assert_eq!(test.commit().len(), 600);
}

#[test]
fn a_rejected_member_waits_for_a_heartbeat_or_a_new_generation() {
    let member = |generation| Member::new("g".into(), generation, "m".into(), None);
    let mut test = Pipeline::new();
    let (before, after) = (Some(test.now), Some(test.now + SECOND));
    for (generation, confirmed_at, waited) in [(1, after, 1), (2, before, 1), (1, before, 15)] {
        assert!(test.planner.may_begin(&member(1), before, test.now));
        test.fail(&Ending::Fenced, &WriteReport::default());
        assert!(
            !test
                .planner
                .may_begin(&member(1), before, test.now + SECOND)
        );
        let now = test.now + SECOND * waited;
        assert!(
            test.planner
                .may_begin(&member(generation), confirmed_at, now)
        );
    }
}
