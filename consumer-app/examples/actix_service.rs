//! A processor in an actix system. A supervised actor books each payment, and its reply lets the
//! processor commit the record.

#![expect(
    clippy::disallowed_types,
    reason = "applications supervise their actors"
)]

mod demo;

use std::collections::HashMap;
use std::time::Duration;

use actix::{
    Actor, ActorContext, ActorFutureExt, Context, Handler, Message, ResponseActFuture, Supervised,
    Supervisor, WrapFuture,
};
use consumer_app::processor::{BoxError, Delivery, Join, Permanent, Shutdown};
use consumer_app::{Consumer, Rebalanced};
use tokio::time::sleep;

#[derive(Default)]
struct Ledger {
    /// Stands in for your database. It is keyed by partition and offset, so a redelivered payment
    /// counts once.
    payments: HashMap<(i32, i64), i64>,
    has_restarted: bool,
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Supervised for Ledger {
    fn restarting(&mut self, _: &mut Context<Self>) {
        println!("the ledger restarts; its unanswered payments will be retried");
        self.has_restarted = true;
    }
}

impl Handler<Delivery> for Ledger {
    type Result = ResponseActFuture<Self, Result<(), BoxError>>;

    fn handle(&mut self, record: Delivery, context: &mut Context<Self>) -> Self::Result {
        // A real actor might stop because its connection has broken.
        if record.offset() == 20 && !self.has_restarted {
            context.stop();
        }
        let round_trip = async { sleep(Duration::from_millis(1)).await };
        Box::pin(round_trip.into_actor(self).map(move |(), ledger, _| {
            let text = record.value_str()?.unwrap_or_default();
            let amount = text.parse().map_err(Permanent::new)?;
            let id = (record.partition(), record.offset());
            ledger.payments.insert(id, amount);
            Ok(())
        }))
    }
}

impl Handler<Rebalanced> for Ledger {
    type Result = ();

    fn handle(&mut self, change: Rebalanced, _: &mut Context<Self>) {
        println!("{change:?}");
    }
}

#[derive(Message)]
#[rtype(result = "i64")]
struct Total;

impl Handler<Total> for Ledger {
    type Result = i64;

    fn handle(&mut self, _: Total, _: &mut Context<Self>) -> i64 {
        self.payments.values().sum()
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    let broker = demo::broker().await?;
    let ledger = Supervisor::start(|_| Ledger::default());
    let kafka = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("billing")
        .rebalance_listener(ledger.clone().recipient::<Rebalanced>())
        .processor(["payments"])
        .start_actor(ledger.clone().recipient());

    // A real service waits for a `ShutdownSignal` here.
    let stop = async {
        while ledger
            .send(Total)
            .await
            .is_ok_and(|total| total < demo::TOTAL)
        {
            sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        () = stop => {}
        _ = kafka.send(Join) => {} // `Shutdown` returns the same error.
    }
    kafka.send(Shutdown).await??;

    let total = ledger.send(Total).await?;
    assert_eq!((total, demo::committed(&broker)), (demo::TOTAL, 100));
    println!("booked and committed a total of {total}");
    Ok(())
}
