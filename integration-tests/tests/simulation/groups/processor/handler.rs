//! The handler of all entry points. Its calls take uneven time, fail in every way and time out.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{
    BadRecords, BoxError, Delivery, Order, Outage, Permanent, RetryAfter,
};
use tokio::time::sleep;

use super::controls::Controls;
use super::member::Member;
use super::{Phase, TOPICS, millis, workload};
use crate::checker::journal::now;
use crate::checker::processor::ProcessorChecker;
use crate::checker::processor::calls::{Fault, Row, Running, Verdict};
use crate::groups::lock;

pub(super) const HANDLER_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn row(record: &Delivery, controls: Controls) -> Row {
    let mut topics = TOPICS.iter();
    let topic = topics.position(|(topic, _)| *topic == record.topic());
    let topic = topic.expect("a processed topic");
    let key = record.key_str().ok().flatten();
    let key = key.and_then(|key| key.parse().ok()).expect("a decimal key");
    let headers = record.headers().into_iter();
    let fields = headers
        .flat_map(|header| [Some(header.key()), header.value()])
        .chain([record.key(), record.value()]);
    let log = workload::number(record.headers(), workload::LOG_HEADER).expect("a log header");
    Row {
        topic,
        partition: record.partition(),
        log,
        offset: record.offset(),
        key,
        order_key: match controls.orders[controls.route_of(topic)] {
            Order::Partition => 0,
            Order::Unordered => ((log as i64) << 32) + record.offset(),
            _ => key,
        },
        attempt: record.attempt(),
        bytes: fields.flatten().map(|field| field.len() as u64).sum(),
    }
}

pub(super) async fn handle(
    member: Arc<Member>,
    route: usize,
    records: Vec<Delivery>,
) -> Result<(), BoxError> {
    let controls = member.plan.controls;
    let rows = Vec::from_iter(records.iter().map(|record| row(record, controls)));
    assert_eq!(route, controls.route_of(rows[0].topic), "the route");
    let running = lock(&member.checker).call_started(&member.name, route, &rows);
    let call = Call(&member.checker, running);
    let (duration, verdict) = decide(&member, route, &records, &rows);
    sleep(duration).await;
    // The processor ignores a failure that coincides with a cancellation.
    if records.iter().any(Delivery::is_cancelled) {
        return Err("cancelled".into());
    }
    lock(&member.checker).call_returned(&call.1, &verdict);
    if duration == HANDLER_TIMEOUT {
        std::future::pending::<()>().await;
    }
    let error = |index: usize, fault| -> BoxError {
        match fault {
            Fault::Permanent if controls.is_sink() => Permanent::new(Poison {
                record: records[index].clone(),
                log: rows[index].log,
                checker: Arc::clone(&member.checker),
            })
            .into(),
            Fault::Permanent => Permanent::new("poison").into(),
            Fault::Plain => "a failure".into(),
            Fault::RetryAfter(delay) => RetryAfter::new("busy", delay).into(),
            Fault::Outage(None) => Outage::new("down").into(),
            Fault::Outage(Some(delay)) => Outage::new("down").retry_after(delay).into(),
        }
    };
    match verdict {
        Verdict::Succeeded => Ok(()),
        Verdict::Failed(fault) => Err(error(0, fault)),
        Verdict::Named {
            faults,
            are_others_written,
        } => {
            let none = match are_others_written {
                true => BadRecords::others_written(),
                false => BadRecords::nothing_written(),
            };
            let name = |bad: BadRecords, (index, fault)| bad.with(index, error(index, fault));
            Err(faults.into_iter().fold(none, name).into())
        }
    }
}

/// The duration and the result of a call. One that takes [`HANDLER_TIMEOUT`] never returns.
fn decide(
    member: &Member,
    route: usize,
    records: &[Delivery],
    rows: &[Row],
) -> (Duration, Verdict) {
    let (controls, is_fast) = (member.plan.controls, member.is_fast());
    if let Some(fault) = outage(member, &records[0], rows[0]) {
        return (millis(0..40), Verdict::Failed(fault));
    }
    // A breaker that stubborn records have opened stays open until a call succeeds, and there may be no other record to call.
    let is_repaired = member.phase == Phase::Flush
        || (is_fast && lock(&member.checker).may_breaker_be_open(&member.name, route));
    let mut faults = BTreeMap::new();
    for (index, row) in rows.iter().enumerate() {
        if controls.is_poison(row.offset) {
            faults.insert(index, Fault::Permanent);
        } else if controls.is_stubborn(row.offset) && !is_repaired {
            faults.insert(index, ordinary_fault(controls));
        }
    }
    let victim = fastrand::usize(..rows.len());
    let may_fail = rows[victim].attempt < 3;
    let duration = match fastrand::u8(..100) {
        _ if is_fast => millis(0..10),
        0 if may_fail => return (HANDLER_TIMEOUT, Verdict::Failed(Fault::Plain)),
        1..5 if may_fail => {
            faults.insert(victim, ordinary_fault(controls));
            millis(0..40)
        }
        5..8 => millis(100..940),
        8 if controls.has_delays => {
            let delay = fastrand::bool().then(|| millis(10..300));
            faults.insert(victim, Fault::Outage(delay));
            millis(0..40)
        }
        _ if member.is_slow() => millis(100..600),
        _ => millis(0..40),
    };
    (duration, verdict(controls, rows, faults))
}

fn outage(member: &Member, record: &Delivery, row: Row) -> Option<Fault> {
    let (controls, dependency) = (member.plan.controls, lock(&member.dependency));
    if now() >= dependency.down_until {
        let is_stuck = dependency.is_down(record.topic_partition(), row.key);
        return is_stuck.then_some(Fault::Outage(None));
    }
    Some(match controls.has_breaker {
        true => Fault::Plain,
        false => Fault::Outage(controls.has_delays.then(|| millis(10..1_500))),
    })
}

fn ordinary_fault(controls: Controls) -> Fault {
    match controls.has_delays && fastrand::u8(..3) == 0 {
        true => Fault::RetryAfter(millis(10..700)),
        false => Fault::Plain,
    }
}

fn verdict(controls: Controls, rows: &[Row], faults: BTreeMap<usize, Fault>) -> Verdict {
    let Some((_, &first)) = faults.first_key_value() else {
        return Verdict::Succeeded;
    };
    if !controls.is_sink() || fastrand::bool() {
        return Verdict::Failed(first);
    }
    // Otherwise the handler itself would write a key out of order.
    let keeps_order = faults.iter().all(|(index, fault)| {
        let is_successor = |later: &Row| later.is_ordered_with(rows[*index]);
        *fault == Fault::Permanent || !rows[index + 1..].iter().any(is_successor)
    });
    Verdict::Named {
        faults,
        are_others_written: keeps_order && fastrand::bool(),
    }
}

/// Releases the slot and the keys however the call ends.
struct Call<'a>(&'a Mutex<ProcessorChecker>, Running);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        lock(self.0).call_ended(&self.1);
    }
}

/// A sink's error, which lives until its dead letter is written or cancelled. A sink writes its whole backlog during a drain, so
/// `drain_timeout` can cancel a letter even in a graceful run.
struct Poison {
    record: Delivery,
    log: usize,
    checker: Arc<Mutex<ProcessorChecker>>,
}

impl Drop for Poison {
    fn drop(&mut self) {
        if self.record.is_cancelled() {
            lock(&self.checker).letter_cancelled((self.log, self.record.offset()));
        }
    }
}

impl fmt::Debug for Poison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Poison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("poison")
    }
}

impl std::error::Error for Poison {}
