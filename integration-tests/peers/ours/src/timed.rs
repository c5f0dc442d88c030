//! Our timed passes: `poll`, `enqueue`, and the processor's `run_transform`.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Result, ensure};
use consumer_app::TopicPartition;
use consumer_app::processor::Delivery;
use consumer_app::producer::{Output, Producer};
use contract::timed::{Task, TimedPass};
use contract::write::Input;
use contract::{Arguments, crate_version};
use tokio::sync::Notify;

use crate::{WAIT, builder, copy_loop};

pub(crate) async fn run(arguments: &Arguments, task: Task) -> Result<()> {
    ensure!(
        arguments.timing.set_producer.is_empty(),
        "this peer's producer runs only with its defaults"
    );
    let (pass, client) = (TimedPass::begin(arguments)?, crate_version("consumer-app")?);
    match task {
        Task::Read => read(arguments, pass, &client).await,
        Task::Write => write(arguments, pass, &client).await,
        Task::Copy if arguments.timing.poll_loop => copy_loop::run(arguments, pass, &client).await,
        Task::Copy => copy(arguments, pass, &client).await,
    }
}

async fn read(arguments: &Arguments, mut pass: TimedPass, client: &str) -> Result<()> {
    let mut consumer = builder(arguments, None).build().await?;
    let topic = arguments.topic.as_str();
    let all = (0..arguments.partitions).map(|partition| TopicPartition::new(topic, partition));
    consumer.assign(all).await?;
    while !pass.is_over() {
        for record in &consumer.poll(WAIT).await? {
            let [key, value] = [record.key(), record.value()].map(Option::unwrap_or_default);
            pass.read(record.partition(), record.offset(), key, value);
        }
    }
    pass.end(client)
}

async fn write(arguments: &Arguments, mut pass: TimedPass, client: &str) -> Result<()> {
    let producer = Producer::builder()
        .bootstrap_servers(&arguments.bootstrap_server)
        .build()
        .await?;
    let topic = arguments.timing.output()?;
    for (key, value) in Input::read(arguments)?.records() {
        producer
            .enqueue(Output::to(topic).key(key).value(value))
            .await?;
        pass.enqueued(key, value);
        if pass.is_over() {
            break;
        }
    }
    producer.flush().await?;
    pass.end(client)
}

async fn copy(arguments: &Arguments, pass: TimedPass, client: &str) -> Result<()> {
    let topic = arguments.timing.output()?.to_owned();
    let shared = Arc::new((Mutex::new(pass), Notify::new()));
    let counting = Arc::clone(&shared);
    let processor = builder(arguments, None)
        .group_id(&topic)
        .processor([&arguments.topic]);
    let processor = match arguments.timing.exactly_once {
        true => processor.exactly_once(),
        false => processor,
    };
    processor
        .shutdown_on(shared.1.notified())
        .run_transform(move |record: Delivery| {
            let (pass, over) = &*counting;
            let mut pass = pass.lock().unwrap_or_else(PoisonError::into_inner);
            let [key, value] = [record.key(), record.value()].map(Option::unwrap_or_default);
            pass.read(record.partition(), record.offset(), key, value);
            if pass.is_over() {
                over.notify_one();
            }
            let output = Output::to(topic.as_str())
                .key(key.to_vec())
                .value(value.to_vec());
            async { anyhow::Ok([output]) }
        })
        .await?;
    let pass = shared.0.lock().unwrap_or_else(PoisonError::into_inner);
    pass.end(client)
}
