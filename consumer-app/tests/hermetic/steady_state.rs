//! The cost of the steady state in actor messages, socket calls and wake-ups: a few per Fetch
//! response, and none per poll.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, Metrics};
use record_batch::Compression;
use test_broker::{ApiKey, TestBroker};

use crate::support::delivered::Delivered;
use crate::support::pipes::{Calls, CountingPipe, Pipe};
use crate::support::traffic::wait_for_fetch_at;
use crate::support::{
    broker, broker_of, broker_with, builder, fill_each, partitions, poll, produce, reader_of, run,
    settle, tp,
};

async fn metrics(consumer: &Consumer) -> Metrics {
    consumer.metrics().await.unwrap()
}

/// The five messages are the reservation, the grant, the fetch job, its result and the idle notice.
/// The reader's request for records needs a message only after the reader was away for long.
#[test]
fn a_response_with_data_costs_5_messages() {
    run(async {
        let broker = broker_of(2, 8);
        let mut consumer = reader_of(&broker, 8, &[]).await;
        produce(&broker, 0, 1);
        poll(&mut consumer).await;
        settle().await;
        let before = metrics(&consumer).await;
        let mut delivered = 1;
        for round in 0..500 {
            produce(&broker, round % 8, 10);
            delivered += 10;
            while poll(&mut consumer).await.is_empty() {}
        }
        let after = metrics(&consumer).await;
        let responses = after.data_bearing_responses - before.data_bearing_responses;
        let messages = after.messages - before.messages;
        assert_eq!(responses, 500);
        assert!(messages <= 5 * responses + 5, "{messages} for {responses}");
        let held: i64 = partitions(8)
            .iter()
            .filter_map(|p| consumer.position(p))
            .sum();
        assert_eq!(held, delivered);
    });
}

/// Awaits `future`, and adds to `wake_ups` how often it was woken. On another thread, each wake-up
/// is a context switch.
async fn counting_wake_ups<F: Future>(wake_ups: &Arc<AtomicU64>, future: F) -> F::Output {
    struct Counting(Arc<AtomicU64>, Waker);
    impl Wake for Counting {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
            self.1.wake_by_ref();
        }
    }
    let mut future = pin!(future);
    poll_fn(|task| {
        let waker = Arc::new(Counting(Arc::clone(wake_ups), task.waker().clone())).into();
        future.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}

/// Returns a consumer that has read one record and waits at the log end, and the counter of its
/// socket calls.
async fn caught_up(broker: &TestBroker) -> (Consumer, Arc<Mutex<Calls>>) {
    let calls = Arc::default();
    let pipe = CountingPipe {
        pipe: Pipe::new(broker),
        calls: Arc::clone(&calls),
        bytes_written: Arc::default(),
    };
    let mut consumer = builder(broker)
        .connector(Arc::new(pipe))
        .group_id("g")
        .set("enable.auto.commit", "false")
        .set("lag.refresh.interval.ms", "-1")
        .spawn_local()
        .unwrap();
    consumer.assign(partitions(4)).await.unwrap();
    // The session lane takes over all partitions during this poll.
    assert!(poll(&mut consumer).await.is_empty());
    produce(broker, 0, 1);
    assert_eq!(poll(&mut consumer).await.len(), 1);
    settle().await;
    (consumer, calls)
}

/// Gates the table "What a fetch costs" in `docs/design/fetching.md`.
#[test]
fn a_record_at_the_log_end_costs_one_write_one_read_and_one_wake_up_of_each_thread() {
    const RECORDS: u64 = 200;
    const TIMEOUT_MS: u64 = 1000;
    for interval_ms in [1, 10, 100] {
        run(async {
            let broker = broker(4);
            let (mut consumer, calls) = caught_up(&broker).await;
            let before = metrics(&consumer).await;
            *calls.lock().unwrap() = Calls::default();
            let wake_ups = Arc::default();
            for round in 0..RECORDS {
                let producing = async {
                    tokio::time::sleep(Duration::from_millis(interval_ms)).await;
                    produce(&broker, (round % 4) as i32, 1);
                };
                let polling = consumer.poll(Duration::from_millis(TIMEOUT_MS));
                let (records, ()) = tokio::join!(counting_wake_ups(&wake_ups, polling), producing);
                assert_eq!(records.unwrap().len(), 1);
            }
            let after = metrics(&consumer).await;
            let expected = Calls {
                writes: RECORDS,
                reads: RECORDS,
                full_reads: 0,
            };
            assert_eq!(*calls.lock().unwrap(), expected, "{interval_ms} ms");
            assert_eq!(
                wake_ups.load(Ordering::Relaxed),
                RECORDS,
                "{interval_ms} ms"
            );
            // The read causes five messages. Any other one is a take from the application or an
            // expired timer, and wakes the actors' thread again. There may be two of those per poll
            // timeout.
            let others = after.messages - before.messages - 5 * RECORDS;
            let timeouts = (RECORDS * interval_ms).div_ceil(TIMEOUT_MS);
            assert!(others <= 2 * timeouts, "{interval_ms} ms: {others}");
        });
    }
}

#[test]
fn a_commit_costs_one_write_one_read_and_one_wake_up_of_the_application() {
    const COMMITS: u64 = 100;
    run(async {
        let broker = broker(4);
        let (consumer, calls) = caught_up(&broker).await;
        consumer.commit().await.unwrap();
        *calls.lock().unwrap() = Calls::default();
        let wake_ups = Arc::default();
        for _ in 0..COMMITS {
            let committing = counting_wake_ups(&wake_ups, consumer.commit());
            committing.await.unwrap();
        }
        let expected = Calls {
            writes: COMMITS,
            reads: COMMITS,
            full_reads: 0,
        };
        assert_eq!(*calls.lock().unwrap(), expected);
        assert_eq!(wake_ups.load(Ordering::Relaxed), COMMITS);
    });
}

/// With a backlog, one poll spans several responses or one response spans several polls.
#[test]
fn a_backlog_costs_at_most_6_messages_per_response() {
    for (max_poll_records, limit) in [("500", "100000"), ("7", "10000"), ("100000", "1000000")] {
        run(async {
            let broker = broker_of(2, 4);
            fill_each(&broker, 0..4, 400, 1000);
            let settings = [
                ("max.poll.records", max_poll_records),
                ("max.partition.fetch.bytes", limit),
            ];
            let mut consumer = reader_of(&broker, 4, &settings).await;
            let mut delivered = Delivered::default();
            delivered.take(&poll(&mut consumer).await);
            let before = metrics(&consumer).await;
            delivered.read_to(&mut consumer, 1600).await;
            let after = metrics(&consumer).await;
            let responses = after.data_bearing_responses - before.data_bearing_responses;
            let messages = after.messages - before.messages;
            // The margin covers each node's last Fetch, which returns no data and is still pending.
            let allowed = 6 * responses + 2 * 6;
            assert!(
                messages <= allowed,
                "{max_poll_records}: {messages} for {responses}"
            );
        });
    }
}

#[test]
fn polls_of_prefetched_records_send_no_actor_message() {
    run(async {
        let broker = broker_with(&[5000, 0]);
        let mut consumer = reader_of(&broker, 2, &[("max.poll.records", "10")]).await;
        wait_for_fetch_at(&broker, &tp(0), 5000).await;
        assert_eq!(poll(&mut consumer).await.len(), 10);
        let before = metrics(&consumer).await;
        for _ in 0..490 {
            assert_eq!(poll(&mut consumer).await.len(), 10);
        }
        let after = metrics(&consumer).await;
        assert_eq!(after.messages, before.messages);
        assert_eq!(after.fetch_requests, before.fetch_requests);
    });
}

#[test]
fn compressed_batches_of_one_record_cost_no_message_under_a_full_budget() {
    for max_poll_records in ["500", "1"] {
        run(async {
            let broker = broker(4);
            let mut random = fastrand::Rng::with_seed(1);
            for index in 0..4000 {
                let value: Vec<u8> = (0..600).map(|_| random.u8(..)).collect();
                broker
                    .produce_compressed("t", index % 4, Compression::Lz4, [value])
                    .unwrap();
            }
            let settings = [
                ("buffer.memory", "1048576"),
                ("max.poll.records", max_poll_records),
            ];
            let mut consumer = reader_of(&broker, 4, &settings).await;
            let mut delivered = Delivered::default();
            while delivered.records < 4000 {
                delivered.take(&poll(&mut consumer).await);
                // The actors run between polls, as they do on their own thread.
                settle().await;
            }
            let counts = metrics(&consumer).await;
            assert!(!counts.budget_depleted.is_zero());
            let (messages, responses) = (counts.messages, counts.fetch_responses);
            // Each response costs six messages as in any backlog, plus a release, a request for new
            // partitions and two timers. The constant covers the startup.
            assert!(
                messages <= 10 * responses + 20,
                "{max_poll_records}: {messages} for {responses}"
            );
        });
    }
}

#[test]
fn an_idle_consumer_costs_one_request_and_its_messages_per_max_wait() {
    run(async {
        let broker = broker(4);
        let mut consumer = reader_of(&broker, 4, &[]).await;
        assert!(poll(&mut consumer).await.is_empty());
        broker.clear_requests();
        let before = metrics(&consumer).await;
        for _ in 0..20 {
            assert!(poll(&mut consumer).await.is_empty());
        }
        let after = metrics(&consumer).await;
        let requests = after.fetch_requests - before.fetch_requests;
        assert!((199..=201).contains(&requests), "{requests}");
        // Each of the 20 polls that time out adds up to three messages.
        assert!(after.messages - before.messages <= 5 * requests + 3 * 20);
        assert!(broker.requests_of(ApiKey::Metadata).is_empty());
        assert_eq!(after.fetch_connections, 1);
        assert_eq!(after.memory_used, before.memory_used);
    });
}

sweep!(requests_stay_small_with_2000_idle_partitions_and_a_hot_one);
/// The size of a Fetch request does not grow with the number of idle partitions.
fn requests_stay_small_with_2000_idle_partitions_and_a_hot_one(sweep: &Sweep) {
    run(async {
        let broker = broker(2001);
        let mut consumer = reader_of(&broker, 2001, &[]).await;
        assert!(poll(&mut consumer).await.is_empty());
        broker.clear_requests();
        let mut random = fastrand::Rng::with_seed(34);
        let mut delivered = Delivered::default();
        let mut produced = 0;
        let mut waiting: Vec<i32> = Vec::new();
        for _ in 0..sweep.size(40, 300) {
            produce(&broker, 0, 50);
            produced += 50;
            if random.bool() {
                let quiet = random.i32(1..2001);
                produce(&broker, quiet, 1);
                produced += 1;
                waiting.push(quiet);
            }
            let records = poll(&mut consumer).await;
            delivered.take(&records);
            // An idle partition's record is delivered by one of the next two polls.
            let received: Vec<i32> = records.iter().map(|record| record.partition()).collect();
            waiting.retain(|quiet| !received.contains(quiet));
            assert!(waiting.len() <= 1, "{waiting:?}");
        }
        delivered.read_to(&mut consumer, produced).await;
        let requests = broker.requests_of(ApiKey::Fetch);
        let named = requests
            .iter()
            .filter_map(|request| Some(request.fetch()?.partitions.len()));
        assert!(named.max().unwrap() <= 3);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.counters().fetch_sessions, 1);
        assert_eq!(broker.counters().cached_partitions, 2001);
    });
}
