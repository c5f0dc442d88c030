//! Delayed handling. The clock is paused, so every time is exact.

mod fetch_sizes;
mod moves;
mod paused_clock;

use std::cell::Cell;
use std::time::{SystemTime, UNIX_EPOCH};

use actor_kit::{Sweep, sweep};
use consumer_app::health::{HealthStatus, PartitionStatus};
use consumer_app::processor::Route;
use test_broker::{BatchBuilder, Compression};

use super::*;
use crate::support::run;

const HOUR: Duration = Duration::from_secs(3_600);
const MINUTE: Duration = Duration::from_secs(60);
const PROMPTLY: Duration = Duration::from_millis(200);
const BUDGET: u64 = 2 << 20;

thread_local! {
    static START: Cell<Instant> = Cell::new(Instant::now());
}

/// Runs a test whose [`wall_time`] begins now.
fn run_timed(test: impl Future<Output = ()>) {
    run(async {
        START.set(Instant::now());
        test.await;
    });
}

fn wall_time() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_800_000_000) + START.get().elapsed()
}

fn millis(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

fn stamped(timestamp: i64, bytes: usize) -> ProducerRecord {
    ProducerRecord::new(vec![0_u8; bytes])
        .key(timestamp.to_string())
        .timestamp(timestamp)
}

fn produce_now(broker: &TestBroker, topic: &str, partition: i32) {
    broker
        .produce(topic, partition, [stamped(millis(wall_time()), 1)])
        .unwrap();
}

fn delayed(member: ConsumerBuilder, delay: Duration) -> Processor {
    member.processor(["t"]).delay(delay).wall_clock(wall_time)
}

fn small(broker: &TestBroker) -> ConsumerBuilder {
    member(broker).set("buffer.memory", &BUDGET.to_string())
}

/// The age of each record at its call, in milliseconds.
#[derive(Clone, Default)]
struct Ages(Arc<Mutex<Vec<i64>>>);

impl Ages {
    fn handler(&self) -> impl Fn(Delivery) -> std::future::Ready<Handled> + Send + Sync + use<> {
        let own = self.clone();
        move |record| {
            own.0
                .lock()
                .unwrap()
                .push(millis(wall_time()) - record.timestamp());
            std::future::ready(Ok(()))
        }
    }

    fn len(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    /// Asserts that no call was early, and returns the percentage of prompt ones.
    #[track_caller]
    fn prompt_percent(&self, delay: Duration) -> f64 {
        let ages = self.0.lock().unwrap();
        assert!(
            *ages.iter().min().unwrap() >= delay.as_millis() as i64,
            "a call was early"
        );
        let prompt = ages
            .iter()
            .filter(|age| **age <= (delay + PROMPTLY).as_millis() as i64);
        100.0 * prompt.count() as f64 / ages.len() as f64
    }
}

/// Fills the partitions with `budgets` times the budget, in batches of one record that become due
/// within `span`, after `wait`. Returns the number of records, and their bytes.
fn fill(
    broker: &TestBroker,
    partitions: i32,
    budgets: u64,
    wait: Duration,
    span: Duration,
) -> (usize, u64) {
    fill_with(broker, partitions, (budgets * BUDGET, &[4_096]), wait, span)
}

/// Like [`fill`], with `total` bytes in records that have the `sizes` in turn.
fn fill_with(
    broker: &TestBroker,
    partitions: i32,
    (total, sizes): (u64, &[usize]),
    wait: Duration,
    span: Duration,
) -> (usize, u64) {
    let count = total as usize / sizes.iter().sum::<usize>() * sizes.len();
    let (first, mut bytes) = (millis(wall_time() + wait - HOUR), 0);
    for index in 0..count {
        let size = sizes[index % sizes.len()];
        let timestamp = first + (span.as_millis() as usize * index / count) as i64;
        broker
            .produce("t", index as i32 % partitions, [stamped(timestamp, size)])
            .unwrap();
        bytes += size as u64;
    }
    (count, bytes)
}

sweep!(
    long,
    a_backlog_of_many_budgets_starts_on_time_and_is_fetched_once
);
/// Also Pulsar #10169, early deliveries, and KafkaFlow #111, a membership that ends during the
/// wait.
fn a_backlog_of_many_budgets_starts_on_time_and_is_fetched_once(sweep: &Sweep) {
    assert_backlog_is_prompt_and_fetched_once(sweep, 6, &[4 << 10], BUDGET);
}

sweep!(
    long,
    a_backlog_is_fetched_once_although_a_fetch_holds_only_a_few_batches
);
fn a_backlog_is_fetched_once_although_a_fetch_holds_only_a_few_batches(sweep: &Sweep) {
    assert_backlog_is_prompt_and_fetched_once(sweep, 12, &[16 << 10], 4 << 20);
}

sweep!(
    long,
    a_backlog_is_fetched_once_although_its_few_batches_per_fetch_vary_in_size
);
fn a_backlog_is_fetched_once_although_its_few_batches_per_fetch_vary_in_size(sweep: &Sweep) {
    let sizes = [16, 9, 22, 13, 20, 11, 17, 24, 8, 19, 15].map(|size| size << 10);
    assert_backlog_is_prompt_and_fetched_once(sweep, 12, &sizes, 4 << 20);
}

fn assert_backlog_is_prompt_and_fetched_once(
    sweep: &Sweep,
    partitions: i32,
    sizes: &[usize],
    budget: u64,
) {
    let budgets: u32 = sweep.size(5, 40);
    run_timed(async {
        let (broker, ages, span) = (broker(partitions), Ages::default(), SECOND * 6 * budgets);
        let (count, bytes) = fill_with(
            &broker,
            partitions,
            (u64::from(budgets) * budget, sizes),
            span,
            span,
        );
        let member = member(&broker).set("buffer.memory", &budget.to_string());
        let service = Service::start(delayed(member, HOUR), ages.handler());
        let consumer = service.handle.consumer().await.unwrap();
        sleep(SECOND * 20).await;
        let generation = consumer.snapshot().await.unwrap().group.unwrap().generation;
        for _ in 0..20 {
            sleep(span / 10).await;
            let snapshot = consumer.snapshot().await.unwrap();
            assert_eq!(
                snapshot.health.status,
                HealthStatus::Healthy,
                "{}",
                snapshot.health
            );
            assert!(snapshot.memory.used + service.handle.metrics().held_bytes <= budget);
            assert_eq!(snapshot.group.unwrap().generation, generation);
        }
        assert_eq!(ages.len(), count);
        let fetched = broker.counters().record_bytes_sent as f64 / bytes as f64;
        let prompt = ages.prompt_percent(HOUR);
        let fetches = broker.requests_of(test_broker::ApiKey::Fetch).len();
        println!("{prompt} % prompt, {fetched} bytes fetched per byte, {fetches} requests");
        assert!(prompt >= 99.0 && fetched <= 1.1);
    });
}

sweep!(
    long,
    restarts_and_rebalances_make_no_call_early_and_repeat_none
);
/// Also Pulsar #12091, records that become due while no consumer runs, and franz-go #507, a pause
/// that outlasts its assignment.
fn restarts_and_rebalances_make_no_call_early_and_repeat_none(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        run_timed(async {
            let (broker, ages) = (broker(4), Ages::default());
            let (count, _) = fill(&broker, 4, 4, MINUTE, MINUTE * 4);
            let start = || {
                Service::start(
                    delayed(small(&broker).set(key, value), HOUR),
                    ages.handler(),
                )
            };
            for _ in 0..4 {
                let first = start();
                sleep(SECOND * 20).await;
                let second = start();
                sleep(SECOND * 20).await;
                first.stop().await;
                sleep(SECOND * 20).await;
                second.stop().await;
                sleep(SECOND * 20).await;
            }
            let last = start();
            until(|| ages.len() >= count).await;
            last.stop().await;
            assert_eq!(ages.len(), count);
            assert!(ages.prompt_percent(HOUR) > 0.0);
        });
    }
}

sweep!(long, missing_and_future_timestamps_cost_one_delay);
/// Karafka #1611.
fn missing_and_future_timestamps_cost_one_delay(sweep: &Sweep) {
    let year = HOUR * 24 * 365;
    let stamps: [fn(i64) -> i64; 3] = [|ahead| ahead, |_| -1, |_| i64::MAX];
    for stamp in sweep.one_of(stamps) {
        run_timed(async {
            let broker = broker(1);
            let produce = |count| {
                for index in 0..count {
                    broker
                        .produce(
                            "t",
                            0,
                            [stamped(stamp(millis(wall_time() + year) + index), 10_000)],
                        )
                        .unwrap();
                }
            };
            produce(1_000);
            let service = Service::start(delayed(small(&broker), MINUTE * 10), succeed);
            sleep(MINUTE * 5).await;
            produce(10);
            sleep(MINUTE * 5).await;
            assert_eq!(service.journal.len(), 0);
            sleep(SECOND * 10).await;
            assert_eq!(service.journal.len(), 1_000);
            sleep(MINUTE * 5 - SECOND * 11).await;
            assert_eq!(service.journal.len(), 1_000);
            sleep(MINUTE).await;
            assert_eq!(service.journal.len(), 1_010);
        });
    }
}

/// Karafka Web #564, a lag that stands still during the wait.
#[test]
fn the_metrics_and_the_health_show_the_wait_and_the_growing_lag() {
    run_timed(async {
        let broker = broker(1);
        let (count, _) = fill(&broker, 1, 2, MINUTE * 10, MINUTE);
        let service = Service::start(delayed(small(&broker), HOUR), succeed);
        sleep(MINUTE).await;
        produce_now(&broker, "t", 0);
        sleep(MINUTE).await;
        let metrics = service.handle.metrics();
        assert_eq!(metrics.routes[0].next_due, Some(MINUTE * 8));
        assert_eq!((metrics.waiting, metrics.held_bytes), (0, 0));
        let snapshot = service
            .handle
            .consumer()
            .await
            .unwrap()
            .snapshot()
            .await
            .unwrap();
        let partition = &snapshot.partitions[0];
        assert_eq!(
            (partition.status, partition.lag),
            (PartitionStatus::Delayed, Some(count as i64 + 1))
        );
        assert_eq!(
            partition.detail.as_deref(),
            Some("the next record is due in 480 s")
        );
        assert_eq!(
            snapshot.processor.unwrap().routes[0].next_due_seconds,
            Some(480.0)
        );
    });
}

#[test]
fn a_compressed_batch_is_taken_as_its_records_become_due() {
    run_timed(async {
        let (broker, ages) = (broker(1), Ages::default());
        let first = millis(wall_time() - MINUTE / 2);
        let records = (0..20).map(|index| stamped(first + 1_000 * index, 100));
        let batch = records.fold(BatchBuilder::new(), BatchBuilder::record);
        broker
            .append("t", 0, &batch.compression(Compression::Zstd).build())
            .unwrap();
        let _service = Service::start(delayed(member(&broker), MINUTE), ages.handler());
        until(|| ages.len() == 20).await;
        assert_eq!(ages.prompt_percent(MINUTE), 100.0);
    });
}

#[test]
fn a_job_waits_for_its_last_record_but_for_no_later_one() {
    run_timed(async {
        let (broker, ages, start) = (broker(2), Ages::default(), Instant::now());
        produce_now(&broker, "t", 1);
        let job = Service::start(
            delayed(member(&broker), MINUTE * 2).until_end(),
            ages.handler(),
        );
        sleep(MINUTE).await;
        (0..2).for_each(|partition| produce_now(&broker, "t", partition));
        job.task.await.unwrap().unwrap();
        assert_eq!((ages.len(), ages.prompt_percent(MINUTE * 2)), (1, 100.0));
        assert!(start.elapsed() < MINUTE * 3);
        assert_eq!(committed(&broker, 1), 1);
    });
}

#[test]
fn a_new_group_that_starts_at_the_end_skips_no_waiting_record_at_a_restart() {
    run_timed(async {
        let broker = keyed(1, 5, 1);
        let start = || {
            Service::start(
                delayed(member(&broker).set("auto.offset.reset", "latest"), MINUTE),
                succeed,
            )
        };
        let first = start();
        sleep(SECOND * 10).await;
        produce_now(&broker, "t", 0);
        sleep(SECOND * 10).await;
        first.task.abort();
        let second = start();
        until(|| committed(&broker, 0) == 6).await;
        assert_eq!(second.stop().await.offsets(0), [5]);
    });
}

#[test]
fn a_seek_ends_the_wait_for_the_former_next_record() {
    run_timed(async {
        let broker = broker(1);
        broker
            .produce("t", 0, [stamped(millis(wall_time() - HOUR), 1)])
            .unwrap();
        produce_now(&broker, "t", 0);
        let service = Service::start(delayed(member(&broker), HOUR), succeed);
        until(|| committed(&broker, 0) == 1).await;
        let consumer = service.handle.consumer().await.unwrap();
        consumer.seek(&crate::support::tp(0), 0).await.unwrap();
        sleep(SECOND * 5).await;
        assert_eq!(service.stop().await.offsets(0), [0, 0]);
    });
}

#[test]
fn a_delayed_backlog_leaves_memory_for_a_route_without_a_delay() {
    run_timed(async {
        let (broker, ages, early) = (
            with_dead_letters(broker(40)),
            Ages::default(),
            Ages::default(),
        );
        fill(&broker, 40, 10, MINUTE * 30, MINUTE);
        let router = small(&broker)
            .router()
            .local()
            .delay(HOUR)
            .wall_clock(wall_time);
        let router = router.route(Route::topic("t", early.handler()));
        spawn_local(
            router
                .route(Route::topic("dead", ages.handler()).delay(Duration::ZERO))
                .run_routes(),
        );
        sleep(SECOND * 30).await;
        for _ in 0..100 {
            produce_now(&broker, "dead", 0);
            sleep(SECOND).await;
        }
        assert_eq!((ages.len(), early.len()), (100, 0));
        assert_eq!(ages.prompt_percent(Duration::ZERO), 100.0);
    });
}

sweep!(
    long,
    batches_that_exceed_their_part_of_the_budget_start_on_time
);
fn batches_that_exceed_their_part_of_the_budget_start_on_time(sweep: &Sweep) {
    for codec in sweep.one_of([Compression::None, Compression::Lz4]) {
        run_timed(async {
            let (broker, ages) = (broker(12), Ages::default());
            let first = millis(wall_time() + MINUTE - HOUR);
            for batch in 0..120 {
                let records =
                    (0..10).map(|index| stamped(first + 1_000 * batch + 100 * index, 10_000));
                let records = records.fold(BatchBuilder::new(), BatchBuilder::record);
                broker
                    .append("t", batch as i32 % 12, &records.compression(codec).build())
                    .unwrap();
            }
            let _service = Service::start(delayed(small(&broker), HOUR), ages.handler());
            until(|| ages.len() == 1_200).await;
            let prompt = ages.prompt_percent(HOUR);
            assert!(prompt >= 99.0, "{codec:?}: {prompt}");
        });
    }
}
