//! In a share group with several leaders, each leader waits for records by itself, and whatever it
//! acquires can start.

use std::ops::Range;

use consumer_app::ShareConsumer;
use consumer_app::share::AcknowledgeType::{Accept, Release};
use consumer_app::share::Receipt;
use consumer_app::testing::{self, Link};
use test_broker::ShareRecordState::Accepted;
use test_broker::{ApiKey, Fault};

use super::share_group::worker;
use super::*;
use crate::share::{abort_records, attempts, in_state};
use crate::support::{broker_of, run};

const MILLISECOND: Duration = Duration::from_millis(1);

fn three_leaders() -> TestBroker {
    let broker = broker_of(3, 3);
    broker.set_link(Link::default().round_trip(MILLISECOND * 2));
    broker
}

/// Starts a processor whose calls take `call_time`, and returns it with the journal of their
/// starts. It has already handled a record of partition 2.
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

/// Another member, which holds the first record of some partitions and acquires nothing more.
struct Holder {
    consumer: ShareConsumer,
    receipts: Vec<Receipt>,
}

impl Holder {
    async fn of_fourth_deliveries(broker: &TestBroker, partitions: Range<i32>) -> Self {
        let builder = testing::share_builder(broker, "g");
        let builder = builder.set("share.acknowledgement.mode", "explicit");
        let mut consumer = builder.spawn_share_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let mut receipts = Vec::new();
        for partition in partitions {
            append(broker, partition, [0], 1);
            for delivery in 1..=4 {
                let records = consumer.poll(SECOND * 10).await.unwrap();
                let receipt = records.iter().next().unwrap().receipt();
                match delivery {
                    4 => receipts.push(receipt),
                    _ => consumer.acknowledge_receipt(&receipt, Release).unwrap(),
                }
            }
        }
        consumer.subscribe(Vec::<String>::new()).await.unwrap();
        Self { consumer, receipts }
    }

    /// The next delivery of each record is its last.
    async fn release(mut self) {
        for receipt in &self.receipts {
            self.consumer.acknowledge_receipt(receipt, Release).unwrap();
        }
        self.consumer.commit().await.unwrap().into_result().unwrap();
    }
}

/// Waits until each leader has just received a long poll.
async fn until_all_leaders_wait(broker: &TestBroker) {
    broker.clear_requests();
    while broker.requests_of(ApiKey::ShareFetch).len() < 3 {
        sleep(MILLISECOND).await;
    }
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
fn a_processor_that_has_had_no_record_leaves_a_request_waiting_at_each_leader() {
    run(async {
        let broker = three_leaders();
        let service = Service::start(worker(&broker), succeed);
        sleep(SECOND * 5).await;
        broker.clear_requests();
        sleep(SECOND * 5).await;
        let requests = broker.requests_of(ApiKey::ShareFetch).len();
        assert!((3 * 9..=3 * 11).contains(&requests), "{requests}");
        service.stop().await;
    });
}

#[test]
fn a_slow_leader_leaves_the_others_their_rate_and_acquires_only_for_free_slots() {
    run(async {
        // The cases are the delay of node 3, and the number of partitions with a backlog.
        let mut handled = Vec::new();
        for (delay, backlogs) in [(0, 3), (400, 3), (400, 2)] {
            let broker = three_leaders();
            let (service, started) = warm(&broker, worker(&broker), MILLISECOND * 20).await;
            let slow = broker.leader("t", 2).unwrap().0.unwrap();
            let link = Link::default().round_trip(MILLISECOND * (2 + delay));
            broker.set_node_link(slow, link).unwrap();
            for partition in 0..backlogs {
                (0..40).for_each(|_| append(&broker, partition, 0..20, 20));
            }
            for _ in 0..20 {
                sleep(MILLISECOND * 73).await;
                assert!(attempts(&broker) <= service.journal.len() + 16);
            }
            handled.push(started.len());
            assert!(backlogs == 2 || started.offsets(2).len() > 1);
            assert_eq!(service.stop().await.len(), attempts(&broker));
        }
        assert!(
            handled.iter().all(|count| count * 2 > handled[0]),
            "{handled:?}"
        );
    });
}

#[test]
fn aborted_offsets_are_passed_beside_another_leaders_backlog() {
    run(async {
        let broker = three_leaders();
        let processor = worker(&broker);
        abort_records(&broker, 0, 300);
        append(&broker, 0, [0], 1);
        (0..50).for_each(|_| append(&broker, 1, 0..20, 20));
        let service = Service::start(processor, |_| async {
            sleep(MILLISECOND * 50).await;
            Ok(())
        });
        until(|| service.journal.offsets(0) == [301]).await;
        assert!(service.journal.offsets(1).len() < 1000);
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
            // The record of the first leader ends the last poll, while the second leader still
            // waits.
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
        let holder = Holder::of_fourth_deliveries(&broker, 0..2).await;
        let (service, started) = warm(&broker, worker(&broker), SECOND * 20).await;
        // The second leader acquires its record at the same time as the first, but responds later.
        let late = Fault::delay(MILLISECOND * 20).after_applying();
        broker.inject(late.on(ApiKey::ShareFetch).node(2));
        holder.release().await;
        sleep(SECOND).await;
        assert_eq!((started.len(), attempts(&broker)), (3, 1 + 2 * 5));
        service.stop().await;
    });
}

/// A member that has crashed stays in the group for a while, so its replacement begins with only
/// some of the partitions.
#[test]
fn last_deliveries_in_the_partitions_of_a_departed_member_run_one_at_a_time() {
    run(async {
        for (nodes, earlier_records) in [(1, 0), (3, 0), (3, 1)] {
            let broker = broker_of(nodes, 6);
            let mut holder = Holder::of_fourth_deliveries(&broker, 0..6).await;
            holder.consumer.subscribe(["t"]).await.unwrap();
            sleep(SECOND).await;
            let started = Journal::default();
            let journal = started.clone();
            let service = Service::start(worker(&broker), move |record| {
                journal.add(&record);
                hang_if(record.offset() == 0)
            });
            sleep(SECOND * 6).await;
            let own = service.handle.consumer().await.unwrap().assignment();
            assert_eq!(own.len(), 3);
            for name in &own {
                let receipt = &holder.receipts[name.partition() as usize];
                let consumer = &mut holder.consumer;
                consumer.acknowledge_receipt(receipt, Accept).unwrap();
            }
            for key in 0..earlier_records {
                append(&broker, own[0].partition(), [key], 1);
            }
            sleep(SECOND).await;
            let before = attempts(&broker);
            holder.consumer.close(SECOND).await.unwrap();
            sleep(SECOND * 7).await;
            assert_eq!(started.len(), earlier_records as usize + 1);
            assert_eq!(attempts(&broker), before + 1);
            service.task.abort();
        }
    });
}

#[test]
fn a_stop_runs_a_last_delivery_that_arrived_during_a_pause_and_no_other_record() {
    run(async {
        for delay in [10, 300] {
            let broker = three_leaders();
            let holder = Holder::of_fourth_deliveries(&broker, 1..2).await;
            let processor = worker(&broker);
            let handle = processor.handle();
            let (service, started) = warm(&broker, processor, MILLISECOND).await;
            until_all_leaders_wait(&broker).await;
            handle.pause().unwrap();
            append(&broker, 0, [0], 1);
            sleep(MILLISECOND * delay).await;
            holder.release().await;
            sleep(SECOND * 60).await;
            assert_eq!((started.len(), attempts(&broker)), (1, 1 + 1 + 5));
            service.stop().await;
            assert_eq!((started.offsets(0), started.offsets(1)), (vec![], vec![0]));
            assert_eq!(in_state(&broker, Accepted).len(), 2);
        }
    });
}

#[test]
fn a_last_delivery_does_not_wait_behind_the_whole_batch_of_another_leader() {
    run(async {
        let broker = three_leaders();
        let holder = Holder::of_fourth_deliveries(&broker, 1..2).await;
        let builder = testing::share_builder(&broker, "g");
        let builder = builder.set("share.acquire.mode", "batch_optimized");
        let processor = builder.processor(["t"]).share_group();
        let (service, started) = warm(&broker, processor, SECOND * 5).await;
        until_all_leaders_wait(&broker).await;
        append(&broker, 0, 0..500, 500);
        sleep(MILLISECOND * 10).await;
        holder.release().await;
        sleep(SECOND).await;
        assert_eq!(attempts(&broker), 1 + 500 + 5);
        service.stop().await;
        assert_eq!(started.offsets(1), [0]);
    });
}

#[test]
fn a_stop_starts_a_last_delivery_beside_calls_that_outlast_the_drain() {
    run(async {
        let hold_back: [fn(&ProcessorHandle) -> _; 3] = [
            ProcessorHandle::pause,
            |handle| handle.set_concurrency(1),
            |handle| handle.set_rate_limit(1, SECOND * 3600),
        ];
        for hold_back in hold_back {
            let broker = three_leaders();
            let holder = Holder::of_fourth_deliveries(&broker, 1..2).await;
            let processor = worker(&broker).rate_limit(100, SECOND * 3600);
            let handle = processor.handle();
            let (service, started) = warm(&broker, processor, SECOND * 600).await;
            until_all_leaders_wait(&broker).await;
            append(&broker, 0, [0], 1);
            sleep(MILLISECOND * 10).await;
            hold_back(&handle).unwrap();
            holder.release().await;
            sleep(SECOND * 5).await;
            assert_eq!((started.len(), attempts(&broker)), (2, 1 + 1 + 5));
            let stop = spawn_local(service.stop());
            sleep(MILLISECOND * 200).await;
            assert_eq!(started.offsets(1), [0]);
            stop.await.unwrap();
        }
    });
}

#[test]
fn a_paused_stop_retries_a_last_delivery_but_no_other_record() {
    run(async {
        let broker = three_leaders();
        let holder = Holder::of_fourth_deliveries(&broker, 1..2).await;
        let (processor, started) = (worker(&broker), Journal::default());
        let (handle, journal) = (processor.handle(), started.clone());
        let service = Service::start(processor, move |record| {
            journal.add(&record);
            let is_first_call = journal.offsets(record.partition()).len() == 1;
            async move {
                match record.partition() {
                    0 => sleep(SECOND * 7).await,
                    1 if is_first_call => {}
                    1 => {
                        sleep(SECOND * 10).await;
                        return Ok(());
                    }
                    _ => return Ok(()),
                }
                Err("unavailable".into())
            }
        });
        append(&broker, 2, [0], 1);
        sleep(SECOND * 7).await;
        until_all_leaders_wait(&broker).await;
        append(&broker, 0, [0], 1);
        sleep(MILLISECOND * 10).await;
        handle.pause().unwrap();
        holder.release().await;
        sleep(SECOND).await;
        service.stop().await;
        assert_eq!(
            (started.offsets(0), started.offsets(1)),
            (vec![0], vec![0, 0])
        );
        assert_eq!(in_state(&broker, Accepted).len(), 2);
    });
}

#[test]
fn a_stop_runs_a_last_delivery_whose_response_arrives_late_in_the_drain() {
    run(async {
        let broker = three_leaders();
        let holder = Holder::of_fourth_deliveries(&broker, 1..2).await;
        let (service, started) = warm(&broker, worker(&broker), MILLISECOND).await;
        // The record is released during a pause, so the next request acquires it.
        service.handle.pause().unwrap();
        sleep(SECOND).await;
        holder.release().await;
        let late = Fault::delay(SECOND * 12).after_applying();
        broker.inject(late.on(ApiKey::ShareFetch).node(2));
        service.handle.resume().unwrap();
        sleep(SECOND).await;
        assert_eq!((started.len(), attempts(&broker)), (1, 1 + 5));
        service.stop().await;
        assert_eq!(started.offsets(1), [0]);
    });
}
