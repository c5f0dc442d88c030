//! The limit on unacknowledged records, and the senders that wait for room.

use super::*;

const MAX_RECORDS: &str = "queue.buffering.max.messages";

#[test]
fn try_enqueue_is_full_at_the_limit_of_unacknowledged_records() {
    run(async {
        let broker = broker(2);
        broker.inject(Fault::delay(2 * SECOND).on(ApiKey::Produce));
        let producer = start(&broker, &[(MAX_RECORDS, "10")]);
        // Both an acknowledgement and a failure make room again.
        for is_denied in [false, true, false] {
            match is_denied {
                true => broker.deny_topic("t"),
                false => broker.allow_topic("t"),
            }
            let receipts = Vec::from_iter(
                (0..10).map(|number| enqueue(&producer, numbered(number).partition(number % 2))),
            );
            let error = producer.try_enqueue(numbered(10)).unwrap_err();
            assert!(error.to_string().contains(MAX_RECORDS), "{error}");
            assert_eq!(
                (error.kind(), error.into_output()),
                (SendErrorKind::Full, Some(numbered(10)))
            );
            if !is_denied {
                // A record in flight still counts.
                sleep(SECOND).await;
                assert_eq!(
                    failure(producer.try_enqueue(numbered(10))).0,
                    SendErrorKind::Full
                );
            }
            assert!(
                join_all(receipts)
                    .await
                    .iter()
                    .all(|result| result.is_err() == is_denied)
            );
            sleep(5 * SECOND).await;
        }
    });
}

/// franz-go #726.
#[test]
fn a_sender_that_waits_at_the_record_limit_ends_the_linger() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[(MAX_RECORDS, "5"), ("linger.ms", "10000")]);
        let began = Instant::now();
        for number in 0..11 {
            drop(producer.enqueue(numbered(number)).await.unwrap());
        }
        assert_eq!(
            (began.elapsed().as_secs(), numbers(&broker)),
            (0, Vec::from_iter(0..10))
        );
    });
}

/// franz-go #777.
#[test]
fn one_acknowledgement_admits_all_waiting_records_that_fit() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[("buffer.memory", "1048576")]);
        producer.send(numbered(0)).await.unwrap();
        broker.inject(Fault::delay(SECOND).on(ApiKey::Produce));
        for size in [100_000, 1_000] {
            while producer.try_enqueue(sized(1, size)).is_ok() {}
        }
        let began = Instant::now();
        let waits = join_all((2..12).map(async |number| {
            drop(producer.enqueue(sized(number, 1_000)).await.unwrap());
            began.elapsed().as_secs()
        }));
        assert_eq!(waits.await, [1; 10]);
    });
}

#[test]
fn a_sender_that_is_not_polled_blocks_no_other_and_keeps_its_order() {
    use futures_util::StreamExt;
    for partitions in [1, 40] {
        run(async {
            let broker = broker(partitions);
            broker.set_link(Link::default().round_trip(SECOND / 50));
            let producer = start(&broker, &[("buffer.memory", "1048576")]);
            let output = |number| sized(number, 50_000).partition(number % partitions);
            let sends = (0..120).map(|number| producer.send(output(number)));
            let (mut sends, began) = (
                futures_util::stream::iter(sends).buffered(80),
                Instant::now(),
            );
            while let Some(result) = sends.next().await {
                result.unwrap();
                producer.send(sized(-1, 50_000)).await.unwrap();
            }
            assert!(began.elapsed() < 40 * SECOND, "{:?}", began.elapsed());
            let buffered = numbers(&broker).into_iter().filter(|number| *number >= 0);
            assert!(buffered.eq((0..120).step_by(partitions as usize)));
        });
    }
}

#[test]
fn a_tasks_records_keep_their_order_if_its_later_sender_is_polled_first() {
    use futures_util::poll;
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[MEGABYTE]);
        let filler = enqueue(&producer, sized(0, 900_000));
        let mut first = Box::pin(producer.enqueue(numbered(1)));
        let mut second = Box::pin(producer.enqueue(numbered(2)));
        assert!(poll!(&mut first).is_pending());
        assert!(poll!(&mut second).is_pending());
        filler.await.unwrap();
        let third = producer.enqueue(numbered(3));
        let (third, second, first) = tokio::join!(biased; third, second, first);
        assert!(first.is_ok() && second.is_ok() && third.is_ok());
        producer.flush().await.unwrap();
        assert_eq!(numbers(&broker), [0, 1, 2, 3]);
    });
}

#[test]
fn a_dropped_sender_returns_its_grant() {
    run(async {
        let broker = broker(2);
        let producer = start(&broker, &[MEGABYTE]);
        let filler = enqueue(&producer, sized(0, 900_000));
        let mut dropped = Box::pin(producer.enqueue(sized(-1, 900_000)));
        assert!(futures_util::poll!(&mut dropped).is_pending());
        filler.await.unwrap();
        let other = sized(1, 900_000).partition(1);
        let rejected = producer.try_enqueue(other.clone());
        assert_eq!(failure(rejected).0, SendErrorKind::Full);
        drop(dropped);
        enqueue(&producer, other).await.unwrap();
        assert_eq!(numbers(&broker), [0]);
    });
}

/// Keeps the producer full with records for all partitions of `t`.
fn flood(producer: &Producer, partitions: i32) {
    let producer = producer.clone();
    tokio::task::spawn_local(async move {
        for partition in (0..partitions).cycle() {
            let output = sized(0, 2_000).partition(partition);
            drop(producer.enqueue(output).await.unwrap());
        }
    });
}

/// A producer whose memory a bulk load for `t` keeps full. The topics `uploads` and `events` are
/// idle.
async fn flooded(broker: &TestBroker, partitions: i32, limit: (&str, &str)) -> Producer {
    let link = Link::default().round_trip(SECOND / 50);
    broker.set_link(link.bytes_per_second(500_000));
    let producer = start(broker, &[limit, ("max.request.size", "250000")]);
    for topic in ["uploads", "events"] {
        broker.create_topic(topic, 1).unwrap();
        producer.send(Output::to(topic)).await.unwrap();
    }
    flood(&producer, partitions);
    sleep(SECOND).await;
    producer
}

const MEGABYTE: (&str, &str) = ("buffer.memory", "1048576");

fn upload(topic: &str) -> Output {
    Output::to(topic).value(vec![0; 240_000])
}

async fn assert_admitted_soon(producer: &Producer, output: Output) {
    let began = Instant::now();
    drop(producer.enqueue(output).await.unwrap());
    assert!(began.elapsed() < 5 * SECOND, "{:?}", began.elapsed());
}

#[test]
fn released_memory_goes_to_the_sender_that_has_waited_longest() {
    for limit in [MEGABYTE, (MAX_RECORDS, "100")] {
        run(async {
            let broker = broker(40);
            assert_admitted_soon(&flooded(&broker, 40, limit).await, upload("uploads")).await;
        });
    }
}

#[test]
fn a_large_record_is_admitted_beside_a_bulk_load_under_a_quota() {
    run(async {
        let broker = broker(40);
        let producer = flooded(&broker, 40, MEGABYTE).await;
        broker.inject(Fault::throttle(SECOND).on(ApiKey::Produce));
        sleep(5 * SECOND).await;
        assert_admitted_soon(&producer, upload("uploads")).await;
    });
}

#[test]
fn a_large_record_without_a_key_is_admitted_beside_a_bulk_load_for_its_topic() {
    for partitions in [1, 2] {
        run(async {
            let broker = broker(partitions);
            let producer = flooded(&broker, partitions, MEGABYTE).await;
            assert_admitted_soon(&producer, upload("t")).await;
        });
    }
}

#[test]
fn a_large_record_that_waits_for_memory_delays_no_small_one_for_an_idle_partition() {
    run(async {
        let broker = broker(40);
        let producer = flooded(&broker, 40, MEGABYTE).await;
        let mut large = std::pin::pin!(producer.enqueue(upload("uploads")));
        assert!(futures_util::poll!(&mut large).is_pending());
        enqueue(&producer, Output::to("events"));
        large.await.unwrap();
    });
}

#[test]
fn a_sender_that_needs_a_stalled_brokers_memory_blocks_no_smaller_record() {
    run(async {
        let broker = three_brokers();
        let producer = start(&broker, &[("buffer.memory", "1048576")]);
        producer.send(numbered(0)).await.unwrap();
        broker.kill_node(3).await.unwrap();
        while producer.try_enqueue(sized(0, 10_000).partition(2)).is_ok() {}
        let large = producer.enqueue(Output::to("t").value(vec![0; 800_000]));
        let small = async {
            for number in 1..20 {
                sleep(SECOND).await;
                let began = Instant::now();
                producer.send(numbered(number)).await.unwrap();
                producer.send(Output::to("t")).await.unwrap();
                assert_eq!(began.elapsed(), Duration::ZERO);
            }
        };
        let (large, ()) = tokio::join!(large, small);
        assert_eq!(failure(large).0, SendErrorKind::Full);
    });
}

#[test]
fn a_sender_that_is_not_polled_delays_the_others_once_and_is_admitted_later() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[("buffer.memory", "1048576")]);
        producer.send(numbered(0)).await.unwrap();
        drop(enqueue(&producer, sized(1, 400_000)));
        let mut unpolled = std::pin::pin!(producer.send(sized(101, 400_000)));
        assert!(futures_util::poll!(&mut unpolled).is_pending());
        let began = Instant::now();
        for number in 2..99 {
            producer.send(numbered(number)).await.unwrap();
        }
        assert!(began.elapsed() < SECOND / 5, "{:?}", began.elapsed());
        enqueue(&producer, numbered(99));
        // Each grant of this sender lapses before it is polled again.
        let mut slow = std::pin::pin!(producer.enqueue(numbered(100)));
        assert!(futures_util::poll!(&mut slow).is_pending());
        sleep(SECOND).await;
        assert!(futures_util::poll!(&mut slow).is_ready());

        sleep(70 * SECOND).await;
        assert_eq!(producer.health().await.to_string(), "healthy");
        unpolled.await.unwrap();
        assert_eq!(numbers(&broker), Vec::from_iter(0..=101));
    });
}

#[test]
fn senders_that_keep_rejoining_a_line_neither_fill_it_nor_shrink_the_batches() {
    run(async {
        let broker = broker(100);
        broker.set_link(Link::default().round_trip(SECOND / 50));
        let producer = start(&broker, &[MEGABYTE]);
        producer.send(numbered(0)).await.unwrap();
        let output = || Output::to("t").value(vec![0; 1_000]);
        let rejected = join_all((0..4).map(async |_| {
            let mut rejected = 0;
            for _ in 0..1_000 {
                drop(producer.enqueue(output()).await.unwrap());
                rejected += usize::from(producer.try_enqueue(output()).is_err());
            }
            rejected
        }));
        let rejected: usize = rejected.await.into_iter().sum();
        producer.flush().await.unwrap();
        let batch_size = producer.metrics().await.unwrap().batch_size_avg;
        assert!(
            rejected < 400 && batch_size > 20_000,
            "{rejected}, {batch_size}"
        );
    });
}

#[test]
fn a_keyless_record_that_waits_for_its_topics_backlog_limits_no_other_topic() {
    run(async {
        let broker = broker(1);
        broker.create_topic("other", 9).unwrap();
        let producer = start(&broker, &[MEGABYTE]);
        for topic in ["t", "other"] {
            producer.send(Output::to(topic)).await.unwrap();
        }
        (1..9).for_each(|it| drop(enqueue(&producer, Output::to("other").partition(it))));
        while producer.try_enqueue(upload("t")).is_ok() {}
        let mut waiting = std::pin::pin!(producer.enqueue(upload("t")));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        enqueue(&producer, upload("other").partition(0));
    });
}

/// A producer whose records for partitions 1 and 2 of `t` wait for frozen brokers, and leave about
/// a quarter of its memory.
async fn with_stalled_partitions(broker: &TestBroker) -> Producer {
    broker.set_link(Link::default().round_trip(SECOND / 500));
    broker.create_topic("healthy", 1).unwrap();
    broker.move_leader("healthy", 0, 1).unwrap();
    let producer = start(broker, &[MEGABYTE]);
    for output in [numbered(0).partition(1), Output::to("healthy")] {
        producer.send(output).await.unwrap();
    }
    for partition in [1, 2] {
        broker.freeze_node(partition + 1).unwrap();
        while (producer.try_enqueue(sized(0, 10_000).partition(partition))).is_ok() {}
    }
    producer
}

/// Sends from a task of its own, which is polled only when it is woken.
fn spawn_send(producer: &Producer, output: Output) -> tokio::task::JoinHandle<bool> {
    let producer = producer.clone();
    tokio::task::spawn_local(async move { producer.send(output).await.is_ok() })
}

async fn assert_sent_soon(producer: &Producer, output: Output, count: usize) {
    let began = Instant::now();
    let sends = (0..count).map(|_| spawn_send(producer, output.clone()));
    assert!(join_all(sends).await.into_iter().all(Result::unwrap));
    assert!(began.elapsed() < 10 * SECOND, "{:?}", began.elapsed());
}

#[test]
fn small_keyless_records_that_wait_are_not_held_back_by_a_large_one() {
    run(async {
        let broker = three_brokers();
        let producer = with_stalled_partitions(&broker).await;
        spawn_send(&producer, Output::to("t").value(vec![0; 800_000]));
        sleep(6 * SECOND).await;
        assert_sent_soon(&producer, Output::to("t").value(vec![0; 10_000]), 100).await;
    });
}

#[test]
fn a_keyless_record_that_fits_no_available_partition_starves_no_other_topic() {
    run(async {
        let broker = three_brokers();
        broker.remove_leader("t", 0).unwrap();
        let producer = with_stalled_partitions(&broker).await;
        sleep(6 * SECOND).await;
        let large = |topic| Output::to(topic).value(vec![0; 180_000]);
        spawn_send(&producer, large("t"));
        assert_sent_soon(&producer, large("healthy"), 3).await;
    });
}

#[test]
fn senders_keep_their_order_when_the_metadata_of_their_topic_expires() {
    run(async {
        let broker = broker(2);
        broker.create_topic("other", 1).unwrap();
        let keys = [(MAX_RECORDS, "2"), ("metadata.max.age.ms", "200")];
        let producer = start(&broker, &keys);
        producer.send(numbered(0)).await.unwrap();
        broker.inject(next_write(Fault::delay(SECOND)));
        let fillers = [(); 2].map(|()| enqueue(&producer, Output::to("other")));
        let mut first = Box::pin(producer.send(numbered(1)));
        assert!(futures_util::poll!(&mut first).is_pending());
        join_all(fillers).await;
        let (second, first) = tokio::join!(biased; producer.send(numbered(2)), first);
        assert!(first.is_ok() && second.is_ok());
        assert_eq!(numbers(&broker), [0, 1, 2]);
    });
}

#[test]
fn a_large_record_for_one_partition_is_admitted_beside_a_bulk_load_without_keys() {
    run(async {
        let broker = broker_of(3, 12);
        let link = Link::default().round_trip(SECOND / 50);
        broker.set_link(link.bytes_per_second(10_000_000));
        let producer = start(&broker, &[("buffer.memory", "2097152")]);
        producer.send(numbered(0)).await.unwrap();
        for _ in 0..8 {
            let producer = producer.clone();
            let output = Output::to("t").value(vec![0; 10_000]);
            tokio::task::spawn_local(async move {
                while producer.enqueue(output.clone()).await.is_ok() {}
            });
        }
        sleep(SECOND / 4).await;
        let large = producer.enqueue(sized(1, 900_000).partition(1));
        let admitted = tokio::time::timeout(2 * SECOND, large).await;
        assert!(admitted.is_ok_and(|receipt| receipt.is_ok()));
    });
}

#[test]
fn senders_outside_tokio_keep_the_order_of_a_key_and_wait_for_no_other_key() {
    use std::task::{Context, Waker};
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let broker = TestBroker::builder().topic("t", 1).start();
    let broker = runtime.block_on(broker).unwrap();
    let builder = Producer::builder().bootstrap_servers(&broker.bootstrap_servers());
    let producer = builder.set(MAX_RECORDS, "3").build_blocking().unwrap();
    runtime.block_on(producer.send(numbered(0))).unwrap();
    broker.freeze_node(1).unwrap();
    let fillers = [(); 3].map(|()| enqueue(&producer, numbered(0)));
    let mut senders = [1, 1, 2].map(|key| Box::pin(producer.enqueue(numbered(key))));
    let mut context = Context::from_waker(Waker::noop());
    let mut is_admitted = |index: usize| senders[index].as_mut().poll(&mut context).is_ready();
    assert_eq!([0, 1, 2].map(&mut is_admitted), [false; 3]);
    broker.unfreeze_node(1).unwrap();
    runtime.block_on(join_all(fillers));
    assert_eq!([2, 1, 0].map(&mut is_admitted), [true, false, true]);
}

#[test]
fn keyless_records_avoid_a_partition_that_has_a_line() {
    run(async {
        let broker = broker(3);
        broker.set_link(Link::default().round_trip(SECOND / 10));
        let producer = start(&broker, &[MEGABYTE]);
        producer.send(numbered(0)).await.unwrap();
        for _ in 0..8 {
            spawn_send(&producer, sized(0, 300_000));
        }
        for _ in 0..10 {
            sleep(SECOND / 50).await;
            enqueue(&producer, Output::to("t").value(vec![0; 17_000]));
        }
    });
}

#[test]
fn only_the_first_senders_that_pass_a_lapsed_one_wake_it() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Context, Wake, Waker};
    struct Flag(AtomicBool);
    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[MEGABYTE]);
        let filler = enqueue(&producer, sized(0, 900_000));
        let is_woken = Arc::new(Flag(AtomicBool::new(false)));
        let waker = Waker::from(Arc::clone(&is_woken));
        let mut first = Box::pin(producer.enqueue(numbered(1)));
        let poll = first.as_mut().poll(&mut Context::from_waker(&waker));
        assert!(poll.is_pending());
        filler.await.unwrap();
        sleep(SECOND).await;
        // On another thread, the wake-up for the lapse may not have arrived yet.
        is_woken.0.store(false, Ordering::Relaxed);
        let mut second = Box::pin(producer.enqueue(numbered(2)));
        assert!(futures_util::poll!(&mut second).is_pending());
        assert!(is_woken.0.swap(false, Ordering::Relaxed));
        second.await.unwrap().await.unwrap();
        producer.send(numbered(3)).await.unwrap();
        assert!(!is_woken.0.load(Ordering::Relaxed));
    });
}

#[test]
fn keyless_records_prefer_a_partition_with_a_line_to_a_silent_broker() {
    run(async {
        let broker = three_brokers();
        broker.set_link(Link::default().round_trip(SECOND / 10));
        let producer = start(&broker, &[MEGABYTE]);
        producer.send(numbered(0)).await.unwrap();
        broker.freeze_node(1).unwrap();
        drop(enqueue(&producer, numbered(1)));
        sleep(SECOND).await;
        for partition in [1, 2].repeat(20) {
            spawn_send(&producer, sized(0, 200_000).partition(partition));
        }
        sleep(SECOND / 4).await;
        assert_sent_soon(&producer, Output::to("t"), 5).await;
    });
}
