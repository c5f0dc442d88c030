//! Changes logs, topics and offsets as operators and retention do.
//! Each action changes the broker and the oracle in one step.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use consumer_app::TopicPartition;
use test_broker::TestBroker;
use tokio::time::{Instant, sleep_until};

use super::workload::Workload;
use super::{Group, Plan, TICK, TOPICS, Trouble, millis, partitions, some_partitions};
use crate::checker::journal::now;
use crate::groups::GROUP;

pub(super) struct Operator<'a> {
    group: &'a Group,
    broker: &'a TestBroker,
    workload: &'a Workload,
    plan: Plan,
    /// The topics that are deleted now, and since when.
    deleted: RefCell<BTreeMap<&'static str, Duration>>,
}

impl<'a> Operator<'a> {
    pub(super) fn new(
        group: &'a Group,
        broker: &'a TestBroker,
        workload: &'a Workload,
        plan: Plan,
    ) -> Self {
        Self {
            group,
            broker,
            workload,
            plan,
            deleted: RefCell::default(),
        }
    }

    /// Acts on the running group until `end`. A topic may stay deleted.
    pub(super) async fn run(&self, end: Instant) -> turmoil::Result {
        while Instant::now() < end {
            sleep_until(end.min(Instant::now() + millis(500..4_000))).await;
            self.recreate_topics()?;
            match fastrand::u8(..4) {
                0 | 1 if self.plan.changes_offsets => self.delete_records(&any_partition())?,
                2 if self.plan.deletes_topics => {
                    self.delete_topic(TOPICS[fastrand::usize(..TOPICS.len())].0)?;
                    if fastrand::bool() {
                        self.recreate_topics()?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Does one of the things that need an empty group.
    pub(super) fn change_offsets(&self) -> turmoil::Result {
        match fastrand::u8(..5) {
            0 => self.delete_group(),
            1 => some_partitions()
                .iter()
                .for_each(|partition| self.expire_offset(partition)),
            2 => some_partitions()
                .iter()
                .try_for_each(|partition| self.reset_offset(partition))?,
            // Retention overtakes the group.
            _ => some_partitions()
                .iter()
                .try_for_each(|partition| self.delete_records(partition))?,
        }
        Ok(())
    }

    fn delete_records(&self, partition: &TopicPartition) -> turmoil::Result {
        let mut checker = self.group.checker();
        let Some((_, log)) = checker.log(partition) else {
            return Ok(());
        };
        let start = if fastrand::bool() {
            log.end()
        } else {
            fastrand::i64(log.start()..=log.end())
        };
        self.broker
            .delete_records(partition.topic(), partition.partition(), start)?;
        log.records_deleted(start);
        checker
            .journal
            .note(format_args!("operator: {partition} now starts at {start}"));
        Ok(())
    }

    fn reset_offset(&self, partition: &TopicPartition) -> turmoil::Result {
        let mut checker = self.group.checker();
        let Some((_, log)) = checker.log(partition) else {
            return Ok(());
        };
        let offset = fastrand::i64(0..=log.end());
        self.broker
            .set_committed(GROUP, partition.topic(), partition.partition(), offset)?;
        log.offset_set(offset);
        checker
            .journal
            .note(format_args!("operator: {partition} is reset to {offset}"));
        Ok(())
    }

    pub(super) fn expire_offset(&self, partition: &TopicPartition) {
        let mut checker = self.group.checker();
        if let Some((_, log)) = checker.log(partition) {
            self.broker
                .delete_committed(GROUP, partition.topic(), partition.partition());
            log.offset_removed();
            checker
                .journal
                .note(format_args!("operator: the offset of {partition} expires"));
        }
    }

    fn delete_group(&self) {
        let mut checker = self.group.checker();
        if self.broker.delete_group(GROUP) {
            checker.journal.note("operator: the group is deleted");
            for partition in partitions() {
                if let Some((_, log)) = checker.log(&partition) {
                    log.offset_removed();
                }
            }
        }
    }

    fn delete_topic(&self, topic: &'static str) -> turmoil::Result {
        self.broker.delete_topic(topic)?;
        self.deleted.borrow_mut().insert(topic, now());
        let mut checker = self.group.checker();
        checker.topic_deleted(topic);
        checker
            .journal
            .note(format_args!("operator: {topic} is deleted"));
        Ok(())
    }

    pub(super) fn recreate_topics(&self) -> turmoil::Result {
        for (topic, deleted_at) in self.deleted.take() {
            let mut partitions = partitions();
            partitions.retain(|partition| partition.topic() == topic);
            self.broker.create_topic(topic, partitions.len() as i32)?;
            self.group
                .checker()
                .journal
                .note(format_args!("operator: {topic} is recreated"));
            let stale_commits_until =
                (!self.plan.commits_by_id).then(|| deleted_at + self.commit_flight_time());
            for partition in &partitions {
                self.group
                    .checker()
                    .recreated(partition.clone(), stale_commits_until);
                self.workload.trickle(partition)?;
            }
        }
        Ok(())
    }

    /// The longest time from a broker's last response with the old topic id until a commit that relies on it is applied.
    fn commit_flight_time(&self) -> Duration {
        match self.plan.trouble {
            // Two round trips, because an earlier commit may have to complete first. Each way takes up to 20 ms and two ticks.
            Trouble::None | Trouble::Graceful => 4 * (Duration::from_millis(20) + 2 * TICK),
            // A commit is retried for at most `default.api.timeout.ms`.
            Trouble::Faults => Duration::from_secs(8),
        }
    }
}

fn any_partition() -> TopicPartition {
    let mut partitions = partitions();
    partitions.swap_remove(fastrand::usize(..partitions.len()))
}
