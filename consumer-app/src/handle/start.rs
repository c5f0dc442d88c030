//! A group's start position is decided once, and is durable before a record is delivered.
//!
//! This concerns `latest` and `by_duration`, whose result changes with time. The buffer holds a
//! partition after such a start, until its position is committed here. A member also
//! [chooses](choice) the positions of a new topic before it joins.

pub(super) mod choice;

use std::time::Duration;

use actix::fut::wrap_future;
use actix::{AsyncContext, Context, Handler};
use actor_kit::Backoff;
use buffer_actor::{HeldStart, HoldStarts, ReleaseStarts};
use coordinator_actor::messages::RenewOffsets;
use coordinator_actor::{BoundOffset, FirstStart};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::sleep;
use tracing::warn;

use crate::facade::FacadeActor;
use crate::status::Mode;
use crate::{ConsumerHandle, Error, GroupError, OffsetAndMetadata};

const BACKOFF: Backoff = Backoff {
    base: Duration::from_millis(5),
    max: Duration::from_millis(250),
};

/// A third of the shortest retention of offsets.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(20);

/// The partitions that the buffer holds.
#[derive(Debug)]
pub(crate) struct HeldStarts {
    consumer: ConsumerHandle,
    reported: UnboundedReceiver<HeldStart>,
}

impl HeldStarts {
    /// Makes the buffer hold partitions from now on; `None` if the reset policy needs no commit.
    pub(crate) fn new(consumer: &ConsumerHandle) -> Option<Self> {
        consumer.commits_starts().then(|| {
            let (sender, reported) = unbounded_channel();
            consumer.ports.buffer.do_send(HoldStarts(sender));
            Self {
                consumer: consumer.clone(),
                reported,
            }
        })
    }

    /// Calls `commit` until each start is acknowledged or it has been taken out, and then releases
    /// the partition. `commit` returns those that it has taken out. This ends when a later
    /// [`new`](Self::new) replaces it.
    pub(crate) async fn run(mut self, commit: impl AsyncFn(&mut Vec<HeldStart>) -> Vec<HeldStart>) {
        while let Some(first) = self.reported.recv().await {
            let mut held = vec![first];
            let mut attempts = 0_u32;
            while self.update(&mut held) {
                self.release(commit(&mut held).await);
                if self.update(&mut held) {
                    sleep(BACKOFF.delay(attempts, fastrand::u64(..))).await;
                    attempts = attempts.saturating_add(1);
                }
            }
        }
    }

    /// Adds the new starts, releases those that need no commit, and returns whether any are left.
    fn update(&mut self, held: &mut Vec<HeldStart>) -> bool {
        held.extend(std::iter::from_fn(|| self.reported.try_recv().ok()));
        self.release(held.extract_if(.., |start| !start.needs_commit()).collect());
        !held.is_empty()
    }

    fn release(&self, starts: Vec<HeldStart>) {
        if !starts.is_empty() {
            self.consumer.ports.buffer.do_send(ReleaseStarts(starts));
        }
    }
}

impl ConsumerHandle {
    pub(crate) fn commits_starts(&self) -> bool {
        self.ports.coordinator.is_some() && self.ports.first_start == FirstStart::Committed
    }

    /// Commits and renews the start positions in the background, until a processor takes that over.
    pub(crate) fn keep_starts(&self) {
        if let Some(starts) = HeldStarts::new(self) {
            self.ports.facade.do_send(KeepStarts(starts));
        }
    }

    async fn commit_starts(&self, starts: &mut Vec<HeldStart>) -> Vec<HeldStart> {
        let offsets = starts.iter().map(
            |HeldStart {
                 state, position, ..
             }| {
                let next = OffsetAndMetadata {
                    leader_epoch: position.leader_epoch,
                    ..position.offset.into()
                };
                (
                    state.name().clone(),
                    BoundOffset::new(state.topic_id(), next),
                )
            },
        );
        let Ok(outcome) = self.send_commit(Some(offsets.collect()), None).await else {
            return Vec::new();
        };
        match outcome.result() {
            Err(error @ GroupError::CommitFailed { .. })
                if self.ports.status.mode() == Mode::Assigned =>
            {
                warn!(%error, "a manual assignment cannot commit its start position while the group has members");
                return std::mem::take(starts);
            }
            Err(error @ (GroupError::Refused { .. } | GroupError::TimedOut { .. })) => {
                self.fail_poll(error.into())
            }
            Err(error @ GroupError::OffsetRefused { .. }) if !error.is_retriable() => {
                self.fail_poll(error.into())
            }
            // A rebalance, a recreation or a close makes the commit needless, or lets the next
            // attempt succeed.
            _ => {}
        }
        Vec::new()
    }

    fn fail_poll(&self, error: Error) {
        self.ports.status.set_failure(error);
        self.ports
            .buffer
            .do_send(buffer_actor::messages::WakeReader);
    }
}

/// Handle -> Facade: runs [`ConsumerHandle::keep_starts`].
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
struct KeepStarts(HeldStarts);

impl Handler<KeepStarts> for FacadeActor {
    type Result = ();

    fn handle(&mut self, KeepStarts(starts): KeepStarts, ctx: &mut Context<Self>) {
        let consumer = starts.consumer.clone();
        ctx.spawn(wrap_future(async move {
            // A topic whose offsets have all expired would look new to the group again.
            let renewals = async {
                while let Some(coordinator) = &consumer.ports.coordinator {
                    sleep(RENEWAL_INTERVAL).await;
                    coordinator.do_send(RenewOffsets);
                }
            };
            tokio::select! {
                biased;
                () = starts.run(async |held| consumer.commit_starts(held).await) => {}
                () = renewals => {}
            }
        }));
    }
}
