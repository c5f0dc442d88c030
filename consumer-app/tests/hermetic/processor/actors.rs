//! Actors as handlers.

#![expect(
    clippy::disallowed_types,
    reason = "applications supervise their actors"
)]

mod life_cycle;
mod rebalanced;
mod supervision;
mod system_stop;

use actix::{
    Actor, ActorContext, ActorFutureExt, Context, Handler, Recipient, ResponseActFuture,
    Supervised, Supervisor, System, WrapFuture,
};
use consumer_app::processor::Join;
use tokio::runtime::Runtime;

use super::*;
use crate::support::run;

const CALL_TIME: Duration = Duration::from_millis(10);

/// Books each record in a future of its context, which a restart drops.
struct Ledger {
    journal: Journal,
    /// It stops at these records, in the middle of their calls.
    stops_at: fn(&Delivery) -> bool,
}

impl Ledger {
    fn new(journal: &Journal, stops_at: fn(&Delivery) -> bool) -> Self {
        let journal = journal.clone();
        Self { journal, stops_at }
    }

    fn supervised(self) -> Recipient<Delivery> {
        Supervisor::start(|_| self).recipient()
    }
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Supervised for Ledger {}

impl Handler<Delivery> for Ledger {
    type Result = ResponseActFuture<Self, Handled>;

    fn handle(&mut self, record: Delivery, context: &mut Context<Self>) -> Self::Result {
        if (self.stops_at)(&record) {
            context.stop();
        }
        let work = async { sleep(CALL_TIME).await }.into_actor(self);
        Box::pin(work.map(move |(), ledger, _| {
            ledger.journal.add(&record);
            Ok(())
        }))
    }
}

/// Like [`keyed`] with one partition, on TCP and with its own runtime.
fn remote(count: i64, keys: i64) -> (Runtime, TestBroker) {
    let runtime = Runtime::new().unwrap();
    let builder = TestBroker::builder()
        .topic("t", 1)
        .group_initial_rebalance_delay(Duration::ZERO);
    let broker = runtime.block_on(builder.start()).unwrap();
    append(&broker, 0, (0..count).map(|offset| offset % keys), 1);
    (runtime, broker)
}

fn remote_member(broker: &TestBroker) -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("g")
        .set("auto.offset.reset", "earliest")
        .set("fetch.max.wait.ms", "10")
}

fn members(broker: &TestBroker) -> usize {
    broker.group("g").map_or(0, |group| group.members.len())
}
