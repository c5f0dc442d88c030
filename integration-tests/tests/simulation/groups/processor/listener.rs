//! The application's rebalance listener, which may be slow and may seek.

use std::sync::Arc;

use consumer_app::{RebalanceContext, RebalanceListener, TopicPartition};
use tokio::time::sleep;

use super::member::Member;
use super::{Phase, Trouble, millis};
use crate::checker::processor::Ownership;
use crate::groups::lock;

pub(super) struct Listener(pub(super) Arc<Member>);

#[derive(Clone, Copy, Debug)]
enum Seek {
    Beginning,
    End,
    Offset(i64),
}

impl Listener {
    async fn delay(&self) {
        if self.0.is_slow() && self.0.plan.trouble > Trouble::None {
            let is_very_slow = self.0.plan.trouble == Trouble::Faults && fastrand::u8(..8) == 0;
            sleep(millis(0..if is_very_slow { 12_000 } else { 1_000 })).await;
        }
    }

    /// A rebalance after the decision to stop has no part in that decision.
    fn set_ends(&self, partitions: &[TopicPartition], is_owned: bool) {
        if self.0.is_bounded && !self.0.is_stopping() {
            lock(&self.0.checker).set_ends(&self.0.name, partitions, is_owned);
        }
    }

    /// Chooses a seek, and excuses what it may skip. Returns the index of the log too.
    fn choose_seek(&self, partition: &TopicPartition) -> Option<(usize, Seek)> {
        let (name, mut checker) = (&self.0.name, lock(&self.0.checker));
        let (id, log) = checker.log(partition)?;
        let (start, end) = (log.start(), log.end());
        let seek = match fastrand::u8(..24) {
            0 => Seek::Beginning,
            1 => Seek::End,
            2 => Seek::Offset(fastrand::i64(start..=end)),
            3 | 4 => Seek::Offset(log.committed()?.clamp(start, end)),
            _ => return None,
        };
        match seek {
            Seek::Beginning => log.excuse_before(start),
            Seek::End => log.may_jump_to_end(),
            Seek::Offset(offset) => log.excuse_before(offset),
        }
        checker.set_ownership(name, partition, Ownership::Seeking);
        checker
            .journal
            .note(format_args!("{name} seeks {partition} to {seek:?}"));
        Some((id, seek))
    }

    async fn seek(&self, context: &RebalanceContext, partition: &TopicPartition) {
        let Some((id, seek)) = self.choose_seek(partition) else {
            return;
        };
        let result = match seek {
            Seek::Beginning => context.seek_to_beginning(partition).await,
            Seek::End => context.seek_to_end(partition).await,
            Seek::Offset(offset) => context.seek(partition, offset).await.map(|()| offset),
        };
        let (name, mut checker) = (&self.0.name, lock(&self.0.checker));
        checker
            .journal
            .note(format_args!("{name} has sought {partition}: {result:?}"));
        // The final commit of a shutdown may have preceded the seek.
        if let Ok(offset) = result
            && !self.0.is_stopping()
            && let Some((_, log)) = checker.log(partition).filter(|(current, _)| *current == id)
        {
            log.sought(name, offset);
        }
    }
}

impl RebalanceListener for Listener {
    async fn assigned(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        let Member {
            name,
            checker,
            plan,
            ..
        } = &*self.0;
        lock(checker).assigned(name, partitions);
        self.set_ends(partitions, true);
        self.delay().await;
        let mut partitions = partitions.to_vec();
        partitions.sort_unstable();
        for partition in &partitions {
            if plan.listeners_seek && self.0.phase != Phase::Flush {
                self.seek(context, partition).await;
            }
            lock(checker).set_ownership(name, partition, Ownership::Reading);
        }
    }

    async fn revoked(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        lock(&self.0.checker).released(&self.0.name, "revoked", partitions);
        self.set_ends(partitions, false);
        self.delay().await;
    }

    async fn lost(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        lock(&self.0.checker).released(&self.0.name, "lost", partitions);
        self.set_ends(partitions, false);
        self.delay().await;
    }
}
