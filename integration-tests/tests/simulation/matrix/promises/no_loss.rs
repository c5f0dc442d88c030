//! Promise 1: no commit passes a record that is neither handled nor given up by the user's policy.
//!
//! An offset that expires while the group is in use breaks it too: the next start is then left to
//! `auto.offset.reset`.

use std::time::Duration;

use super::{Breach, Findings, may_be_passed_over};
use crate::matrix::axes::Topic;
use crate::matrix::history::{History, Input, Passing, Record};
use crate::matrix::limits::Limit;
use crate::matrix::world::DRAIN_TIMEOUT;

pub(super) fn check(history: &History, findings: &mut Findings) {
    for record in &history.records {
        let Some((at, passing)) = record.passed else {
            continue;
        };
        let limit = match passing {
            Passing::Commit => may_be_passed_over(history, record),
            Passing::DeliveryLimit => {
                has_spent_its_deliveries(history, record, at).then_some(Limit::ShareDeliveries)
            }
        };
        let detail = format_args!(
            "{passing:?} passes the unfinished {record} at {at:?}, after {} calls",
            record.calls
        );
        findings.add(Breach::CommitPassedRecord, limit, detail);
    }
    for input in Input::ALL
        .into_iter()
        .filter(|input| history.is_subscribed(*input))
    {
        let is_replaced = input == Input::Extra
            && matches!(
                history.scenario.topic,
                Topic::InputMissing | Topic::Recreated
            );
        for pair in history.samples.windows(2) {
            let (before, after) = (pair[0].of(input), pair[1].of(input));
            let is_deletion = is_replaced
                && history
                    .topic_trouble
                    .ended
                    .is_none_or(|end| pair[0].at <= end);
            if before.committed.is_some() && after.committed.is_none() && !is_deletion {
                findings.add(
                    Breach::OffsetExpired,
                    None,
                    format_args!("the offset of {input:?} is gone at {:?}", pair[1].at),
                );
            }
        }
    }
}

/// The application has had the record five times, or acquisitions were lost with their processes or
/// their responses.
pub(super) fn has_spent_its_deliveries(history: &History, record: &Record, at: Duration) -> bool {
    let during = record.written..at;
    let ends = history.processes.iter().flat_map(|process| {
        [
            process.cut_off(),
            // A long poll that is in flight at the signal can acquire a record that is written
            // after it.
            process
                .signalled
                .filter(|at| *at >= during.start)
                .or(process.end.as_ref().map(|(at, _)| *at)),
        ]
    });
    let ended = ends
        .flatten()
        .filter(|end| (during.start..at + DRAIN_TIMEOUT).contains(end))
        .count();
    record.calls as usize + ended + history.requests_lost_in(during) >= 5
}
