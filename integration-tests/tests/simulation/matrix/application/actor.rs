//! The application as a supervised actor that restarts regularly.
//!
//! A restart drops the replies for the records that the actor has accepted and not yet passed to
//! the store. Writes that have begun continue in their own tasks, so the checkers need to excuse no
//! repeat.

#![expect(
    clippy::disallowed_types,
    reason = "applications supervise their actors"
)]

use std::sync::Arc;

use actix::dev::{MessageResponse, OneshotSender};
use actix::{Actor, ActorContext, AsyncContext, Context, Handler, Supervised, Supervisor, fut};
use consumer_app::processor::{BoxError, Delivery, Join, Processor, ProcessorError};
use tokio::task::{spawn_local, yield_now};

use super::processor::call;
use crate::matrix::members::Process;
use crate::matrix::traffic::id_of;

/// The first attempts between two restarts.
const LIFETIME: usize = 20;

pub(super) async fn run(
    process: &Arc<Process>,
    processor: Processor<impl Future + 'static>,
) -> Result<(), ProcessorError> {
    let process = Arc::clone(process);
    let store = Supervisor::start(|_| Store {
        process,
        accepted: 0,
    });
    let joined = processor.start_actor(store.recipient()).send(Join);
    let Err(error) = joined.await.unwrap() else {
        return Ok(());
    };
    // The processor's actor shares the error until it has stopped.
    while Arc::strong_count(&error) > 1 {
        yield_now().await;
    }
    Err(Arc::into_inner(error).unwrap())
}

struct Store {
    process: Arc<Process>,
    accepted: usize,
}

impl Actor for Store {
    type Context = Context<Self>;
}

impl Supervised for Store {
    fn restarting(&mut self, _: &mut Context<Self>) {
        self.accepted = 0;
        let Process { world, id, .. } = &*self.process;
        world.history().processes[*id]
            .actor_restarts
            .push(world.now());
        world.note(format_args!("the actor of process {id} restarts"));
    }
}

impl Handler<Delivery> for Store {
    type Result = Write;

    fn handle(&mut self, record: Delivery, context: &mut Context<Self>) -> Write {
        if record.attempt() == 1 {
            self.accepted += 1;
        }
        if self.accepted == LIFETIME {
            context.stop();
        }
        Write(Arc::clone(&self.process), record)
    }
}

struct Write(Arc<Process>, Delivery);

impl MessageResponse<Store, Delivery> for Write {
    fn handle(
        self,
        context: &mut Context<Store>,
        reply: Option<OneshotSender<Result<(), BoxError>>>,
    ) {
        let Self(process, record) = self;
        // Actix empties the mailbox when it drops the actor of a crashed process.
        if process.has_ended() {
            return;
        }
        let is_retry = note_receipt(&process, &record);
        let write = async move {
            let store = async { call(&process, std::slice::from_ref(&record)).store().await };
            tokio::select! {
                biased;
                () = record.cancelled() => {}
                result = store => drop(reply.unwrap().send(result)),
            }
        };
        // A restart interrupts no retry, so the handler's trouble alone decides which records are
        // given up, and when the last long backoff begins.
        if is_retry {
            spawn_local(write);
        } else {
            context.spawn(fut::wrap_future(async { drop(spawn_local(write)) }));
        }
    }
}

/// Returns whether any process has received the record before. The attempt does not show that in an
/// outage or after a handover.
fn note_receipt(process: &Process, record: &Delivery) -> bool {
    let (id, now) = (id_of(record.value()), process.world.now());
    let processes = &mut process.world.history().processes;
    let is_retry = processes.iter().any(|any| any.received.contains_key(&id));
    processes[process.id].received.entry(id).or_insert(now);
    is_retry
}
