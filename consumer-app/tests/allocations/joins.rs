//! A service may send `Join` in each turn of a `select!` loop.

use std::time::Duration;

use actix::{Actor, Context, Handler, System};
use allocation_counter::measure;
use consumer_app::processor::{BoxError, Delivery, Join};
use consumer_app::testing::{broker, builder, paused_runtime};
use tokio::time::{sleep, timeout};

struct Idle;

impl Actor for Idle {
    type Context = Context<Self>;
}

impl Handler<Delivery> for Idle {
    type Result = Result<(), BoxError>;

    fn handle(&mut self, _: Delivery, _: &mut Context<Self>) -> Self::Result {
        Ok(())
    }
}

#[test]
fn an_abandoned_join_holds_no_memory() {
    const JOINS: i64 = 1000;
    let system = System::with_tokio_rt(paused_runtime);
    let (_broker, kafka) = system.block_on(async {
        let broker = broker("t", 1);
        let processor = builder(&broker).group_id("g").processor(["t"]).local();
        let kafka = processor.start_actor(Idle.start().recipient());
        sleep(Duration::from_secs(10)).await;
        (broker, kafka)
    });
    let held = measure(|| {
        system.block_on(async {
            for _ in 0..JOINS {
                let joined = timeout(Duration::from_millis(1), kafka.send(Join));
                joined.await.unwrap_err();
            }
        });
    });
    assert!(held.count_current < JOINS / 2, "{held:?}");
}
