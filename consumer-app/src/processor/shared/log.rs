//! The log lines of the processor's lifecycle, and of the errors that it tolerates.

use std::convert::Infallible;

use coordinator_actor::RebalanceEvent;
use kafka_wire::WireError;
use tracing::{debug, error, info, warn};

use super::Shared;
use crate::error::abridged;
use crate::processor::model::{NAMES_SHOWN, ProcessorError};
use crate::share::ShareError;
use crate::{Error, GroupError};

/// Logs a failed start, because the application may have spawned the processor and never read its
/// result.
pub(crate) fn start_failed(error: &ProcessorError) {
    error!(error = error.to_string(), "processor cannot start");
}

/// Logs the start, and later the beginning of the shutdown.
pub(crate) async fn lifecycle(shared: &Shared) -> Infallible {
    let group = shared.group();
    let settings = &shared.settings;
    let topics: Vec<_> = settings.routes.iter().map(|route| &route.topics).collect();
    info!(
        group,
        topics = %abridged(&topics, NAMES_SHOWN),
        concurrency = settings.slots(),
        "processor started"
    );
    shared.stopping.wait().await;
    let in_flight = shared.metrics().in_flight;
    info!(group, in_flight, drain_timeout = ?settings.drain_timeout, "processor is draining");
    std::future::pending().await
}

pub(crate) fn stopped(shared: &Shared) {
    let totals = shared.metrics();
    info!(
        group = shared.group(),
        succeeded = totals.succeeded,
        skipped = totals.skipped,
        dead_letters = totals.dead_letters,
        "processor stopped"
    );
}

pub(crate) fn rebalance(shared: &Shared, event: &RebalanceEvent) {
    let (change, partitions) = match event {
        RebalanceEvent::Checkpoint => return,
        RebalanceEvent::Assigned(partitions) => ("assigned", partitions),
        RebalanceEvent::Revoked(partitions) => ("revoked", partitions),
        RebalanceEvent::Lost(partitions) => ("lost", partitions),
    };
    if !partitions.is_empty() {
        let partitions = abridged(partitions, NAMES_SHOWN);
        info!(group = shared.group(), %partitions, "partitions {change}");
    }
}

/// Logs an error that does not stop the processor. While brokers are down, polls and commits repeat
/// the connection failure once per `default.api.timeout.ms`; those repeats are no new warnings.
pub(super) fn tolerated(shared: &Shared, error: &Error) {
    let now = actor_kit::now();
    // Failures that are at most two such timeouts apart belong to one outage.
    let gap = shared.consumer.config().default_api_timeout() * 2;
    let is_repeat = || {
        let last = shared.with_quietly(|state| state.last_connection_failure.replace(now));
        // The metadata actor has logged why it reaches no broker.
        matches!(error, Error::Unreachable { .. }) || last.is_some_and(|last| now - last <= gap)
    };
    if is_connection_failure(error) && is_repeat() {
        debug!(group = shared.group(), %error, "the outage continues");
    } else {
        warn!(group = shared.group(), %error, "consumer error; the processor continues");
    }
}

/// Whether the error means that the client could not connect to a broker.
fn is_connection_failure(error: &Error) -> bool {
    let cause = match error {
        Error::Unreachable { .. } => return true,
        Error::BrokerUnusable { source }
        | Error::Share(ShareError::Coordinator(source) | ShareError::Session(source)) => {
            Some(source)
        }
        Error::Group(error) => match &**error {
            GroupError::TimedOut { last, .. } => last.as_ref(),
            _ => None,
        },
        _ => None,
    };
    matches!(cause, Some(WireError::Connect { .. }))
}
