//! A processor as an operator sees it, through the inspector.

use std::collections::BTreeMap;

use axum::Router;
use consumer_app::inspector::Inspector;
use consumer_app::processor::{BoxError, Delivery, Processor, Route};
use consumer_app::testing::share_builder;
use serde_json::{Value, json};
use test_broker::TestBroker;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::SECOND;
use super::inspector::{ROUTES, send};
use super::lag::lags;
use crate::support::{broker, broker_with, builder, produce, produce_batches, run};

fn processor(broker: &TestBroker) -> Processor {
    let builder = builder(broker)
        .group_id("g")
        .set("buffer.memory", "4194304");
    builder.processor(["t"]).local()
}

fn inspector<S>(processor: &Processor<S>) -> Router {
    Inspector::for_processor(processor.handle()).router()
}

async fn succeed(_: Delivery) -> Result<(), BoxError> {
    Ok(())
}

async fn get_json(router: &Router, path: &str) -> Value {
    serde_json::from_str(&send(router, "GET", path).await.1).unwrap()
}

/// Checks that the probes and the gauges agree with `status`, and returns the problems by kind.
async fn assert_status(router: &Router, status: &str) -> BTreeMap<String, String> {
    let (_, metrics) = send(router, "GET", "/metrics").await;
    let is_ready = matches!(status, "healthy" | "degraded");
    for (probe, passes) in [("live", status != "down"), ("ready", is_ready)] {
        let (code, body) = send(router, "GET", &format!("/health/{probe}")).await;
        assert_eq!(code, if passes { 200 } else { 503 }, "{probe}: {body}");
        let name = format!("kafka_consumer_{probe}{{");
        let line = metrics.lines().find(|line| line.starts_with(&name));
        assert_eq!(line.unwrap().ends_with(" 1"), passes, "{metrics}");
    }
    let health = get_json(router, "/health/live").await;
    assert_eq!(health["status"], status, "{health}");
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let problems = health["problems"].as_array().unwrap().iter();
    problems
        .map(|problem| (text(&problem["kind"]), text(&problem["message"])))
        .collect()
}

/// The processor's samples in a Prometheus text, by name and labels without the common prefix.
fn samples(text: &str) -> BTreeMap<String, f64> {
    let lines = text.lines();
    let lines = lines.filter_map(|line| line.strip_prefix("kafka_processor_metrics_"));
    lines
        .map(|line| line.rsplit_once(' ').unwrap())
        .map(|(name, value)| {
            (
                name.replace("client_id=\"test\"", ""),
                value.parse().unwrap(),
            )
        })
        .collect()
}

#[test]
fn probes_follow_a_processor_from_before_its_start_to_after_its_stop() {
    run(async {
        let broker = broker_with(&[3]);
        let processor = processor(&broker).shutdown_on(sleep(SECOND * 700));
        let router = inspector(&processor);
        sleep(SECOND * 600).await;
        assert!(
            assert_status(&router, "not_ready")
                .await
                .contains_key("starting")
        );
        assert_eq!(send(&router, "GET", "/").await.0, 200);
        assert_eq!(send(&router, "GET", "/snapshot").await.0, 503);

        let task = spawn_local(processor.run(succeed));
        sleep(SECOND * 10).await;
        assert_status(&router, "healthy").await;
        task.await.unwrap().unwrap();
        let problems = assert_status(&router, "down").await;
        assert!(problems["closed"].starts_with("the processor has stopped"));
        let totals = samples(&send(&router, "GET", "/metrics").await.1);
        assert_eq!(totals["succeeded_total{}"], 3.0);
    });
}

#[test]
fn a_processor_that_cannot_start_or_is_dropped_is_down() {
    run(async {
        let broker = broker(1);
        let (invalid, dropped) = (processor(&broker).concurrency(0), processor(&broker));
        let routers = [inspector(&invalid), inspector(&dropped)];
        invalid.run(succeed).await.unwrap_err();
        drop(dropped);
        for router in routers {
            assert!(assert_status(&router, "down").await["failed"].contains("failed to start"));
        }
    });
}

#[test]
fn the_inspector_and_the_exporter_have_the_same_series() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _recorder = metrics::set_default_local_recorder(&recorder);
    run(async {
        let broker = broker_with(&[4]);
        let slow = async |record: Delivery| {
            sleep(SECOND * 2 * record.offset() as u32).await;
            succeed(record).await
        };
        let processor = builder(&broker).group_id("g").router().local();
        let processor = processor.route(Route::topic("t", slow).concurrency(3));
        let router = inspector(&processor);
        spawn_local(processor.handle().export_metrics(SECOND));
        spawn_local(processor.run_routes());
        sleep(SECOND * 30).await;

        let (_, text) = send(&router, "GET", "/metrics").await;
        let served = samples(&text);
        assert_eq!(served, samples(&recorder.handle().render()));
        assert!(text.contains("# TYPE kafka_processor_metrics_handler_seconds histogram\n"));
        assert_eq!(served["concurrency{,route=\"t\"}"], 3.0);
        assert_eq!(served["handler_seconds_count{}"], 4.0);
        assert_eq!(served["handler_seconds_sum{}"], 12.0);
        let buckets = served.iter().filter_map(|(name, calls)| {
            let bound = name.strip_prefix("handler_seconds_bucket{,le=\"")?;
            Some((
                bound.trim_end_matches("\"}").parse::<f64>().unwrap(),
                *calls,
            ))
        });
        let buckets: Vec<_> = buckets.collect();
        assert!(buckets.len() > 5 && buckets.contains(&(f64::INFINITY, 4.0)));
        for (bound, calls) in buckets {
            let within = [0.0, 2.0, 4.0, 6.0].iter().filter(|time| **time <= bound);
            assert_eq!(calls, within.count() as f64, "le {bound}");
        }
    });
}

#[test]
fn a_handlers_error_appears_only_in_the_snapshot_of_an_inspector_that_shows_it() {
    const ERROR: &str = "card s3cret <b>declined</b>\n\"";
    for is_share_group in [false, true] {
        run(async {
            let broker = broker_with(&[1]);
            let processor = if is_share_group {
                share_builder(&broker, "g")
                    .processor(["t"])
                    .share_group()
                    .local()
            } else {
                processor(&broker)
            };
            let processor = processor.retry_for(SECOND * 60);
            let (handle, hiding) = (processor.handle(), inspector(&processor));
            let showing = Inspector::for_processor(handle.clone()).show_handler_errors();
            let showing: Router = showing.router();
            let task = spawn_local(processor.run(async |_| Err::<(), _>(ERROR)));
            sleep(SECOND * 50).await;

            for (router, error) in [(&hiding, Value::Null), (&showing, ERROR.into())] {
                let snapshot = get_json(router, "/snapshot").await;
                let record = &snapshot["processor"]["blocking"][0];
                let expected = json!({
                    "topic": "t", "partition": 0, "offset": 0, "age_ms": record["age_ms"],
                    "is_stuck": true, "has_failed": true, "last_error": error,
                });
                assert_eq!(*record, expected);
                assert_eq!(snapshot["processor"]["retrying"], 1);
            }
            let consumer = handle.consumer().await.unwrap();
            let snapshot = format!("{:?}", consumer.snapshot().await.unwrap());
            assert!(!snapshot.contains("s3cret"), "{snapshot}");
            let assert_hidden = async |exception: &str| {
                for route in ROUTES {
                    let (_, body) = send(&hiding, "GET", route).await;
                    assert!(!body.contains("s3cret"), "{route}: {body}");
                    let (_, body) = send(&showing, "GET", route).await;
                    assert_eq!(body.contains("s3cret"), route == exception, "{route}");
                }
            };
            assert_hidden("/snapshot").await;
            task.await.unwrap().unwrap_err();
            assert_status(&hiding, "down").await;
            assert_hidden("").await;
        });
    }
}

actor_kit::long_test!(a_paused_processor_stays_ready_and_its_lag_grows);
/// SmallRye's issues 3238 and 3274: a paused channel failed its probes, above all one that was
/// paused from the start.
fn a_paused_processor_stays_ready_and_its_lag_grows() {
    for is_paused_at_start in [false, true] {
        run(async {
            let broker = broker(1);
            let processor = processor(&broker);
            let (handle, router) = (processor.handle(), inspector(&processor));
            if is_paused_at_start {
                handle.pause().unwrap();
            }
            spawn_local(processor.run(succeed));
            sleep(SECOND * 10).await;
            handle.pause().unwrap();
            produce_batches(&broker, 0, 100, 50_000);
            let consumer = handle.consumer().await.unwrap();
            for round in 1..=2 {
                sleep(SECOND * 200).await;
                produce(&broker, 0, 10);
                sleep(SECOND * 21).await;
                let problems = assert_status(&router, "degraded").await;
                assert_eq!(Vec::from_iter(problems.keys()), ["paused"]);
                let snapshot = get_json(&router, "/snapshot").await;
                assert_eq!(snapshot["partitions"][0]["status"], "paused");
                assert_eq!(snapshot["committed_lag"], 100 + 10 * round);
            }
            handle.resume().unwrap();
            sleep(SECOND * 10).await;
            assert_status(&router, "healthy").await;
            assert_eq!(lags(&consumer).await, [(Some(0), Some(0))]);
        });
    }
}

#[test]
fn the_committed_lag_grows_behind_a_stuck_handler() {
    run(async {
        let broker = broker(1);
        produce_batches(&broker, 0, 100, 50_000);
        let processor = processor(&broker);
        let router = inspector(&processor);
        spawn_local(processor.run(|_| std::future::pending::<Result<(), BoxError>>()));
        sleep(SECOND * 60).await;
        produce(&broker, 0, 25);
        sleep(SECOND * 21).await;
        let sample = "kafka_consumer_fetch_manager_metrics_records_committed_lag\
            {client_id=\"test\",topic=\"t\",partition=\"0\"} 125\n";
        let (_, metrics) = send(&router, "GET", "/metrics").await;
        assert!(metrics.contains(sample), "{metrics}");
    });
}

actor_kit::long_test!(an_open_breaker_names_its_route_and_never_fails_liveness);
fn an_open_breaker_names_its_route_and_never_fails_liveness() {
    run(async {
        let broker = broker(1);
        broker.create_topic("other", 1).unwrap();
        let records = (0..50).map(|key| (key.to_string(), "v"));
        broker.produce("t", 0, records).unwrap();
        let recovery = tokio::time::Instant::now() + SECOND * 600;
        let flaky = move |_| async move {
            let is_up = tokio::time::Instant::now() >= recovery;
            is_up.then_some(()).ok_or("down")
        };
        let processor = builder(&broker).group_id("g").router().local();
        let processor = processor
            .route(Route::topic("t", flaky).circuit_breaker())
            .route(Route::topic("other", succeed));
        let router = inspector(&processor);
        spawn_local(processor.run_routes());
        for _ in 0..5 {
            sleep(SECOND * 100).await;
            let problems = assert_status(&router, "degraded").await;
            assert!(problems["breaker_open"].contains("the route t;"));
            let gauges = samples(&send(&router, "GET", "/metrics").await.1);
            assert_eq!(gauges["breaker_open{,route=\"t\"}"], 1.0);
            assert_eq!(gauges["breaker_open{,route=\"other\"}"], 0.0);
        }
        sleep(SECOND * 200).await;
        assert_status(&router, "healthy").await;
    });
}
