//! The application as a processor, through each of its entry points.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::ConsumerBuilder;
use consumer_app::processor::{
    self, BoxError, Delivery, Processor, ProcessorError, Route, UnwritableTopic,
};
use futures_util::StreamExt;
use tokio::task::spawn_local;

use super::{actor, pattern, topics};
use crate::matrix::axes::{
    Api, Controls, Handler, LastResort, Life, Metadata, Order, Receiver, Slots, Subscription,
    Timing, Unwritable, WhenFull,
};
use crate::matrix::handler::{LetterTable, Running, is_filtered};
use crate::matrix::history::SIDE;
use crate::matrix::members::Process;
use crate::matrix::traffic::{ORIGIN, id_of};
use crate::matrix::world::{
    BATCH_RECORDS, CONCURRENCY, DELAY, DRAIN_TIMEOUT, LETTERS, MAX_BACKOFF, RATE, RETRY_FOR,
    SECOND, wall_time,
};

pub(super) async fn run(
    process: &Arc<Process>,
    builder: ConsumerBuilder,
) -> Result<(), ProcessorError> {
    let scenario = process.world.scenario;
    let processor = configure(process, subscribe(process, builder));
    let handle = process.processor.get_or_init(|| processor.handle()).clone();
    for pause in process
        .world
        .history()
        .pauses
        .iter()
        .filter(|pause| pause.during.contains(&process.world.now()))
    {
        let scope = pause
            .topic
            .map(|topic| handle.route(&route_name(scenario.subscription, topic)));
        scope.as_ref().unwrap_or(&handle).pause().unwrap();
    }
    let own = Arc::clone(process);
    spawn_local(async move {
        if let Some(consumer) = handle.consumer().await {
            own.consumer.get_or_init(|| consumer);
        }
    });
    let processor = processor.shutdown_as_on_signal(Arc::clone(process).signalled());
    let own = Arc::clone(process);
    match scenario.api {
        api if api != Api::Stream && scenario.subscription.has_routes() => {
            processor.run_routes().await
        }
        Api::Run | Api::ShareRun => {
            processor
                .run(move |record| call(&own, &[record]).store())
                .await
        }
        Api::Batches => {
            (processor.run_batches(BATCH_RECORDS, move |records| call(&own, &records).store()))
                .await
        }
        Api::Sink | Api::ShareSink => {
            (processor.run_sink(BATCH_RECORDS, SECOND, move |records| {
                call(&own, &records).store_in_bulk()
            }))
            .await
        }
        Api::Transform | Api::ExactlyOnce | Api::ExactlyOnceInOrder => {
            (processor.run_transform(move |record| call(&own, &[record]).transform())).await
        }
        Api::Stream if scenario.receiver == Receiver::RestartingActor => {
            actor::run(process, processor).await
        }
        Api::Stream => {
            let mut deliveries = processor.stream().await?;
            while let Some(delivery) = deliveries.next().await {
                let delivery = delivery?;
                let work = call(process, std::slice::from_ref(&delivery)).store();
                spawn_local(async move {
                    let result = tokio::select! {
                        biased;
                        () = delivery.cancelled() => return,
                        result = work => result,
                    };
                    match result {
                        Ok(()) => delivery.ack(),
                        Err(error) => delivery.fail(error),
                    }
                });
            }
            Ok(())
        }
        Api::Poll | Api::Recv | Api::Streams | Api::StoringStreams | Api::SharePoll => {
            unreachable!("not a processor")
        }
    }
}

pub(super) fn call(process: &Arc<Process>, records: &[Delivery]) -> Running {
    let ids: Vec<_> = records.iter().map(|record| id_of(record.value())).collect();
    if process.world.scenario.life == Life::Redrive {
        let wrong = (records.iter().zip(&ids))
            .filter(|(record, id)| (record.topic(), record.offset()) != (ORIGIN, **id as i64));
        let lines = wrong.map(|(record, id)| {
            format!("the letter of {ORIGIN}-0 at {id} is delivered as {record:?}")
        });
        process.world.history().wrong_deliveries.extend(lines);
    }
    let history = process.world.history();
    if history.scenario.handler == Handler::Filtered {
        let filtered = records
            .iter()
            .zip(&ids)
            .filter(|(_, id)| is_filtered(&history.records[**id]));
        filtered.for_each(|(record, _)| record.exclude_from_breaker());
    }
    drop(history);
    process.call(ids)
}

/// The topic or the pattern of the route that reads `topic`.
pub(in crate::matrix) fn route_name(subscription: Subscription, topic: &str) -> String {
    match (subscription, topic) {
        (Subscription::RoutePatterns, _) | (Subscription::RouteBoth, SIDE) => format!("{topic}.*"),
        _ => topic.to_owned(),
    }
}

fn subscribe(process: &Arc<Process>, builder: ConsumerBuilder) -> Processor {
    let scenario = process.world.scenario;
    let subscription = scenario.subscription;
    let overrides = subscription == Subscription::RouteBoth;
    let route = |topic: &&str| {
        let (own, name) = (Arc::clone(process), route_name(subscription, topic));
        let mut route = match scenario.api {
            Api::Batches => Route::batches(&name, BATCH_RECORDS, move |records| {
                call(&own, &records).store_in_bulk()
            }),
            api if api.is_sink() => Route::sink(&name, BATCH_RECORDS, SECOND, move |records| {
                call(&own, &records).store_in_bulk()
            }),
            api if api.has_outputs() => {
                Route::transform(&name, move |record| call(&own, &[record]).transform())
            }
            _ => Route::topic(&name, move |record| call(&own, &[record]).store()),
        };
        if overrides && !scenario.controls.has_breaker() {
            route = route.without_circuit_breaker();
        }
        if overrides && scenario.last_resort == LastResort::Stop {
            route = route.stop_on_failure();
        }
        if name == *topic {
            route
        } else {
            route.matching()
        }
    };
    match subscription {
        Subscription::Names => builder.processor(topics(process)),
        Subscription::Pattern => builder.processor_matching(&pattern(process)),
        Subscription::RouteNames | Subscription::RoutePatterns | Subscription::RouteBoth => {
            let router = match overrides {
                true => builder.router().circuit_breaker().skip_failed(),
                false => builder.router(),
            };
            (topics(process).iter().map(route)).fold(router, Processor::route)
        }
    }
}

fn configure(process: &Arc<Process>, processor: Processor) -> Processor {
    let scenario = process.world.scenario;
    let mut processor = (processor.local().drain_timeout(DRAIN_TIMEOUT))
        .retry_backoff(Duration::from_millis(200), MAX_BACKOFF);
    // One write at a time is a sink's default.
    if !scenario.api.is_sink() {
        processor = processor.concurrency(CONCURRENCY);
    }
    if scenario.timing == Timing::Delayed {
        processor = processor.delay(DELAY).wall_clock(wall_time);
    }
    if scenario.metadata == Metadata::Wait {
        processor = processor.max_commit_metadata(scenario.cluster.metadata_bytes());
    }
    processor = match (scenario.when_full, scenario.metadata) {
        (WhenFull::GiveUp, _) => processor.give_up_when_full(),
        (WhenFull::Wait, Metadata::Wait) => processor.wait_when_full(),
        (WhenFull::Wait, Metadata::Continue) => processor,
    };
    if scenario.slots == Slots::Adaptive {
        processor = processor.adaptive_concurrency(SECOND);
    }
    processor = match scenario.api {
        Api::ExactlyOnce => processor.exactly_once(),
        Api::ExactlyOnceInOrder => processor.exactly_once_in_order(),
        Api::ShareRun | Api::ShareSink => processor.share_group(),
        _ => processor,
    };
    processor = match scenario.life {
        Life::Job | Life::JobOfThree => processor.until_end(),
        Life::Redrive => processor.redrive(),
        Life::Service | Life::Ready | Life::Restarts => processor,
    };
    processor = match scenario.order {
        Order::Key => processor,
        Order::NonNullKey => processor.order(processor::Order::NonNullKey),
        Order::Partition => processor.order(processor::Order::Partition),
        Order::Unordered => processor.order(processor::Order::Unordered),
    };
    processor = match scenario.controls {
        Controls::RateLimit => processor.rate_limit(RATE, SECOND),
        Controls::RetryFor => processor.retry_for(RETRY_FOR),
        Controls::HandlerTimeout => processor.handler_timeout(5 * SECOND),
        Controls::Breaker => processor.circuit_breaker(),
        Controls::BreakerAndRetryFor => processor.circuit_breaker().retry_for(RETRY_FOR),
        Controls::None | Controls::Pause | Controls::RoutePause | Controls::BothPauses => processor,
    };
    if scenario.topic.unwritable_error().is_some() {
        processor = processor.on_unwritable_topic(match scenario.unwritable {
            Unwritable::Wait => UnwritableTopic::Wait,
            Unwritable::FailRecord => UnwritableTopic::FailRecord,
            Unwritable::Stop => UnwritableTopic::Stop,
        });
    }
    match scenario.last_resort {
        LastResort::LetterTopic => processor.dead_letter_topic(LETTERS),
        LastResort::LetterSink => processor.dead_letter_sink(LetterTable(Arc::clone(process))),
        LastResort::RetryRoute => {
            let world = Arc::clone(&process.world);
            let retry = move |letter: Delivery| {
                world.history().records[id_of(letter.value())].is_retried = true;
                std::future::ready(Ok::<_, BoxError>(()))
            };
            (processor.dead_letter_topic(LETTERS)).route(Route::topic(LETTERS, retry).skip_failed())
        }
        LastResort::Skip => processor.skip_failed(),
        LastResort::Stop => processor,
    }
}
