//! Checks a loop's records against the partitions that its rebalance listener has reported.

use std::fmt::Display;
use std::sync::{Arc, Weak};

use consumer_app::{Error, GroupError, RebalanceContext, RebalanceListener, TopicPartition};

use crate::matrix::axes::{Broker, Identity, Scenario, Topic};
use crate::matrix::members::Process;

impl Scenario {
    /// Whether every member keeps its session, so that a partition moves only after its revocation.
    fn keeps_sessions(&self) -> bool {
        let has_long_polls = self.handler.has_long_calls();
        let is_disturbed = self.broker.loses_requests() || self.broker == Broker::SlowAssignment;
        self.member.is_graceful() && !is_disturbed && !has_long_polls && !self.replaces_log()
    }

    /// Whether an offset can come to name another record.
    pub(in crate::matrix) const fn replaces_log(&self) -> bool {
        matches!(
            self.topic,
            Topic::InputMissing | Topic::Recreated | Topic::Mirrored
        )
    }
}

impl Process {
    fn complain(&self, what: impl Display) {
        let line = format!("at {:?}, process {} {what}", self.world.now(), self.id);
        self.world.history().wrong_deliveries.push(line);
    }

    pub(super) fn assigned(&self, partitions: &[TopicPartition]) {
        for partition in partitions {
            let mut history = self.world.history();
            let mut running = history.processes.iter().filter(|it| it.end.is_none());
            let is_owned = running.any(|it| it.owned.contains_key(partition));
            (history.processes[self.id].owned).insert(partition.clone(), None);
            drop(history);
            if is_owned && self.world.scenario.keeps_sessions() {
                self.complain(format_args!("is assigned {partition}, which has an owner"));
            }
        }
    }

    fn released(&self, partitions: &[TopicPartition]) {
        for partition in partitions {
            let owned = (self.world.history().processes[self.id].owned).remove(partition);
            if owned.is_none() {
                self.complain(format_args!("releases {partition}, which it does not own"));
            }
        }
    }

    /// An owner receives no offset twice, unless it seeks. Promise 1 covers the gaps.
    pub(super) fn delivered(&self, partition: &TopicPartition, offset: i64) {
        match self.moves_to(partition, offset + 1) {
            None => self.complain(format_args!("receives {partition}, which it does not own")),
            Some(Some(next)) if offset < next && !self.world.scenario.replaces_log() => {
                self.complain(format_args!(
                    "receives {partition} at {offset} instead of {next}"
                ));
            }
            Some(_) => {}
        }
    }

    /// Returns the previous position, if the process owns the partition.
    pub(super) fn moves_to(&self, partition: &TopicPartition, next: i64) -> Option<Option<i64>> {
        let mut history = self.world.history();
        Some(
            history.processes[self.id]
                .owned
                .get_mut(partition)?
                .replace(next),
        )
    }

    /// Any error that needs no operator must tell the application that it can continue.
    pub(super) fn failed(&self, error: &Error) {
        let is_late = matches!(error, Error::Group(error) if matches!(**error, GroupError::CommitFailed { .. }));
        if !error.is_retriable() && !is_late && self.world.scenario.topic == Topic::None {
            self.complain(format_args!("gets an error that is not retriable: {error}"));
        }
    }

    pub(super) fn closed(&self) {
        let (scenario, left) = (
            self.world.scenario,
            self.world.history().processes[self.id].owned.len(),
        );
        if left > 0 && scenario.keeps_sessions() && scenario.identity == Identity::Dynamic {
            self.complain(format_args!(
                "has closed without revoking {left} partitions"
            ));
        }
    }
}

/// Commits at a revocation.
pub(super) struct Listener(Weak<Process>);

impl Listener {
    pub(super) fn of(process: &Arc<Process>) -> Self {
        Self(Arc::downgrade(process))
    }
}

impl RebalanceListener for Listener {
    async fn assigned(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        self.0.upgrade().inspect(|it| it.assigned(partitions));
    }

    async fn revoked(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        drop(context.commit().await);
        self.0.upgrade().inspect(|it| it.released(partitions));
    }

    async fn lost(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        drop(context.commit().await);
        self.0.upgrade().inspect(|process| {
            process.released(partitions);
            if process.world.scenario.keeps_sessions() {
                process.complain(format_args!("has lost {partitions:?}"));
            }
        });
    }
}
