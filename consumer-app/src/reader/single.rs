//! Delivers one record per call, for `recv`.
//!
//! No record waits outside the lease: each call moves the position by the record that it returns.
//! Seeks, pauses, rebalances and commits therefore need no rule of their own, and polls can follow
//! in any order.
//!
//! A call is a poll of one record, which begins a *turn* of that record's partition. While nothing
//! changes, the next calls continue the turn, and skip the fixed costs of a poll.

use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::EndWatch;

use super::{Leased, Polled, Reader};
use crate::error::{Error, Result};
use crate::message::Message;
use crate::records::Records;

/// The longest turn. Only its first call counts as a poll for `max.poll.interval.ms`, the health
/// and the metrics, and reports errors, so these lag by at most this time. A poll per millisecond
/// costs about 0.2 % of a core.
const TURN_TIME: Duration = Duration::from_millis(1);

/// The rest of a partition's turn. Its part is the last of the lease, as the one served most
/// recently.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecvTurn {
    records: usize,
    until: Instant,
}

impl Polled for Option<Message> {
    const HAS_EOFS: bool = false;
}

impl Reader {
    /// Polls for one record. Returns `None` at the timeout, or if a position has advanced without a
    /// record. Cancel-safe.
    pub(crate) async fn poll_one(&mut self, timeout: Duration) -> Result<Option<Message>> {
        if let Some(turn) = self.turn.take() {
            self.busy.end_turn(turn.until);
        }
        let mut message = None;
        self.poll_with(timeout, &mut message, Self::gather_one)
            .await?;
        Ok(message)
    }

    fn gather_one(&mut self, message: &mut Option<Message>, now: Instant) -> Option<Result<()>> {
        // An end comes before records, or the backlog of another partition would hide it.
        if let Some(eof) = self.ends.as_ref().and_then(EndWatch::take_first) {
            return Some(Err(Error::PartitionEof(eof)));
        }
        let mut records = Records::default();
        let gathered = self.gather_up_to(1, &mut records, now);
        if let Some((state, record)) = records.first() {
            let state = Arc::clone(state);
            let held = self.early_commit.token();
            *message = Some(Message::new(state, record.inner.into(), held));
            self.turn = Some(RecvTurn {
                records: self.options.max_poll_records.saturating_sub(1),
                until: now + TURN_TIME,
            });
        }
        gathered
    }

    /// Returns the next record of the current turn, or `None` if the caller must
    /// [poll](Self::poll_one).
    pub(crate) fn continue_turn(&mut self) -> Option<Message> {
        let turn = self.turn.as_mut()?;
        turn.records = turn.records.checked_sub(1)?;
        let now = actor_kit::now();
        if now >= turn.until || self.must_poll() {
            return None;
        }
        self.mark_processed();
        let Leased::Part(part) = self.parts.back_mut()? else {
            return None;
        };
        let record = part.deliver_one(now, &mut self.decoder, &self.memory);
        if part.has_delivered() {
            self.delivered.push(Arc::clone(part.state()));
            if let Some(ends) = &self.ends {
                ends.check(part.state());
            }
        }
        let record = record?;
        let state = Arc::clone(part.state());
        Some(Message::new(state, record, self.early_commit.token()))
    }

    /// Whether a poll must apply a command, a change or a rebalance event before the next record.
    fn must_poll(&mut self) -> bool {
        !self.shared.commands().is_idle()
            || self.shared.changes() != self.seen_changes
            || self.status.is_closed()
            || self.status.has_failed()
            || self
                .rebalances
                .as_mut()
                .is_some_and(|group| group.receive_events(&self.shared))
    }
}
