//! Delivers leases undecoded for `poll_batches`, and takes back those that prove corrupt.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use super::{Batches, Leased, PartitionBatches, Reader};
use crate::error::Result;

impl Reader {
    /// Delivers the whole lease undecoded; `None` if it has nothing to deliver.
    pub(super) fn gather_batches(&mut self, now: Instant) -> Option<Result<Batches>> {
        let mut batches = Batches::default();
        let mut kept = VecDeque::new();
        let mut error = None;
        while let Some(item) = self.parts.pop_front() {
            match item {
                Leased::Error(leased) if batches.is_empty() && error.is_none() => {
                    error = Some(leased.error.into());
                }
                Leased::Part(mut part) if part.is_unreadable() => {
                    if batches.is_empty() && error.is_none() {
                        error = part.due_error(now, &self.options.retry);
                    }
                    kept.push_back(Leased::Part(part));
                }
                Leased::Part(mut part) if error.is_none() => {
                    part.deliver_whole();
                    if !part.has_delivered() {
                        continue;
                    }
                    self.delivered.push(Arc::clone(part.state()));
                    batches.push(PartitionBatches::new(
                        part,
                        self.options.decode,
                        self.memory.clone(),
                        self.failures.clone(),
                        self.early_commit.token(),
                        self.shared.clone(),
                    ));
                }
                other => kept.push_back(other),
            }
        }
        self.parts = kept;
        match error {
            Some(error) => Some(Err(error)),
            None => (!batches.is_empty()).then_some(Ok(batches)),
        }
    }

    /// Takes back the batches from `poll_batches` that failed to decode, and moves each position
    /// back to its corrupt batch.
    pub(super) fn take_failures(&mut self) {
        for part in self.failures.take() {
            if !part.is_valid() {
                continue;
            }
            part.take_position_back();
            let is_earlier =
                |item: &Leased| matches!(item, Leased::Part(other) if other.stops_before(&part));
            if self.parts.iter().any(is_earlier) {
                continue;
            }
            self.buffer.block.do_send(part.block());
            self.parts.retain(|item| match item {
                Leased::Part(other) => other.partition() != part.partition(),
                Leased::Error(_) => true,
            });
            self.parts.push_front(Leased::Part(Box::new(part)));
        }
    }
}
