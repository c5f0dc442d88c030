//! Fills one poll's records from the leased partitions, in turns.

use std::sync::Arc;
use std::time::Instant;

use super::part::{Allowance, Step};
use super::{Leased, Reader};
use crate::error::Result;
use crate::records::Records;

impl Reader {
    /// Decodes the current lease into the empty `records`; `None` if it has nothing to deliver.
    pub(super) fn gather(&mut self, records: &mut Records, now: Instant) -> Option<Result<()>> {
        self.gather_up_to(self.options.max_poll_records, records, now)
    }

    /// Like [`gather`](Self::gather), for at most `limit` records.
    ///
    /// With a full budget, one batch may be decompressed beyond it, and only if no decompressed
    /// records are ready.
    pub(super) fn gather_up_to(
        &mut self,
        limit: usize,
        records: &mut Records,
        now: Instant,
    ) -> Option<Result<()>> {
        if self.parts.is_empty() {
            return None;
        }
        let mut allowance = Allowance {
            records: limit,
            overdraws: 0,
            copies: self.memory.is_much_kept(),
            lacked_memory: false,
            room: None,
        };
        let served = self.serve(records, now, &mut allowance);
        if served.is_some() || !allowance.lacked_memory {
            return served;
        }
        allowance.overdraws = 1;
        self.serve(records, now, &mut allowance)
    }

    /// Gives each leased partition one turn, until the allowance is spent.
    fn serve(
        &mut self,
        records: &mut Records,
        now: Instant,
        allowance: &mut Allowance,
    ) -> Option<Result<()>> {
        let mut turns = self.parts.len();
        // The number of parts that were requeued without delivering, since the last part that
        // delivered.
        let mut passed_over = 0;
        while turns > 0 && allowance.records > 0 {
            turns -= 1;
            match self.parts.pop_front()? {
                Leased::Error(error) if records.is_empty() && !records.has_moved() => {
                    return Some(Err(error.error.into()));
                }
                Leased::Error(error) => {
                    // This poll returns the records gathered so far, and the next one returns the
                    // error.
                    self.parts.push_front(Leased::Error(error));
                    passed_over = 0;
                    break;
                }
                Leased::Part(mut part) => {
                    let step =
                        part.deliver(records, allowance, now, &mut self.decoder, &self.memory);
                    if part.has_delivered() {
                        self.delivered.push(Arc::clone(part.state()));
                        passed_over = 0;
                    } else if !matches!(step, Step::Finished) {
                        passed_over += 1;
                    }
                    match step {
                        Step::Finished => {
                            part.forget_bytes();
                            self.spare_part = Some(part);
                        }
                        Step::More => self.parts.push_back(Leased::Part(part)),
                        Step::Unreadable { fresh } => {
                            if fresh {
                                self.buffer.block.do_send(part.block());
                            }
                            let first = records.is_empty() && !records.has_moved();
                            let error = first
                                .then(|| part.due_error(now, &self.options.retry))
                                .flatten();
                            self.parts.push_back(Leased::Part(part));
                            if let Some(error) = error {
                                return Some(Err(error));
                            }
                        }
                    }
                }
            }
        }
        // The parts that delivered nothing keep their turn. Otherwise a full budget, which allows
        // one batch per poll, would serve the same partition each time.
        if passed_over > 0 {
            self.parts.rotate_right(passed_over);
        }
        if !records.is_empty() {
            records.held = self.early_commit.token();
        }
        (!records.is_empty() || records.has_moved()).then_some(Ok(()))
    }
}
