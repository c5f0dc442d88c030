//! Looks up each assigned partition's end offset, and stops the processor when those partitions and
//! the group's [backlog](crate::backlog) are finished.
//!
//! The backlog is all that the group must commit, including the partitions of other members.
//! Members wait for each other's commits, so each must read at least as far as any other member
//! waits for. A member's own end offsets are therefore final only if it has looked them up after
//! all the ends of its backlog. This prevents a deadlock: among members that wait, the one with the
//! oldest backlog is satisfied and leaves, and its partitions pass to the others.
//!
//! A *job* is a processor that runs `until_end`. An end that is not final is *provisional*, and may
//! be raised later. An assignment is *settled* once the rebalance listeners have returned.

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

/// The time between two checks of the job's progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The time between two lookups of end offsets, and between two attempts to commit.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// How long the first records wait for the ends of the backlog. Without those, the member's own
/// ends are provisional.
const BACKLOG_WAIT: Duration = Duration::from_secs(2);

/// A new member's first assignment is often empty, until the others have handed partitions over.
/// Under KIP-848 that takes up to two heartbeat intervals of 5 s. The member stays that long even
/// if the backlog is finished, because its listener may seek back.
const HANDOVER_WAIT: Duration = Duration::from_secs(15);

struct Job<'a> {
    shared: &'a Shared,
    backlog: SharedBacklog,
    /// The assigned partitions are finished, so only the rest of the backlog keeps the member
    /// running.
    is_waiting: Cell<bool>,
}

/// Runs a job's lookups, and stops the processor at its end. Does nothing without `until_end`.
pub(crate) async fn run(shared: &Shared) -> Infallible {
    if shared.settings.is_bounded {
        let job = Job {
            shared,
            backlog: SharedBacklog::default(),
            is_waiting: Cell::new(false),
        };
        // The survey looks up the backlog's ends and, while this member waits, the commits of the
        // others.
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
        // The health no longer reports that the job is waiting.
        shared.consumer.ports.registry.set_job_wait(None);
    }
    std::future::pending().await
}

impl Job<'_> {
    /// Gives the scheduler the end offset of each assigned partition, for as long as the job runs.
    /// It first waits up to `BACKLOG_WAIT` for the ends of the backlog.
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

    /// Looks up the end offsets that the scheduler lacks, and then waits for one interval.
    async fn look_up_once(&self) {
        let shared = self.shared;
        let is_at_log_end = |name: &_| is_at_log_end(shared, name) == Some(true);
        // A known end is looked up again if the consumer has reached the log end before it, which
        // means that the log has shrunk.
        let mut wanted = shared.with(|state| state.scheduler.ends_to_look_up(is_at_log_end));
        while !wanted.is_empty() {
            // This is read before the request, since an end is final only if its lookup follows
            // those of the backlog.
            let has_all_ends = self.backlog.lock().has_all_ends();
            let cut = if has_all_ends {
                Cut::Final
            } else {
                Cut::Provisional
            };
            let names = Vec::from_iter(wanted.iter().map(|(name, _)| name.clone()));
            // The response may lack some partitions, which the next pass requests again.
            let ends = match shared.consumer.available_offsets(&names, END_SPEC).await {
                Ok(ends) if ends.is_empty() => break,
                Ok(ends) => ends,
                Err(error) => {
                    shared.report(error);
                    break;
                }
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

    /// Completes when the assigned partitions and the group's backlog are finished and committed.
    async fn until_finished(&self) -> Result<(), Error> {
        let shared = self.shared;
        let group = self.shared.group();
        // Since when the member has had a settled assignment without partitions.
        let mut empty_since = None;
        let mut next_commit = Instant::now();
        // The count of assignments, `State::takeovers`, when the finished partitions were
        // committed. A new assignment needs another commit.
        let mut committed_after = None;
        // The partitions that were still reading at the latest full check.
        let mut reading = Laggards::default();
        loop {
            sleep(CHECK_INTERVAL).await;
            // While a partition is known to be reading, a large assignment is not checked in full.
            let is_reading = |name: &TopicPartition| {
                shared.assignment(name).is_some() && progress(shared, name) == Progress::Reading
            };
            if reading.remain(is_reading) {
                continue;
            }
            let assigned = shared.assigned();
            let now = Instant::now();
            let is_settled = shared.with(|state| state.is_assignment_settled);
            // The progress of the partition that is furthest behind; `None` without partitions.
            let mut least = None::<Progress>;
            reading.check_all(&assigned, |name| {
                let own = progress(shared, name);
                least = Some(least.map_or(own, |least| least.min(own)));
                own == Progress::Reading
            });
            let has_all_records =
                is_settled && least.is_some_and(|least| least > Progress::Reading);
            // Once no more records will arrive, a sink must not wait for its batch to fill.
            shared.with(|state| state.scheduler.set_flushing(has_all_records));
            let is_finished = is_settled && least.is_none_or(|least| least == Progress::Finished);
            self.is_waiting.set(is_finished);
            if is_settled && least.is_none() {
                empty_since.get_or_insert(now);
            } else {
                empty_since = None;
            }
            // The obstacle says what keeps the job from ending, and the health reports it.
            let obstacle = if is_finished {
                let mut backlog = self.backlog.lock();
                backlog.follow(shared.consumer.ports.status.inputs());
                backlog.obstacle(|name| assigned.binary_search(name).is_ok())
            } else {
                self.open_transaction(&assigned)
            };
            let is_complete = is_finished && obstacle.is_none();
            let stalled_for = shared.consumer.ports.registry.set_job_wait(obstacle);
            if is_complete {
                if !commit::finished_job(shared, &assigned).await? {
                    sleep(LOOKUP_INTERVAL).await;
                    continue;
                }
                // A member without partitions stays for `HANDOVER_WAIT`, since it may yet get some.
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
            if is_finished && stalled_for >= HANDOVER_WAIT && self.backlog.lock().has_all_ends() {
                // Another member may be waiting for a later end of these partitions.
                shared.with(|state| state.scheduler.reset_provisional_ends());
            }
            self.check_topics(&assigned)?;
            let takeovers = shared.with(|state| state.takeovers);
            if !is_finished || committed_after != Some(takeovers) {
                committed_after = None;
            }
            if has_all_records && committed_after.is_none() && now >= next_commit {
                next_commit = now + LOOKUP_INTERVAL;
                // Neither this member nor those that wait for its commits should wait for a long
                // commit interval.
                let is_committed = commit::early(shared, &assigned, is_finished).await;
                committed_after = is_committed.then_some(takeovers);
            }
        }
    }

    /// Describes an open transaction that keeps an assigned partition from reaching its end, if
    /// any.
    fn open_transaction(&self, assigned: &[TopicPartition]) -> Option<String> {
        let shared = self.shared;
        let limit = read_limit(self.shared.consumer.config());
        assigned.iter().find_map(|name| {
            let state = shared.consumer.ports.shared.get(name)?;
            let reason = open_transaction(&state, limit)?;
            (progress(shared, name) == Progress::Reading).then_some(reason)
        })
    }

    /// Fails if a named topic has been missing for `default.api.timeout.ms`, once the other topics'
    /// assigned partitions are finished.
    fn check_topics(&self, assigned: &[TopicPartition]) -> Result<(), Error> {
        let shared = self.shared;
        let now = actor_kit::now();
        let limit = shared.consumer.config().default_api_timeout();
        let missing: Vec<_> = self
            .backlog
            .lock()
            .missing()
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

/// Whether the consumer has read the partition to its log end; `None` until a Fetch response has
/// confirmed the position.
fn is_at_log_end(shared: &Shared, name: &TopicPartition) -> Option<bool> {
    let state = shared.consumer.ports.shared.get(name)?;
    state.is_at_limit(END)
}

/// How far the job has come in one partition.
fn progress(shared: &Shared, name: &TopicPartition) -> Progress {
    // The partition is no longer assigned, or the consumer is looking its position up.
    if !synchronise(shared, name) {
        return Progress::Reading;
    }
    match shared.with(|state| state.scheduler.progress(name)) {
        // The position is beyond the job's end. Only a Fetch response shows whether that position
        // is valid or will be reset, and a paused partition is not fetched.
        Progress::Beyond => {
            let partition = shared.consumer.ports.shared.get(name);
            let is_paused = partition.is_some_and(|partition| partition.is_paused());
            if is_paused || is_at_log_end(shared, name).is_some() {
                Progress::Finished
            } else {
                Progress::Reading
            }
        }
        progress => progress,
    }
}
