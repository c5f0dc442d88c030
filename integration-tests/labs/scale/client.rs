//! Starts the client of a workload. Its application only counts the records.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use anyhow::{Result, bail};
use consumer_app::processor::{BoxError, Delivery, Order, Output, Route};
use consumer_app::{Consumer, ConsumerBuilder, ConsumerHandle, OffsetReset};
use futures_util::StreamExt;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_local};

use super::workload::{Api, GROUP, Layout, LongPoll, OUTPUT, PATTERN};

/// The longest that a measurement may take. The broker's timeouts are as long, because its clock
/// does not wait for the client.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30 * 60);
const POLL: Duration = Duration::from_millis(500);
const SECOND: Duration = Duration::from_secs(1);

pub(crate) static HANDLED: Handled = Handled {
    count: AtomicU64::new(0),
    awaited: AtomicU64::new(0),
    reached: Notify::const_new(),
};

/// Counts the handled records. It wakes its one waiter only at the awaited count, so that waiting
/// costs nothing.
pub(crate) struct Handled {
    count: AtomicU64,
    awaited: AtomicU64,
    reached: Notify,
}

impl Handled {
    pub(crate) fn count(&self) -> u64 {
        self.count.load(SeqCst)
    }

    pub(crate) async fn reach(&self, count: u64) {
        self.awaited.store(count, SeqCst);
        while self.count() < count {
            self.reached.notified().await;
        }
    }

    fn add(&self, records: u64) {
        let before = self.count.fetch_add(records, SeqCst);
        if (before + 1..=before + records).contains(&self.awaited.load(SeqCst)) {
            self.reached.notify_one();
        }
    }
}

/// Where the actors run.
#[derive(Clone, Copy)]
pub(crate) enum Threads {
    Own,
    Current,
}

/// A client's consumer, and its task, which ends only after an error.
type Started = (ConsumerHandle, JoinHandle<Result<()>>);

pub(crate) async fn start(
    servers: &str,
    layout: Layout,
    api: Api,
    threads: Threads,
) -> Result<Started> {
    let builder = builder(servers, api);
    match api {
        Api::Assigned(_)
        | Api::Subscribed(_)
        | Api::Pattern
        | Api::PollAndCommit
        | Api::Streams => start_consumer(builder, layout, api, threads).await,
        _ => start_processor(builder, layout, api, threads).await,
    }
}

fn builder(servers: &str, api: Api) -> ConsumerBuilder {
    let builder = Consumer::builder().bootstrap_servers(servers);
    let builder = builder.group_id(GROUP);
    if api == Api::ShareGroup {
        return builder;
    }
    let patience = PATIENCE.as_millis();
    let builder = builder
        .auto_offset_reset(OffsetReset::Earliest)
        .set("session.timeout.ms", &patience.to_string());
    match api {
        Api::PollAndCommit => builder.set("enable.auto.commit", "false"),
        Api::Assigned(LongPoll::Endless) | Api::Subscribed(LongPoll::Endless) => builder
            .set("fetch.max.wait.ms", &patience.to_string())
            .set("request.timeout.ms", &(2 * patience).to_string()),
        _ => builder,
    }
}

async fn start_consumer(
    builder: ConsumerBuilder,
    layout: Layout,
    api: Api,
    threads: Threads,
) -> Result<Started> {
    let mut consumer = match threads {
        Threads::Own => builder.build().await?,
        Threads::Current => builder.spawn_local()?,
    };
    match api {
        Api::Assigned(_) => consumer.assign(layout.all_partitions()).await?,
        Api::Pattern => consumer.subscribe_pattern(PATTERN).await?,
        _ => consumer.subscribe(layout.topic_names()).await?,
    }
    let handle = consumer.handle();
    if api == Api::Streams {
        return Ok((handle, spawn_local(read_streams(consumer))));
    }
    let running = spawn_local(async move {
        loop {
            HANDLED.add(consumer.poll(POLL).await?.len() as u64);
            if api == Api::PollAndCommit {
                consumer.commit().await?;
            }
        }
    });
    Ok((handle, running))
}

async fn read_streams(consumer: Consumer) -> Result<()> {
    let mut streams = consumer.into_partition_streams(10 * SECOND);
    while let Some(stream) = streams.next().await {
        spawn_local(stream?.for_each(async |records| HANDLED.add(records.len() as u64)));
    }
    Ok(())
}

async fn start_processor(
    builder: ConsumerBuilder,
    layout: Layout,
    api: Api,
    threads: Threads,
) -> Result<Started> {
    let topics = layout.topic_names();
    let processor = if api == Api::Router {
        let routes = topics.iter().map(|topic| Route::topic(topic, count));
        routes.fold(builder.router(), |router, route| router.route(route))
    } else {
        builder.processor(topics)
    };
    let processor = processor.concurrency(16).order(Order::Key);
    let processor = match api {
        Api::Processor { concurrency } => processor.concurrency(concurrency),
        Api::RateLimited { calls_per_second } => processor.rate_limit(calls_per_second, SECOND),
        Api::Router => processor.rate_limit(10_000_000, SECOND),
        Api::ExactlyOnce => processor.exactly_once(),
        Api::ShareGroup => processor.order(Order::Unordered).share_group(),
        _ => processor,
    };
    let processor = match threads {
        Threads::Own => processor,
        Threads::Current => processor.local(),
    };
    let handle = processor.handle();
    let running = spawn_local(async move {
        Ok(match api {
            Api::Router => processor.run_routes().await,
            Api::Sink => processor.run_sink(1_000, SECOND / 10, count_all).await,
            Api::ExactlyOnce => processor.run_transform(copy_key).await,
            _ => processor.run(count).await,
        }?)
    });
    match handle.consumer().await {
        Some(consumer) => Ok((consumer, running)),
        None => bail!("the processor did not start: {:?}", running.await?),
    }
}

async fn count(_: Delivery) -> Result<(), BoxError> {
    HANDLED.add(1);
    Ok(())
}

async fn count_all(records: Vec<Delivery>) -> Result<(), BoxError> {
    HANDLED.add(records.len() as u64);
    Ok(())
}

async fn copy_key(record: Delivery) -> Result<[Output; 1], BoxError> {
    HANDLED.add(1);
    let key = record.key().unwrap_or_default().to_vec();
    Ok([Output::to(OUTPUT).key(key).value("v")])
}
