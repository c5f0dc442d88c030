//! Copies a topic with `poll` and `enqueue`, which is the work that the other clients' pipelines
//! do.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use consumer_app::producer::{FlushError, Output, Producer};
use consumer_app::{Consumer, Offsets, Record};
use contract::Arguments;
use contract::timed::TimedPass;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::builder;

/// The shortest time between two commits.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// The size of a tuned pipeline's poll in the other clients.
const TRANSACTION_RECORDS: usize = 250_000;

type Flush = Pin<Box<dyn Future<Output = Result<(), FlushError>> + Send>>;

pub(crate) async fn run(arguments: &Arguments, mut pass: TimedPass, client: &str) -> Result<()> {
    let topic = arguments.timing.output()?;
    let mut consumer = builder(arguments, Some(topic.to_owned()));
    let mut producer = Producer::builder().bootstrap_servers(&arguments.bootstrap_server);
    if arguments.timing.exactly_once {
        consumer = consumer.set("isolation.level", "read_committed");
        producer = producer.set("transactional.id", topic);
    }
    let (mut consumer, producer) = (consumer.build().await?, producer.build().await?);
    consumer.subscribe([&arguments.topic]).await?;
    let mut copy = Copier {
        consumer: &mut consumer,
        producer: &producer,
        pass: &mut pass,
        topic: topic.into(),
    };
    match arguments.timing.exactly_once {
        true => copy.in_transactions().await?,
        false => copy.at_least_once().await?,
    }
    pass.end(client)
}

struct Copier<'a> {
    consumer: &'a mut Consumer,
    producer: &'a Producer,
    pass: &'a mut TimedPass,
    topic: Arc<str>,
}

impl Copier<'_> {
    fn output(&mut self, record: Record<'_>) -> Output {
        let [key, value] = [record.key(), record.value()].map(Option::unwrap_or_default);
        (self.pass).read(record.partition(), record.offset(), key, value);
        Output::to(Arc::clone(&self.topic))
            .key_copied(key)
            .value_copied(value)
    }

    /// A task awaits each flush and then commits, so the loop continues meanwhile.
    async fn at_least_once(&mut self) -> Result<()> {
        let (marks, mut marked) = mpsc::unbounded_channel::<(Flush, Offsets)>();
        let handle = self.consumer.handle();
        let committer = tokio::spawn(async move {
            while let Some((flushed, offsets)) = marked.recv().await {
                flushed.await?;
                handle.commit_offsets(offsets).await?;
            }
            anyhow::Ok(())
        });
        let (mut offsets, mut due) = (Offsets::new(), Instant::now());
        while !self.pass.is_over() {
            let records = self.consumer.poll(COMMIT_INTERVAL).await?;
            for record in &records {
                self.producer.enqueue(self.output(record)).await?;
            }
            offsets.extend(records.next_offsets());
            if !offsets.is_empty() && (self.pass.is_over() || Instant::now() >= due) {
                due = Instant::now() + COMMIT_INTERVAL * 5;
                let flushed = Box::pin(self.producer.flush());
                // The task has ended only after an error, which it returns below.
                drop(marks.send((flushed, std::mem::take(&mut offsets))));
            }
        }
        drop(marks);
        committer.await?
    }

    /// A transaction takes all the records that have arrived, because its commit takes several
    /// round trips.
    async fn in_transactions(&mut self) -> Result<()> {
        while !self.pass.is_over() {
            let mut transaction = self.producer.begin().await?;
            let (due, mut count) = (Instant::now() + COMMIT_INTERVAL, 0);
            while !self.pass.is_over() && count < TRANSACTION_RECORDS {
                let is_due = count > 0 && Instant::now() >= due;
                let wait = match is_due {
                    true => Duration::from_millis(1),
                    false => COMMIT_INTERVAL,
                };
                let records = self.consumer.poll(wait).await?;
                if is_due && records.is_empty() {
                    break;
                }
                transaction.add_inputs(self.consumer, &records);
                count += records.len();
                for record in &records {
                    transaction.enqueue(self.output(record)).await?;
                }
            }
            transaction.commit().await?;
        }
        Ok(())
    }
}
