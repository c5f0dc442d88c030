//! The measured process. It prepares its workload, starts the meter, does the work and exits.

use std::hint::black_box;
use std::time::Duration;
use std::{io, process};

use anyhow::{Result, bail};
use consumer_app::assign::{Assignor, CooperativeSticky};
use consumer_app::{ConsumerHandle, TopicPartition};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use test_broker::TestBroker;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::client::{self, HANDLED, Threads};
use super::meter::Meter;
use super::producing::Service;
use super::workload::{Activity, Api, Call, Layout, Workload, topic};
use super::{assignment, clock, steps};

/// The time in which a client with positions establishes its fetch sessions.
const WARM_UP: Duration = Duration::from_millis(1_200);
/// The time for the work that calls leave to the actors.
const AFTERMATH: Duration = Duration::from_millis(150);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) workload: Workload,
    pub(crate) meter: Meter,
}

/// A line of the process's output.
#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    /// The parent must produce one record, and then respond with a line.
    Produce,
    /// The measured amount, in the meter's unit.
    Done(u64),
}

/// A measurement in progress.
struct Window {
    meter: Meter,
    before: u64,
}

impl Window {
    async fn open(meter: Meter, consumer: Option<&ConsumerHandle>) -> Result<Self> {
        let before = meter.start(consumer).await?;
        Ok(Self { meter, before })
    }

    /// Prints the result and exits, so that callgrind counts no destructors.
    async fn close(self, consumer: Option<&ConsumerHandle>) -> Result<()> {
        let amount = self.meter.read(consumer).await? - self.before;
        send(&Message::Done(amount))?;
        process::exit(0)
    }
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(Task { workload, meter }: Task, servers: &str) -> Result<()> {
    match workload {
        Workload::Assign(group) => {
            let (metadata, members) = assignment::input(group);
            let window = Window::open(meter, None).await?;
            let _assignment = black_box(CooperativeSticky.assign(&metadata, &members));
            window.close(None).await
        }
        Workload::CreateTopics(count) => {
            let broker = TestBroker::builder().start_in_memory()?;
            let window = Window::open(meter, None).await?;
            (0..count).try_for_each(|index| broker.create_topic(&topic(index), 1))?;
            window.close(None).await
        }
        Workload::Consume(layout, api, activity) => {
            let consuming = consume(servers, layout, api, activity, meter);
            LocalSet::new().run_until(consuming).await
        }
        Workload::Produce(layout, production) => {
            let producing = async {
                clock::exclude_computation();
                let service = Service::start(servers, layout).await?;
                let window = Window::open(meter, None).await?;
                service.perform(production).await?;
                window.close(None).await
            };
            LocalSet::new().run_until(producing).await
        }
    }
}

async fn consume(
    servers: &str,
    layout: Layout,
    api: Api,
    activity: Activity,
    meter: Meter,
) -> Result<()> {
    let threads = match meter {
        Meter::CpuTime => Threads::Own,
        Meter::LongestStep => Threads::Current,
        _ => {
            clock::exclude_computation();
            Threads::Current
        }
    };
    let partitions = layout.all_partitions();
    let from_start = match activity {
        Activity::Start | Activity::Drain(_) => Some(Window::open(meter, None).await?),
        _ => None,
    };
    let (consumer, running) = client::start(servers, layout, api, threads).await?;
    let measuring = async {
        let window = if let Some(window) = from_start {
            window
        } else {
            warm_up(&consumer, &partitions, api, activity).await?;
            Window::open(meter, Some(&consumer)).await?
        };
        steps::separately(perform(&consumer, &partitions, activity)).await?;
        window.close(Some(&consumer)).await
    };
    tokio::select! {
        result = measuring => result,
        result = running => bail!("the client has stopped: {:?}", result?),
    }
}

async fn warm_up(
    consumer: &ConsumerHandle,
    partitions: &[TopicPartition],
    api: Api,
    activity: Activity,
) -> Result<()> {
    if let Activity::Sample { after, .. } = activity {
        HANDLED.reach(1).await;
        sleep(after).await;
        return Ok(());
    }
    if api == Api::ShareGroup {
        // A share consumer has no positions, so only a record shows that it has joined.
        handle_one_record().await?;
    } else {
        await_positions(consumer, partitions).await;
    }
    sleep(WARM_UP).await;
    Ok(())
}

async fn perform(
    consumer: &ConsumerHandle,
    partitions: &[TopicPartition],
    activity: Activity,
) -> Result<()> {
    match activity {
        Activity::Start => await_positions(consumer, partitions).await,
        Activity::Idle(duration) => sleep(duration).await,
        Activity::Trickle { records, interval } => {
            for _ in 0..records {
                let next = Instant::now() + interval;
                handle_one_record().await?;
                sleep_until(next).await;
            }
        }
        Activity::Drain(backlog) => HANDLED.reach(backlog.records).await,
        Activity::Sample {
            backlog, records, ..
        } => {
            let end = backlog.records.min(HANDLED.count() + records);
            HANDLED.reach(end).await;
        }
        Activity::Concurrently(call) => {
            try_join_all(partitions.iter().map(async |partition| match call {
                Call::EndOffsets => consumer.end_offsets([partition]).await.map(drop),
                Call::SeekToBeginning => consumer.seek_to_beginning(partition).await.map(drop),
                Call::Pause => consumer.pause([partition]).await,
            }))
            .await?;
            sleep(AFTERMATH).await;
        }
    }
    Ok(())
}

async fn await_positions(consumer: &ConsumerHandle, partitions: &[TopicPartition]) {
    for partition in partitions {
        while consumer.position(partition).is_none() {
            sleep(Duration::from_millis(10)).await;
        }
    }
}

async fn handle_one_record() -> Result<()> {
    let next = HANDLED.count() + 1;
    send(&Message::Produce)?;
    // The read blocks the thread, so that the parent's delay does not advance a paused clock.
    io::stdin().read_line(&mut String::new())?;
    HANDLED.reach(next).await;
    Ok(())
}

fn send(message: &Message) -> Result<()> {
    println!("{}", serde_json::to_string(message)?);
    Ok(())
}
