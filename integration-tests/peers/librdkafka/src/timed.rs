//! librdkafka's timed passes. By default, its producer is not idempotent and its consumer checks no
//! CRCs.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use contract::Arguments;
use contract::timed::{Task, TimedPass};
use contract::write::Input;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::BorrowedMessage;
use rdkafka::producer::{DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message};

use crate::poll::{WAIT, beginnings, config};
use crate::write::enqueue;

pub(crate) fn run(arguments: &Arguments, task: Task) -> Result<()> {
    let mut pass = TimedPass::begin(arguments)?;
    match task {
        Task::Read => read(arguments, &mut pass)?,
        Task::Write => write(arguments, &mut pass)?,
        Task::Copy if arguments.timing.exactly_once => {
            anyhow::bail!("this peer has no transactions")
        }
        Task::Copy => copy(arguments, &mut pass)?,
    }
    pass.end(&crate::client())
}

fn read(arguments: &Arguments, pass: &mut TimedPass) -> Result<()> {
    let consumer: BaseConsumer = config(arguments).create()?;
    consumer.assign(&beginnings(arguments)?)?;
    while !pass.is_over() {
        if let Some(record) = consumer.poll(WAIT) {
            count(pass, &record?);
        }
    }
    Ok(())
}

fn write(arguments: &Arguments, pass: &mut TimedPass) -> Result<()> {
    let (producer, topic) = (producer(arguments)?, arguments.timing.output()?);
    let mut sent = 0;
    for (key, value) in Input::read(arguments)?.records() {
        enqueue(&producer, topic, (key, value))?;
        pass.enqueued(key, value);
        sent += 1;
        if pass.is_over() {
            break;
        }
    }
    producer.context().wait_for(sent);
    Ok(())
}

fn copy(arguments: &Arguments, pass: &mut TimedPass) -> Result<()> {
    let (producer, topic) = (producer(arguments)?, arguments.timing.output()?);
    let consumer: BaseConsumer = config(arguments).set("group.id", topic).create()?;
    consumer.subscribe(&[&arguments.topic])?;
    while !pass.is_over() {
        // Like a poll of Java's, this waits only for its first record.
        let (mut sent, mut wait) = (0, WAIT);
        while sent < arguments.timing.poll_records
            && let Some(record) = consumer.poll(wait)
        {
            enqueue(&producer, topic, count(pass, &record?))?;
            (sent, wait) = (sent + 1, Duration::ZERO);
        }
        if sent > 0 {
            producer.context().wait_for(sent);
            consumer.commit_consumer_state(CommitMode::Sync)?;
        }
    }
    Ok(())
}

/// Counts a record, and returns its key and value.
fn count<'a>(pass: &mut TimedPass, record: &'a BorrowedMessage<'_>) -> (&'a [u8], &'a [u8]) {
    let [key, value] = [record.key(), record.payload()].map(Option::unwrap_or_default);
    pass.read(record.partition(), record.offset(), key, value);
    (key, value)
}

fn producer(arguments: &Arguments) -> Result<ThreadedProducer<Flush>> {
    let mut config = ClientConfig::from_iter(arguments.timing.set_producer.iter().cloned());
    config.set("bootstrap.servers", &arguments.bootstrap_server);
    Ok(config.create_with_context(Flush::default())?)
}

/// Waits for delivery reports. The crate's `flush` would add up to 100 ms.
#[derive(Default)]
struct Flush {
    reports: Mutex<Reports>,
    complete: Condvar,
}

#[derive(Default)]
struct Reports {
    received: u64,
    awaited: u64,
}

impl Flush {
    /// Waits for the reports of the records that were sent since the last call.
    fn wait_for(&self, sent: u64) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        reports.awaited += sent;
        let is_pending = |reports: &mut Reports| reports.received < reports.awaited;
        drop(self.complete.wait_while(reports, is_pending));
    }
}

impl ClientContext for Flush {}

impl ProducerContext for Flush {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        reports.received += 1;
        if reports.received == reports.awaited {
            self.complete.notify_one();
        }
    }
}
