//! Starts the producer on first use.

use std::sync::Arc;

use actix::{Context, Handler, MessageResult};
use metadata_actor::messages::SnapshotChanged;
use producer_actor::{Producer, UnwritableTopic};

use super::FacadeActor;
use crate::producer_keys::Writes;

/// What the producer does with the records for a missing or denied topic.
#[derive(Debug)]
pub(crate) struct TopicPolicy {
    pub(crate) unwritable: UnwritableTopic,
    /// The records for these topics wait instead.
    pub(crate) awaited: Vec<Arc<str>>,
}

/// Handle -> Facade: return the consumer's producer.
#[derive(Debug, actix::Message)]
#[rtype(result = "Producer")]
pub(crate) struct GetProducer(pub(crate) Writes, pub(crate) TopicPolicy);

impl Handler<GetProducer> for FacadeActor {
    type Result = MessageResult<GetProducer>;

    fn handle(
        &mut self,
        GetProducer(writes, topics): GetProducer,
        _: &mut Context<Self>,
    ) -> Self::Result {
        let producer = self.producer.get_or_insert_with(|| {
            let producer = self.wiring.start_producer(writes, topics);
            // The bootstrap servers may be gone by the time of the first dead letter.
            if let Some(snapshot) = &self.snapshot {
                producer
                    .address()
                    .do_send(SnapshotChanged(Arc::clone(snapshot)));
            }
            producer
        });
        MessageResult(producer.clone())
    }
}

impl Handler<SnapshotChanged> for FacadeActor {
    type Result = ();

    fn handle(&mut self, changed: SnapshotChanged, _: &mut Context<Self>) {
        self.snapshot = Some(Arc::clone(&changed.0));
        if let Some(producer) = &self.producer {
            producer.address().do_send(changed);
        }
    }
}
