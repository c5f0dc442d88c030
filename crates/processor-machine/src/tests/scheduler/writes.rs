//! The model's steps for outputs that are written outside a transaction, and acknowledged or
//! rejected in any order.

use std::collections::BTreeSet;

use producer_actor::{Message, Prospect};

use super::{Item, Model, name};
use crate::{Finish, Work};

/// The most that a record's write and output add.
pub(super) const WRITTEN: u64 = 400;

impl Model {
    pub(super) fn write(&mut self, work: Work<Item>, how: Finish) {
        let item = work.first.record;
        if item.assignment != self.logs[item.partition].assignment {
            return self.scheduler.abandon(work, self.now);
        }
        let count = if how == Finish::Skipped {
            0
        } else {
            self.rng.usize(..3)
        };
        let outputs = vec![Message::keyed("out".into(), None, None, Vec::new()); count];
        let prospect = match self.rng.u8(..4) {
            0 => Prospect::Doubtful,
            _ => Prospect::Good,
        };
        let ticket = (self.scheduler).write(work, &outputs, how, self.now, |_| prospect);
        assert_eq!(ticket.is_some(), count > 0, "seed {}", self.seed);
        self.check_written();
    }

    pub(super) fn respond(&mut self) {
        let Some(ticket) = self.rng.choice(self.scheduler.tickets()) else {
            return;
        };
        if self.rng.u8(..8) == 0 {
            let (work, _) = self.scheduler.write_failed(ticket, self.now).unwrap();
            self.write(self.load(work), Finish::DeadLettered);
            // The result of the record's other output says nothing about its letter.
            let tickets = self.scheduler.tickets();
            self.scheduler.acknowledged(&[ticket; 2], self.now);
            assert_eq!(self.scheduler.tickets(), tickets, "seed {}", self.seed);
        } else {
            self.scheduler.acknowledged(&[ticket], self.now);
        }
        self.scheduler.end_response();
        self.check_written();
    }

    fn check_written(&mut self) {
        let mut finished = 0;
        for (partition, log) in self.logs.iter_mut().enumerate() {
            let tracker = self.scheduler.tracker(&name(partition)).unwrap();
            let unfinished = BTreeSet::from_iter(tracker.unfinished());
            for offset in &log.staged - &unfinished {
                let key = log.keys.get(&offset);
                let has_overtaken = (log.staged.range(..offset))
                    .any(|earlier| key.is_some() && log.keys.get(earlier) == key);
                assert!(
                    log.skipped.contains(&offset) || !has_overtaken,
                    "seed {}: finished out of order",
                    self.seed
                );
                log.staged.remove(&offset);
                finished += 1;
            }
        }
        assert_eq!(
            self.scheduler.take_written().count(),
            finished,
            "seed {}",
            self.seed
        );
    }
}
