//! Keeps the retry of a batch in doubt from appending outputs that the processor has withdrawn.
//!
//! Their input partition may have moved, so they would follow the newer outputs of its next owner. The other outputs are therefore
//! sent as the part of a [search](super::search). If the broker rejects that part as out of order, it has the original batch. The
//! original is then sent again after all, because only its acknowledgement confirms the other outputs without repeating them.

use std::collections::BTreeSet;

use super::counter::Sequence;
use super::search::Undecidable;
use super::{Attempt, Pipeline, Sent};
use crate::machine::chunks::Pool;
use crate::machine::identity::Epochs;

impl Pipeline {
    /// Between rounds, leaves the withdrawn outputs out of the next attempt.
    pub(in crate::machine) fn omit_withdrawn(
        &mut self,
        pool: &mut Pool,
    ) -> Result<(), Undecidable> {
        // A transaction's outputs become visible only with their inputs' offsets.
        while self.epochs == Epochs::Producer
            && let Some(first) = self.first()
            && first.batch.has_withdrawn_outputs()
            && first.attempt == Attempt::Due
            && !first.is_found
        {
            let sequence = first.sequence.ok_or(Undecidable)?;
            let is_original = self.search.is_none() || self.end_of_originals() == Some(sequence);
            let whole = self.replace_first(pool, usize::MAX, usize::MAX);
            match &mut self.search {
                Some(search) if is_original => search.originals.push(whole),
                _ => whole.batch.recycle(pool),
            }
            self.begin_with_part(pool)?;
        }
        Ok(())
    }

    /// The number of the first batch that no part has replaced.
    fn end_of_originals(&self) -> Option<Sequence> {
        self.search.as_ref()?.originals.last()?.end()
    }

    /// After the first batch was rejected as out of order, puts the originals back if it is their part. Returns whether it has.
    pub(in crate::machine) fn restore_originals(&mut self, pool: &mut Pool) -> bool {
        let Some(end) = self.end_of_originals() else {
            return false;
        };
        let first = self.first().and_then(|it| it.sequence);
        let Some(search) = self.search.take_if(|search| first == Some(search.start)) else {
            return false;
        };
        let is_part = |sent: &&Sent| sent.sequence != Some(end);
        let parts = self.sent.iter().take_while(is_part).count();
        let mut pending = BTreeSet::new();
        for part in self.sent.drain(..parts) {
            pending.extend(part.batch.pending_tickets());
            self.memory -= part.batch.memory();
            part.batch.recycle(pool);
        }
        for (index, mut original) in search.originals.into_iter().enumerate() {
            // These have had their results as runs of a part.
            let settled = (original.batch.pending_tickets()).filter(|it| !pending.contains(it));
            let settled = settled.collect();
            original.batch.take_outputs(&settled);
            original.is_found = index == 0;
            self.memory += original.batch.memory();
            self.sent.insert(index, original);
        }
        true
    }
}
