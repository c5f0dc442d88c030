//! A broker discards the records of a throttled ShareFetch, after it has acquired them.

use actor_kit::{Sweep, sweep};
use consumer_app::health::{HealthStatus, PartitionStatus, ProblemKind};
use test_broker::ShareRecordState::{Accepted, Exhausted};
use test_broker::{Fault, ProducerRecord};
use tokio::task::spawn_local;
use tokio::time::Instant;

use super::*;
use crate::support::log::logged;
use crate::support::{broker_of, broker_with, run};

pub(crate) const QUOTA: u64 = 100_000;

/// Appends records of 1 kB to eight partitions, and returns their number.
pub(crate) fn fill(broker: &TestBroker, batches: usize, records_per_batch: usize) -> usize {
    for index in 0..batches {
        let records = (0..records_per_batch).map(|_| ProducerRecord::new(vec![0_u8; 1000]));
        broker.produce("t", index as i32 % 8, records).unwrap();
    }
    batches * records_per_batch
}

/// Polls until `total` records are accepted or dropped.
async fn finish(broker: &TestBroker, consumer: &mut ShareConsumer, total: usize) {
    let limit = Instant::now() + SECOND * 3600;
    while in_state(broker, Accepted).len() + in_state(broker, Exhausted).len() < total {
        assert!(Instant::now() < limit, "stalled");
        while !poll(consumer).await.is_empty() {}
    }
}

#[test]
fn a_throttled_fetch_is_logged_counted_and_degrades_health_until_it_is_over() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker_with(&[4]);
            let mut consumer = member(&broker, &[("max.poll.records", "2")]).await;
            assert_eq!(poll(&mut consumer).await.len(), 2);
            broker.inject(Fault::throttle(SECOND).on(ApiKey::ShareFetch).times(3));
            assert!(poll(&mut consumer).await.is_empty());
            commit(&mut consumer).await.unwrap();
            let snapshot = consumer.handle().snapshot().await.unwrap();
            assert_eq!(
                (snapshot.health.status, snapshot.partitions[0].status),
                (HealthStatus::Degraded, PartitionStatus::Throttled)
            );
            assert_eq!(
                snapshot.health.problems[0].kind,
                ProblemKind::ShareFetchThrottled
            );
            finish(&broker, &mut consumer, 4).await;
            assert_eq!(
                (in_state(&broker, Accepted).len(), attempts(&broker)),
                (4, 6)
            );
            consumer.poll(SECOND * 300).await.unwrap();
            let handle = consumer.handle();
            assert_eq!(handle.health().await.status, HealthStatus::Healthy);
            assert_eq!(
                handle
                    .metrics()
                    .await
                    .unwrap()
                    .share
                    .unwrap()
                    .throttled_fetches,
                3
            );
        })
    });
    assert_eq!(log.matches("throttled a ShareFetch").count(), 1, "{log}");
}

#[test]
fn a_lasting_throttle_costs_one_delivery_attempt() {
    run(async {
        let broker = broker_with(&[10]);
        broker.inject(Fault::throttle(SECOND / 10).on(ApiKey::ShareFetch));
        let mut consumer = member(&broker, &[]).await;
        assert!(consumer.poll(SECOND * 1000).await.unwrap().is_empty());
        assert_eq!(attempts(&broker), 10);
        broker.clear_faults();
        finish(&broker, &mut consumer, 10).await;
        assert_eq!(in_state(&broker, Accepted).len(), 10);
    });
}

sweep!(no_record_is_dropped_under_a_quota);
fn no_record_is_dropped_under_a_quota(sweep: &Sweep) {
    run(async {
        for (nodes, members, records_per_batch, key) in sweep.one_in(
            4,
            [
                (1, 1, 16, ("max.poll.records", "500")),
                (1, 1, 16, ("max.poll.records", "16")),
                (1, 1, 16, ("max.poll.records", "5000")),
                (1, 1, 400, ("share.acquire.mode", "batch_optimized")),
                (1, 4, 16, ("max.poll.records", "500")),
                (1, 4, 200, ("max.poll.records", "500")),
                (3, 2, 16, ("max.poll.records", "500")),
            ],
        ) {
            let broker = broker_of(nodes, 8);
            let total = fill(&broker, 8000 / records_per_batch, records_per_batch);
            broker.set_share_fetch_quota(QUOTA);
            let mut others = Vec::new();
            for _ in 1..members {
                let mut other = member(&broker, &[key]).await;
                others.push(spawn_local(async move {
                    loop {
                        poll(&mut other).await;
                    }
                }));
            }
            finish(&broker, &mut member(&broker, &[key]).await, total).await;
            others.iter().for_each(|other| other.abort());
            let case = format!("{nodes} nodes, {members} members, {records_per_batch}, {key:?}");
            assert!(attempts(&broker) > total, "never throttled: {case}");
            assert_eq!(in_state(&broker, Accepted).len(), total, "{case}");
        }
    });
}

actor_kit::long_test!(a_member_uses_half_of_its_quota_and_regains_full_speed_without_it);
fn a_member_uses_half_of_its_quota_and_regains_full_speed_without_it() {
    run(async {
        let broker = broker_of(1, 8);
        let total = fill(&broker, 2000, 16);
        broker.set_share_fetch_quota(QUOTA);
        let mut consumer = member(&broker, &[]).await;
        let (started, mut delivered) = (Instant::now(), 0);
        while started.elapsed() < SECOND * 300 {
            delivered += poll(&mut consumer).await.len();
        }
        assert!((15_000..total).contains(&delivered), "{delivered}");
        broker.set_share_fetch_quota(0);
        finish(&broker, &mut consumer, total).await;
        consumer.poll(SECOND * 300).await.unwrap();
        fill(&broker, 80, 16);
        for _ in 0..2 {
            assert_eq!(consumer.poll(Duration::ZERO).await.unwrap().len(), 500);
        }
    });
}

#[test]
fn a_batch_that_never_fits_the_quota_loses_its_records_one_by_one() {
    run(async {
        let broker = broker_of(1, 8);
        fill(&broker, 1, 900);
        broker.set_share_fetch_quota(QUOTA / 2);
        let mut consumer = member(&broker, &[]).await;
        assert!(consumer.poll(SECOND * 600).await.unwrap().is_empty());
        // One probe in 48 s, and five attempts for each record.
        let dropped = in_state(&broker, Exhausted).len();
        assert!((1..=3).contains(&dropped), "{dropped}");
    });
}
