//! A consumer in an actix system. It sends each batch to an actor, and commits only after the actor has processed it.

mod demo;

use std::collections::HashMap;
use std::pin::pin;
use std::time::Duration;

use actix::{Actor, Addr, Arbiter, Context, Handler, Message};
use anyhow::{Context as _, Result};
use consumer_app::{Consumer, Error, GroupError, OffsetReset, Records};

/// Stands in for your database. It is keyed by partition and offset, so a redelivered payment counts once.
#[derive(Default)]
struct Ledger(HashMap<(i32, i64), i64>);

impl Actor for Ledger {
    type Context = Context<Self>;
}

#[derive(Message)]
#[rtype(result = "Result<()>")]
struct Book(Records);

impl Handler<Book> for Ledger {
    type Result = Result<()>;

    fn handle(&mut self, Book(records): Book, _: &mut Context<Self>) -> Result<()> {
        for record in &records {
            let amount: i64 = record.value_str()?.context("null payment")?.parse()?;
            self.0.insert((record.partition(), record.offset()), amount);
        }
        Ok(())
    }
}

#[derive(Message)]
#[rtype(result = "i64")]
struct Total;

impl Handler<Total> for Ledger {
    type Result = i64;

    fn handle(&mut self, _: Total, _: &mut Context<Self>) -> i64 {
        self.0.values().sum()
    }
}

async fn consume(consumer: &mut Consumer, ledger: &Addr<Ledger>, stop: impl Future) -> Result<()> {
    consumer.subscribe(["payments"]).await?;
    let mut stop = pin!(stop);
    loop {
        let polled = tokio::select! {
            _ = &mut stop => return Ok(()),
            polled = consumer.poll(Duration::from_secs(1)) => polled,
        };
        let records = match polled {
            Ok(records) => records,
            Err(error) if error.is_retriable() => {
                eprintln!("poll failed, retrying: {error}");
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        // With `do_send`, the commit would cover records that are still in the mailbox.
        ledger.send(Book(records)).await??;
        match consumer.commit().await {
            Err(error) if error.is_retriable() => eprintln!("not committed: {error}"),
            Err(Error::Group(error)) if matches!(*error, GroupError::CommitFailed { .. }) => {
                eprintln!("rejoining: {error}");
            }
            result => result?,
        }
    }
}

#[actix::main]
async fn main() -> Result<()> {
    let broker = demo::broker().await?;
    let ledger = Ledger::default().start();
    // On a separate arbiter, a slow handler cannot delay heartbeats.
    let arbiter = Arbiter::new();
    let mut consumer = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("billing")
        .auto_offset_reset(OffsetReset::Earliest)
        .set("isolation.level", "read_committed")
        .set("enable.auto.commit", "false")
        .spawn_in(&arbiter.handle())
        .await?;

    // A real service waits for a `ShutdownSignal` here.
    let stop = async {
        while demo::committed(&broker) < 100 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let result = consume(&mut consumer, &ledger, stop).await;
    consumer.close(Duration::from_secs(10)).await?; // needs the arbiter
    arbiter.stop();
    result?;

    let total = ledger.send(Total).await?;
    assert_eq!(total, demo::TOTAL);
    println!("booked and committed a total of {total}");
    Ok(())
}
