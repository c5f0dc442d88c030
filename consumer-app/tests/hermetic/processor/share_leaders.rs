//! In a share group with several leaders, each leader waits for records by itself, and whatever it acquires can start.

use consumer_app::share::AcknowledgeType::Release;
use consumer_app::testing::{self, Link};
use test_broker::ShareRecordState::Accepted;
use test_broker::{ApiKey, Fault};

use super::share_group::worker;
use super::*;
use crate::share::{attempts, in_state};
use crate::support::{broker_of, run};

const MILLISECOND: Duration = Duration::from_millis(1);

fn three_leaders() -> TestBroker {
    let broker = broker_of(3, 3);
    broker.set_link(Link::default().round_trip(MILLISECOND * 2));
    broker
}

/// Starts a processor whose calls take `call_time`, and returns it with the journal of their starts. It has already handled a record
/// of partition 2, because a processor acquires its first record singly.
async fn warm(
    broker: &TestBroker,
    processor: Processor,
    call_time: Duration,
) -> (Service, Journal) {
    let started = Journal::default();
    let journal = started.clone();
    let service = Service::start(processor, move |record| {
        journal.add(&record);
        let is_first = journal.len() == 1;
        async move {
            if !is_first {
                sleep(call_time).await;
            }
            Ok(())
        }
    });
    append(broker, 2, [0], 1);
    until(|| in_state(broker, Accepted).len() == 1).await;
    sleep(SECOND * 6).await;
    (service, started)
}

#[test]
fn a_record_does_not_wait_for_the_long_polls_of_other_leaders() {
    run(async {
        let broker = three_leaders();
        let (service, started) = warm(&broker, worker(&broker), MILLISECOND).await;
        broker.clear_requests();
        sleep(SECOND * 5).await;
        // Each leader has one request for each `fetch.max.wait.ms`.
        assert!(broker.requests_of(ApiKey::ShareFetch).len() <= 3 * 11);
        for count in 2..60 {
            append(&broker, fastrand::i32(0..3), [0], 1);
            sleep(MILLISECOND * 5).await;
            assert_eq!(started.len(), count);
            sleep(MILLISECOND * fastrand::u32(..150)).await;
        }
        service.stop().await;
    });
}

#[test]
fn idle_leaders_acquire_only_for_free_slots() {
    run(async {
        for concurrency in [2, 3, 4, 16] {
            let broker = three_leaders();
            let processor = worker(&broker).concurrency(concurrency);
            let (service, _) = warm(&broker, processor, SECOND * 20).await;
            for (partition, count) in [(0, 20), (1, 1), (2, 1)] {
                append(&broker, partition, 0..count, 1);
                sleep(MILLISECOND * 20).await;
            }
            sleep(SECOND).await;
            assert_eq!(attempts(&broker), 1 + concurrency);
            service.task.abort();
        }
    });
}

#[test]
fn a_short_drain_runs_the_records_of_idle_leaders() {
    run(async {
        let mut late_records = 0;
        for delay in [10, 150, 300, 450] {
            let broker = three_leaders();
            let processor = worker(&broker).drain_timeout(MILLISECOND * 50);
            let (service, started) = warm(&broker, processor, MILLISECOND).await;
            // The record of the first leader ends the last poll, while the second leader still waits.
            let stop = spawn_local(service.stop());
            sleep(MILLISECOND).await;
            append(&broker, 0, [0], 1);
            sleep(MILLISECOND * delay).await;
            append(&broker, 1, [0], 1);
            assert_eq!(stop.await.unwrap().len(), attempts(&broker));
            late_records += started.offsets(1).len();
        }
        assert!(late_records > 0);
    });
}

#[test]
fn a_last_delivery_from_an_idle_leader_starts_beside_an_earlier_one() {
    run(async {
        let broker = three_leaders();
        let builder = testing::share_builder(&broker, "g");
        let builder = builder.set("share.acknowledgement.mode", "explicit");
        let mut holder = builder.spawn_share_local().unwrap();
        holder.subscribe(["t"]).await.unwrap();
        let mut fourth_deliveries = Vec::new();
        for partition in 0..2 {
            append(&broker, partition, [0], 1);
            for delivery in 1..=4 {
                let records = holder.poll(SECOND * 10).await.unwrap();
                let receipt = records.iter().next().unwrap().receipt();
                match delivery {
                    4 => fourth_deliveries.push(receipt),
                    _ => holder.acknowledge_receipt(&receipt, Release).unwrap(),
                }
            }
        }
        holder.subscribe(Vec::<String>::new()).await.unwrap();

        let (service, started) = warm(&broker, worker(&broker), SECOND * 20).await;
        // The second leader acquires its record at the same time as the first, but responds later.
        let late = Fault::delay(MILLISECOND * 20).after_applying();
        broker.inject(late.on(ApiKey::ShareFetch).node(2));
        for receipt in &fourth_deliveries {
            holder.acknowledge_receipt(receipt, Release).unwrap();
        }
        holder.commit().await.unwrap().into_result().unwrap();
        sleep(SECOND).await;
        assert_eq!((started.len(), attempts(&broker)), (3, 1 + 2 * 5));
        service.stop().await;
    });
}
