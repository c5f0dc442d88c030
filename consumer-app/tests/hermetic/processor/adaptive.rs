//! Adaptive concurrency against simulated dependencies. The clock is paused, so every rate is a
//! count.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use actor_kit::{Sweep, sweep};
use consumer_app::health::{Health, ProblemKind};
use consumer_app::processor::{Order, Overloaded, Route, with_state};

use super::*;
use crate::support::run;

const CALL: Duration = Duration::from_millis(20);
const TARGET: Duration = Duration::from_millis(50);

/// The calls that one slot completes in a second.
const PER_SLOT: usize = 50;

/// A service that runs up to `capacity` calls at once, and rejects the others.
#[derive(Clone, Default)]
struct Dependency {
    capacity: Arc<AtomicUsize>,
    running: Arc<AtomicUsize>,
    served: Counter,
    rejected: Counter,
}

impl Dependency {
    fn new(capacity: usize) -> Self {
        let dependency = Self::default();
        dependency.capacity.store(capacity, SeqCst);
        dependency
    }

    async fn call(self) -> Handled {
        let is_full = self.running.load(SeqCst) >= self.capacity.load(SeqCst);
        if self.rejected.count_if(is_full) {
            sleep(CALL / 20).await;
            return Err(Overloaded::new("429").into());
        }
        self.running.fetch_add(1, SeqCst);
        sleep(CALL).await;
        self.running.fetch_sub(1, SeqCst);
        self.served.count_if(true);
        Ok(())
    }

    fn serve(&self, processor: Processor) -> Service {
        let own = self.clone();
        Service::start(processor, move |_| own.clone().call())
    }

    /// The calls that are served and rejected in the next `time`.
    async fn during(&self, time: Duration) -> (usize, usize) {
        let before = (self.served.get(), self.rejected.get());
        sleep(time).await;
        (self.served.get() - before.0, self.rejected.get() - before.1)
    }
}

fn backlog(records: i64) -> TestBroker {
    let broker = with_dead_letters(broker(1));
    (0..records / 1_000).for_each(|_| append(&broker, 0, 0..1_000, 1));
    broker
}

fn adaptive(member: ConsumerBuilder) -> Processor {
    let processor = member.processor(["t"]).order(Order::Unordered);
    processor.concurrency(1_000).adaptive_concurrency(TARGET)
}

fn limit(service: &Service) -> usize {
    service.handle.metrics().routes[0].concurrency
}

async fn health(service: &Service) -> Health {
    service.handle.consumer().await.unwrap().health().await
}

async fn floor_problem(service: &Service) -> Option<String> {
    let mut problems = health(service).await.problems.into_iter();
    let problem = problems.find(|problem| problem.kind == ProblemKind::ConcurrencyAtMinimum);
    problem.map(|problem| problem.message)
}

actor_kit::long_test!(a_dependency_that_rejects_is_kept_busy_and_no_record_is_given_up);
fn a_dependency_that_rejects_is_kept_busy_and_no_record_is_given_up() {
    run(async {
        let (broker, dependency) = (backlog(30_000), Dependency::new(50));
        let strict = adaptive(member(&broker)).max_attempts(1).circuit_breaker();
        let service = dependency.serve(strict.dead_letter_topic("dead"));
        until(|| dependency.served.get() > 0).await;
        let (served, rejected) = dependency.during(SECOND * 10).await;
        println!("served {served}, rejected {rejected}");
        assert!(served >= 10 * 50 * PER_SLOT * 90 / 100);
        assert!(rejected * 100 <= 2 * (served + rejected));
        let metrics = service.handle.metrics();
        assert_eq!((metrics.failing_keys, metrics.is_breaker_open), (0, false));
        until(|| committed(&broker, 0) == 30_000).await;
        assert_eq!((letters(&broker), service.stop().await.len()), (0, 30_000));
    });
}

actor_kit::long_test!(four_processors_share_a_dependency_fairly);
fn four_processors_share_a_dependency_fairly() {
    run(async {
        let (broker, dependency) = (backlog(30_000), Dependency::new(50));
        let services =
            ["a", "b", "c", "d"].map(|id| dependency.serve(adaptive(member(&broker).group_id(id))));
        until(|| dependency.served.get() > 0).await;
        let (served, rejected) = dependency.during(SECOND * 20).await;
        let shares = services.map(|service| service.journal.len() * 100 / dependency.served.get());
        println!("served {served}, rejected {rejected}, shares {shares:?}");
        assert!(served >= 20 * 50 * PER_SLOT * 90 / 100);
        assert!(rejected * 100 <= 5 * (served + rejected));
        assert!(shares.iter().all(|share| (15..35).contains(share)));
    });
}

actor_kit::long_test!(a_dependency_that_queues_is_kept_busy_at_the_target_time);
/// Also concurrency-limits #134 and #165, in which a learned baseline drifts up under a lasting
/// load.
fn a_dependency_that_queues_is_kept_busy_at_the_target_time() {
    run(async {
        let (broker, slots) = (backlog(60_000), Arc::new(tokio::sync::Semaphore::new(50)));
        let times = Arc::new(Mutex::new(Vec::new()));
        let own = Arc::clone(&times);
        let service = Service::start(adaptive(member(&broker)), move |_| {
            let (slots, times, start) = (Arc::clone(&slots), Arc::clone(&own), Instant::now());
            async move {
                let _slot = slots.acquire().await?;
                sleep(CALL).await;
                times.lock().unwrap().push(start.elapsed());
                Ok(())
            }
        });
        until(|| service.journal.len() > 0).await;
        for _ in 0..2 {
            sleep(SECOND * 10).await;
            let mut times = std::mem::take(&mut *times.lock().unwrap());
            times.sort_unstable();
            let (served, median) = (times.len(), times[times.len() / 2]);
            println!("served {served}, median {median:?}");
            assert!(served >= 10 * 50 * PER_SLOT * 95 / 100);
            assert!(median <= Duration::from_millis(60));
        }
    });
}

actor_kit::long_test!(the_limit_follows_a_capacity_that_falls_and_returns);
/// Also Vector #3255, a slow recovery.
fn the_limit_follows_a_capacity_that_falls_and_returns() {
    run(async {
        let (broker, dependency) = (backlog(120_000), Dependency::new(200));
        let service = dependency.serve(adaptive(member(&broker)));
        until(|| dependency.served.get() > 0 && limit(&service) >= 190).await;
        dependency.capacity.store(20, SeqCst);
        sleep(SECOND * 2).await;
        assert!((15..=25).contains(&limit(&service)), "{}", limit(&service));
        let (served, rejected) = dependency.during(SECOND * 2).await;
        println!("served {served}, rejected {rejected}");
        assert!(served >= 2 * 20 * PER_SLOT * 90 / 100 && rejected * 20 <= served);
        dependency.capacity.store(200, SeqCst);
        sleep(SECOND * 4).await;
        let (served, _) = dependency.during(SECOND).await;
        println!("served {served}");
        assert!(served >= 200 * PER_SLOT * 90 / 100);
    });
}

sweep!(long, varying_call_times_do_not_lower_the_limit);
/// Also Vector #7371, in which varying call times keep the limit far below the capacity.
fn varying_call_times_do_not_lower_the_limit(sweep: &Sweep) {
    let slots: usize = sweep.size(30, 100);
    let records = 600 * slots;
    let handled = |configure: fn(ConsumerBuilder) -> Processor| {
        run(async {
            let broker = backlog(records as i64);
            let service = Service::start(
                configure(member(&broker)).concurrency(slots),
                async |record| {
                    // Exponential, with a mean of one usual call.
                    let uniform = fastrand::Rng::with_seed(record.offset() as u64).f64();
                    sleep(CALL.mul_f64(-(1.0 - uniform).ln())).await;
                    Ok(())
                },
            );
            until(|| service.journal.len() > 0).await;
            sleep(SECOND * 10).await;
            service.journal.len()
        })
    };
    let fixed = handled(|member| member.processor(["t"]).order(Order::Unordered));
    let adapted = handled(adaptive);
    println!("{adapted} of {fixed}");
    assert!(fixed < records && adapted * 100 >= fixed * 95);
}

#[test]
fn the_health_names_a_target_below_the_unloaded_call_time() {
    run(async {
        let broker = backlog(10_000);
        let processor = adaptive(member(&broker)).adaptive_concurrency(CALL / 2);
        let service = Dependency::new(10).serve(processor);
        until(|| service.journal.len() > 0).await;
        sleep(SECOND * 15).await;
        let route = service.handle.metrics().routes.remove(0);
        assert_eq!(route.max_concurrency, 1_000);
        assert!(service.journal.len() >= 15 * 10 * PER_SLOT * 70 / 100);
        let message = floor_problem(&service).await.unwrap();
        assert!(
            message.contains("take longer than 10ms, also at a lower concurrency"),
            "{message}"
        );
        assert!(health(&service).await.is_ready());
    });
}

actor_kit::long_test!(a_dependency_that_rejects_everything_is_probed_like_an_outage);
/// Also inspect_ai #5137, in which a lasting stream of rejections freezes the limit.
fn a_dependency_that_rejects_everything_is_probed_like_an_outage() {
    for is_adaptive in [true, false] {
        run(async {
            let (broker, dependency) = (backlog(20_000), Dependency::new(0));
            let processor = match is_adaptive {
                true => adaptive(member(&broker)),
                false => processor(&broker).concurrency(50),
            };
            let service = dependency.serve(processor.max_attempts(1));
            sleep(SECOND * 60).await;
            assert!(
                dependency.rejected.get() <= 10 * 60,
                "{}",
                dependency.rejected.get()
            );
            assert!(service.handle.metrics().failing_keys >= 8);
            let message = floor_problem(&service).await;
            assert_eq!(
                message.is_some_and(|text| text.contains("Overloaded")),
                is_adaptive
            );
            dependency.capacity.store(50, SeqCst);
            until(|| service.journal.len() > 0).await;
            sleep(SECOND * 2).await;
            assert!(dependency.during(SECOND).await.0 >= 50 * PER_SLOT * 90 / 100);
            assert_eq!(floor_problem(&service).await, None);
        });
    }
}

actor_kit::long_test!(ordinary_errors_and_their_backoffs_neither_raise_nor_lower_the_limit);
/// Vector #3493 and #26123: fast errors and whole series of retries were taken for call times.
fn ordinary_errors_and_their_backoffs_neither_raise_nor_lower_the_limit() {
    for call in [CALL, TARGET * 2] {
        run(async {
            let broker = backlog(4_000);
            let processor = adaptive(member(&broker)).concurrency(64);
            let service = Service::start(processor, move |record| async move {
                fail_if(record.attempt() < 3).await?;
                sleep(call).await;
                Ok(())
            });
            if call < TARGET {
                until(|| service.journal.len() >= 2_000).await;
                assert_eq!(limit(&service), 64);
            } else {
                until(|| service.journal.len() >= 4_000).await;
                assert!(
                    floor_problem(&service)
                        .await
                        .unwrap()
                        .contains("longer than 50ms")
                );
            }
        });
    }
}

#[test]
fn records_that_are_always_rejected_do_not_stop_the_others() {
    run(async {
        let broker = backlog(8_000);
        let service = Service::start(adaptive(member(&broker)), async |record| {
            sleep(CALL).await;
            match record.offset() < 800 && record.offset() % 20 == 0 {
                true => Err(Overloaded::new("429 for this tenant").into()),
                false => Ok(()),
            }
        });
        until(|| service.journal.len() > 0).await;
        sleep(SECOND * 20).await;
        assert_eq!(service.journal.len(), 8_000 - 40);
    });
}

#[test]
fn timeouts_lower_the_limit_and_use_attempts() {
    run(async {
        let broker = with_dead_letters(keyed(1, 10, 10));
        let processor = adaptive(member(&broker))
            .handler_timeout(SECOND)
            .max_attempts(2);
        let service = Service::start(processor.dead_letter_topic("dead"), |_| hang_if(true));
        until(|| letters(&broker) == 10).await;
        assert!(
            floor_problem(&service)
                .await
                .unwrap()
                .contains("handler_timeout")
        );
    });
}

#[test]
fn a_rate_limit_does_not_let_the_limit_grow_and_set_concurrency_changes_the_maximum() {
    run(async {
        let broker = backlog(20_000);
        let service =
            Dependency::new(500).serve(adaptive(member(&broker)).rate_limit(6, SECOND / 10));
        until(|| service.journal.len() > 600).await;
        assert_eq!(limit(&service), 8);
        service.handle.clear_rate_limit().unwrap();
        for maximum in [3, 40] {
            service.handle.set_concurrency(maximum).unwrap();
            sleep(SECOND).await;
            assert_eq!(limit(&service), maximum);
        }
    });
}

#[test]
fn each_route_has_its_own_limit() {
    run(async {
        let broker = backlog(20_000);
        (0..20).for_each(|_| append_to(&broker, "dead", 0, 0..1_000, 1));
        let route = |topic, capacity| {
            let dependency = Dependency::new(capacity);
            Route::topic(topic, move |_| dependency.clone().call()).concurrency(100)
        };
        let router = member(&broker).router().local().route(route("dead", 500));
        let router = router.route(route("t", 10).adaptive_concurrency(TARGET));
        let handle = router.handle();
        spawn_local(router.run_routes());
        until(|| handle.metrics().succeeded > 10_000).await;
        let routes = handle.metrics().routes;
        assert_eq!(routes[0].concurrency, 100);
        assert!((8..=12).contains(&routes[1].concurrency), "{routes:?}");
    });
}

#[test]
fn a_target_of_zero_is_rejected() {
    run(async {
        let processor = processor(&broker(1)).adaptive_concurrency(Duration::ZERO);
        let error = Service::start(processor, succeed).error().await;
        assert!(
            error
                .to_string()
                .contains("adaptive_concurrency must not be zero")
        );
    });
}

/// vector#21340: constant rejections lowered the adaptive limit to zero, where it stayed.
#[test]
fn the_adaptive_limit_recovers_after_nothing_but_rejections() {
    recover(0);
}

/// vector#3255: the adaptive limit rose slowly once the dependency had its capacity back.
#[test]
fn the_adaptive_limit_recovers_after_a_loss_of_capacity() {
    recover(2);
}

/// The dependency takes 32 calls of 100 ms at once, but only `reduced` from second 5 to 25.
fn recover(reduced: usize) {
    struct Shrinking {
        start: Instant,
        reduced: usize,
        running: AtomicUsize,
        rates: Mutex<[usize; 36]>,
    }
    async fn call(d: Arc<Shrinking>, _: Delivery) -> Result<(), BoxError> {
        let second = d.start.elapsed().as_secs() as usize;
        let capacity = if (5..25).contains(&second) {
            d.reduced
        } else {
            32
        };
        if d.running.load(SeqCst) >= capacity {
            sleep(Duration::from_millis(5)).await;
            return Err(Overloaded::new("429").into());
        }
        d.running.fetch_add(1, SeqCst);
        sleep(Duration::from_millis(100)).await;
        d.running.fetch_sub(1, SeqCst);
        d.rates.lock().unwrap()[second] += 1;
        Ok(())
    }
    run(async move {
        let broker = broker(1);
        append(&broker, 0, 0..6000, 1);
        let dependency = Arc::new(Shrinking {
            start: Instant::now(),
            reduced,
            running: AtomicUsize::new(0),
            rates: Mutex::new([0; 36]),
        });
        builder(&broker)
            .group_id("g")
            .processor(["t"])
            .order(Order::Unordered)
            .concurrency(200)
            .adaptive_concurrency(Duration::from_millis(200))
            .retry_backoff(Duration::from_millis(200), SECOND * 5)
            .local()
            .shutdown_on(sleep(SECOND * 35))
            .run(with_state(Arc::clone(&dependency), call))
            .await
            .unwrap();
        let rates = *dependency.rates.lock().unwrap();
        let sum = |from: usize| rates[from..from + 3].iter().sum::<usize>();
        assert!(sum(2) >= 720, "{rates:?}");
        // Promise 7: the rate is back at 90 % one maximum backoff after the trouble.
        assert!(sum(30) * 10 >= sum(2) * 9, "{rates:?}");
    });
}
