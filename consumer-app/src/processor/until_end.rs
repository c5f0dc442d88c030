//! Looks up each assigned partition's end offset, and stops the processor when all have reached it.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::intake::synchronise;
use super::scheduler::Progress;
use super::shared::Shared;
use crate::TopicPartition;
use crate::facade::read_limit;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// A new member's first assignment is often empty, until the others have handed partitions over. Under KIP-848 that takes up to two
/// heartbeat intervals of 5 s.
const EMPTY_ASSIGNMENT_WAIT: Duration = Duration::from_secs(15);

pub(super) async fn run(shared: &Shared) -> Infallible {
    if shared.settings.is_bounded {
        tokio::select! {
            biased;
            _ = shared.stopping.wait() => {}
            never = look_up_ends(shared) => match never {},
            () = all_finished(shared) => shared.stop(),
        }
    }
    std::future::pending().await
}

async fn look_up_ends(shared: &Shared) -> Infallible {
    loop {
        let is_at_log_end = |name: &_| is_at_log_end(shared, name) == Some(true);
        let wanted = shared.with(|state| state.scheduler.ends_to_look_up(is_at_log_end));
        if !wanted.is_empty() {
            match shared
                .consumer
                .end_offsets(wanted.iter().map(|(name, _)| name))
                .await
            {
                Ok(ends) => shared.with(|state| {
                    for (name, lookup) in &wanted {
                        if let Some(end) = ends.get(name) {
                            state.scheduler.set_end(name, *lookup, *end);
                        }
                    }
                }),
                Err(error) if error.needs_operator() => shared.fail(error.into()),
                Err(error) => shared.tolerate(error),
            }
        }
        // Failures, rewinds and truncations are rare enough to be found by polling.
        let _ = timeout(LOOKUP_INTERVAL, shared.assigned_changed.notified()).await;
    }
}

/// `None` until a Fetch response has confirmed the position.
fn is_at_log_end(shared: &Shared, name: &TopicPartition) -> Option<bool> {
    let state = shared.consumer.ports.shared.get(name)?;
    state.is_at_end(read_limit(shared.consumer.config()))
}

async fn all_finished(shared: &Shared) {
    let mut empty_since = None;
    loop {
        sleep(CHECK_INTERVAL).await;
        let (assigned, group) = (shared.assigned(), shared.group());
        let is_settled = shared.with(|state| state.is_assignment_settled);
        let least = assigned.iter().map(|name| progress(shared, name)).min();
        let has_all_records = is_settled && least > Some(Progress::Reading);
        shared.with(|state| state.scheduler.set_flushing(has_all_records));
        match least {
            None if is_settled => {
                if empty_since.get_or_insert_with(Instant::now).elapsed() >= EMPTY_ASSIGNMENT_WAIT {
                    return warn!(
                        group,
                        "no partition was assigned, so nothing is left to process; check the topics and the number of members"
                    );
                }
            }
            Some(Progress::Finished) if is_settled => {
                return info!(group, "all assigned partitions have reached their end");
            }
            _ => empty_since = None,
        }
    }
}

fn progress(shared: &Shared, name: &TopicPartition) -> Progress {
    if !synchronise(shared, name) {
        return Progress::Reading;
    }
    match shared.with(|state| state.scheduler.progress(name)) {
        // Only a Fetch response shows whether the position is valid, or will be reset.
        Progress::Beyond => {
            let is_paused =
                (shared.consumer.ports.shared.get(name)).is_some_and(|state| state.is_paused());
            if is_paused || is_at_log_end(shared, name).is_some() {
                Progress::Finished
            } else {
                Progress::Reading
            }
        }
        progress => progress,
    }
}
