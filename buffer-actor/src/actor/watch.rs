//! The buffer's self-monitoring: its response to [`GetStatus`], and the watchdog's warnings.

#[cfg(test)]
mod tests;

use actix::{Context, Handler, MessageResult};
use tracing::warn;

use super::BufferActor;
use crate::messages::{BufferStatus, GetStatus, Throttled};

/// One watchdog check names at most this many partitions in its warnings about missing Fetch
/// requests. For any further partitions it logs only their number.
const MAX_LOGGED_PARTITIONS: usize = 10;

impl BufferActor {
    /// Runs the watchdog's check if it is due, and logs a warning for partitions that have been
    /// fetchable for too long without a Fetch request.
    pub(super) fn watch(&mut self) {
        let now = actor_kit::now();
        if self.watchdog.poll_timeout().is_none_or(|at| at > now) {
            return;
        }
        let unasked = self.machine.look_for_unasked();
        let findings = self.watchdog.check(now, unasked);
        for finding in findings.iter().take(MAX_LOGGED_PARTITIONS) {
            let unasked = &finding.unasked;
            warn!(
                broker = %unasked.node,
                topic = unasked.name.topic(),
                partition = unasked.name.partition(),
                offset = unasked.offset,
                without_request = ?finding.lasted,
                seems_to_wait_for = ?unasked.reason,
                "a fetchable partition has no Fetch request; pause and resume it, or seek to its position. This is a bug \
                 in this client: report it with this log"
            );
        }
        if findings.len() > MAX_LOGGED_PARTITIONS {
            warn!(
                more = findings.len() - MAX_LOGGED_PARTITIONS,
                "more fetchable partitions have no Fetch request"
            );
        }
    }
}

impl Handler<Throttled> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: Throttled, _: &mut Context<Self>) {
        self.messages += 1;
        self.watchdog.throttled(message.node, message.until);
    }
}

impl Handler<GetStatus> for BufferActor {
    type Result = MessageResult<GetStatus>;

    /// Returns the buffer's status, after counting the memory freed since the last message. This
    /// request is not added to the `messages` counter, so that reading the metrics does not change
    /// them.
    fn handle(&mut self, _: GetStatus, ctx: &mut Context<Self>) -> MessageResult<GetStatus> {
        let now = self.step(ctx, |_, now, _| now);
        self.note_position_timestamps();
        let reasons = self
            .machine
            .assignment()
            .filter_map(|(id, name)| Some((name.clone(), self.machine.reason(id)?)))
            .collect();
        MessageResult(BufferStatus {
            counters: self.machine.counters(),
            memory_used: self.machine.memory_used(),
            memory_limit: self.memory_limit,
            memory_kept: self.memory.kept(),
            messages: self.messages,
            budget_depleted: self.budget_depleted.total(now),
            credit_depleted: self.credit_depleted.total(now),
            unasked: self.watchdog.count(),
            reasons,
        })
    }
}
