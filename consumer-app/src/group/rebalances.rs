//! The reader's side of a group membership: it receives rebalance events, calls the listener, and confirms each event.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use coordinator_actor::messages::Rebalance;
use coordinator_actor::{EventId, GroupError, LastingFailure, PollClock, Polling};
use tokio::sync::mpsc;

use super::listener::Callback;
use super::{Callbacks, RebalanceContext};
use crate::handle::ConsumerHandle;
use crate::metrics::application::Callback as Called;

/// The reader's connection to the coordinator.
pub(crate) struct GroupPort {
    pub(crate) events: mpsc::UnboundedReceiver<Rebalance>,
    pub(crate) poll_clock: PollClock,
    pub(crate) failure: LastingFailure,
    pub(crate) listener: Option<Arc<dyn Callbacks>>,
}

pub(crate) struct Rebalances {
    port: GroupPort,
    handle: ConsumerHandle,
    /// Events that have been received and not handled yet.
    received: VecDeque<Rebalance>,
    /// The listener call that a poll has started, until it completes.
    running: Option<Running>,
}

/// A listener call in progress. Dropping it confirms the event to the coordinator.
struct Running {
    id: EventId,
    handle: ConsumerHandle,
    callback: Callback,
    kind: Called,
    began: Instant,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.handle.confirm(self.id);
    }
}

impl GroupPort {
    pub(crate) fn new() -> (mpsc::UnboundedSender<Rebalance>, Self) {
        let (sender, events) = mpsc::unbounded_channel();
        let port = Self {
            events,
            poll_clock: PollClock::new(actor_kit::now()),
            failure: LastingFailure::default(),
            listener: None,
        };
        (sender, port)
    }

    pub(crate) fn rebalances(self, handle: ConsumerHandle) -> Rebalances {
        Rebalances {
            port: self,
            handle,
            received: VecDeque::new(),
            running: None,
        }
    }
}

impl Rebalances {
    /// Replaces the listener with one that wraps it.
    pub(crate) fn wrap_listener(
        &mut self,
        wrap: impl FnOnce(Option<Arc<dyn Callbacks>>) -> Arc<dyn Callbacks>,
    ) {
        self.port.listener = Some(wrap(self.port.listener.take()));
    }

    /// Records the start of a poll that may last until `deadline`.
    pub(crate) fn enter(&self, now: Instant, deadline: Instant) -> Polling {
        self.port.poll_clock.enter(now, deadline)
    }

    /// The fatal error that has ended the membership, if any.
    pub(crate) fn failure(&self) -> Option<GroupError> {
        self.port.failure.get()
    }

    /// A failure that is being retried and that no poll has returned yet.
    pub(crate) fn take_retried(&self) -> Option<GroupError> {
        self.port.failure.take_retried()
    }

    /// Receives the queued events. Returns whether there is an event to handle or an unfinished listener call.
    ///
    /// The coordinator notifies the buffer before it sends an event. The caller must complete a round trip to the
    /// buffer after this call and before [`handle_events`](Self::handle_events). That ensures that no record of a
    /// revoked partition is delivered after the confirmation, which commits the partition.
    pub(crate) fn receive_events(&mut self) -> bool {
        while let Ok(rebalance) = self.port.events.try_recv() {
            self.received.push_back(rebalance);
        }
        self.running.is_some() || !self.received.is_empty()
    }

    /// Calls the listener for each received event, and confirms it. Cancel-safe.
    pub(crate) async fn handle_events(&mut self) {
        self.finish_call().await;
        while let Some(rebalance) = self.received.pop_front() {
            self.begin(rebalance);
            self.finish_call().await;
        }
    }

    /// Handles events until the coordinator has stopped. It does not wait for a listener call that outlasts the actors.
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
        while let Some(rebalance) = self.port.events.recv().await {
            self.begin(rebalance);
            self.finish_call().await;
        }
    }

    fn begin(&mut self, Rebalance { id, event, going }: Rebalance) {
        match (&self.port.listener, Called::of(&event)) {
            (Some(listener), Some(kind)) => {
                let began = actor_kit::now();
                self.port.poll_clock.calls(began);
                let context = RebalanceContext::new(self.handle.clone(), going);
                self.running = Some(Running {
                    id,
                    handle: self.handle.clone(),
                    callback: Arc::clone(listener).call(context, event),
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
            let poll = running.callback.as_mut().poll(task);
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
