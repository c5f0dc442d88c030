//! Promise 3: the last effect for a key is that of its highest offset, also after partial retries.
//!
//! Later traffic would hide a reversal, so the rule is applied to every two records of a key.

use std::collections::BTreeMap;

use super::{Breach, Findings};
use crate::matrix::axes::{Member, Order};
use crate::matrix::history::{Effect, History, Record};
use crate::matrix::limits::Limit;

pub(super) fn check(history: &History, findings: &mut Findings) {
    let scenario = history.scenario;
    if scenario.order == Order::Unordered || scenario.api.is_share() {
        return;
    }
    let is_by_key = scenario.order != Order::Partition && scenario.api.is_processor();
    let mut previous: BTreeMap<_, (&Record, Effect)> = BTreeMap::new();
    for record in &history.records {
        let Some(&last) = record.effects.last() else {
            continue;
        };
        if scenario.order == Order::NonNullKey && record.key.is_none() {
            continue;
        }
        // What has been deleted cannot be written again.
        let lane = (
            record.input,
            record.deleted,
            record.key.filter(|_| is_by_key),
        );
        if let Some((earlier, effect)) = previous.insert(lane, (record, last))
            && effect.sequence > last.sequence
        {
            let call = &history.calls[effect.call];
            let was_removed = history.processes[call.process].frozen.is_some()
                || scenario.member == Member::Expelled;
            let outlived_stream = scenario.api.is_streams() && call.is_long;
            let limit = ((was_removed || outlived_stream) && !scenario.api.is_exactly_once())
                .then_some(Limit::FormerOwner);
            let is_gone = record.deleted.is_some()
                && scenario.member != Member::None
                && history.calls[last.call].failed.contains(&earlier.id);
            let limit = limit
                .or((scenario.api.is_sink() && is_gone).then_some(Limit::DeletedBeforeRewrite));
            let detail = format_args!(
                "{earlier} is written after {record}, by the call of process {} at {:?}",
                call.process, call.started
            );
            findings.add(Breach::Reordered, limit, detail);
        }
    }
}
