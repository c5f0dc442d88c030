//! Takes a processor's outputs, and collects their results until the processor takes them.
//!
//! An *output* is a record that a processor writes for an input record, which the output's *ticket*
//! names. Its *prospect* says whether the processor can expect an acknowledgement.

use std::collections::BTreeSet;
use std::task::{Poll, Waker};
use std::time::Instant;

use super::Intake;
use crate::machine::Settled;
use crate::{Cause, Message, OutputResults, ProduceError, Prospect, Ticket};

impl Intake {
    /// Admits the outputs of one input record, and returns the worst of their prospects.
    pub(crate) fn write(&mut self, ticket: Ticket, outputs: &[Message]) -> Prospect {
        if self.is_closed {
            self.fail_outputs(vec![ticket; outputs.len()], &ProduceError::Closed);
            return Prospect::Doubtful;
        }
        let mut worst = Prospect::Good;
        for output in outputs {
            let admitted = self.machine.writer.admit_output(ticket, output.view());
            self.needs_actor(admitted.due);
            worst = worst.min(admitted.prospect);
        }
        worst
    }

    /// Drops the outputs of these tickets. The actor is woken, because batches may have been
    /// waiting for the withdrawal of a failed output.
    pub(crate) fn withdraw(&mut self, tickets: &BTreeSet<Ticket>) {
        self.machine.writer.withdraw(tickets);
        self.needs_actor(Some(self.machine.writer.now));
    }

    /// Moves the time from which no batch is sent, and wakes the actor if batches may be sent
    /// again.
    pub(crate) fn write_until(&mut self, end: Instant) {
        let now = self.machine.writer.now;
        if self.machine.writer.window.set_end(end, now) {
            self.needs_actor(Some(now));
        }
    }

    /// Takes the results so far, or registers `task` for the next ones.
    pub(crate) fn poll_outputs(&mut self, task: &Waker) -> Poll<OutputResults> {
        if self.output_results.is_empty() {
            self.output_waker = Some(task.clone());
            return Poll::Pending;
        }
        Poll::Ready(std::mem::take(&mut self.output_results))
    }

    /// Collects the result of some outputs, and wakes the processor's task.
    pub(super) fn settle_outputs(&mut self, mut settled: Settled) {
        match settled.result.map_err(|(failure, _)| failure.cause) {
            Ok(_) => {
                self.output_results.written.append(&mut settled.tickets);
                self.woken.extend(self.output_waker.take());
            }
            // The processor has withdrawn these outputs, and expects no result.
            Err(Cause::Aborted) => {}
            Err(Cause::Write(error)) => self.fail_outputs(settled.tickets, &error),
            // Outputs have no deadline and may be repeated, so any other cause means that the
            // producer has stopped.
            Err(_) => self.fail_outputs(settled.tickets, &ProduceError::Closed),
        }
    }

    fn fail_outputs(&mut self, tickets: Vec<Ticket>, error: &ProduceError) {
        let failures = tickets.into_iter().map(|ticket| (ticket, error.clone()));
        self.output_results.failed.extend(failures);
        self.woken.extend(self.output_waker.take());
    }
}
