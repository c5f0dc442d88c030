//! Reports the limits of a processor at which one of its promises ends. No clock, no I/O.

use super::HealthStatus::Degraded;
use super::reports::GRACE;
use super::{Problem, ProblemKind};
use crate::error::abridged;
use crate::reports::{GivenUp, HandlerReport, STALL, Unfinished};

const PARTITIONS_SHOWN: usize = 3;

pub(super) fn problems(handlers: &HandlerReport) -> impl Iterator<Item = Problem> {
    let given_up = handlers
        .given_up
        .as_ref()
        .map(|(route, recent)| given_up(route, *recent));
    let metadata = with_full_metadata(handlers).map(|names| {
        let effect = if is_transactional(handlers) {
            "the outputs of later records wait"
        } else if partitions(handlers, |oldest| oldest.bounds.is_commit_incomplete).is_none() {
            "later records wait"
        } else {
            "a restart or a rebalance would repeat finished records"
        };
        let message = format!("the commit metadata of {names} is full, so {effect}; let the oldest unfinished records succeed, or give them up with dead_letter");
        Problem::new(ProblemKind::CommitMetadataFull, Degraded, message)
    });
    let memory = partitions(handlers, blocks_other_keys).map(|names| {
        let message = format!(
            "the memory of {names} is full of records that wait for slow or stuck keys, so other keys wait although slots are \
             free; check those keys, or raise buffer.memory"
        );
        Problem::new(ProblemKind::PartitionMemoryFull, Degraded, message)
    });
    given_up.into_iter().chain(metadata).chain(memory)
}

fn given_up(route: &str, recent: GivenUp) -> Problem {
    let GivenUp {
        records,
        early,
        finished,
    } = recent;
    let of = if route.is_empty() {
        ""
    } else {
        " of the route "
    };
    let advice = match early {
        0 => {
            "if a dependency is down, pause the processor, and set retry_for to outlast the outage"
                .to_owned()
        }
        _ => format!(
            "failed records have filled a partition, so give_up_when_full has ended the retries of {early}; fix the handler or its \
             dependency, or pause the processor"
        ),
    };
    let message = format!(
        "{records} of the last {finished} records{of}{route} were skipped or became dead letters; {advice}"
    );
    Problem::new(ProblemKind::RecordsGivenUp, Degraded, message)
}

/// A busy key fills the memory in any backlog, so that counts only once its records are old, or the
/// first one does not finish.
fn blocks_other_keys(oldest: &Unfinished) -> bool {
    oldest.bounds.is_blocked_by_keys && (oldest.age >= STALL || oldest.oldest_for >= 2 * GRACE)
}

/// Whether full metadata keeps records from finishing, so that a lack of successes shows nothing
/// about the handler.
pub(super) fn holds_outputs(handlers: &HandlerReport) -> bool {
    is_transactional(handlers) && with_full_metadata(handlers).is_some()
}

/// Many short calls can fill the metadata too, but a drain finishes those.
fn with_full_metadata(handlers: &HandlerReport) -> Option<String> {
    partitions(handlers, |oldest| {
        (oldest.bounds.is_commit_incomplete || oldest.bounds.waits_for_metadata)
            && oldest.age >= GRACE
    })
}

fn is_transactional(handlers: &HandlerReport) -> bool {
    handlers
        .metrics
        .as_ref()
        .is_some_and(|metrics| metrics.transactions.is_some())
}

fn partitions(handlers: &HandlerReport, is_affected: fn(&Unfinished) -> bool) -> Option<String> {
    let affected = handlers
        .unfinished
        .iter()
        .filter(|(_, oldest)| is_affected(oldest));
    let names = Vec::from_iter(affected.map(|(name, _)| name));
    (!names.is_empty()).then(|| abridged(&names, PARTITIONS_SHOWN))
}
