//! Polls for a caller that has one receiver per partition. The records of a partition whose
//! receiver is busy stay leased.

use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::{Offsets, PartitionEof, PartitionState};

use super::limited::ReadResult;
use super::part::{Allowance, Part, Step};
use super::{Polled, Reader};
use crate::error::Result;
use crate::records::Records;

/// The receivers of [`Reader::poll_split`]. Each marks its own records as processed; the next poll
/// does not.
pub(crate) trait Outlets {
    /// Whether the partition's receiver can take records. It must remain so until
    /// [`deliver`](Self::deliver).
    fn is_waiting(&self, partition: &Arc<PartitionState>) -> bool;

    /// Takes at least one record of the partition. `before` are its offsets before the delivery.
    fn deliver(&self, partition: &PartitionState, records: Records, before: Offsets, now: Instant);
}

impl Polled for Vec<PartitionEof> {
    fn set_partition_eofs(&mut self, eofs: Self) {
        *self = eofs;
    }
}

impl Reader {
    /// Delivers up to `max.poll.records` records to each waiting outlet. Returns the partitions
    /// that have reached their end, after a round that delivered something or after `timeout`.
    /// Cancel-safe.
    pub(crate) async fn poll_split(
        &mut self,
        outlets: &impl Outlets,
        timeout: Duration,
    ) -> Result<Vec<PartitionEof>> {
        let round = |reader: &mut Self, _: &mut Vec<PartitionEof>, now| {
            // The application may seek past a corrupt batch, so the records before it must be
            // processed first.
            let may_report =
                |part: &Part| part.next_report_at().is_some() || outlets.is_waiting(part.state());
            if let Some(error) = reader.take_error(now, may_report) {
                return Some(Err(error));
            }
            let leased = reader.leases();
            let has_progressed = reader.take_turns(|reader, part| {
                if !outlets.is_waiting(part.state()) {
                    return ReadResult::Skipped;
                }
                let (step, has_moved) = reader.deliver_to(outlets, part, now);
                ReadResult::Taken(step, has_moved)
            });
            reader.report_finished(leased);
            has_progressed.then_some(Ok(()))
        };
        let mut eofs = Vec::new();
        self.poll_with(timeout, &mut eofs, round).await?;
        Ok(eofs)
    }

    /// Returns the part's state, and whether its position moved.
    fn deliver_to(
        &mut self,
        outlets: &impl Outlets,
        part: &mut Part,
        now: Instant,
    ) -> (Step, bool) {
        let mut allowance = Allowance {
            records: self.options.max_poll_records,
            overdraws: 0,
            copies: self.memory.is_much_kept(),
            lacked_memory: false,
            room: None,
        };
        let before = part.state().offsets();
        let mut records = Records::default();
        let mut step = part.deliver(
            &mut records,
            &mut allowance,
            now,
            &mut self.decoder,
            &self.memory,
        );
        if allowance.lacked_memory && !part.has_delivered() {
            // Each outlet may exceed the budget by one batch. With one for all, a stalled outlet
            // would stop the others.
            allowance.overdraws = 1;
            step = part.deliver(
                &mut records,
                &mut allowance,
                now,
                &mut self.decoder,
                &self.memory,
            );
        }
        if part.has_delivered()
            && let Some(ends) = &self.ends
        {
            ends.check(part.state());
        }
        if !records.is_empty() {
            outlets.deliver(part.state(), records, before, now);
            // The buffer withholds a partition's errors, truncation and reset while it is leased.
            // The lease therefore lasts until the outlet waits again, which shows that it has
            // processed these records.
            if matches!(step, Step::Finished) {
                step = Step::More;
            }
        }
        (step, part.has_delivered())
    }
}
