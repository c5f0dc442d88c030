//! Promise 6: held bytes stay within the budget plus the calls that are running. Written bytes stay
//! within 3 times the outputs, and fetched bytes within 1.5 times the delivered. A run leaves
//! nothing behind on the broker. The twin has half of the rate that its settings allow.

use consumer_app::health::RebalanceKind;

use super::recovery::stops_at;
use super::{Breach, Findings};
use crate::matrix::axes::{Broker, Cluster, Fetches, Handler, Identity, Load, Member};
use crate::matrix::handler::FAN_OUT_BYTES;
use crate::matrix::history::{History, Input};
use crate::matrix::limits::Limit;
use crate::matrix::members::SLOTS;
use crate::matrix::twin::{jitter, least_time};
use crate::matrix::world::{CONCURRENCY, MAX_OUTPUT_BYTES, SECOND};

pub(super) fn check(history: &History, findings: &mut Findings) {
    let (scenario, totals) = (history.scenario, &history.totals);
    // The application has chosen fetches that are small, or that wait for more records.
    if let Some(twin) = history
        .twin
        .as_ref()
        .filter(|_| scenario.fetches != Fetches::Limited)
        && let Some(time) = twin.time_for(&twin.backlogs.load)
        && time.end - time.start > 2 * least_time(twin) + jitter(scenario)
    {
        let detail = format_args!(
            "without trouble the load takes {:?}, although {:?} would do",
            time.end - time.start,
            least_time(twin)
        );
        // The producer splits a batch only after five closes, each with its backoff.
        let with_closes = 2 * least_time(twin) + jitter(scenario) + 4 * SECOND;
        let is_size_limit = scenario.cluster == Cluster::RequestLimit
            && scenario.api.has_outputs()
            && time.end - time.start <= with_closes;
        findings.add(
            Breach::TwinTooSlow,
            is_size_limit.then_some(Limit::RequestSize),
            detail,
        );
    }
    let running = running_bytes(history);
    for sample in &history.samples {
        for view in &sample.views {
            let (memory, processor) = (view.snapshot.memory, view.snapshot.processor.as_ref());
            let held = memory.used - memory.reserved
                + processor.map_or(0, |processor| processor.held_bytes);
            if held > scenario.budget() + running {
                let detail = format_args!(
                    "process {} holds {held} bytes at {:?}, with a budget of {}",
                    view.process,
                    sample.at,
                    scenario.budget()
                );
                findings.add(Breach::TooMuchMemory, None, detail);
            }
        }
    }

    // Each process that a record stops has had to find out for itself that the outputs cannot be
    // written.
    let outputs: usize = (history.records_of(Input::Troubled))
        .map(|record| record.effects.len().max(stops_at(history, record)).max(1) * record.outputs)
        .sum();
    // Each transaction adds at most one marker.
    let written = totals.output_entries.saturating_sub(totals.transactions);
    if written > 3 * outputs as u64 {
        findings.add(
            Breach::TooManyWrites,
            (!history.lost_requests.is_empty()).then_some(Limit::SentAgain),
            format_args!("at least {written} records are written for {outputs} outputs"),
        );
    }

    // A new owner, a lost response and the application's own seek each need another fetch.
    let seeks = !scenario.api.is_processor()
        && !matches!(
            scenario.handler,
            Handler::None | Handler::Hang | Handler::Slow
        );
    let groups = history
        .samples
        .iter()
        .flat_map(|sample| &sample.views)
        .filter_map(|view| view.snapshot.group.as_ref());
    let has_rebalanced = groups
        .flat_map(|group| &group.rebalances)
        .any(|change| change.kind != RebalanceKind::Assigned);
    let is_steady = history.processes.len() == 1
        && !has_rebalanced
        && scenario.member == Member::None
        && !scenario.topic.hides_input()
        && !scenario.broker.loses_requests();
    // A frozen broker still serves the one request that has timed out.
    let is_one_lost_response =
        scenario.broker == Broker::FrozenNode && totals.fetched_bytes <= 2 * totals.produced_bytes;
    if 2 * totals.fetched_bytes > 3 * totals.produced_bytes {
        let detail = format_args!(
            "{} bytes are fetched for a log of {}",
            totals.fetched_bytes, totals.produced_bytes
        );
        findings.add(
            Breach::TooManyFetches,
            (seeks || !is_steady || is_one_lost_response).then_some(Limit::SentAgain),
            detail,
        );
    }

    let has_ended_cleanly = scenario.member.is_graceful() && !scenario.broker.loses_requests();
    if totals.open_transactions > 0 {
        let detail = format_args!("{} transactions remain open", totals.open_transactions);
        findings.add(
            Breach::TransactionsLeft,
            (!has_ended_cleanly).then_some(Limit::OpenTransaction),
            detail,
        );
    }
    if totals.transactional_ids > 2 * SLOTS {
        let is_one_per_start = scenario.identity == Identity::Dynamic
            && totals.transactional_ids <= history.processes.len();
        let limit = is_one_per_start.then_some(Limit::TransactionalIds);
        let detail = format_args!("{} transactional ids remain", totals.transactional_ids);
        findings.add(Breach::TransactionsLeft, limit, detail);
    }
}

/// The most that the running calls can add: their outputs, or the batch that a poll has returned.
pub(in crate::matrix) fn running_bytes(history: &History) -> u64 {
    let scenario = history.scenario;
    let mut outputs: Vec<_> = history
        .records
        .iter()
        .map(|record| record.outputs * FAN_OUT_BYTES)
        .collect();
    outputs.sort_unstable_by(|one, other| other.cmp(one));
    match scenario.load {
        Load::FanOut => outputs.iter().take(CONCURRENCY).sum::<usize>() as u64,
        _ if scenario.api.has_outputs() => (CONCURRENCY * MAX_OUTPUT_BYTES) as u64,
        _ => 210_000,
    }
}
