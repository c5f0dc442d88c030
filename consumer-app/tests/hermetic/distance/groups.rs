//! Members of consumer groups and share groups, at a round trip of 100 ms.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, with_state};
use consumer_app::testing::{self, ApiKey, Fault, Link, TestBroker, run, share_builder, sleep};
use consumer_app::{Consumer, ConsumerBuilder};
use tokio::time::Instant;

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn distant(partitions: i32) -> TestBroker {
    let broker = testing::broker("in", partitions);
    broker.set_link(Link::default().round_trip(ms(100)));
    broker
}

fn member(broker: &TestBroker) -> ConsumerBuilder {
    testing::builder(broker)
        .group_id("g")
        .enable_auto_offset_store(false)
}

async fn subscribed(builder: ConsumerBuilder) -> Consumer {
    let consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["in"]).await.unwrap();
    consumer
}

/// Runs the README's loop for at least `count` records, and returns the time that it took.
async fn read(consumer: &mut Consumer, count: usize) -> Duration {
    let (start, mut seen) = (Instant::now(), 0);
    while seen < count {
        assert!(start.elapsed() < secs(120), "read {seen} of {count}");
        for record in &consumer.poll(ms(500)).await.unwrap() {
            consumer.store_offset(&record).unwrap();
            seen += 1;
        }
    }
    start.elapsed()
}

/// schaufel#47: each partition was read slowly over a link with high latency.
#[test]
fn fetches_grow_unless_their_size_is_set() {
    run(async {
        let broker = distant(1);
        for _ in 0..200 {
            broker.produce("in", 0, [vec![0_u8; 250_000]]).unwrap();
        }
        let grown = read(&mut subscribed(member(&broker)).await, 200).await;
        let fixed = member(&broker)
            .group_id("fixed")
            .set("max.partition.fetch.bytes", "1048576");
        let fixed = read(&mut subscribed(fixed).await, 200).await;
        assert!(fixed >= secs(5), "{fixed:?}");
        assert!(grown < ms(2500), "{grown:?}");
    });
}

/// librdkafka#2756: a consumer was slow at its start.
#[test]
fn the_first_record_arrives_within_fifteen_round_trips() {
    for protocol in ["classic", "consumer"] {
        run(async move {
            let broker = distant(8);
            broker.produce("in", 7, ["v"]).unwrap();
            let start = Instant::now();
            let mut consumer = subscribed(member(&broker).set("group.protocol", protocol)).await;
            read(&mut consumer, 1).await;
            assert!(
                start.elapsed() <= ms(1500),
                "{protocol}: {:?}",
                start.elapsed()
            );
        });
    }
}

/// kafkajs#1655: a disconnect waited for the pending long poll.
#[test]
fn close_commits_without_waiting_for_a_long_poll() {
    run(async {
        let broker = distant(1);
        broker.produce("in", 0, ["v"]).unwrap();
        let mut consumer = subscribed(member(&broker).set("fetch.max.wait.ms", "20000")).await;
        read(&mut consumer, 1).await;
        assert!(consumer.poll(secs(1)).await.unwrap().is_empty());
        let start = Instant::now();
        consumer.close(secs(30)).await.unwrap();
        assert!(start.elapsed() < secs(1), "{:?}", start.elapsed());
        assert_eq!(broker.committed("g", "in", 0).unwrap().offset, 1);
    });
}

/// kafkajs#1655: a disconnect waited for the pending long poll, here in a share group.
#[test]
fn a_share_processor_stops_without_waiting_for_a_long_poll() {
    run(async {
        let broker = distant(1);
        broker.produce("in", 0, ["v"]).unwrap();
        let start = Instant::now();
        share_builder(&broker, "g")
            .set("fetch.max.wait.ms", "20000")
            .processor(["in"])
            .share_group()
            .local()
            .shutdown_on(sleep(secs(10)))
            .run(async |_: Delivery| Ok::<_, BoxError>(()))
            .await
            .unwrap();
        let took = start.elapsed() - secs(10);
        assert!(took < secs(1), "{took:?}");
    });
}

/// librdkafka#3109: a load balancer dropped connections without telling either side.
#[test]
fn a_silent_fetch_connection_is_replaced_before_the_request_timeout() {
    run(async {
        let broker = distant(1);
        broker.produce("in", 0, ["v"]).unwrap();
        let mut consumer = subscribed(member(&broker)).await;
        read(&mut consumer, 1).await;
        broker.inject(Fault::silence().on(ApiKey::Fetch).times(1));
        assert!(consumer.poll(secs(1)).await.unwrap().is_empty());
        broker.produce("in", 0, ["v"]).unwrap();
        let took = read(&mut consumer, 1).await;
        assert!((secs(5)..secs(12)).contains(&took), "{took:?}");
    });
}

/// librdkafka#2782: an old stored offset was committed when its partition returned to a member.
#[test]
fn stored_offsets_never_go_back_when_a_partition_returns() {
    for protocol in ["classic", "consumer"] {
        run(async move {
            let broker = distant(2);
            let seen = RefCell::new(Vec::new());
            let consume = async |from, to| {
                let end = Instant::now() + secs(to);
                sleep(secs(from)).await;
                let mut consumer =
                    subscribed(member(&broker).set("group.protocol", protocol)).await;
                let mut count = 0;
                while Instant::now() < end {
                    for record in &consumer.poll(ms(500)).await.unwrap() {
                        seen.borrow_mut()
                            .push((record.partition(), record.offset()));
                        consumer.store_offset(&record).unwrap();
                        count += 1;
                    }
                }
                consumer.close(secs(10)).await.unwrap();
                assert!(count > 0);
            };
            let traffic = async {
                let mut last = [0; 2];
                for tick in 0..220 {
                    for (partition, last) in (0..).zip(&mut last) {
                        if tick < 100 {
                            broker.produce("in", partition, ["v"]).unwrap();
                        }
                        let offset = broker
                            .committed("g", "in", partition)
                            .map_or(0, |c| c.offset);
                        assert!(offset >= *last, "{protocol}: {last} to {offset}");
                        *last = offset;
                    }
                    sleep(ms(250)).await;
                }
                assert_eq!(last, [100; 2]);
            };
            tokio::join!(consume(0, 50), consume(7, 30), traffic);
            let mut seen = seen.take();
            seen.sort_unstable();
            let all: Vec<_> = (0..2).flat_map(|p| (0..100).map(move |o| (p, o))).collect();
            assert_eq!(seen, all, "{protocol}");
        });
    }
}

/// kafka#19612: share fetches that carried acknowledgements waited although there were records.
#[test]
fn a_share_consumer_receives_a_full_poll_per_round_trip() {
    run(async {
        let broker = distant(3);
        for i in 0..90 {
            broker.produce("in", i % 3, ["v"; 100]).unwrap();
        }
        let mut consumer = share_builder(&broker, "g").spawn_share_local().unwrap();
        consumer.subscribe(["in"]).await.unwrap();
        let mut seen = consumer.poll(secs(30)).await.unwrap().len();
        let start = Instant::now();
        while seen < 9000 {
            seen += consumer.poll(ms(500)).await.unwrap().len();
            assert!(start.elapsed() <= ms(2100), "read {seen}");
        }
        assert_eq!(seen, 9000);
    });
}

/// kafka#17824: acknowledgements made while a share fetch was in flight were never sent.
#[test]
fn acknowledgements_made_during_a_share_fetch_reach_the_broker() {
    run(async {
        let broker = distant(3);
        for i in 0..30 {
            broker.produce("in", i % 3, ["v"; 50]).unwrap();
        }
        let seen = Arc::new(Mutex::new(Vec::new()));
        // The first run stops within the backlog, and the second outlasts its locks.
        for seconds in [3, 45] {
            let before = seen.lock().unwrap().len();
            let handler = async |seen: Arc<Mutex<Vec<_>>>, r: Delivery| {
                sleep(ms(r.offset() as u64 * 37 % 250)).await;
                seen.lock().unwrap().push((r.partition(), r.offset()));
                Ok::<_, BoxError>(())
            };
            share_builder(&broker, "g")
                .processor(["in"])
                .share_group()
                .concurrency(64)
                .local()
                .shutdown_on(sleep(secs(seconds)))
                .run(with_state(Arc::clone(&seen), handler))
                .await
                .unwrap();
            assert!(seen.lock().unwrap().len() > before);
        }
        let mut seen = seen.lock().unwrap();
        seen.sort_unstable();
        let all = (0..3).flat_map(|p| (0..500).map(move |o| (p, o)));
        assert!(seen.iter().copied().eq(all), "{} calls", seen.len());
    });
}
