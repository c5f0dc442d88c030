//! Patterns, and a handler for each topic.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::{Order, Outage, Output, Route, with_state};

use super::*;
use crate::support::run;

fn topics(names: &[&str], records: i64) -> TestBroker {
    let broker = with_dead_letters(broker(1));
    for name in names {
        broker.create_topic(name, 1).unwrap();
        if records > 0 {
            append_to(&broker, name, 0, 0..records, 1);
        }
    }
    broker
}

fn counting(counter: &Counter) -> impl Fn(Delivery) -> std::future::Ready<Handled> + use<> {
    with_state(counter.clone(), |counter, _| {
        counter.count_if(true);
        std::future::ready(Ok(()))
    })
}

sweep!(each_route_has_its_own_handler_slots_order_and_last_resort);
fn each_route_has_its_own_handler_slots_order_and_last_resort(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        println!("{key}={value}");
        run(async {
            let broker = topics(&["ev.slow", "evxslow", "ev.a", "bad", "lossy"], 100);
            let events = Counter::default();
            let router = member(&broker)
                .set(key, value)
                .set("metadata.max.age.ms", "10000")
                .router()
                .max_attempts(1)
                .route(Route::pattern(r"ev\..*", counting(&events)))
                .route(Route::topic("ev.slow", |_| hang_if(true)).concurrency(3))
                .route(Route::topic("bad", |_| fail_if(true)).dead_letter_topic("dead"))
                .route(
                    Route::topic("lossy", async |record: Delivery| {
                        hang_if(record.offset() == 50).await?;
                        fail_if(true).await
                    })
                    .order(Order::Partition)
                    .skip_failed(),
                );
            let handle = router.handle();
            let _task = spawn_local(router.local().run_routes());
            sleep(SECOND * 30).await;
            broker.create_topic("ev.b", 1).unwrap();
            append_to(&broker, "ev.b", 0, 0..100, 1);
            sleep(SECOND * 90).await;
            let metrics = handle.metrics();
            assert_eq!(
                (events.get(), letters(&broker), metrics.skipped),
                (200, 100, 50)
            );
            let running = metrics
                .routes
                .iter()
                .map(|route| (route.name.as_str(), route.running));
            assert_eq!(
                Vec::from_iter(running),
                [(r"ev\..*", 0), ("ev.slow", 3), ("bad", 0), ("lossy", 1)]
            );
            assert_eq!(broker.group("g").unwrap().members.len(), 1);
        });
    }
}

#[test]
fn routes_share_the_processors_rate_limit_equally_and_keep_their_own() {
    run(async {
        let broker = topics(&["a", "b", "c"], 2000);
        let counters = [(); 3].map(|()| Counter::default());
        let router = member(&broker)
            .router()
            .rate_limit(22, SECOND)
            .route(Route::topic("a", counting(&counters[0])))
            .route(Route::topic("b", counting(&counters[1])))
            .route(Route::topic("c", counting(&counters[2])).rate_limit(2, SECOND));
        let _task = spawn_local(router.local().run_routes());
        until(|| counters[2].get() == 100).await;
        let [a, b, _] = counters.map(|counter| counter.get());
        assert!(
            (480..=520).contains(&a) && (480..=520).contains(&b),
            "{a} {b}"
        );
    });
}

/// Why a route does not work through its backlog.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Obstacle {
    Pause,
    RateLimit,
    RetryAfter(Duration),
    OpenBreaker,
}

sweep!(the_backlog_of_a_waiting_route_does_not_starve_another);
fn the_backlog_of_a_waiting_route_does_not_starve_another(sweep: &Sweep) {
    let obstacles = [
        Obstacle::RetryAfter(SECOND * 600),
        Obstacle::RetryAfter(SECOND * 4),
        Obstacle::RetryAfter(SECOND),
        Obstacle::Pause,
        Obstacle::OpenBreaker,
        Obstacle::RateLimit,
    ];
    // A batch of 140 records is large compared with the buffer.
    let cases = obstacles.map(|obstacle| [(obstacle, 140), (obstacle, 20)]);
    for (obstacle, batch_size) in sweep.one_in(4, cases.concat()) {
        println!("{obstacle:?}, batches of {batch_size}");
        run(async {
            let broker = broker(8);
            broker.create_topic("fast", 1).unwrap();
            for batch in 0..3200 / batch_size {
                append(&broker, batch % 8, 0..batch_size.into(), 5000);
            }
            let (slow, fast) = (Counter::default(), Counter::default());
            let handler = with_state(slow.clone(), move |calls, _: Delivery| {
                calls.count_if(true);
                std::future::ready::<Handled>(match obstacle {
                    Obstacle::Pause | Obstacle::RateLimit => Ok(()),
                    Obstacle::RetryAfter(delay) => {
                        Err(Outage::new("busy").retry_after(delay).into())
                    }
                    Obstacle::OpenBreaker => Err("down".into()),
                })
            });
            let route = Route::topic("t", handler);
            let router = member(&broker)
                .set("buffer.memory", "4194304")
                .router()
                .route(match obstacle {
                    Obstacle::RateLimit => route.rate_limit(1, SECOND),
                    Obstacle::OpenBreaker => route.circuit_breaker(),
                    Obstacle::Pause | Obstacle::RetryAfter(_) => route,
                })
                .route(Route::topic("fast", counting(&fast)));
            let is_paused = obstacle == Obstacle::Pause;
            if is_paused {
                router.handle().route("t").pause().unwrap();
            }
            let _task = spawn_local(router.local().run_routes());
            sleep(SECOND * 10).await;
            (0..100).for_each(|_| append_to(&broker, "fast", 0, 0..20, 5000));
            sleep(SECOND * 15).await;
            assert_eq!((fast.get(), slow.get() == 0), (2000, is_paused));
        });
    }
}

#[test]
fn a_pattern_finds_its_topics() {
    run(async {
        let broker = topics(&["ev-a", "ev-b", "my-ev-c"], 10);
        let processor = member(&broker).processor_matching("ev-.").until_end();
        let handled = Counter::default();
        processor.local().run(counting(&handled)).await.unwrap();
        assert_eq!(handled.get(), 20);
    });
}

#[test]
fn unusable_combinations_are_rejected_at_the_start() {
    run(async {
        let broker = broker(1);
        let (member, route) = (|| member(&broker), |topic| Route::topic(topic, succeed));
        let many = (0..65).fold(member().router(), |router, index| {
            router.route(Route::topic(&format!("t{index}"), succeed))
        });
        let misnamed = member().router().route(route("t"));
        misnamed.handle().route("u").pause().unwrap();
        let routed = [
            (member().router(), "at least one topic"),
            (
                member().processor(["t"]).route(route("u")),
                "begin with router()",
            ),
            (
                member().router().route(route("t")).route(route("t")),
                "the same topic",
            ),
            (
                member()
                    .router()
                    .route(route("t").dead_letter_topic("u"))
                    .route(route("u").dead_letter_topic("t")),
                "must not be one of the processed",
            ),
            (
                member().router().route(route("t").concurrency(0)),
                "concurrency",
            ),
            (
                member().router().route(route("t")).share_group(),
                "share group cannot acquire",
            ),
            (many, "at most 64"),
            (misnamed, "route that does not exist"),
        ];
        for (processor, expected) in routed {
            let error = processor
                .local()
                .run_routes()
                .await
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected), "{error}");
        }
        let single = [
            (member().router().route(route("t")), "end with run_routes()"),
            (
                member()
                    .processor_matching("t.*")
                    .dead_letter_topic("t.dlq"),
                "must not be one of the processed",
            ),
            (member().processor_matching("t("), "pattern t( is not valid"),
            (
                member().processor_matching("t.*").share_group(),
                "cannot subscribe to a pattern",
            ),
            (
                processor(&broker).share_group().until_end(),
                "need a consumer group",
            ),
            (
                processor(&broker).share_group().redrive(),
                "need a consumer group",
            ),
            (processor(&broker).rate_limit(0, SECOND), "at least 1 call"),
            (processor(&broker).rate_limit(1, Duration::ZERO), "not zero"),
            (processor(&broker).retry_for(Duration::ZERO), "retry_for"),
            (processor(&broker).max_batch_bytes(1), "only to run_sink"),
        ];
        for (processor, expected) in single {
            let error = processor
                .local()
                .run(succeed)
                .await
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected), "{error}");
        }
    });
}

#[test]
fn a_paused_route_does_not_keep_the_overdraft_from_another() {
    run(async {
        let broker = topics(&["a", "b"], 0);
        let counters = [(); 2].map(|()| Counter::default());
        let router = member(&broker)
            .set("buffer.memory", "2097152")
            .router()
            .route(Route::topic("a", counting(&counters[0])))
            .route(Route::topic("b", counting(&counters[1])));
        let handle = router.handle().route("a");
        handle.pause().unwrap();
        let _task = spawn_local(router.local().run_routes());
        for topic in ["a", "b"] {
            append_to(&broker, topic, 0, [0], 900_000);
            sleep(SECOND * 20).await;
        }
        until(|| counters[1].get() == 1).await;
        handle.resume().unwrap();
        until(|| counters[0].get() == 1).await;
    });
}

#[test]
fn a_route_reads_the_letters_of_another_unless_they_return() {
    for (last, is_cycle) in [("dead", false), ("first", true), ("retry", true)] {
        run(async {
            let broker = topics(&["first", "retry"], 3);
            let route =
                |topic, letters| Route::topic(topic, |_| fail_if(true)).dead_letter_topic(letters);
            let router = member(&broker).router().max_attempts(1).local();
            let router = router
                .route(route("first", "retry"))
                .route(route("retry", last));
            let result = router.shutdown_on(sleep(SECOND * 30)).run_routes().await;
            assert_eq!(
                matches!(result, Err(ProcessorError::InvalidSetting(_))),
                is_cycle,
                "{result:?}"
            );
            assert_eq!(letters(&broker), if is_cycle { 0 } else { 6 });
        });
    }
}

#[test]
fn a_route_can_return_to_the_default_handling_of_failures() {
    run(async {
        let broker = keyed(1, 100, 100);
        let start = |route| {
            let router = member(&broker)
                .router()
                .local()
                .circuit_breaker()
                .skip_failed();
            timeout(SECOND * 60, router.until_end().route(route).run_routes())
        };
        let failing = || Route::topic("t", boxed(|_| fail_if(true))).without_circuit_breaker();
        let stopped = start(failing().stop_on_failure()).await.unwrap();
        assert!(matches!(stopped, Err(ProcessorError::RecordFailed { .. })));
        assert_eq!(committed(&broker, 0), 0);
        start(failing()).await.unwrap().unwrap();
        assert_eq!(committed(&broker, 0), 100);
    });
}

/// confluent-kafka-javascript#247: a slow topic's batches kept a fast topic from being consumed.
#[test]
fn a_hanging_batch_route_delays_neither_a_transform_nor_a_sink() {
    run(async {
        let broker = broker(1);
        let offset_of = |topic| {
            broker
                .committed("g", topic, 0)
                .map_or(0, |found| found.offset)
        };
        for topic in ["slow", "orders", "clicks-eu", "out"] {
            broker.create_topic(topic, 1).unwrap();
        }
        for _ in 0..80 {
            broker
                .produce("slow", 0, vec![vec![0_u8; 10_000]; 10])
                .unwrap();
        }
        let slow = Route::batches("slow", 10, async |_: Vec<Delivery>| {
            std::future::pending::<Result<(), BoxError>>().await
        });
        let orders = Route::transform("orders", async |_: Delivery| {
            Ok::<_, BoxError>(vec![Output::to("out").value("v")])
        });
        let clicks = Route::sink(
            "clicks-.*",
            1000,
            Duration::from_millis(500),
            async |_: Vec<Delivery>| Ok::<_, BoxError>(()),
        );
        let router = builder(&broker)
            .group_id("g")
            .set("buffer.memory", "4194304")
            .router()
            .route(slow)
            .route(orders)
            .route(clicks.matching())
            .local()
            .shutdown_on(sleep(SECOND * 30));
        let traffic = async {
            for round in 1..=10 {
                append_to(&broker, "orders", 0, 0..100, 1);
                append_to(&broker, "clicks-eu", 0, 0..100, 1);
                sleep(Duration::from_millis(2500)).await;
                assert_eq!(offset_of("orders"), round * 100);
                assert_eq!(offset_of("clicks-eu"), round * 100);
            }
        };
        tokio::join!(router.run_routes(), traffic).0.unwrap();
        assert_eq!(offset_of("slow"), 0);
        assert_eq!(broker.records("out").unwrap().len(), 1000);
    });
}
