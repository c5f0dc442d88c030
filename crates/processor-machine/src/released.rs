//! Names and signatures that a release had, and that nothing in this workspace calls. They keep
//! programs for that release compiling.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;
use producer_actor::Message;
use smallvec::SmallVec;

use crate::segments::Contents;
use crate::state::{Outputs, State};
use crate::{Checkpoint, Finish, Keyed, Position, Receipt, Scheduler, Selection, Tracker, Work};
pub use crate::{OverloadSignal as Strain, PendingRecord as Job, TransactionPlanner as Planner};

/// What these outputs count against the budget while they wait for a transaction.
pub fn output_bytes(outputs: &[Message]) -> u64 {
    State::Staged(Outputs::new(outputs, Finish::Succeeded)).added_bytes()
}

/// A record that has finished, and waits for a transaction to commit its outputs.
#[derive(Debug)]
#[non_exhaustive]
pub struct Staged<T> {
    /// What the transaction writes for the record.
    pub outputs: SmallVec<[Message; 1]>,
    /// How the record has ended.
    pub how: Finish,
    offset: (i64, PhantomData<T>),
}

impl<T> Staged<T> {
    /// The offset of the input record.
    pub const fn offset(&self) -> i64 {
        self.offset.0
    }
}

impl<T> Scheduler<T> {
    /// Always zero: a call can be [detached](Self::detach) as soon as its write begins.
    pub fn patience(&self, _: &Work<T>) -> Duration {
        Duration::ZERO
    }

    /// Takes the most of the planner's choices whose checkpoint `encode` accepts, and returns its
    /// result. With `is_in_order`, it takes none after an unfinished record.
    pub fn select<C>(
        &mut self,
        name: &TopicPartition,
        is_in_order: bool,
        planner: &mut Planner,
        encode: impl Fn(Checkpoint) -> Option<C>,
    ) -> Option<(Selection<T>, C)> {
        let (mut selection, commit) = self.take_staged(name, is_in_order, planner, encode)?;
        selection.records = Vec::from_iter(selection.taken.iter().map(|record| Staged {
            outputs: record.outputs.messages.to_messages().into(),
            how: record.outputs.how,
            offset: (record.receipt.offset, PhantomData),
        }));
        Some((selection, commit))
    }
}

impl Tracker {
    /// Registers a record, and keeps it until it has finished. Returns `None` if it needs no
    /// handler call.
    pub fn receive(
        &mut self,
        offset: i64,
        leader_epoch: Option<i32>,
        record: Option<Arc<dyn Keyed>>,
        now: Instant,
    ) -> Option<Receipt> {
        let position = Position::new(offset, leader_epoch);
        self.add(position, None, Contents::Own(record), now)
    }

    /// The unfinished offsets, ascending.
    pub fn unfinished(&self) -> impl Iterator<Item = i64> {
        let offsets = self
            .unfinished
            .from(0)
            .map(|record| record.receipt().offset);
        std::collections::BTreeSet::from_iter(offsets).into_iter()
    }
}
