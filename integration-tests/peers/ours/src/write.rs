//! Our producer, with its defaults.

use anyhow::Result;
use consumer_app::producer::{Output, Producer};
use contract::write::{Input, Style};
use contract::{Arguments, Meter, crate_version};
use tokio::task::JoinSet;

const TASKS: usize = 20_000;

pub(crate) async fn run(arguments: &Arguments, style: Style) -> Result<()> {
    let producer = Producer::builder()
        .bootstrap_servers(&arguments.bootstrap_server)
        .set("compression.type", &arguments.writing.codec)
        .build()
        .await?;
    let (input, client) = (Input::read(arguments)?, crate_version("consumer-app")?);
    let topic: &str = arguments.topic.clone().leak();
    let output = move |(key, value)| Output::to(topic).key(key).value(value);
    for _ in 0..arguments.passes {
        let (meter, mut tally) = (Meter::begin(arguments)?, input.tally());
        match style {
            Style::Enqueue => {
                for record in input.records() {
                    producer.enqueue(output(record)).await?;
                }
                producer.flush().await?;
            }
            Style::Single => {
                for record in input.records() {
                    let stop = tally.stopwatch();
                    producer.send(output(record)).await?;
                    stop();
                }
            }
            Style::Concurrent => {
                let tasks = JoinSet::from_iter((0..TASKS).map(|first| {
                    let producer = producer.clone();
                    async move {
                        for index in (first..input.records().len()).step_by(TASKS) {
                            producer.send(output(input.get(index))).await?;
                        }
                        Ok(())
                    }
                }));
                tasks.join_all().await.into_iter().collect::<Result<()>>()?;
            }
        }
        meter.end(&client, &tally)?;
    }
    Ok(())
}
