//! A run proves nothing unless the product has met each of its troubles, and the bystanders have
//! had traffic.

use super::{Breach, Findings};
use crate::matrix::axes::{Broker, Handler, Member, Topic};
use crate::matrix::history::{History, Input};

pub(super) fn check(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    let planned = [
        ("handler", scenario.handler != Handler::None),
        ("topic", scenario.topic != Topic::None),
        ("broker", scenario.broker != Broker::None),
        ("member", scenario.member != Member::None),
    ];
    for ((axis, is_planned), trouble) in planned.into_iter().zip(history.troubles()) {
        if is_planned && trouble.struck.is_none() {
            findings.add(
                Breach::NotProven,
                None,
                format_args!("the {axis} trouble has not occurred: {trouble:?}"),
            );
        }
    }
    for input in Input::BYSTANDERS {
        if !history
            .records_of(input)
            .any(|record| record.calls > 0 || record.passed.is_some())
        {
            findings.add(
                Breach::NotProven,
                None,
                format_args!("the bystander {input:?} has had no record delivered"),
            );
        }
    }
}
