//! Keeps the retry of a batch in doubt from appending outputs that the processor has withdrawn.
//!
//! The input partition of such outputs may have moved, so they would follow the newer outputs of
//! its next owner. A *substitute* is sent under the batch's first number instead: a copy of the
//! pipeline's first remaining outputs. No other transmission under that number has its length, so
//! the broker cannot take it for a duplicate.
//!
//! - If the broker accepts it, no batch of the pipeline is in the log. The other outputs follow in
//!   a new epoch.
//! - If the broker rejects it as out of order, the number is taken, so no transmission under it can
//!   append anything. The earlier substitutes and then the batch itself are sent unchanged, until
//!   the broker acknowledges the one that it has.
//!
//! The outputs stay in their batches meanwhile, so that withdrawals and failures need not know of
//! substitutes. If too few remain for a usable length, a [search](super::search) takes over. That
//! is impossible once a substitute is in doubt, and the outputs are then sent again in a new epoch.
//! A part of a search gets substitutes only if an attempt of its own is in doubt.
//!
//! An *output* is a record that a processor writes for one of its input records. The processor
//! *withdraws* an output that must no longer be written, for example because its input partition
//! was revoked.
//!
//! A batch is *in doubt* if the broker may have appended it without the producer knowing. It *has
//! gaps* if some of its records have their results already, as withdrawn outputs do.

use std::sync::Arc;

use super::search::Undecidable;
use super::{Attempt, Fate, Pipeline, Transmission};
use crate::Ticket;
use crate::machine::batch::{Batch, BatchId};
use crate::machine::chunks::BatchPool;
use crate::machine::identity::Epochs;

#[derive(Debug, Default)]
pub(super) struct Substitutes {
    /// The substitutes that the broker may have. The last is sent next.
    batches: Vec<Batch>,
    /// Whether the last substitute has never been transmitted, so that it can be replaced without a
    /// trace.
    is_last_unsent: bool,
    /// Whether the broker has shown that it has some batch under the first sequence number.
    is_number_taken: bool,
}

impl Substitutes {
    pub(super) fn memory(&self) -> usize {
        self.batches.iter().map(Batch::memory).sum()
    }
}

impl Pipeline {
    /// The batch that is sent in place of the first.
    pub(in crate::machine) fn substitute(&self) -> Option<&Batch> {
        self.substitutes.as_ref()?.batches.last()
    }

    pub(in crate::machine) fn substitute_mut(&mut self) -> Option<&mut Batch> {
        self.substitutes.as_mut()?.batches.last_mut()
    }

    pub(in crate::machine) fn is_substitute(&self, id: BatchId) -> bool {
        self.substitute().is_some_and(|batch| batch.id() == id)
    }

    /// The tickets of all outputs in the pipeline that have no result, in order. A ticket names an
    /// output's input record.
    fn pending_tickets(&self) -> impl Iterator<Item = Ticket> {
        self.sent.iter().flat_map(|it| it.batch.pending_tickets())
    }

    /// Whether the next attempt could append a withdrawn output. A transaction needs no substitute,
    /// because its abort hides such outputs.
    fn needs_substitute(&self) -> bool {
        if self.epochs != Epochs::Producer {
            return false;
        }
        let Some(first) = self.first() else {
            return false;
        };
        if !first.batch.has_gaps() || first.attempt != Attempt::Due {
            return false;
        }
        if !self.sent.iter().all(|sent| sent.batch.has_only_outputs()) {
            return false;
        }
        // The broker has a batch under this number already, so no retry can append anything.
        if self
            .substitutes
            .as_ref()
            .is_some_and(|substitutes| substitutes.is_number_taken)
        {
            return false;
        }
        let Some(substitute) = self.substitute() else {
            return true;
        };
        // The substitute is outdated if some of its own outputs have been withdrawn since it was
        // copied.
        let first_remaining = self.pending_tickets().take(substitute.len());
        !substitute.pending_tickets().eq(first_remaining)
    }

    /// Between rounds of attempts, leaves the withdrawn outputs out of the next one. After an
    /// error, the caller must release all batches from the pipeline.
    pub(in crate::machine) fn omit_withdrawn(
        &mut self,
        pool: &mut BatchPool,
    ) -> Result<(), Undecidable> {
        while self.needs_substitute() {
            let mut earlier = self.substitutes.take().unwrap_or_default();
            if earlier.is_last_unsent {
                earlier.batches.pop();
            }
            match self.unused_length(&earlier.batches) {
                Some(length) => self.add_substitute(pool, earlier, length),
                // No substitute can be in the log, so a search can take over.
                _ if earlier.batches.is_empty() => {
                    self.divide_first(pool, usize::MAX, usize::MAX)?
                }
                _ => return Err(Undecidable),
            }
        }
        Ok(())
    }

    /// Copies the first `length` remaining outputs into a new substitute, which follows the earlier
    /// `substitutes`.
    fn add_substitute(
        &mut self,
        pool: &mut BatchPool,
        mut substitutes: Box<Substitutes>,
        length: usize,
    ) {
        let mut copy = Batch::new(pool);
        for sent in &self.sent {
            if copy.len() < length {
                sent.batch
                    .read(&Arc::default(), sent.batch.runs(), |entry| {
                        if copy.len() < length {
                            copy.push(pool, entry);
                        }
                    });
            }
        }
        copy.is_closed = true;
        substitutes.batches.push(copy);
        substitutes.is_last_unsent = true;
        self.substitutes = Some(substitutes);
    }

    /// A number of records for the next substitute, which no other transmission in doubt has under
    /// the first number. The substitute must not end where a later batch begins, because the broker
    /// would then accept a late copy of that batch. `None` means that the first batch must be
    /// divided instead, or the whole pipeline given up.
    fn unused_length(&self, earlier: &[Batch]) -> Option<usize> {
        // The broker would reject a probe's substitute for the gap before it, which does not show
        // that the number is taken.
        if self.has_probe() {
            return None;
        }
        let first = self.first()?;
        // No attempt of this part is in the log, so the search loses nothing by dividing it. The
        // rejection of a substitute would end the search.
        if first.fate == Fate::PartInDoubt {
            return None;
        }
        // Without sequence numbers, a substitute could show nothing.
        let start = first.sequence?;
        let is_used = |length| {
            length == first.batch.len()
                || earlier.iter().any(|batch| batch.len() == length)
                || self.is_end_in_doubt(start.after(length))
        };
        let ends_at_later_batch = |length| {
            let end = Some(start.after(length));
            // A part without an attempt in doubt has no late copy.
            let mut transmitted = self.sent.iter().filter(|it| it.fate != Fate::PartInDoubt);
            transmitted.any(|sent| sent.sequence == end)
        };
        let remaining = self.pending_tickets().count();
        (1..=remaining).find(|length| !is_used(*length) && !ends_at_later_batch(*length))
    }

    /// Begins the attempt for the latest substitute, if there is one. It counts as the attempt of
    /// the first batch.
    pub(super) fn transmit_substitute(&mut self) -> Option<Transmission> {
        let substitutes = self.substitutes.as_mut()?;
        let batch = substitutes.batches.last_mut()?;
        let first = self.sent.first_mut()?;
        substitutes.is_last_unsent = false;
        first.attempt = Attempt::InFlight;
        // No new batch may be sent while the substitute is in flight, because the numbers after it
        // are not settled.
        self.numbering.proof = None;
        Some(Transmission::new(batch, first.sequence))
    }

    /// Handles the acknowledgement of the substitute. Its outputs that still await a result are
    /// removed from their original batches, and it is returned with only those.
    pub(super) fn substitute_acknowledged(&mut self) -> Option<Batch> {
        let mut batch = self.substitutes.take()?.batches.pop()?;
        // Outputs may have been withdrawn since the copy was made. Those that remain are the first
        // ones of the pipeline, in the same order.
        let is_pending = {
            let mut pending = self.pending_tickets().peekable();
            let own = batch.pending_tickets();
            Vec::from_iter(own.map(|ticket| pending.next_if_eq(&ticket).is_some()))
        };
        batch.separate();
        batch.take_where(|run| !is_pending[run.position]);
        let mut written = batch.runs().len();
        for sent in &mut self.sent {
            written -= sent.batch.take_first(written).len();
            sent.attempt = Attempt::Due;
        }
        // The broker has the substitute under the first number, so it has none of the original
        // batches, and none that a search was looking for.
        self.search = None;
        self.rule_out_all();
        Some(batch)
    }

    /// Discards the substitute that the broker has rejected as out of order. The one before it, or
    /// else the original batch, is sent next.
    pub(in crate::machine) fn rule_out_substitute(&mut self) {
        if let Some(substitutes) = &mut self.substitutes {
            substitutes.batches.pop();
            substitutes.is_number_taken = true;
        }
    }
}
