//! Starts the dead-letter producer on first use.

use std::rc::Rc;

use actix::{Context, Handler, MessageResult};
use actor_kit::Stop;
use metadata_actor::messages::SnapshotChanged;
use producer_actor::Producer;

use super::FacadeActor;
use super::wiring::{Direct, Wiring};

pub(super) struct LazyProducer {
    wiring: Rc<Wiring<Direct>>,
    running: Option<Producer>,
    /// The consumer's latest metadata. The bootstrap servers may be gone by the time of the first dead letter.
    snapshot: Option<SnapshotChanged>,
}

impl LazyProducer {
    pub(super) const fn new(wiring: Rc<Wiring<Direct>>) -> Self {
        Self {
            wiring,
            running: None,
            snapshot: None,
        }
    }

    pub(super) fn stop(&self) {
        if let Some(producer) = &self.running {
            producer.address().do_send(Stop);
        }
    }

    fn get(&mut self) -> Producer {
        let start = || self.wiring.start_producer();
        let producer = self.running.get_or_insert_with(start).clone();
        self.forward_snapshot();
        producer
    }

    fn forward_snapshot(&mut self) {
        if let Some(producer) = &self.running
            && let Some(snapshot) = self.snapshot.take()
        {
            producer.address().do_send(snapshot);
        }
    }
}

/// Handle -> Facade: return the consumer's producer.
#[derive(Debug, actix::Message)]
#[rtype(result = "Producer")]
pub(crate) struct GetProducer;

impl Handler<GetProducer> for FacadeActor {
    type Result = MessageResult<GetProducer>;

    fn handle(&mut self, _: GetProducer, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.producer.get())
    }
}

impl Handler<SnapshotChanged> for FacadeActor {
    type Result = ();

    fn handle(&mut self, snapshot: SnapshotChanged, _: &mut Context<Self>) {
        self.producer.snapshot = Some(snapshot);
        self.producer.forward_snapshot();
    }
}
