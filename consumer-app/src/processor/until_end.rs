//! Looks up each assigned partition's end offset, and stops the processor when all have reached it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

use super::intake::synchronise;
use super::scheduler::Progress;
use super::shared::Shared;
use crate::config::GroupProtocol;
use crate::facade::read_limit;
use crate::{Result, TopicPartition};

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// A new member's first assignment is often empty, until the others have handed partitions over. Under KIP-848 that takes up to two
/// heartbeat intervals of 5 s.
const EMPTY_ASSIGNMENT_WAIT: Duration = Duration::from_secs(15);

/// Under KIP-848, a crashed member keeps its partitions until its session expires, and the others are assigned the rest meanwhile. A
/// client cannot see that timeout. This is the default `group.consumer.max.session.timeout.ms`, and the time for a handover.
const PREDECESSOR_WAIT: Duration = Duration::from_secs(60 + EMPTY_ASSIGNMENT_WAIT.as_secs());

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
    let (mut joined, mut empty_since, mut ends) = (None, None, None);
    // A classic rebalance ends only when every member has rejoined or expired.
    let mut may_inherit = shared.consumer.config().group_protocol() != GroupProtocol::Classic;
    loop {
        sleep(CHECK_INTERVAL).await;
        let (assigned, group) = (shared.assigned(), shared.group());
        let is_settled = shared.with(|state| state.is_assignment_settled);
        let least = assigned.iter().map(|name| progress(shared, name)).min();
        let has_all_records = is_settled && least > Some(Progress::Reading);
        shared.with(|state| state.scheduler.set_flushing(has_all_records));
        if !is_settled {
            empty_since = None;
            continue;
        }
        let now = Instant::now();
        let deadline = *joined.get_or_insert(now) + PREDECESSOR_WAIT;
        empty_since = least.is_none().then(|| empty_since.unwrap_or(now));
        let is_idle = empty_since.is_some_and(|since| now - since >= EMPTY_ASSIGNMENT_WAIT);
        if !is_idle && least != Some(Progress::Finished) {
            continue;
        }
        if may_inherit && now < deadline {
            match timeout_at(deadline, are_others_finished(shared, &assigned, &mut ends)).await {
                Ok(Ok(true)) => may_inherit = false,
                Ok(Err(error)) => shared.tolerate(error),
                Ok(Ok(false)) | Err(_) => {}
            }
            if may_inherit {
                sleep(LOOKUP_INTERVAL).await;
            }
        } else if is_idle {
            return warn!(
                group,
                "no partition was assigned, so nothing is left to process; check the topics and the number of members"
            );
        } else {
            return info!(group, "all assigned partitions have reached their end");
        }
    }
}

/// Whether the group has committed the subscribed partitions besides `own` up to their `ends`, which are looked up once.
async fn are_others_finished(
    shared: &Shared,
    own: &[TopicPartition],
    ends: &mut Option<BTreeMap<TopicPartition, i64>>,
) -> Result<bool> {
    let ends = match ends {
        Some(ends) => ends,
        None => ends.insert(ends_of_others(shared, own).await?),
    };
    ends.retain(|name, _| own.binary_search(name).is_err());
    if ends.is_empty() {
        return Ok(true);
    }
    let committed = shared.consumer.committed(ends.keys()).await?;
    let offset = |name| Some(committed.get(name)?.as_ref()?.offset);
    Ok(ends.iter().all(|(name, end)| offset(name) >= Some(*end)))
}

async fn ends_of_others(
    shared: &Shared,
    own: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, i64>> {
    let mut others = Vec::new();
    for (topic, info) in shared.consumer.list_topics().await? {
        if shared.settings.route_for(&topic).is_some() {
            let indices = info.partitions.into_keys();
            others.extend(indices.map(|index| TopicPartition::new(Arc::clone(&topic), index)));
        }
    }
    others.retain(|name| own.binary_search(name).is_err());
    shared.consumer.end_offsets(&others).await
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
