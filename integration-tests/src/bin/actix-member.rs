//! An actix service that ends with `System::stop()`. It prints the partition and the offset of each
//! record that it finishes.

use std::time::Duration;

use actix::{Actor, ActorFutureExt, Context, Handler, ResponseActFuture, System, WrapFuture};
use clap::Parser;
use consumer_app::processor::{BoxError, Delivery};
use consumer_app::{Consumer, OffsetReset};

#[derive(Parser)]
struct Arguments {
    bootstrap_servers: String,
    /// The name of the topic and of the group.
    name: String,
    /// The value of `group.protocol`.
    protocol: String,
    /// The number of records after which the system is stopped.
    records: usize,
}

struct Ledger {
    remaining: usize,
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Delivery> for Ledger {
    type Result = ResponseActFuture<Self, Result<(), BoxError>>;

    fn handle(&mut self, record: Delivery, _: &mut Context<Self>) -> Self::Result {
        let work = async { tokio::time::sleep(Duration::from_millis(fastrand::u64(..10))).await };
        Box::pin(work.into_actor(self).map(move |(), ledger, _| {
            println!("[{}, {}]", record.partition(), record.offset());
            ledger.remaining = ledger.remaining.saturating_sub(1);
            if ledger.remaining == 0 {
                System::current().stop();
            }
            Ok(())
        }))
    }
}

fn main() -> std::io::Result<()> {
    let (arguments, system) = (Arguments::parse(), System::new());
    system.block_on(async {
        let remaining = arguments.records;
        Consumer::builder()
            .bootstrap_servers(&arguments.bootstrap_servers)
            .group_id(&arguments.name)
            .set("group.protocol", &arguments.protocol)
            .auto_offset_reset(OffsetReset::Earliest)
            .processor([&arguments.name])
            .start_actor(Ledger { remaining }.start().recipient());
    });
    system.run()
}
