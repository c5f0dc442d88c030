//! Tasks send records through one producer. Besides the rules of [`sends`](super::sends), these
//! hold:
//!
//! - A record with a receipt is in the log, and the final flush or close counts each missing one
//!   that has no result.
//! - Each admitted record has its result by its deadline.
//! - A record fails only for a cause of its own, or as `Unknown` together with a rejected record in
//!   doubt.
//! - After the faults, each partition accepts a record, and all memory is free.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::producer::{FlushError, Outcome, Producer, SendErrorKind};
use futures_util::future::try_join_all;
use tokio::time::{sleep, timeout};

use super::draw::{self, Pace, one_in, one_of};
use super::faults::{Kind, RequestFault};
use super::members;
use super::outputs::{OutputId, Outputs};
use super::sends::{Failure, Send, Sends};
use super::wire::Wire;
use super::world::{Clock, World};

/// The resolution of Tokio's timer.
const TICK: Duration = Duration::from_millis(2);
/// Records that are admitted within this time share the deadline of the first.
const SHARED_DEADLINE: Duration = Duration::from_millis(10);
/// A broker that keeps closing the connection is taken to have a limit only for a request above
/// this size.
const SUSPICIOUS_BYTES: usize = 100_000;
/// The closes in a row after which a batch in doubt is split.
const SPLITTING_CLOSES: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    /// It awaits each result before it sends the next record.
    Awaits,
    Enqueues,
    TriesToEnqueue,
    /// It gives up on some admissions, and drops all receipts.
    Forgets,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Flush,
    /// The application closes the producer this long after the start, with this timeout.
    Close {
        after: Duration,
        timeout: Duration,
    },
}

struct Run {
    world: Arc<World>,
    outputs: Outputs,
    sends: Sends,
    caller: Caller,
    ending: Ending,
}

pub(super) async fn run(world: &Arc<World>) -> Result<()> {
    let time = world.scale.time.as_millis() as usize;
    let run = Arc::new(Run {
        world: Arc::clone(world),
        outputs: Outputs::create(world),
        sends: Sends::default(),
        caller: one_of([
            Caller::Awaits,
            Caller::Enqueues,
            Caller::Enqueues,
            Caller::Enqueues,
            Caller::TriesToEnqueue,
            Caller::Forgets,
        ]),
        ending: match one_in(8) {
            true => Ending::Close {
                after: draw::millis(10..=time),
                timeout: draw::millis(1..=time),
            },
            false => Ending::Flush,
        },
    });
    let tasks = draw::size(1..=run.outputs.count.min(64));
    world.note(format_args!(
        "{tasks} tasks, {:?}, {:?}",
        run.caller, run.ending
    ));
    let builder = world.settings.producer(Wire::new(world, 0).builder());
    let producer = members::start_producer(world, builder).await?;
    let work = run.send_all(&producer, tasks);
    let flushed = world.faults.during(world, drop, work).await?;
    if run.ending == Ending::Flush {
        run.check_recovery(&producer).await?;
    }
    run.check_results(flushed.err())
}

/// Call this while no fault is active.
pub(super) async fn write_to_each_partition(
    world: &World,
    outputs: &Outputs,
    producer: &Producer,
) -> Result<()> {
    for probe in outputs.probes() {
        // A new connection, or one that an earlier fault has left silent, can still cost a record
        // its deadline.
        while let Err(error) = producer.send(probe.clone()).await {
            ensure!(
                matches!(error.kind(), SendErrorKind::TimedOut | SendErrorKind::Full),
                "a record fails without a fault: {error}"
            );
            sleep(world.scale.time / 100).await;
        }
    }
    Ok(())
}

/// Whether the send has failed because it has waited for as long as the settings allow.
pub(super) fn has_run_out_of_time(
    world: &World,
    send: &Send,
    ended: Duration,
    failure: &Failure,
) -> bool {
    let waited = ended - send.called.time + TICK;
    match failure.kind {
        SendErrorKind::Full => waited >= world.settings.max_block(),
        SendErrorKind::TimedOut => waited + SHARED_DEADLINE >= world.settings.delivery_timeout(),
        _ => false,
    }
}

impl Run {
    /// Returns the result of the final flush or close.
    async fn send_all(
        self: &Arc<Self>,
        producer: &Producer,
        tasks: usize,
    ) -> Result<Result<(), FlushError>> {
        let count = self.outputs.count / tasks;
        let pace = Pace::draw(count, self.world.scale.time);
        let senders = try_join_all((0..tasks).map(|_| {
            let task = Arc::clone(self).send(producer.clone(), count, pace);
            self.world.spawn(task)
        }));
        let flushed = match self.ending {
            Ending::Flush => {
                senders.await?;
                producer.flush().await
            }
            Ending::Close { after, timeout } => {
                sleep(after).await;
                let closed = producer.close(timeout).await;
                senders.await?;
                closed
            }
        };
        if self.caller != Caller::Forgets {
            let has_result = |send: &Send| send.result.is_some();
            (self.world)
                .until(|| self.sends.all().values().all(has_result))
                .await;
        }
        Ok(flushed)
    }

    async fn send(self: Arc<Self>, producer: Producer, count: usize, pace: Pace) {
        let world = &self.world;
        for _ in 0..count {
            pace.step().await;
            world.progress();
            let id = self.sends.begin(world);
            let output = self.outputs.get(id);
            let admission = match self.caller {
                Caller::Awaits | Caller::Enqueues => producer.enqueue(output).await,
                Caller::TriesToEnqueue => producer.try_enqueue(output),
                Caller::Forgets => {
                    match timeout(draw::millis(1..=1_000), producer.enqueue(output)).await {
                        Ok(admission) => admission,
                        Err(_) => continue,
                    }
                }
            };
            let receipt = match admission {
                Ok(receipt) => receipt,
                Err(error) => {
                    self.sends.ended(world, id, Err(error));
                    continue;
                }
            };
            self.sends.admitted(world, id);
            let run = Arc::clone(&self);
            let result = async move {
                run.sends.ended(&run.world, id, receipt.await);
                run.world.progress();
            };
            match self.caller {
                Caller::Awaits => result.await,
                Caller::Enqueues | Caller::TriesToEnqueue => drop(world.spawn(result)),
                Caller::Forgets => drop(result),
            }
        }
    }

    async fn check_recovery(&self, producer: &Producer) -> Result<()> {
        write_to_each_partition(&self.world, &self.outputs, producer).await?;
        self.world.note("waiting for all memory to be free");
        loop {
            let metrics = producer.metrics().await?;
            if metrics.buffer_available_bytes == metrics.buffer_total_bytes {
                break;
            }
            sleep(self.world.settings.request_timeout() / 10).await;
        }
        // The flush has already reported the failures of the other records.
        let closed = producer.close(Duration::ZERO).await;
        closed.context("the close reports a failure after the flush")
    }

    fn check_results(&self, flush_error: Option<FlushError>) -> Result<()> {
        let places = self.sends.compare(&self.outputs.read_logs(&self.world)?)?;
        let (sends, mut missing) = (self.sends.all(), 0);
        let rejections_in_doubt = Vec::from_iter(sends.iter().filter_map(|(id, send)| {
            let (ended, result) = send.result.as_ref()?;
            let is_in_doubt = result.as_ref().err()?.outcome == Outcome::Unknown;
            (is_in_doubt && self.outputs.may_be_rejected(*id)).then_some(*ended)
        }));
        // The broker cannot tell the records of that batch from the rejected one, if they could
        // only take its sequence number.
        let shares_doubt = |ended: Duration, failure: &Failure| {
            let is_together = |other: &Duration| self.world.clock == Clock::Real || *other == ended;
            (failure.kind, failure.outcome) == (SendErrorKind::Rejected, Outcome::Unknown)
                && rejections_in_doubt.iter().any(is_together)
        };
        // If the broker has appended a batch that is then split, it rejects the parts as out of
        // order. The records are in the log, but no response gives their offsets.
        let was_split = |is_logged: bool, failure: &Failure| {
            (failure.kind, failure.outcome) == (SendErrorKind::Rejected, Outcome::Unknown)
                && is_logged
                && self.world.faults.produce_closes() >= SPLITTING_CLOSES
        };
        for (id, send) in sends.iter() {
            let is_logged = places.contains_key(id);
            let Some((ended, result)) = &send.result else {
                missing += u64::from(send.admitted.is_some() && !is_logged);
                continue;
            };
            match result {
                Ok(_) => ensure!(is_logged, "record {id} is lost: {send:?}"),
                Err(failure) => ensure!(
                    self.has_cause(*id, send, *ended, failure)
                        || shares_doubt(*ended, failure)
                        || was_split(is_logged, failure),
                    "record {id} of {} bytes fails without a cause of its own: {send:?}",
                    self.outputs.value_bytes(*id)
                ),
            }
            // On the real clock, the task that awaits a receipt can be arbitrarily late.
            if let (Some(admitted), Clock::Paused) = (send.admitted, self.world.clock) {
                ensure!(
                    *ended <= admitted.time + self.world.settings.delivery_timeout() + TICK,
                    "record {id} has its result after its deadline: {send:?}"
                );
            }
        }
        let reported = (flush_error.as_ref()).map_or(0, |it| it.not_written + it.unknown);
        ensure!(
            missing <= reported,
            "{missing} records without a result are missing, but the flush has returned {flush_error:?}"
        );
        Ok(())
    }

    fn has_cause(&self, id: OutputId, send: &Send, ended: Duration, failure: &Failure) -> bool {
        let faults = &self.world.faults.plan;
        match failure.kind {
            SendErrorKind::Full if self.caller == Caller::TriesToEnqueue => true,
            SendErrorKind::Closed => self.ending != Ending::Flush,
            SendErrorKind::TooLarge => {
                let meets_closes = faults.has(Kind::Request(RequestFault::Disconnect))
                    && self.outputs.value_bytes(id) > SUSPICIOUS_BYTES;
                self.outputs.may_be_too_large(id) || meets_closes
            }
            SendErrorKind::Invalid => self.outputs.is_invalid(id),
            SendErrorKind::Rejected => {
                failure.outcome == Outcome::Unknown && self.outputs.may_be_rejected(id)
            }
            _ => has_run_out_of_time(&self.world, send, ended, failure),
        }
    }
}
