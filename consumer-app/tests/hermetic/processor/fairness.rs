//! Partitions share the handlers and the memory, whatever the others do.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::Order;

use super::*;
use crate::support::run;

const MIB: usize = 1 << 20;

fn two_topics(first: i32, second: i32) -> TestBroker {
    let builder = TestBroker::builder().topic("a", first).topic("b", second);
    builder.start_in_memory().unwrap()
}

fn both(broker: &TestBroker, memory: usize) -> Processor {
    member(broker)
        .set("buffer.memory", &memory.to_string())
        .processor(["a", "b"])
}

sweep!(
    long,
    p07_p08_stuck_partitions_with_large_records_leave_room_for_a_healthy_one
);
fn p07_p08_stuck_partitions_with_large_records_leave_room_for_a_healthy_one(sweep: &Sweep) {
    // The memory, the number of stuck partitions, their record size, and the size of the healthy
    // records.
    for (memory, stuck, size, healthy_size) in sweep.one_in(
        3,
        [
            (64 * MIB, 36, 950_000, 10),
            (8 * MIB, 48, 100_000, 10),
            (8 * MIB, 12, 950_000, 950_000),
            (MIB, 3, 700_000, 700_000),
        ],
    ) {
        run(async {
            let broker = two_topics(stuck, 1);
            for partition in (0..stuck).chain(0..stuck) {
                append_to(&broker, "a", partition, [0], size);
            }
            let is_down = Arc::new(Mutex::new(true));
            let down = Arc::clone(&is_down);
            let service = Service::start(both(&broker, memory), move |record| {
                down_if(record.topic() == "a" && *down.lock().unwrap())
            });
            let finished = |count| {
                let held = service.handle.metrics().held_bytes as usize;
                assert!(held <= memory / 2 + size + 500, "{held} of {memory}");
                service.journal.len() == count
            };
            sleep(SECOND * 60).await;
            (0..10).for_each(|key| append_to(&broker, "b", 0, [key], healthy_size));
            let appended = tokio::time::Instant::now();
            until(|| finished(10)).await;
            assert!(appended.elapsed() < SECOND * 30, "{stuck} of {size}");
            *is_down.lock().unwrap() = false;
            until(|| finished(10 + 2 * stuck as usize)).await;
            service.stop().await;
            for partition in 0..stuck {
                assert_eq!(broker.committed("g", "a", partition).unwrap().offset, 2);
            }
        });
    }
}

#[test]
fn p07_slowly_failing_records_beyond_the_budget_take_turns_with_a_healthy_one() {
    run(async {
        let broker = two_topics(6, 1);
        (0..6).for_each(|partition| append_to(&broker, "a", partition, [0], 950_000));
        let processor = both(&broker, MIB).retry_backoff(SECOND, SECOND);
        let service = Service::start(processor, async |record| {
            sleep(SECOND * 2).await;
            down_if(record.topic() == "a").await
        });
        sleep(SECOND * 30).await;
        (0..5).for_each(|key| append_to(&broker, "b", 0, [key], 950_000));
        until(|| service.journal.len() == 5).await;
    });
}

#[test]
fn a_record_beyond_the_budget_keeps_its_attempts_while_others_take_turns() {
    run(async {
        let broker = two_topics(3, 1);
        (0..3).for_each(|partition| append_to(&broker, "a", partition, [0], 700_000));
        let calls = Counter::default();
        let counter = calls.clone();
        let service = Service::start(both(&broker, MIB).skip_failed(), move |_| {
            counter.count_if(true);
            async { Err("declined".into()) }
        });
        until(|| service.handle.metrics().skipped == 3).await;
        assert_eq!(calls.get(), 3 * 5);
    });
}

#[test]
fn p07_p08_a_partition_assigned_later_finds_room_beside_a_full_one() {
    run(async {
        let broker = TestBroker::builder()
            .auto_create_topics(false)
            .topic("a", 1);
        let broker = broker.start_in_memory().unwrap();
        (0..100).for_each(|_| append_to(&broker, "a", 0, [0; 10], 2000));
        let processor = member(&broker)
            .set("buffer.memory", &MIB.to_string())
            .set("partition.assignment.strategy", "cooperative-sticky")
            .set("metadata.max.age.ms", "5000")
            .processor(["a", "b"]);
        let service = Service::start(processor, |record| down_if(record.topic() == "a"));
        sleep(SECOND * 30).await;
        broker.create_topic("b", 2).unwrap();
        (0..2).for_each(|partition| append_to(&broker, "b", partition, 0..500, 100));
        until(|| {
            assert!(service.handle.metrics().held_bytes as usize <= MIB / 2 + 2500);
            service.journal.len() == 1000
        })
        .await;
    });
}

sweep!(long, bursts_of_large_records_are_downloaded_about_once);
fn bursts_of_large_records_are_downloaded_about_once(sweep: &Sweep) {
    // The memory, the partitions, the batches of each, the record size in a burst, and the time of
    // a call.
    for (memory, partitions, rounds, large, call) in sweep.one_of([
        (64 * MIB, 32, 20, 30_000, SECOND / 20),
        (64 * MIB, 8, 60, 30_000, SECOND / 5),
        (8 * MIB, 16, 12, 20_000, SECOND / 20),
        (8 * MIB, 16, 12, 20_000, SECOND / 5),
        (8 * MIB, 16, 30, 8_000, SECOND / 10),
    ]) {
        run(async {
            let broker = broker(partitions);
            let mut total = 0;
            for round in 0..rounds {
                for partition in 0..partitions {
                    let is_burst = (round + partition) % 5 == 4;
                    let size = if is_burst { large } else { 100 };
                    append(&broker, partition, [0; 25], size);
                    total += 25 * size as u64;
                }
            }
            let member = member(&broker).set("buffer.memory", &memory.to_string());
            let service = Service::start(member.processor(["t"]), move |_| async move {
                sleep(call).await;
                Ok(())
            });
            sleep(call * 25 * rounds as u32 / 2).await;
            until(|| service.journal.len() == (partitions * rounds * 25) as usize).await;
            let fetched = broker.counters().record_bytes_sent;
            assert!(fetched <= total * 3 / 2, "{fetched} for {total}");
        });
    }
}

sweep!(a_slow_topic_does_not_delay_a_fast_one);
fn a_slow_topic_does_not_delay_a_fast_one(sweep: &Sweep) {
    // The memory, the number of slow partitions, their record size, and the time of a slow call.
    for (memory, slow, size, call) in sweep.one_in(
        3,
        [
            (64 * MIB, 3, 10, SECOND * 2),
            (64 * MIB, 3, 10, SECOND * 600),
            (64 * MIB, 40, 10, SECOND * 2),
            (4 * MIB, 8, 2000, SECOND),
        ],
    ) {
        run(async {
            let broker = two_topics(slow, 3);
            for first in (0..7000).step_by(100) {
                for partition in (0..slow).filter(|_| first < 700) {
                    append_to(&broker, "a", partition, first..first + 100, size);
                }
                for partition in 0..3 {
                    append_to(&broker, "b", partition, first..first + 100, 10);
                }
            }
            let fast = Counter::default();
            let counter = fast.clone();
            let _service = Service::start(both(&broker, memory), move |record| {
                let is_fast = counter.count_if(record.topic() == "b");
                async move {
                    if !is_fast {
                        sleep(call).await;
                    }
                    Ok(())
                }
            });
            sleep(SECOND * 20).await;
            assert_eq!(fast.get(), 21_000, "beside {slow} of {size} B, {call:?}");
        });
    }
}

actor_kit::long_test!(an_idle_topic_is_fetched_beside_a_slow_backlog_that_fills_the_memory);
fn an_idle_topic_is_fetched_beside_a_slow_backlog_that_fills_the_memory() {
    run(async {
        let broker = two_topics(8, 1);
        for partition in (0..8).cycle().take(8 * 100) {
            append_to(&broker, "a", partition, 0..10, 2000);
        }
        let fast = Counter::default();
        let counter = fast.clone();
        let processor = both(&broker, 4 * MIB).order(Order::Unordered);
        let _service = Service::start(processor, move |record| {
            let is_fast = counter.count_if(record.topic() == "b");
            async move {
                sleep(SECOND * u32::from(!is_fast)).await;
                Ok(())
            }
        });
        for round in 1..=10 {
            sleep(SECOND * 10).await;
            append_to(&broker, "b", 0, [0], 10);
            sleep(SECOND * 5).await;
            assert_eq!(fast.get(), round);
        }
    });
}

actor_kit::long_test!(p08_waiting_partitions_do_not_each_keep_a_decompressed_batch);
fn p08_waiting_partitions_do_not_each_keep_a_decompressed_batch() {
    use test_broker::{BatchBuilder, Compression};
    run(async {
        let broker = broker(24);
        for partition in 0..24 {
            let records = (0..100).map(|_| ProducerRecord::new(vec![0_u8; 10_000]).key("0"));
            let batch = records.fold(BatchBuilder::new(), BatchBuilder::record);
            let batch = batch.compression(Compression::Zstd).build();
            broker.append("t", partition, &batch).unwrap();
        }
        let processor = member(&broker)
            .set("buffer.memory", &(4 * MIB).to_string())
            .processor(["t"]);
        let service = Service::start(processor, async |_| {
            sleep(SECOND / 10).await;
            Ok(())
        });
        let consumer = service.handle.consumer().await.unwrap();
        for _ in 0..200 {
            sleep(SECOND / 10).await;
            let used = consumer.snapshot().await.unwrap().memory.used as usize;
            assert!(used <= 2 * MIB + 1_100_000, "{used}");
        }
        until(|| service.journal.len() == 2400).await;
        service
            .stop()
            .await
            .assert_once_and_in_key_order(24, 100, 1);
    });
}

/// kafkajs#683: slow work in one partition held up all other partitions.
#[test]
fn a_hanging_partition_leaves_slots_for_another() {
    hang(1, false);
}

/// sarama#1188: every partition of a member waited for its slowest ones.
#[test]
fn two_hanging_partitions_leave_slots_for_a_third() {
    hang(2, false);
}

/// sarama#1188: every partition of a member waited for its slowest ones, here eight of them.
#[test]
fn eight_hanging_partitions_leave_one_of_sixteen_slots() {
    hang(8, false);
}

/// kafkajs#683: one slow partition held up the others, here with an adaptive limit.
#[test]
fn a_hanging_partition_leaves_adaptive_slots_for_another() {
    hang(1, true);
}

/// Partition 0 has steady traffic, and all calls of the others hang from their first record.
fn hang(hanging: i32, adaptive: bool) {
    run(async move {
        let broker = broker(hanging + 1);
        let mut processor = builder(&broker)
            .group_id("g")
            .processor(["t"])
            .local()
            .shutdown_on(sleep(SECOND * 40));
        if adaptive {
            processor = processor.adaptive_concurrency(Duration::from_millis(50));
        }
        let work = processor.run(async |r: Delivery| {
            sleep(if r.partition() == 0 {
                Duration::from_millis(10)
            } else {
                SECOND * 3600
            })
            .await;
            Ok::<_, BoxError>(())
        });
        let traffic = async {
            let mut lags = Vec::new();
            for round in 1..=15 {
                append(&broker, 0, 0..10, 1);
                sleep(SECOND * 2).await;
                lags.push(round * 10 - committed(&broker, 0).max(0));
                if round == 2 {
                    for partition in 1..=hanging {
                        append(&broker, partition, 0..200, 1);
                    }
                }
            }
            assert_eq!(lags, [0; 15]);
        };
        tokio::join!(work, traffic).0.unwrap();
    });
}
