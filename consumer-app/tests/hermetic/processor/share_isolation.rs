//! In a share group, one partition's failing or slow records leave room for the others, and failing
//! records do not pile up.

use consumer_app::health::PartitionStatus;
use consumer_app::processor::{Outage, Permanent};
use test_broker::ShareRecordState::{Accepted, Acquired};
use test_broker::{ShareGroupConfig, ShareOffsetReset};

use super::share_group::worker;
use super::sink::Store;
use super::*;
use crate::share::{attempts, in_state};
use crate::support::run;

/// Lets partition 0 meet its trouble first, and then requires that partition 1 finishes 100 records
/// within `limit`.
async fn assert_bystander_finishes(broker: &TestBroker, service: &Service, limit: Duration) {
    sleep(SECOND * 5).await;
    append(broker, 1, 0..100, 1);
    sleep(limit).await;
    assert_eq!(service.journal.offsets(1).len(), 100);
}

fn with_backlog(records: i64, size: usize) -> TestBroker {
    let broker = broker(2);
    (0..records / 10).for_each(|_| append(&broker, 0, 0..10, size));
    broker
}

#[test]
fn a_failing_partition_is_held_back_while_another_continues() {
    run(async {
        for concurrency in [1, 16] {
            let (broker, recovery) = (with_backlog(100, 1), Instant::now() + SECOND * 20);
            let processor = worker(&broker).concurrency(concurrency);
            let service = Service::start(processor, move |record| {
                down_if(record.partition() == 0 && Instant::now() < recovery)
            });
            assert_bystander_finishes(&broker, &service, SECOND * 5).await;
            assert_eq!(in_state(&broker, Acquired).len(), concurrency.max(8));
            let consumer = service.handle.consumer().await.unwrap();
            let partitions = consumer.snapshot().await.unwrap().partitions;
            assert_eq!(partitions[0].status, PartitionStatus::HandlersBusy);
            until(|| in_state(&broker, Accepted).len() == 200).await;
            assert_eq!((service.stop().await.len(), attempts(&broker)), (200, 200));
        }
    });
}

#[test]
fn scattered_failing_records_do_not_stop_their_own_partition() {
    run(async {
        let broker = keyed(1, 400, 1);
        let service = Service::start(worker(&broker), |record| down_if(record.offset() % 10 == 0));
        until(|| service.journal.len() == 360).await;
        service.stop().await;
        assert_eq!(attempts(&broker), 400);
    });
}

#[test]
fn the_health_names_the_window_that_a_failing_record_holds_back() {
    run(async {
        let broker = with_backlog(100, 1);
        let processor = worker(&broker).retry_for(SECOND * 600);
        let group = ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest);
        broker.configure_share_group("g", group.max_record_locks(10));
        let service = Service::start(processor, |record| fail_if(record.offset() == 0));
        sleep(SECOND * 45).await;
        assert!(service.journal.len() < 99);
        let health = service.handle.consumer().await.unwrap().health().await;
        let text = health.to_string();
        assert!(text.contains("offset 0 is unfinished"), "{text}");
        assert!(text.contains("share.partition.max.record.locks"), "{text}");
    });
}

#[test]
fn the_health_names_a_hanging_record_of_a_revoked_partition() {
    run(async {
        let broker = broker(2);
        (0..2).for_each(|partition| append(&broker, partition, 0..1, 1));
        let hanging = Service::start(worker(&broker), |_| std::future::pending());
        sleep(SECOND * 2).await;
        let _other = Service::start(worker(&broker), |_| fail_if(false));
        sleep(SECOND * 45).await;
        let consumer = hanging.handle.consumer().await.unwrap();
        assert_eq!(consumer.assignment().len(), 1);
        let text = consumer.health().await.to_string();
        assert!(text.contains("and 1 more are stalled"), "{text}");
    });
}

#[test]
fn an_outage_of_everything_acquires_one_set_of_calls_and_one_record_per_partition() {
    run(async {
        let broker = keyed(4, 100, 1);
        let service = Service::start(worker(&broker), |_| down_if(true));
        sleep(SECOND * 120).await;
        assert!((16..16 + 4).contains(&attempts(&broker)));
        service.stop().await;
    });
}

#[test]
fn a_sink_acquires_nothing_while_its_store_is_down() {
    run(async {
        let broker = keyed(1, 3, 1);
        let write = |_| async {
            sleep(SECOND).await;
            down_if(true).await
        };
        let processor = worker(&broker).local().shutdown_on(async {
            sleep(SECOND * 60).await;
        });
        let task = spawn_local(processor.run_sink(20, SECOND, write));
        sleep(SECOND * 10).await;
        append(&broker, 0, 0..50, 1);
        task.await.unwrap().unwrap();
        assert_eq!(attempts(&broker), 3);
    });
}

#[test]
fn retries_do_not_keep_a_rate_limit_from_other_partitions() {
    run(async {
        let broker = with_backlog(100, 1);
        let processor = (worker(&broker).rate_limit(10, SECOND))
            .max_attempts(u32::MAX)
            .retry_backoff(SECOND / 100, SECOND / 100);
        let service = Service::start(processor, |record| fail_if(record.partition() == 0));
        assert_bystander_finishes(&broker, &service, SECOND * 40).await;
    });
}

#[test]
fn large_failing_records_leave_memory_for_other_partitions() {
    run(async {
        let broker = with_backlog(100, 20_000);
        let processor = consumer_app::testing::share_builder(&broker, "g")
            .set("buffer.memory", "1048576")
            .processor(["t"])
            .share_group()
            .concurrency(4);
        let service = Service::start(processor, |record| {
            down_if(record.partition() == 0 && record.offset() % 2 == 0)
        });
        assert_bystander_finishes(&broker, &service, SECOND * 5).await;
    });
}

#[test]
fn a_sink_acquires_other_records_while_it_searches_for_faulty_ones() {
    run(async {
        let broker = with_backlog(100, 1);
        let processor =
            (worker(&broker).max_attempts(u32::MAX)).retry_backoff(SECOND / 100, SECOND / 100);
        let service = Store::default().start(processor, (20, SECOND / 10), |rows| {
            match rows.iter().any(|row| row.partition() == 0) {
                true => Err("rejected".into()),
                false => Ok(()),
            }
        });
        assert_bystander_finishes(&broker, &service, SECOND * 10).await;
    });
}

#[test]
fn slow_calls_leave_half_of_the_slots_to_a_partition_with_records_and_use_all_otherwise() {
    run(async {
        let broker = with_backlog(1_000, 1);
        append(&broker, 1, 0..1_500, 1);
        let service = Service::start(worker(&broker), |record| async move {
            sleep(if record.partition() == 0 {
                SECOND * 2
            } else {
                SECOND / 10
            })
            .await;
            Ok(())
        });
        // Eight slots need 19 s, and the first slow calls may have all.
        sleep(SECOND * 26).await;
        assert_eq!(service.journal.offsets(1).len(), 1_500);
        let before = service.journal.len();
        sleep(SECOND * 20).await;
        assert!(service.journal.len() - before > 9 * 14);
    });
}

#[test]
fn a_failing_last_delivery_stops_only_its_own_partition() {
    run(async {
        let broker = broker(2);
        append(&broker, 0, 0..1, 1);
        for _ in 0..4 {
            let fail = |_| async { Handled::Err(Permanent::new("malformed").into()) };
            Service::start(worker(&broker), fail).error().await;
        }
        append(&broker, 0, 0..3, 1);
        let service = Service::start(worker(&broker), |record| async move {
            match record.partition() {
                0 => Err(Outage::new("down").into()),
                _ => Ok(()),
            }
        });
        assert_bystander_finishes(&broker, &service, SECOND * 5).await;
        assert_eq!(in_state(&broker, Acquired), [0]);
    });
}
