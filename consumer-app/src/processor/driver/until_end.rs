//! Looks up each assigned partition's end offset, and stops the processor when those partitions and the group's
//! [backlog](crate::backlog) are finished.
//!
//! Members wait for each other's commits, so each must read at least as far as another one waits. A member's own ends are therefore
//! final only if it has looked them up after all ends of its backlog. Of any members that wait, the one whose backlog is the oldest
//! is then satisfied, and its partitions pass to the others.

use std::cell::Cell;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use processor_machine::{Cut, Laggards, Progress, Stop};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::backlog::{END, END_SPEC, SharedBacklog, open_transaction};
use crate::facade::read_limit;
use crate::handle::survey::Survey;
use crate::processor::commit;
use crate::processor::shared::Shared;
use crate::processor::shared::position::synchronise;
use crate::{Error, ErrorCode, TopicPartition};

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// How long the first records wait for the ends of the backlog. Without those, the member's own ends are provisional.
const BACKLOG_WAIT: Duration = Duration::from_secs(2);

/// A new member's first assignment is often empty, until the others have handed partitions over. Under KIP-848 that takes up to two
/// heartbeat intervals of 5 s. The member stays that long even if the backlog is finished, because its listener may seek back.
const HANDOVER_WAIT: Duration = Duration::from_secs(15);

struct Job<'a> {
    shared: &'a Shared,
    backlog: SharedBacklog,
    /// The assigned partitions are finished, so only the rest of the backlog keeps the member running.
    is_waiting: Cell<bool>,
}

pub(crate) async fn run(shared: &Shared) -> Infallible {
    if shared.settings.is_bounded {
        let job = Job {
            shared,
            backlog: SharedBacklog::default(),
            is_waiting: Cell::new(false),
        };
        let survey = Survey::new(&shared.consumer, &job.backlog);
        tokio::select! {
            biased;
            _ = shared.stopping.wait() => {}
            never = survey.run(|| job.is_waiting.get(), |error| shared.report(error)) => match never {},
            never = job.look_up_ends() => match never {},
            never = super::gaps::run(shared) => match never {},
            result = job.until_finished() => match result {
                Ok(()) => shared.stop(Stop::Requested),
                Err(error) => shared.fail(error.into()),
            },
        }
        shared.consumer.ports.registry.set_job_wait(None);
    }
    std::future::pending().await
}

impl Job<'_> {
    async fn look_up_ends(&self) -> Infallible {
        let shared = self.shared;
        let deadline = Instant::now() + BACKLOG_WAIT;
        while !self.backlog.lock().has_all_ends() && Instant::now() < deadline {
            sleep(CHECK_INTERVAL / 5).await;
        }
        loop {
            // A lookup that waits for a leader must not delay a new assignment.
            tokio::select! {
                biased;
                () = shared.assigned_changed.notified() => {}
                () = self.look_up_once() => {}
            }
        }
    }

    async fn look_up_once(&self) {
        let shared = self.shared;
        let is_at_log_end = |name: &_| is_at_log_end(shared, name) == Some(true);
        let mut wanted = shared.with(|state| state.scheduler.ends_to_look_up(is_at_log_end));
        while !wanted.is_empty() {
            let cut = match self.backlog.lock().has_all_ends() {
                true => Cut::Final,
                false => Cut::Provisional,
            };
            let names = Vec::from_iter(wanted.iter().map(|(name, _)| name.clone()));
            let ends = shared.consumer.available_offsets(&names, END_SPEC).await;
            let ends = ends.map_err(|error| shared.report(error));
            let Some(ends) = ends.ok().filter(|ends| !ends.is_empty()) else {
                break;
            };
            shared.with(|state| {
                for (name, lookup) in wanted.extract_if(.., |(name, _)| ends.contains_key(name)) {
                    state.scheduler.set_end(&name, lookup, ends[&name], cut);
                }
            });
        }
        // Failures, rewinds and truncations are rare enough to be found by polling.
        sleep(LOOKUP_INTERVAL).await;
    }

    async fn until_finished(&self) -> Result<(), Error> {
        let (shared, group) = (self.shared, self.shared.group());
        let (mut empty_since, mut next_commit) = (None, Instant::now());
        // The number of takeovers at which the finished partitions were committed.
        let mut committed_after = None;
        let mut reading = Laggards::default();
        loop {
            sleep(CHECK_INTERVAL).await;
            if reading.remain(|name| {
                shared.assignment(name).is_some() && progress(shared, name) == Progress::Reading
            }) {
                continue;
            }
            let (assigned, now) = (shared.assigned(), Instant::now());
            let is_settled = shared.with(|state| state.is_assignment_settled);
            let mut least = None::<Progress>;
            reading.check_all(&assigned, |name| {
                let own = progress(shared, name);
                least = Some(least.map_or(own, |least| least.min(own)));
                own == Progress::Reading
            });
            let has_all_records = is_settled && least > Some(Progress::Reading);
            shared.with(|state| state.scheduler.set_flushing(has_all_records));
            let is_finished = is_settled && least.is_none_or(|least| least == Progress::Finished);
            self.is_waiting.set(is_finished);
            empty_since = (is_settled && least.is_none()).then(|| empty_since.unwrap_or(now));
            let obstacle = if is_finished {
                let mut backlog = self.backlog.lock();
                backlog.follow(shared.consumer.ports.status.inputs());
                backlog.obstacle(|name| assigned.binary_search(name).is_ok())
            } else {
                self.open_transaction(&assigned)
            };
            let is_complete = is_finished && obstacle.is_none();
            let stalled = shared.consumer.ports.registry.set_job_wait(obstacle);
            if is_complete {
                if !commit::finished_job(shared, &assigned).await? {
                    sleep(LOOKUP_INTERVAL).await;
                    continue;
                }
                match empty_since {
                    None => info!(group, "all partitions have reached their end"),
                    Some(since) if now - since < HANDOVER_WAIT => continue,
                    Some(_) => warn!(
                        group,
                        "no partition was assigned, and nothing is left to process; check the topics and the number of members"
                    ),
                }
                return Ok(());
            }
            if is_finished && stalled >= HANDOVER_WAIT && self.backlog.lock().has_all_ends() {
                // Another member may be waiting for a later end of these partitions.
                shared.with(|state| state.scheduler.reset_provisional_ends());
            }
            self.check_topics(&assigned)?;
            let takeovers = shared.with(|state| state.takeovers);
            committed_after.take_if(|after| !is_finished || *after != takeovers);
            if has_all_records && committed_after.is_none() && now >= next_commit {
                next_commit = now + LOOKUP_INTERVAL;
                // Neither this member nor those that wait for its commits should wait for a long commit interval.
                let is_committed = commit::hasten(shared, &assigned, is_finished).await;
                committed_after = is_committed.then_some(takeovers);
            }
        }
    }

    fn open_transaction(&self, assigned: &[TopicPartition]) -> Option<String> {
        let (shared, limit) = (self.shared, read_limit(self.shared.consumer.config()));
        assigned.iter().find_map(|name| {
            let state = shared.consumer.ports.shared.get(name)?;
            let reason = open_transaction(&state, limit)?;
            (progress(shared, name) == Progress::Reading).then_some(reason)
        })
    }

    /// Fails if a named topic has been missing for `default.api.timeout.ms`, once the other topics' assigned partitions are finished.
    fn check_topics(&self, assigned: &[TopicPartition]) -> Result<(), Error> {
        let (shared, now) = (self.shared, actor_kit::now());
        let limit = shared.consumer.config().default_api_timeout();
        let missing: Vec<_> = (self.backlog.lock().missing())
            .filter(|(_, since)| now.saturating_duration_since(*since) >= limit)
            .map(|(topic, _)| Arc::clone(topic))
            .collect();
        let is_over = |name: &TopicPartition| {
            missing.iter().any(|topic| **topic == *name.topic())
                || progress(shared, name) == Progress::Finished
        };
        let is_settled = shared.with(|state| state.is_assignment_settled);
        match missing.first() {
            Some(topic) if is_settled && assigned.iter().all(is_over) => Err(Error::UnknownTopic {
                topic: Arc::clone(topic),
                error: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            }),
            _ => Ok(()),
        }
    }
}

/// `None` until a Fetch response has confirmed the position.
fn is_at_log_end(shared: &Shared, name: &TopicPartition) -> Option<bool> {
    let state = shared.consumer.ports.shared.get(name)?;
    state.is_at_end(END)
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
            match is_paused || is_at_log_end(shared, name).is_some() {
                true => Progress::Finished,
                false => Progress::Reading,
            }
        }
        progress => progress,
    }
}
