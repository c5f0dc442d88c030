//! `recv` returns one record at a time. Whatever happens between two calls, it returns no stale
//! record and loses none.

mod group;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, ConsumerConfig, Error, Message, Metrics, TimestampType};
use futures_util::FutureExt;
use futures_util::future::poll_immediate;
use record_batch::Compression;
use test_broker::{ApiKey, BatchBuilder, Fault, ProducerRecord, ResponseError, TestBroker};
use tokio::time::{sleep, timeout};

use crate::support::serving::CODECS;
use crate::support::{
    broker, broker_with, builder, partitions, poll, produce, produce_many, read, reader_of, run,
    settle, tp,
};

/// Longer than `auto.commit.interval.ms` and than a rebalance.
const WHILE: Duration = Duration::from_secs(20);

async fn result(consumer: &mut Consumer) -> Result<Message, Error> {
    timeout(WHILE, consumer.recv()).await.expect("a result")
}

async fn next(consumer: &mut Consumer) -> Message {
    result(consumer).await.unwrap()
}

/// The offsets of the next `count` messages.
async fn take(consumer: &mut Consumer, count: usize) -> Vec<i64> {
    let mut offsets = Vec::new();
    for _ in 0..count {
        offsets.push(next(consumer).await.offset());
    }
    offsets
}

async fn assert_nothing_arrives(consumer: &mut Consumer) {
    let received = timeout(WHILE, consumer.recv()).await;
    assert!(received.is_err(), "{received:?}");
}

/// The partition and the offset of the next result, which must be the end of a partition.
async fn end(consumer: &mut Consumer) -> (i32, i64) {
    match result(consumer).await {
        Err(Error::PartitionEof(eof)) => (eof.partition.partition(), eof.offset),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_message_has_the_fields_of_its_record_and_outlives_its_consumer() {
    for codec in CODECS {
        let messages = run(async {
            let broker = broker(2);
            let full = ProducerRecord::new("7").key("k").header("h", "v");
            let records = [full.clone().timestamp(5), full.timestamp(6), "".into()];
            broker.produce_compressed("t", 1, codec, records).unwrap();
            let mut consumer = reader_of(&broker, 2, &[]).await;
            let mut messages = Vec::new();
            for _ in 0..3 {
                messages.push(next(&mut consumer).await);
            }
            messages
        });
        let check = move || {
            for (offset, message) in (0..2).zip(&messages) {
                assert_eq!((message.topic(), message.partition()), ("t", 1));
                assert_eq!(
                    (message.offset(), message.timestamp()),
                    (offset, 5 + offset)
                );
                assert_eq!(message.timestamp_type(), TimestampType::CreateTime);
                assert_eq!(message.leader_epoch(), Some(0));
                assert_eq!(message.key_str().unwrap(), Some("k"));
                assert_eq!(message.value_json::<u8>().unwrap(), Some(7));
                assert_eq!(
                    message.headers().last("h").unwrap().value(),
                    Some(&b"v"[..])
                );
            }
            let last = messages[2].clone();
            assert_eq!((last.key(), last.value()), (None, Some(&b""[..])));
            let error = last.value_json::<u8>().unwrap_err();
            assert_eq!((error.partition, error.offset), (tp(1), 2));
        };
        std::thread::spawn(check).join().unwrap();
    }
}

/// Fills two partitions with batches of all sizes and codecs, gaps, markers and aborted records.
/// Returns the offsets that a `read_committed` consumer receives from each.
fn mixed_log(broker: &TestBroker, random: &mut fastrand::Rng) -> [Vec<i64>; 2] {
    [0, 1].map(|partition| {
        let (mut end, mut visible) = (0, Vec::new());
        for producer in 0..30 {
            let count = [1, 1, 3, 20][random.usize(..4)];
            let codec = CODECS[random.usize(..CODECS.len())];
            let commits = [None, Some(true), Some(false)][random.usize(..3)];
            let mut batch = BatchBuilder::new().base_offset(end).compression(codec);
            if commits.is_some() {
                batch = batch.producer(producer, 0, 0).transactional();
            }
            let batch = (0..count).fold(batch, |batch, _| batch.record("value"));
            broker.append_raw("t", partition, &batch.build()).unwrap();
            visible.extend((end..end + count).filter(|_| commits != Some(false)));
            end += count;
            if let Some(commits) = commits {
                let marker = BatchBuilder::end_transaction(producer, 0, commits).base_offset(end);
                broker.append_raw("t", partition, &marker.build()).unwrap();
                end += 1;
            }
            end += random.i64(0..2);
        }
        visible
    })
}

sweep!(any_order_of_calls_returns_each_partition_from_its_position);
fn any_order_of_calls_returns_each_partition_from_its_position(sweep: &Sweep) {
    for seed in sweep.one_in(10, 0..200) {
        println!("seed {seed}");
        run(random_calls(fastrand::Rng::with_seed(seed)));
    }
}

async fn random_calls(mut random: fastrand::Rng) {
    let broker = broker(2);
    let logs = mixed_log(&broker, &mut random);
    let keys = [
        ("isolation.level", "read_committed"),
        ("max.poll.records", "7"),
        ("max.partition.fetch.bytes", "1000"),
    ];
    let mut consumer = reader_of(&broker, 2, &keys).await;
    // For each partition, the index in its log of the next record, and whether it is paused.
    let (mut due, mut paused) = ([0; 2], [false; 2]);
    for step in 0.. {
        let is_ending = step >= 300;
        let (chosen, mut received) = (random.usize(..2), Vec::new());
        let name = tp(chosen as i32);
        let is_available = (0..2).any(|it| !paused[it] && due[it] < logs[it].len());
        // The commands' futures are dropped, so they are still pending at the next call.
        match random.u8(..20) {
            0 if !is_ending => {
                due[chosen] = random.usize(..logs[chosen].len());
                drop(consumer.seek(&name, logs[chosen][due[chosen]]));
            }
            1 if !is_ending => {
                paused[chosen] = true;
                drop(consumer.pause([&name]));
            }
            2 | 3 => {
                paused[chosen] = false;
                drop(consumer.resume([&name]));
            }
            4 => settle().await,
            5 | 6 => {
                let records = consumer.poll(Duration::ZERO).await.unwrap();
                received.extend(records.iter().map(|it| (it.partition(), it.offset())));
            }
            7 => {
                let batches = consumer.poll_batches(Duration::ZERO).await.unwrap();
                for records in batches.into_partitions().map(|it| it.decode().unwrap()) {
                    received.extend(records.iter().map(|it| (it.partition(), it.offset())));
                }
            }
            8..14 if is_available => {
                let message = next(&mut consumer).await;
                received.push((message.partition(), message.offset()));
            }
            _ => {
                if let Some(message) = consumer.recv().now_or_never().map(Result::unwrap) {
                    let position = consumer.position(message.topic_partition());
                    assert_eq!(position, Some(message.offset() + 1));
                    received.push((message.partition(), message.offset()));
                }
            }
        }
        for (partition, offset) in received {
            let partition = partition as usize;
            assert!(!paused[partition], "step {step}");
            assert_eq!(
                Some(&offset),
                logs[partition].get(due[partition]),
                "step {step}"
            );
            due[partition] += 1;
        }
        if is_ending && due == [logs[0].len(), logs[1].len()] {
            break;
        }
    }
}

#[test]
fn partitions_take_turns_of_max_poll_records() {
    run(async {
        let broker = broker_with(&[10, 10]);
        let mut consumer = reader_of(&broker, 2, &[("max.poll.records", "4")]).await;
        sleep(WHILE).await;
        let offsets = take(&mut consumer, 20).await;
        let turns = [0..4, 0..4, 4..8, 4..8, 8..10, 8..10];
        assert_eq!(offsets, Vec::from_iter(turns.into_iter().flatten()));
    });
}

#[test]
fn a_corrupt_batch_is_reported_after_the_records_before_it() {
    run(async {
        let broker = broker(1);
        let batch = |base| {
            BatchBuilder::new()
                .base_offset(base)
                .record("a")
                .record("b")
                .build()
        };
        for base in [0, 2, 4] {
            broker.append_raw("t", 0, &batch(base)).unwrap();
        }
        broker.inject(Fault::flip_records(batch(0).len() + 65, 0x40).partition("t", 0));
        let mut consumer = reader_of(&broker, 1, &[]).await;
        assert_eq!(take(&mut consumer, 2).await, [0, 1]);
        for _ in 0..2 {
            let error = result(&mut consumer).await.unwrap_err();
            assert!(
                matches!(error, Error::CorruptBatch { position: 2, .. }),
                "{error}"
            );
            assert_eq!(consumer.position(&tp(0)), Some(2));
        }
        broker.clear_faults();
        consumer.seek(&tp(0), 4).await.unwrap();
        assert_eq!(take(&mut consumer, 2).await, [4, 5]);
    });
}

#[test]
fn the_error_of_another_partition_interrupts_a_turn_and_costs_no_record() {
    run(async {
        let broker = broker_with(&[100, 0]);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        assert_eq!(take(&mut consumer, 2).await, [0, 1]);
        let denied = ResponseError::TopicAuthorizationFailed;
        broker.inject(
            Fault::error(denied)
                .on(ApiKey::Fetch)
                .partition("t", 1)
                .times(1),
        );
        sleep(WHILE).await;
        let error = result(&mut consumer).await.unwrap_err();
        assert_eq!(error.partition(), Some(&tp(1)), "{error}");
        assert_eq!(take(&mut consumer, 98).await, Vec::from_iter(2..100));
    });
}

#[test]
fn each_end_of_a_partition_is_reported_once_after_its_last_record() {
    run(async {
        let broker = broker_with(&[0, 0, 0]);
        let mut consumer = reader_of(&broker, 3, &[("enable.partition.eof", "true")]).await;
        sleep(WHILE).await;
        let mut ends = vec![end(&mut consumer).await.0];
        // A poll reports the ends that `recv` has left.
        let records = poll(&mut consumer).await;
        ends.extend(
            records
                .partition_eofs()
                .iter()
                .map(|eof| eof.partition.partition()),
        );
        ends.sort_unstable();
        assert_eq!(ends, [0, 1, 2]);
        for (count, total) in [(1, 1), (3, 4)] {
            produce(&broker, 0, count);
            take(&mut consumer, count).await;
            assert_eq!(end(&mut consumer).await, (0, total));
        }
        // A seek makes a signal stale.
        produce(&broker, 0, 2);
        take(&mut consumer, 2).await;
        consumer.seek(&tp(0), 5).await.unwrap();
        assert_eq!(take(&mut consumer, 1).await, [5]);
        let error = result(&mut consumer).await.unwrap_err();
        assert!(
            !error.needs_operator() && error.partition() == Some(&tp(0)),
            "{error}"
        );
        assert_nothing_arrives(&mut consumer).await;
    });
}

#[test]
fn a_backlog_does_not_hide_the_end_of_another_partition() {
    run(async {
        let broker = broker_with(&[1000, 0]);
        let mut consumer = reader_of(&broker, 2, &[("enable.partition.eof", "true")]).await;
        sleep(WHILE).await;
        assert_eq!(end(&mut consumer).await, (1, 0));
    });
}

#[test]
fn no_record_follows_an_unassignment_or_a_close() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        take(&mut consumer, 2).await;
        consumer.assign(partitions(0)).await.unwrap();
        assert!(matches!(
            result(&mut consumer).await,
            Err(Error::NothingAssigned)
        ));
        consumer.assign(partitions(1)).await.unwrap();
        assert_eq!(take(&mut consumer, 2).await, [0, 1]);
        let handle = consumer.handle();
        let (closed, received) = tokio::join!(biased; handle.close(WHILE), consumer.recv());
        closed.unwrap();
        assert!(matches!(received, Err(Error::Closed)), "{received:?}");
    });
}

#[test]
fn kept_messages_retain_nothing_of_the_budget() {
    const BUDGET: u64 = 1 << 20;
    for codec in [Compression::None, Compression::Lz4] {
        run(async {
            let broker = broker(4);
            for batch in 0..80 {
                let values = (0..10).map(|_| Vec::from_iter((0..5000).map(|_| fastrand::u8(..16))));
                broker
                    .produce_compressed("t", batch % 4, codec, values)
                    .unwrap();
            }
            let mut consumer =
                reader_of(&broker, 4, &[("buffer.memory", &BUDGET.to_string())]).await;
            let mut kept = Vec::new();
            for _ in 0..800 {
                kept.push(next(&mut consumer).await);
                let metrics = consumer.metrics().await.unwrap();
                // A full budget may be overdrawn by one decompressed batch.
                assert!(
                    metrics.memory_used <= BUDGET + (64 << 10),
                    "{}",
                    metrics.memory_used
                );
            }
            assert_nothing_arrives(&mut consumer).await;
            assert_eq!(consumer.metrics().await.unwrap().memory_kept, 0);
        });
    }
}

#[test]
fn recv_counts_the_same_records_and_bytes_as_poll_and_sends_no_more_messages() {
    for (batches, size) in [(1, 2000), (2000, 1)] {
        let [polled, received] = [false, true].map(|receives| {
            run(async {
                let broker = broker(1);
                produce_many(&broker, 0, batches, size);
                let mut consumer = reader_of(&broker, 1, &[]).await;
                if receives {
                    take(&mut consumer, 2000).await;
                } else {
                    read(&mut consumer, 2000).await;
                }
                consumer.metrics().await.unwrap()
            })
        });
        let counts = |it: &Metrics| (it.bytes_consumed(), it.fetched_per_byte_consumed());
        assert_eq!(received.records_consumed(), 2000);
        assert_eq!(counts(&received), counts(&polled));
        assert!(
            received.messages <= polled.messages,
            "{}",
            received.messages
        );
    }
}

#[test]
fn a_full_budget_causes_no_actor_message_per_compressed_batch() {
    run(async {
        let broker = broker(4);
        for batch in 0..4000 {
            let value = Vec::from_iter((0..1000).map(|_| fastrand::u8(..)));
            broker
                .produce_compressed("t", batch % 4, Compression::Lz4, [value])
                .unwrap();
        }
        let mut consumer = reader_of(&broker, 4, &[("buffer.memory", "1048576")]).await;
        take(&mut consumer, 4000).await;
        let metrics = consumer.metrics().await.unwrap();
        let (messages, responses) = (metrics.messages, metrics.data_bearing_responses);
        assert!(
            messages < 400,
            "{messages} messages for {responses} responses"
        );
    });
}

/// fede1024/rust-rdkafka#490 asks whether `select!` loses records, and in #665 a later call was
/// never woken.
#[test]
fn a_call_that_is_cancelled_as_its_record_arrives_loses_nothing() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        for round in 0..20 {
            tokio::select! {
                biased;
                () = async {
                    sleep(Duration::from_millis(round)).await;
                    produce(&broker, 0, 2);
                } => {}
                received = consumer.recv() => panic!("{received:?}"),
            }
            sleep(Duration::from_millis(round % 3)).await;
            let first = 2 * round as i64;
            assert_eq!(take(&mut consumer, 2).await, [first, first + 1]);
        }
    });
}

/// tulios/kafkajs#367: after a seek, `eachMessage` continued with the rest of its batch.
/// confluentinc/librdkafka#3471: a pause after the seek undid it.
#[test]
fn a_seek_discards_the_rest_of_the_batch_even_across_a_pause() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        take(&mut consumer, 3).await;
        drop(consumer.seek(&tp(0), 7));
        assert_eq!(take(&mut consumer, 2).await, [7, 8]);
        consumer.seek(&tp(0), 0).await.unwrap();
        consumer.pause([&tp(0)]).await.unwrap();
        assert_nothing_arrives(&mut consumer).await;
        consumer.resume([&tp(0)]).await.unwrap();
        assert_eq!(take(&mut consumer, 10).await, Vec::from_iter(0..10));
    });
}

/// confluentinc/confluent-kafka-dotnet#672: after a pause and a resume, the end of the partition
/// arrived without its record.
#[test]
fn a_resumed_partition_returns_its_records_before_its_end() {
    for read_before in [0, 2] {
        run(async {
            let broker = broker_with(&[3]);
            let mut consumer = reader_of(&broker, 1, &[("enable.partition.eof", "true")]).await;
            let mut offsets = take(&mut consumer, read_before).await;
            consumer.pause([&tp(0)]).await.unwrap();
            assert_nothing_arrives(&mut consumer).await;
            consumer.resume([&tp(0)]).await.unwrap();
            offsets.extend(take(&mut consumer, 3 - read_before).await);
            assert_eq!((offsets, end(&mut consumer).await), (vec![0, 1, 2], (0, 3)));
        });
    }
}

/// librdkafka 2.16 returns no error to a worker that has assigned an empty list.
#[test]
fn empty_assignment_waits_in_the_librdkafka_dialect() {
    run(async {
        let broker = broker_with(&[10]);
        let builder = builder(&broker).config(&ConsumerConfig::librdkafka());
        let mut consumer = builder.group_id("g").spawn_local().unwrap();
        let handle = consumer.handle();
        for _ in 0..2 {
            handle.assign(partitions(0)).await.unwrap();
            assert_nothing_arrives(&mut consumer).await;
            let (offsets, ()) = tokio::join!(take(&mut consumer, 1), async {
                settle().await;
                handle.assign_at([(tp(0), 3)]).await.unwrap();
            });
            assert_eq!(offsets, [3]);
        }
        handle.unsubscribe().await.unwrap();
        assert!(matches!(
            result(&mut consumer).await,
            Err(Error::NothingAssigned)
        ));
        handle.assign(partitions(0)).await.unwrap();
        let (received, closed) = tokio::join!(result(&mut consumer), async {
            settle().await;
            handle.close(WHILE).await
        });
        closed.unwrap();
        assert!(matches!(received, Err(Error::Closed)), "{received:?}");
    });
}

/// Returns a consumer with prefetched records from offset 1 on. Each takes a whole turn, as when
/// the application is slow.
async fn with_backlog(broker: &TestBroker) -> Consumer {
    let mut consumer = reader_of(broker, 1, &[("max.poll.records", "1")]).await;
    next(&mut consumer).await;
    settle().await;
    consumer
}

/// The executor of another runtime, which blocks tokio's scheduler.
#[derive(Default)]
struct Executor {
    wakes: AtomicUsize,
}

impl Wake for Executor {
    fn wake(self: Arc<Self>) {
        self.wakes.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn loop_with_a_backlog_yields_and_wakes_itself() {
    run(async {
        let broker = broker_with(&[1000]);
        let mut consumer = with_backlog(&broker).await;
        let executor = Arc::new(Executor::default());
        let (waker, mut yields) = (Waker::from(Arc::clone(&executor)), 0);
        for number in 0..600 {
            if number < 300 {
                sleep(Duration::from_millis(1)).await;
            }
            let mut call = pin!(consumer.recv());
            while call
                .as_mut()
                .poll(&mut Context::from_waker(&waker))
                .is_pending()
            {
                yields += 1;
                assert_eq!(executor.wakes.load(Ordering::Relaxed), yields);
            }
        }
        assert!((60..=150).contains(&yields), "{yields}");
    });
}

#[test]
fn now_or_never_returns_every_buffered_record() {
    run(async {
        let broker = broker_with(&[600]);
        let mut consumer = with_backlog(&broker).await;
        for offset in 1..600 {
            if offset < 300 {
                sleep(Duration::from_millis(1)).await;
            }
            let message = consumer.recv().now_or_never().unwrap();
            assert_eq!(message.unwrap().offset(), offset);
        }
    });
}

#[test]
fn caller_that_does_not_wait_gets_many_records_between_yields() {
    run(async {
        let broker = broker_with(&[500]);
        let mut consumer = with_backlog(&broker).await;
        let mut empty = 0;
        for _ in 0..400 {
            sleep(Duration::from_millis(5)).await;
            if poll_immediate(consumer.recv()).await.is_none() {
                empty += 1;
            }
        }
        assert!(empty <= 400 / 128, "{empty}");
    });
}

#[test]
fn now_or_never_leaves_a_due_yield_to_the_next_call_that_waits() {
    run(async {
        let broker = broker_with(&[500]);
        let mut consumer = reader_of(&broker, 1, &[("max.poll.records", "2")]).await;
        next(&mut consumer).await;
        let waker = Waker::from(Arc::new(Executor::default()));
        // The last of these calls begins a turn.
        for _ in 0..400 {
            consumer.recv().now_or_never().unwrap().unwrap();
        }
        let call = pin!(consumer.recv());
        assert!(call.poll(&mut Context::from_waker(&waker)).is_pending());
    });
}
