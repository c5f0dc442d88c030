//! The model's steps for outputs that are written outside a transaction, and acknowledged or rejected in any order.

use producer_actor::Message;

use super::{Item, Model, name};
use crate::{Finish, Work};

/// The most that a record's entry and output add.
pub(super) const WRITTEN: u64 = 900;

impl Model {
    pub(super) fn write(&mut self, work: Work<Item>, how: Finish) {
        let item = work.first.record;
        if item.assignment != self.logs[item.partition].assignment {
            return self.outbox.abandon(&mut self.scheduler, work, self.now);
        }
        let output = (how != Finish::Skipped && self.rng.u8(..4) > 0)
            .then(|| Message::keyed("out".into(), None, None, Vec::new()));
        self.outbox
            .add(&mut self.scheduler, work, how, output.as_slice(), self.now)
            .unwrap();
        self.settle_written();
    }

    pub(super) fn respond(&mut self) {
        let Some(ticket) = self.rng.choice(Vec::from_iter(self.outbox.tickets())) else {
            return;
        };
        if self.rng.u8(..8) > 0 {
            self.outbox.acknowledged(ticket, self.now);
            self.settle_written();
        } else if let Some((work, _)) = self.outbox.rejected(&mut self.scheduler, ticket) {
            self.write(work, Finish::DeadLettered);
        }
    }

    pub(super) fn skip_written(&mut self, partition: usize, offset: i64) {
        if let Some(work) = self
            .outbox
            .withdraw(&mut self.scheduler, &name(partition), offset)
        {
            self.write(work, Finish::Skipped);
            assert!(
                !self.logs[partition].staged.contains(&offset),
                "seed {}",
                self.seed
            );
        }
    }

    fn settle_written(&mut self) {
        while let Some((work, how)) = self.outbox.pop_finished() {
            let Item {
                partition, offset, ..
            } = work.first.record;
            let log = &mut self.logs[partition];
            let has_overtaken = log
                .staged
                .range(..offset)
                .any(|earlier| work.first.key.is_some_and(|key| log.keys[earlier] == key));
            assert!(
                log.staged.remove(&offset) && (how == Finish::Skipped || !has_overtaken),
                "seed {}: finished out of order",
                self.seed
            );
            self.scheduler.settle(work, how.outcome(), self.now);
        }
    }
}
