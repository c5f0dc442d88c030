//! Finds out whether a batch in doubt is in the log, although it cannot be sent again unchanged.
//!
//! A broker checks a batch's size and records before its sequence numbers, and a limit or a
//! timestamp's age can change between two attempts. The rejection of a retry therefore does not
//! show that an earlier attempt has failed.
//!
//! A *part* of the batch is sent under the batch's first number. It ends where no transmission in
//! doubt ends, so the broker cannot take it for a duplicate. If the broker has any of those
//! transmissions, it rejects the part as out of order. If it accepts the part, it has none of them,
//! and rejects their late copies.
//!
//! If the broker has rejected every record of the batch, the next batch in doubt is sent unchanged,
//! as a *probe*. The broker acknowledges it only if it has the batch before it. Otherwise the probe
//! is out of order, and the gap has kept it and all later batches out of the log. This assumes that
//! the broker does not accept a late copy of a record that it has just rejected. A probe also
//! follows a batch whose outputs were all withdrawn. The broker can accept late copies of both
//! until the next epoch's first batch arrives.
//!
//! A batch is *in doubt* if the broker may have appended it without the producer knowing. A *round*
//! is one attempt for each batch in flight. A batch *has gaps* if some of its records have their
//! results already, and a rebuild omits those.

use kafka_types::ErrorCode;

use super::counter::Sequence;
use super::{Attempt, Fate, Pipeline, Sent};
use crate::ProduceError;
use crate::machine::chunks::BatchPool;
use crate::machine::identity::Epochs;

#[derive(Debug)]
pub(super) struct Search {
    /// The first number that the broker has not acknowledged.
    start: Sequence,
    /// The sequence numbers after the last records of the transmissions that are in doubt and will
    /// not be repeated. No part may end at one of them, or the broker could take it for a
    /// duplicate.
    ends: Vec<Sequence>,
}

/// No request can show whether the batches in doubt are in the log.
#[derive(Debug)]
pub(in crate::machine) struct Undecidable;

impl Pipeline {
    /// Divides the first batch further if it is a part that awaits its attempt, and has smaller
    /// parts that can be sent. Each has at most `limit` bytes, and the first at most
    /// `first_records` records.
    pub(in crate::machine) fn shrink_part(
        &mut self,
        pool: &mut BatchPool,
        limit: usize,
        first_records: usize,
    ) {
        let is_divisible = self.first().is_some_and(|first| {
            first.fate == Fate::PartInDoubt
                && first.attempt == Attempt::Due
                && first.batch.len() > 1
                && !first.batch.has_gaps()
        });
        // The division may have to shorten the first part to one record, so no transmission in
        // doubt may end there.
        let is_safe = |search: &Search| search.ends.iter().all(|end| *end != search.start.after(1));
        if is_divisible && self.search.as_deref().is_none_or(is_safe) {
            self.divide_first(pool, limit, first_records)
                .expect("a part of one record can be sent");
        }
    }

    /// Between rounds, replaces the first batch with the result of its
    /// [rebuild](super::Batch::rebuild): parts of at most `limit` bytes, of which the first has at
    /// most `first_records` records. After an error, the caller must release all batches from the
    /// pipeline.
    pub(in crate::machine) fn divide_first(
        &mut self,
        pool: &mut BatchPool,
        limit: usize,
        first_records: usize,
    ) -> Result<(), Undecidable> {
        assert!(!self.is_in_flight(), "a batch in flight keeps its numbers");
        let Some(first) = self.first() else {
            return Ok(());
        };
        // Omitted records leave a gap in the sequence numbers, which only a new epoch closes. A
        // transaction cannot start one.
        if first.batch.has_gaps() && self.epochs == Epochs::Coordinator {
            return Err(Undecidable);
        }
        // What the substitutes have shown holds only for this batch's number. A probe has another,
        // under which the broker could append withdrawn outputs.
        self.substitutes = None;
        self.replace_first(pool, limit, first_records);
        match self.first().map(|first| first.fate) {
            Some(Fate::PartInDoubt) => self.move_first_to_start(pool),
            // The next batch becomes the probe, if there is one.
            _ => Ok(()),
        }
    }

    /// Rebuilds the first batch into parts with consecutive numbers, and starts the search unless
    /// one is running.
    fn replace_first(&mut self, pool: &mut BatchPool, limit: usize, first_records: usize) {
        let whole = self.sent.remove(0);
        if let Some(start) = whole.sequence {
            let ends = Vec::new();
            let search = self.search.get_or_insert(Box::new(Search { start, ends }));
            // A part with no attempt of its own in doubt is not in the log, so another may end
            // there.
            if whole.fate == Fate::InDoubt {
                search.ends.push(start.after(whole.batch.len()));
            }
        }
        self.memory -= whole.batch.memory();
        let mut sequence = whole.sequence;
        for (index, batch) in (0..).zip(whole.batch.rebuild(pool, limit, first_records)) {
            self.memory += batch.memory();
            let part = Sent {
                // The closes at a larger batch justify further halving, but not the failure of one
                // of its records.
                closes: if batch.len() > 1 { whole.closes } else { 0 },
                batch,
                sequence,
                topic_id: whole.topic_id,
                fate: Fate::PartInDoubt,
                attempt: Attempt::Due,
            };
            sequence = part.end();
            self.sent.insert(index, part);
        }
    }

    /// Gives the first part the first unacknowledged number, which it has already unless records
    /// before it were omitted. The part is shortened until it ends where no transmission in doubt
    /// ends.
    fn move_first_to_start(&mut self, pool: &mut BatchPool) -> Result<(), Undecidable> {
        while let (Some(search), Some(part)) = (&self.search, self.sent.first_mut()) {
            part.sequence = Some(search.start);
            let records = part.batch.len();
            if !search.ends.contains(&search.start.after(records)) {
                break;
            }
            if records == 1 {
                return Err(Undecidable);
            }
            self.replace_first(pool, usize::MAX, records - 1);
        }
        Ok(())
    }

    /// Ends the search, because the first batch was acknowledged. If that was a part, none of the
    /// transmissions in doubt is in the log. A transaction's parts omit no record, so they and the
    /// later batches continue under their own numbers.
    pub(super) fn end_search(&mut self, written: &Sent) {
        let search = self.search.take();
        let is_part = search.is_some_and(|search| written.sequence == Some(search.start));
        if is_part && self.epochs == Epochs::Producer {
            self.rule_out_all();
        }
    }

    /// Handles the failure of the first batch. If that is a probe and was out of order, the broker
    /// lacks the batch before it, and so all later ones too.
    pub(super) fn end_probe(&mut self, error: &ProduceError) {
        if self.has_probe() && error.rejection() == Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) {
            self.rule_out_all();
        }
    }

    /// Whether the first batch is a probe, and so does not have the first unacknowledged number.
    pub(super) fn has_probe(&self) -> bool {
        let first = self.first().and_then(|first| first.sequence);
        match (&self.search, first) {
            (Some(search), Some(first)) => first != search.start,
            _ => false,
        }
    }

    /// Whether the search looks for a transmission that ends at this number.
    pub(super) fn is_end_in_doubt(&self, end: Sequence) -> bool {
        let search = self.search.as_deref();
        search.is_some_and(|search| search.ends.contains(&end))
    }

    /// Notes that no batch is in the log. The new epoch keeps out the late copies that could follow
    /// the next batch.
    pub(super) fn rule_out_all(&mut self) {
        for sent in &mut self.sent {
            sent.fate = Fate::NotAppended;
        }
        self.numbering.counter.spend();
    }
}
