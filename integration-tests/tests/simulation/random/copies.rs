//! Poll loops copy their inputs in transactions, as the guide shows it. Besides the rules of
//! [`inputs`](super::inputs), each input has its output exactly once and in order. Only a late
//! InitProducerId may cause a fatal error.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use consumer_app::producer::{FatalError, Producer, TransactionError};
use consumer_app::{Consumer, Records};

use super::draw::{self, Pace};
use super::inputs::{Inputs, Order, TOPIC};
use super::loops::tolerate;
use super::members::{self, Members, Process};
use super::outputs::Outputs;
use super::states::RareState;
use super::transactions::begin;
use super::world::World;

struct Run {
    world: Arc<World>,
    inputs: Inputs,
    /// An output has the id of its input.
    outputs: Outputs,
    poll_records: usize,
    work: Pace,
}

pub(super) async fn run(world: &Arc<World>) -> Result<()> {
    let outputs = Outputs::create(world);
    // A loop repeats an aborted transaction, so even one request per record must fit into the
    // timeouts.
    let poll_records = match world.settings.timeouts {
        Some(_) => draw::size(2..=5),
        None => draw::size(2..=500),
    };
    let count = outputs
        .count
        .min(world.clock.choose(20, 100) * poll_records);
    world.note(format_args!("polls of {poll_records} records are copied"));
    let run = Arc::new(Run {
        world: Arc::clone(world),
        inputs: Inputs::create(world, count, Order::Partition),
        outputs,
        poll_records,
        work: Pace::draw(count, world.scale.time / 20),
    });
    let own = Arc::clone(&run);
    let members = Members::start(world, 2, move |process| Arc::clone(&own).serve(process));
    run.inputs.consume(members, async {}).await?;
    world.transactions_ended().await;
    run.check_results()
}

impl Run {
    /// Replaces both clients if the producer has fenced itself, as the guide demands after a fatal
    /// error.
    async fn serve(self: Arc<Self>, process: Arc<Process>) -> Result<()> {
        loop {
            let Err(error) = self.copy_all(&process).await else {
                return Ok(());
            };
            let is_fenced = matches!(
                error.downcast_ref(),
                Some(TransactionError::Fatal(FatalError::Fenced))
            );
            if !is_fenced || !process.wire.may_fence_itself() {
                return Err(error);
            }
        }
    }

    async fn copy_all(&self, process: &Process) -> Result<()> {
        let (world, settings) = (&self.world, &self.world.settings);
        let builder = (settings.member(process.wire.builder()))
            .set("enable.auto.commit", "false")
            .set("max.poll.records", &self.poll_records.to_string());
        let mut consumer = members::start_consumer(world, builder).await?;
        consumer.subscribe([TOPIC]).await?;
        let mut builder = (settings.producer(process.wire.builder()))
            .set("transactional.id", &process.id.to_string());
        if settings.max_block() < settings.delivery_timeout() {
            let block = settings.delivery_timeout().as_millis();
            builder = builder.set("max.block.ms", &block.to_string());
        }
        let producer = members::start_producer(world, builder).await?;
        while let Some(polled) = process
            .unless_signalled(consumer.poll(world.scale.time))
            .await
        {
            if let Some(records) = tolerate(polled)? {
                self.copy(&consumer, &producer, &records).await?;
            }
        }
        // The records that fail at the close belong to transactions, which the rules judge.
        drop(producer.close(settings.request_timeout()).await);
        tolerate(consumer.close(settings.request_timeout()).await).map(drop)
    }

    async fn copy(
        &self,
        consumer: &Consumer,
        producer: &Producer,
        records: &Records,
    ) -> Result<()> {
        let mut transaction = begin(producer).await?;
        transaction.add_inputs(consumer, records);
        for record in records {
            let id = (self.inputs).identify(record.partition(), record.offset(), record.value())?;
            self.work.step().await;
            self.inputs.handled(id);
            if !self.outputs.may_be_rejected(id) {
                // The commit returns the cause of a failure.
                drop(transaction.enqueue(self.outputs.get(id)).await);
            }
        }
        let result = transaction.commit().await;
        (self.world).note(format_args!("{} inputs: {result:?}", records.len()));
        match result {
            Ok(()) => {}
            Err(TransactionError::Aborted(_)) => self.world.reach(RareState::AbortedCommit),
            Err(TransactionError::Unknown) => self.world.reach(RareState::UnknownOutcome),
            Err(fatal) => bail!(fatal),
        }
        Ok(())
    }

    fn check_results(&self) -> Result<()> {
        let inputs = self.inputs.all();
        let mut copies = vec![0; inputs.len()];
        for log in self.outputs.read_logs(&self.world)? {
            let mut latest_of_partition = BTreeMap::new();
            for logged in log {
                copies[logged.id] += 1;
                let input = &inputs[logged.id];
                let latest = latest_of_partition.insert(input.partition, input.offset);
                ensure!(
                    latest < Some(input.offset),
                    "{logged:?} of {input:?} follows the output of offset {latest:?}"
                );
            }
        }
        for (id, input) in inputs.iter().enumerate() {
            ensure!(
                copies[id] == 1 || self.outputs.may_be_rejected(id),
                "the output of {input:?} appears {} times",
                copies[id]
            );
        }
        Ok(())
    }
}
