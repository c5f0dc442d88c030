//! The application's end of the data path. The reader takes leases from the buffer, decodes them on
//! the caller's thread, and delivers up to `max.poll.records` records per poll.
//!
//! A *take* is the reader's request to the buffer. The response is a *lease*: completed fetches, at
//! most one per partition, and partition errors. The reader sends a take only when it has nothing
//! to deliver, or when the shared change counter signals a seek, a pause, a rebalance or an error.

mod batches;
mod busy;
mod deferred;
mod early_commit;
mod eof;
mod error_backoff;
mod gather;
mod held_memory;
mod limited;
mod options;
mod part;
mod single;
mod split;
#[cfg(test)]
mod tests;
mod undecoded;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::Recipient;
use buffer_actor::messages::{Block, ReaderGone, Take};
use buffer_actor::{
    EndWatch, LeasedError, LeasedItem, Memory, PartitionState, SharedState, TakeId, TakeRequest,
};
use coordinator_actor::Polling;
use record_batch::Decoder;
use tokio::sync::oneshot;

use self::batches::Failures;
pub use self::batches::{Batches, PartitionBatches};
use self::busy::Busy;
use self::deferred::DeferredLeases;
use self::early_commit::EarlyCommitWarning;
pub(crate) use self::eof::Polled;
pub(crate) use self::error_backoff::ErrorBackoff;
use self::held_memory::HeldMemoryWarning;
pub(crate) use self::limited::{Demand, Sink};
pub(crate) use self::options::ReaderOptions;
use self::part::Part;
use self::single::RecvTurn;
pub(crate) use self::split::Outlets;
use crate::config::ConsumerConfig;
use crate::counters::application::{ApplicationStats, InPoll};
use crate::error::{Error, Result};
use crate::facade::Ports;
use crate::group::Rebalances;
use crate::records::Records;
use crate::status::{Mode, Status};

/// The buffer actor's addresses for the reader's messages.
#[derive(Debug, Clone)]
struct BufferPort {
    take: Recipient<Take>,
    block: Recipient<Block>,
    gone: Recipient<ReaderGone>,
}

/// Implements a consumer's polls. A consumer has exactly one reader.
pub(crate) struct Reader {
    options: ReaderOptions,
    buffer: BufferPort,
    shared: SharedState,
    status: Status,
    memory: Memory,
    application: ApplicationStats,
    decoder: Decoder,
    /// The takes without a response, oldest first. They outlive a dropped poll, so that no lease is
    /// lost.
    pending: VecDeque<PendingTake>,
    /// The number of responses to takes so far.
    received: u64,
    /// The leased records and errors that are not delivered yet. The least recently served
    /// partition is first.
    parts: VecDeque<Leased>,
    deferred: DeferredLeases,
    has_unshared_parts: bool,
    /// A finished part, whose allocation the next one reuses.
    spare_part: Option<Box<Part>>,
    /// The parts at the front of `parts` that await their turn in a suspended round.
    turns_left: usize,
    /// The turn that the next `recv` may continue.
    turn: Option<RecvTurn>,
    pub(crate) busy: Busy,
    /// The value of the shared change counter when the reader last applied changes.
    seen_changes: u64,
    /// Batches from `poll_batches` that failed to decode, on any thread.
    failures: Failures,
    /// Watches how much memory the application holds in delivered records.
    held_memory: HeldMemoryWarning,
    early_commit: EarlyCommitWarning,
    /// The partitions from which the last poll delivered records.
    delivered: Vec<Arc<PartitionState>>,
    /// The group's rebalance events; `None` without a group.
    rebalances: Option<Rebalances>,
    /// Collects end-of-partition signals; `None` without `enable.partition.eof`.
    ends: Option<EndWatch>,
}

struct PendingTake {
    response: oneshot::Receiver<Vec<LeasedItem>>,
    /// The latest time at which the buffer responds; `None` if it responds at once.
    until: Option<Instant>,
}

/// The timing guards of a poll in progress. A poll that is dropped during a wait ends at the time
/// of the drop.
struct ActivePoll {
    in_poll: InPoll,
    /// The guard through which the coordinator enforces `max.poll.interval.ms`.
    polling: Option<Polling>,
}

impl ActivePoll {
    /// Marks the start of a wait, during which the poll may be dropped.
    fn begin_wait(&mut self) {
        self.in_poll.begin_wait();
        if let Some(polling) = &mut self.polling {
            polling.waits();
        }
    }

    fn end_wait(&mut self, now: Instant) {
        self.in_poll.end_wait(now);
        if let Some(polling) = &mut self.polling {
            polling.goes_on(now);
        }
    }
}

enum Leased {
    Part(Box<Part>),
    Error(LeasedError),
}

impl Reader {
    pub(crate) fn new(ports: &Ports, config: &ConsumerConfig) -> Self {
        let options = ReaderOptions::new(config);
        Self {
            decoder: Decoder::new(options.decode),
            options,
            buffer: BufferPort {
                take: ports.buffer.clone().recipient(),
                block: ports.buffer.clone().recipient(),
                gone: ports.buffer.clone().recipient(),
            },
            shared: ports.shared.clone(),
            status: ports.status.clone(),
            memory: ports.memory.clone(),
            application: ports.application.clone(),
            pending: VecDeque::new(),
            received: 0,
            parts: VecDeque::new(),
            deferred: DeferredLeases::default(),
            has_unshared_parts: false,
            spare_part: None,
            turns_left: 0,
            turn: None,
            busy: Busy::default(),
            seen_changes: 0,
            failures: Failures::default(),
            held_memory: HeldMemoryWarning::default(),
            early_commit: EarlyCommitWarning::default(),
            delivered: Vec::new(),
            rebalances: None,
            ends: ports.ends.clone(),
        }
    }

    /// Makes polls handle the group's rebalance events.
    pub(crate) fn join(&mut self, rebalances: Rebalances) {
        self.rebalances = Some(rebalances);
    }

    /// The group's rebalance events; `None` without a group.
    pub(crate) const fn rebalances(&mut self) -> Option<&mut Rebalances> {
        self.rebalances.as_mut()
    }

    /// Enables the warning that automatic commits pass records which the application still holds.
    pub(crate) fn watch_held_records(&mut self) {
        self.early_commit = EarlyCommitWarning::active();
    }

    /// Whether a fatal error has ended the membership.
    pub(crate) fn has_group_failed(&self) -> bool {
        self.rebalances
            .as_ref()
            .and_then(Rebalances::failure)
            .is_some()
    }

    /// See [`Consumer::poll`](crate::Consumer::poll). Cancel-safe.
    pub(crate) async fn poll(&mut self, timeout: Duration) -> Result<Records> {
        let mut records = Records::default();
        self.poll_with(timeout, &mut records, Self::gather).await?;
        Ok(records)
    }

    /// See [`Consumer::poll_batches`](crate::Consumer::poll_batches). Cancel-safe.
    pub(crate) async fn poll_batches(&mut self, timeout: Duration) -> Result<Batches> {
        let mut batches = Batches::default();
        let gather = |reader: &mut Self, batches: &mut Batches, now| {
            Some(reader.gather_batches(now)?.map(|found| *batches = found))
        };
        self.poll_with(timeout, &mut batches, gather).await?;
        Ok(batches)
    }

    /// Polls until `timeout`, or until `gather` ends the poll by returning a result. It delivers
    /// into `polled`, which is too large to be moved through each layer.
    async fn poll_with<T: Polled>(
        &mut self,
        timeout: Duration,
        polled: &mut T,
        mut gather: impl FnMut(&mut Self, &mut T, Instant) -> Option<Result<()>>,
    ) -> Result<()> {
        // Earlier commands apply to this poll, even if their futures were dropped.
        if !self.shared.commands().is_idle() {
            self.shared.commands().done().await;
        }
        let mut now = actor_kit::now();
        let deadline = now
            .checked_add(timeout)
            .unwrap_or(now + Duration::from_secs(u64::from(u32::MAX)));
        let group = self.rebalances.as_ref();
        let mut active = ActivePoll {
            in_poll: self.application.enter(now, timeout),
            polling: group.map(|group| group.enter(now, deadline)),
        };
        // The start of a poll marks the previous poll's records as processed.
        self.mark_processed();
        let mut has_sent_take = false;
        // The session can end during any wait, so each is followed by a read of the clock.
        loop {
            // The listener or another task may have sent more commands. A commit among them must
            // not cover this poll's records.
            if !self.shared.commands().is_idle() {
                self.shared.commands().done().await;
                now = actor_kit::now();
            }
            if self.status.is_closed() {
                self.finish().await;
                return Err(Error::Closed);
            }
            if self.status.has_failed() {
                // The member is leaving its group, and the coordinator waits for the listener to be
                // called.
                self.drop_lease().await;
                return Err(Error::Failed);
            }
            self.receive_ready();
            let group = self.rebalances.as_mut();
            let has_events = group.is_some_and(|group| group.receive_events(&self.shared));
            if self.shared.changes() != self.seen_changes {
                active.begin_wait();
                self.apply_changes().await?;
                now = actor_kit::now();
            }
            if has_events {
                active.begin_wait();
                // A cancelled poll may have begun the event's round trip. If each poll began
                // another, a caller that never waits would never reach the listener.
                self.receive_all().await?;
                // The listener runs before any record is delivered, so the poll returns only
                // records of the new assignment.
                if let Some(group) = &mut self.rebalances {
                    group.handle_events().await;
                }
                now = actor_kit::now();
                active.end_wait(now);
                continue;
            }
            // A group failure is not reported once the application has unsubscribed.
            if let Some(error) = self.rebalances.as_ref().and_then(Rebalances::failure)
                && self.status.mode() == Mode::Subscribed
            {
                return Err(error.into());
            }
            // Failures come before records, or a steady flow of records would hide them.
            if let Some(error) = self.status.take_failure() {
                return Err(error);
            }
            if let Some(error) = self.rebalances.as_ref().and_then(Rebalances::take_retried) {
                return Err(error.into());
            }
            self.held_memory
                .warn_if_due(now, &self.memory, &self.shared);
            let is_unconfirmed = self
                .rebalances
                .as_mut()
                .is_some_and(|group| group.is_unconfirmed(now));
            let mut gathered = if is_unconfirmed {
                None
            } else {
                gather(self, polled, now)
            };
            self.share_leases();
            self.add_eofs(&mut gathered, polled);
            if let Some(result) = gathered {
                self.held_memory.reset_error_timer();
                return result;
            }
            if let Some(error) = self
                .held_memory
                .memory_held_error(now, &self.memory, &self.shared)
            {
                return Err(error);
            }
            // Even a poll with a zero timeout sends one take, to which the buffer responds at once.
            if now >= deadline && has_sent_take {
                return Ok(());
            }
            active.begin_wait();
            let mut wake_at = deadline;
            // An unconfirmed member gathers nothing, so an error that is already due would make the
            // poll spin.
            if !is_unconfirmed && let Some(report_at) = self.next_report(now) {
                wake_at = wake_at.min(report_at);
            }
            self.wait(wake_at).await?;
            has_sent_take = true;
            now = actor_kit::now();
            active.end_wait(now);
        }
    }

    /// Marks the delivered records as processed.
    pub(crate) fn mark_processed(&mut self) {
        self.early_commit.check(&self.delivered);
        for state in self.delivered.drain(..) {
            state.process();
        }
    }

    /// Handles rebalance events until the coordinator has stopped.
    pub(crate) async fn finish(&mut self) {
        if let Some(group) = &mut self.rebalances {
            let now = actor_kit::now();
            let _polling = group.enter(now, now);
            group.finish().await;
        }
    }

    /// Drops the lease and frees its memory, because nothing is assigned. Pending takes are kept:
    /// the buffer may still respond to one with records of a later assignment.
    pub(crate) async fn drop_lease(&mut self) {
        self.parts.clear();
        self.turns_left = 0;
        self.deferred = DeferredLeases::default();
        self.mark_processed();
        if let Some(group) = &mut self.rebalances
            && group.receive_events(&self.shared)
        {
            // The coordinator waits for the listener, as in any other poll.
            let now = actor_kit::now();
            let mut polling = group.enter(now, now);
            polling.waits();
            group.handle_events().await;
        }
    }

    /// Drops stale leases, returns those of paused partitions to the buffer, and takes any new
    /// records and errors.
    async fn apply_changes(&mut self) -> Result<()> {
        let changes = self.shared.changes();
        self.shared.forget_former_deliveries();
        // A response in flight is part of the lease, and may be stale too.
        self.receive_all().await?;
        // Decoding failures come first, so that no records after a corrupt batch are returned to
        // the buffer.
        self.take_failures();
        let mut returned = Vec::new();
        self.parts = std::mem::take(&mut self.parts)
            .into_iter()
            .filter_map(|item| match item {
                Leased::Part(part) if !part.is_valid() => None,
                Leased::Error(error) if !error.is_valid() => None,
                // A corrupt batch stays leased, because only the reader can report its error after
                // the resume.
                Leased::Part(part) if part.is_paused() && !part.is_unreadable() => {
                    returned.push(part.into_remainder());
                    None
                }
                other => Some(other),
            })
            .collect();
        self.deferred.apply_changes(&mut returned);
        self.seen_changes = changes;
        self.send_take(returned, None);
        self.receive_all().await
    }

    /// When an error or a warning is due.
    fn next_report(&self, now: Instant) -> Option<Instant> {
        let reports = self.parts.iter().filter_map(|item| match item {
            Leased::Part(part) => part.next_report_at(),
            Leased::Error(_) => None,
        });
        reports.chain(self.held_memory.next_check(now)).min()
    }

    /// Waits for a lease.
    async fn wait(&mut self, until: Instant) -> Result<()> {
        let too_late = |pending: &PendingTake| pending.until.is_some_and(|at| at > until);
        // An earlier poll's take may wait beyond `until`. A new take replaces it, and the buffer
        // responds to the old one at once.
        if self.pending.back().is_none_or(too_late) {
            self.send_take(Vec::new(), Some(until));
        }
        self.receive().await
    }

    fn send_take(&mut self, returned: Vec<part::Completed>, until: Option<Instant>) {
        let (reply, response) = oneshot::channel();
        let holding = self
            .parts
            .iter()
            .filter_map(|item| match item {
                Leased::Part(part) => Some(part.partition()),
                Leased::Error(_) => None,
            })
            .chain(self.deferred.ids())
            .collect();
        let take = Take {
            request: TakeRequest {
                // The buffer assigns the id.
                id: TakeId(0),
                received: self.received,
                holding,
                returned,
                until,
            },
            reply,
        };
        let has_nothing = self.leases() == 0 && take.request.returned.is_empty();
        let to_send = if has_nothing && self.pending.is_empty() {
            self.shared.takes().leave(take)
        } else {
            Some(take)
        };
        if let Some(take) = to_send {
            self.buffer.take.do_send(take);
        }
        self.pending.push_back(PendingTake { response, until });
    }

    /// Waits for the response to the oldest take.
    async fn receive(&mut self) -> Result<()> {
        let Some(pending) = self.pending.front_mut() else {
            return Ok(());
        };
        self.busy = Busy::default();
        let response = (&mut pending.response).await;
        self.pending.pop_front();
        match response {
            Ok(items) => {
                self.received += 1;
                self.hold(items);
                Ok(())
            }
            Err(_) if self.status.is_closed() => Err(Error::Closed),
            Err(_) => Err(Error::Failed),
        }
    }

    /// Collects the responses that have already arrived.
    fn receive_ready(&mut self) {
        while let Some(pending) = self.pending.front_mut()
            && let Ok(items) = pending.response.try_recv()
        {
            self.pending.pop_front();
            self.received += 1;
            self.hold(items);
        }
    }

    /// Adds a lease to the front of the queue, because its partitions were served least recently.
    /// An error that the last poll has postponed stays first, or new records would hide it, and the
    /// partitions after it, indefinitely.
    fn hold(&mut self, mut items: Vec<LeasedItem>) {
        let postponed = self
            .parts
            .pop_front_if(|first| matches!(first, Leased::Error(_)));
        while let Some(item) = items.pop() {
            self.parts.push_front(match item {
                LeasedItem::Data { state, completed } => {
                    let part = Part::new(state, completed, self.options.isolation_level);
                    Leased::Part(match self.spare_part.take() {
                        Some(mut spare) => {
                            *spare = part;
                            spare
                        }
                        None => Box::new(part),
                    })
                }
                LeasedItem::Error(error) => Leased::Error(error),
            });
        }
        self.has_unshared_parts = true;
        self.shared.takes().recycle(items);
        if let Some(error) = postponed {
            self.parts.push_front(error);
        }
    }

    /// Shares with the buffer the parts that outlast their first poll.
    fn share_leases(&mut self) {
        if std::mem::take(&mut self.has_unshared_parts) {
            for item in &mut self.parts {
                if let Leased::Part(part) = item {
                    part.share();
                }
            }
        }
    }

    /// Waits for the responses to all takes. A take that may wait long is first replaced by an
    /// immediate one.
    async fn receive_all(&mut self) -> Result<()> {
        if self
            .pending
            .back()
            .is_some_and(|pending| pending.until.is_some())
        {
            self.send_take(Vec::new(), None);
        }
        while !self.pending.is_empty() {
            self.receive().await?;
        }
        Ok(())
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.buffer.gone.do_send(ReaderGone);
    }
}
