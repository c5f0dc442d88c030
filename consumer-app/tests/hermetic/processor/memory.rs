use actor_kit::{Sweep, sweep};
use consumer_app::processor::Order;

use super::*;
use crate::support::{run, tp};

const BUDGET: u64 = 1 << 20;

fn small(broker: &TestBroker) -> Processor {
    member(broker)
        .set("buffer.memory", &BUDGET.to_string())
        .processor(["t"])
}

sweep!(p07_p08_failing_partitions_stay_within_the_budget_and_leave_room_for_another);
fn p07_p08_failing_partitions_stay_within_the_budget_and_leave_room_for_another(sweep: &Sweep) {
    for order in sweep.one_of([Order::Key, Order::Unordered]) {
        run(async {
            let broker = broker(4);
            let fill = |partition| (0..40).for_each(|_| append(&broker, partition, 0..25, 2000));
            (0..3).for_each(fill);
            let endless = small(&broker)
                .order(order)
                .concurrency(4)
                .max_attempts(u32::MAX)
                .retry_backoff(SECOND / 10, SECOND / 10);
            let service = Service::start(endless, async |record| {
                sleep(SECOND / 50).await;
                if record.partition() < 3 {
                    Err("declined".into())
                } else {
                    Ok(())
                }
            });
            sleep(SECOND * 30).await;
            fill(3);
            until(|| {
                assert!(service.handle.metrics().held_bytes <= BUDGET / 2 + 2500);
                committed(&broker, 3) == 1000
            })
            .await;
            let oldest = service.handle.metrics().oldest_unfinished.into_iter();
            let blocking =
                oldest.map(|record| (record.partition, record.offset, record.is_partition_full));
            assert_eq!(
                Vec::from_iter(blocking),
                [0, 1, 2].map(|partition| (tp(partition), 0, true))
            );
        });
    }
}

#[test]
fn other_keys_pass_a_stuck_one_by_many_budgets() {
    run(async {
        let broker = keyed(1, 1, 1);
        (0..100).for_each(|_| append(&broker, 0, 1..11, 10_000));
        let service = Service::start(small(&broker), |record| hang_if(record.offset() == 0));
        until(|| service.journal.len() == 1000).await;
        assert!(service.handle.metrics().held_bytes < 1000);
        service.stop().await;
        assert_eq!(finish(&broker, 1001).await, [0]);
    });
}

#[test]
fn p08_unexpectedly_large_records_overdraw_by_one_at_most_and_none_is_lost() {
    for size in [50_000, 700_000] {
        run(async {
            let broker = keyed(1, 10, 1);
            let large = (0..20).map(|_| ProducerRecord::new(vec![0_u8; size]).key("0"));
            let batch = large.fold(
                test_broker::BatchBuilder::new(),
                test_broker::BatchBuilder::record,
            );
            broker
                .append(
                    "t",
                    0,
                    &batch.compression(test_broker::Compression::Zstd).build(),
                )
                .unwrap();
            let service = Service::start(small(&broker), async |_| {
                sleep(SECOND).await;
                Ok(())
            });
            until(|| {
                assert!(service.handle.metrics().held_bytes <= BUDGET / 2 + size as u64 + 500);
                assert!(committed(&broker, 0) <= service.journal.len() as i64);
                committed(&broker, 0) == 30
            })
            .await;
            service.stop().await.assert_once_and_in_key_order(1, 30, 1);
        });
    }
}

/// The records that do not fit take turns beyond the budget. Once memory is free, they arrive again
/// as ordinary small records.
#[test]
fn small_records_that_failed_beyond_the_budget_are_handled_after_an_outage() {
    run(async {
        let partitions = 300;
        let broker = broker(partitions);
        (0..partitions).for_each(|partition| append(&broker, partition, [0], 2000));
        let endless = small(&broker)
            .max_attempts(u32::MAX)
            .retry_backoff(SECOND, SECOND);
        let recovery = actor_kit::now() + SECOND * 3;
        let service = Service::start(endless, move |_| async move {
            match actor_kit::now() < recovery {
                true => Err("unavailable".into()),
                false => Ok(()),
            }
        });
        until(|| (0..partitions).all(|partition| committed(&broker, partition) == 1)).await;
        service
            .stop()
            .await
            .assert_once_and_in_key_order(partitions, 1, 1);
    });
}

#[test]
fn every_partition_keeps_a_handler_busy_under_memory_pressure() {
    run(async {
        let broker = broker(8);
        (0..400).for_each(|batch| append(&broker, batch % 8, [0; 10], 1000));
        let service = Service::start(small(&broker).order(Order::Partition), async |_| {
            sleep(SECOND / 10).await;
            Ok(())
        });
        until(|| service.journal.len() > 0).await;
        // One partition takes 50 s of the paused clock.
        sleep(SECOND * 55).await;
        service.stop().await.assert_once_and_in_key_order(8, 500, 1);
    });
}
