//! The reader's side of a group membership: it receives rebalance events, calls the listener, and
//! confirms each event.
//!
//! Events are handled one at a time, in up to two steps. Polls deliver records during an event's
//! *preparation*, and wait for the listener's call that follows it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use buffer_actor::SharedState;
use coordinator_actor::messages::Rebalance;
use coordinator_actor::{EventId, GroupError, PollClock, Polling, RebalanceEvent};

use super::preparation::Preparation;
use super::stored::StoredCallback;
use super::{Callbacks, RebalanceContext};
use crate::counters::application::Callback as Called;
use crate::facade::GroupPort;
use crate::handle::ConsumerHandle;
use crate::status::Mode;

pub(crate) struct Rebalances {
    port: GroupPort,
    listener: Option<Arc<dyn Callbacks>>,
    handle: ConsumerHandle,
    /// Events that have been received and not handled yet.
    received: VecDeque<Rebalance>,
    /// The event that a poll has started to handle, until the listener's call completes.
    running: Option<Running>,
    /// The end of the session has been logged.
    has_warned: bool,
}

/// An event in progress. Dropping it confirms the event to the coordinator.
struct Running {
    id: EventId,
    handle: ConsumerHandle,
    listener: Arc<dyn Callbacks>,
    step: Step,
    kind: Called,
    began: Instant,
}

enum Step {
    Preparing(Preparation, RebalanceContext, RebalanceEvent),
    /// The preparation, if any, has ended, and the call is next.
    Prepared(RebalanceContext, RebalanceEvent),
    Calling(StoredCallback),
}

impl Running {
    /// Advances the preparation by means of `poll`. Is ready once no preparation is left.
    fn prepare(&mut self, poll: impl FnOnce(&mut Preparation) -> Poll<()>) -> Poll<()> {
        if let Step::Preparing(preparation, context, event) = &mut self.step {
            ready!(poll(preparation));
            self.step = Step::Prepared(context.clone(), event.clone());
        }
        Poll::Ready(())
    }

    /// Advances the preparation, and then the call.
    fn poll(&mut self, task: &mut Context<'_>, poll_clock: &PollClock) -> Poll<()> {
        loop {
            match &mut self.step {
                Step::Preparing(..) => ready!(self.prepare(|preparation| preparation.poll(task))),
                Step::Prepared(context, event) => {
                    poll_clock.calls(actor_kit::now());
                    let call = Arc::clone(&self.listener).call(context.clone(), event.clone());
                    self.step = Step::Calling(StoredCallback::new(call));
                }
                Step::Calling(call) => return call.poll(task),
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.handle.confirm(self.id);
    }
}

impl Rebalances {
    pub(crate) const fn new(
        port: GroupPort,
        listener: Option<Arc<dyn Callbacks>>,
        handle: ConsumerHandle,
    ) -> Self {
        Self {
            port,
            listener,
            handle,
            received: VecDeque::new(),
            running: None,
            has_warned: false,
        }
    }

    /// Replaces the listener with one that wraps it.
    pub(crate) fn wrap_listener(
        &mut self,
        wrap: impl FnOnce(Option<Arc<dyn Callbacks>>) -> Arc<dyn Callbacks>,
    ) {
        self.listener = Some(wrap(self.listener.take()));
    }

    /// Records the start of a poll that may last until `deadline`.
    pub(crate) fn enter(&self, now: Instant, deadline: Instant) -> Polling {
        self.port.poll_clock.enter(now, deadline)
    }

    /// Whether records must wait, because other members may own their partitions by `now`.
    #[inline]
    pub(crate) fn is_unconfirmed(&mut self, now: Instant) -> bool {
        let has_ended = self.port.poll_clock.has_session_ended(now);
        self.has_warned = has_ended && (self.has_warned || self.warn_of_session_end());
        has_ended
    }

    /// Returns whether it has warned. A member without partitions sends no heartbeats while it
    /// waits for a rebalance.
    #[cold]
    fn warn_of_session_end(&self) -> bool {
        let has_partitions = !self.handle.assignment().is_empty();
        if has_partitions {
            tracing::warn!(
                group = self.handle.config().group_id(),
                "no heartbeat has succeeded within the session timeout; no record is delivered until the coordinator confirms the membership"
            );
        }
        has_partitions
    }

    /// The fatal error that has ended the membership, if any.
    pub(crate) fn failure(&self) -> Option<GroupError> {
        self.port.failure.get()
    }

    /// A failure that is being retried and that no poll has returned yet.
    pub(crate) fn take_retried(&self) -> Option<GroupError> {
        self.port.failure.take_retried()
    }

    /// Receives the queued events. Returns whether the poll must handle an event before it delivers
    /// records.
    ///
    /// The coordinator notifies the buffer before it sends an event. The caller must complete a
    /// round trip to the buffer after this call and before [`handle_events`](Self::handle_events).
    /// That ensures that no record of a revoked partition is delivered after the confirmation,
    /// which commits the partition. Each event counts as a change of `shared`, so that the reader
    /// begins that round trip.
    pub(crate) fn receive_events(&mut self, shared: &SharedState) -> bool {
        while let Ok(rebalance) = self.port.events.try_recv() {
            self.received.push_back(rebalance);
            shared.notify();
        }
        !self.received.is_empty() || (self.running.is_some() && !self.prepare_beside_polls())
    }

    /// Calls the listener for each received event, and confirms it. It leaves the last event's
    /// preparation to later polls, if they may deliver records meanwhile. Cancel-safe.
    pub(crate) async fn handle_events(&mut self) {
        while !self.prepare_beside_polls() {
            self.finish_call().await;
            let Some(rebalance) = self.received.pop_front() else {
                return;
            };
            self.begin(rebalance);
        }
    }

    /// Advances a preparation that polls need not await. Returns whether one is still in progress.
    fn prepare_beside_polls(&mut self) -> bool {
        let status = &self.handle.ports.status;
        // A later event or a manual assignment may concern the same partitions, whose records must
        // follow the listener's call. Without a membership no partition stays, and an application
        // that stops at the poll's error would skip the preparation.
        let may_deliver = |running: &mut Running| {
            matches!(running.step, Step::Preparing(..))
                && self.received.is_empty()
                && status.mode() == Mode::Subscribed
                && !(status.is_closed() || status.has_failed())
                && self.port.failure.get().is_none()
        };
        // The event is taken out while it is polled, so that a panic ends it.
        let Some(mut running) = self.running.take_if(may_deliver) else {
            return false;
        };
        let is_pending = running.prepare(Preparation::advance).is_pending();
        self.running = Some(running);
        is_pending
    }

    /// Handles events until the coordinator has stopped. It does not wait for a listener call that
    /// outlasts the actors.
    pub(crate) async fn finish(&mut self) {
        let ended = self.handle.ended();
        tokio::select! {
            biased;
            () = self.handle_remaining_events() => {}
            () = ended => {}
        }
    }

    async fn handle_remaining_events(&mut self) {
        self.handle_events().await;
        self.finish_call().await;
        while let Some(rebalance) = self.port.events.recv().await {
            self.begin(rebalance);
            self.finish_call().await;
        }
    }

    fn begin(&mut self, Rebalance { id, event, going }: Rebalance) {
        match (&self.listener, Called::of(&event)) {
            (Some(listener), Some(kind)) => {
                let began = actor_kit::now();
                self.port.poll_clock.calls(began);
                let context = RebalanceContext::new(self.handle.clone(), going);
                let step = match Arc::clone(listener).prepare(&event) {
                    Some(work) => {
                        let buffer = self.handle.ports.buffer.clone().recipient();
                        Step::Preparing(Preparation::new(work, buffer), context, event)
                    }
                    None => Step::Prepared(context, event),
                };
                self.running = Some(Running {
                    id,
                    handle: self.handle.clone(),
                    listener: Arc::clone(listener),
                    step,
                    kind,
                    began,
                });
            }
            _ => self.handle.confirm(id),
        }
    }

    async fn finish_call(&mut self) {
        poll_fn(|task| {
            let Some(mut running) = self.running.take() else {
                return Poll::Ready(());
            };
            // The call is taken out while it is polled, so that a panic ends it.
            let poll = running.poll(task, &self.port.poll_clock);
            if poll.is_pending() {
                self.running = Some(running);
            } else {
                let took = actor_kit::now().saturating_duration_since(running.began);
                self.handle.ports.application.called(running.kind, took);
            }
            poll
        })
        .await;
    }
}
