//! `ready.when.caught.up` in a group: follows the partitions of the subscription that are not
//! assigned to this member.

use std::collections::BTreeSet;
use std::time::Duration;

use super::History;
use super::catch_up::Progress;
use super::reports::Reports;
use crate::config::ConsumerConfig;
use crate::facade::Ports;

/// An application that chooses its own commits may make none, so it waits for them only this long.
/// A crashed member's partitions are reassigned by then: this is the default
/// `group.consumer.max.session.timeout.ms`, and the time for a handover.
const MANUAL_COMMIT_WAIT: Duration = Duration::from_secs(75);

/// Why the member is not ready even if its assigned partitions have caught up.
pub(super) fn obstacle(
    ports: &Ports,
    config: &ConsumerConfig,
    history: &History,
    reports: &Reports,
    assigned: &[Progress],
) -> Option<String> {
    let inputs = ports.status.inputs()?;
    let mut backlog = history.backlog.get()?.lock();
    backlog.follow(Some(inputs));
    let commits_all = reports.handlers.metrics.is_some()
        || (config.enable_auto_commit()
            && config.enable_auto_offset_store()
            && !config.commits_like_librdkafka());
    let is_overdue = backlog
        .last_end_found()
        .is_some_and(|at| reports.now >= at + MANUAL_COMMIT_WAIT);
    if is_overdue && !commits_all {
        return None;
    }
    let own: BTreeSet<_> = assigned.iter().map(Progress::partition).collect();
    backlog.obstacle(|name| own.contains(name))
}
