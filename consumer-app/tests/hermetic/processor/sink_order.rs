//! After a write that has failed in part, the last write of a key is still that of its highest
//! offset.

use consumer_app::processor::{
    BadRecords, DeadLetter, DeadLetterSink, Order, Outage, Permanent, RetryAfter,
};
use test_broker::{ApiKey, Fault};

use super::*;
use crate::support::run;

type Rejection = fn() -> BoxError;

const RETRIED: [Rejection; 3] = [
    || Outage::new("too many requests").into(),
    || "version conflict".into(),
    || RetryAfter::new("locked", SECOND * 5).into(),
];
const MALFORMED: Rejection = || Permanent::new("malformed").into();

/// Runs a sink whose store writes each row unless `reject` returns an error for its offset.
fn bulk(
    rows: &Journal,
    processor: Processor,
    reject: impl Fn(i64) -> Option<BoxError> + Send + Sync + 'static,
) -> Service {
    let (stop, stopped) = oneshot::channel();
    let (handle, written) = (processor.handle(), rows.clone());
    let write = move |batch: Vec<Delivery>| {
        let mut bad = BadRecords::others_written();
        for (index, row) in batch.iter().enumerate() {
            match reject(row.offset()) {
                Some(error) => bad = bad.with(index, error),
                None => written.add(row),
            }
        }
        std::future::ready(bad.into_result())
    };
    let processor = processor.local().shutdown_on(stopped);
    Service {
        journal: rows.clone(),
        handle,
        stop,
        task: spawn_local(processor.run_sink(100, SECOND, write)),
    }
}

fn once(offset: i64, error: Rejection) -> impl Fn(i64) -> Option<BoxError> + Send + Sync {
    let calls = Counter::default();
    move |row| (calls.count_if(row == offset) && calls.get() == 1).then(error)
}

#[test]
fn the_records_that_are_ordered_after_a_retried_one_are_written_again() {
    for (order, has_keys, again) in [
        (Order::Key, true, &[2, 4][..]),
        (Order::Key, false, &[2, 3, 4, 5]),
        (Order::Partition, true, &[2, 3, 4, 5]),
        (Order::Unordered, true, &[2]),
    ] {
        for (error, concurrency) in RETRIED
            .into_iter()
            .flat_map(|error| [(error, 1), (error, 4)])
        {
            run(async {
                let (broker, rows) = (broker(1), Journal::default());
                let records = (0..6).map(|offset| match has_keys {
                    true => ProducerRecord::new("v").key((offset % 2).to_string()),
                    false => ProducerRecord::new("v"),
                });
                broker.produce("t", 0, records).unwrap();
                let sink = processor(&broker).order(order).concurrency(concurrency);
                let service = bulk(&rows, sink, once(2, error));
                until(|| committed(&broker, 0) == 6).await;
                assert_eq!(rows.offsets(0), [&[0, 1, 3, 4, 5], again].concat());
                assert_eq!(service.handle.metrics().succeeded, 6);
            });
        }
    }
}

#[test]
fn the_same_key_in_another_partition_is_not_written_again() {
    run(async {
        let (broker, rows) = (keyed(2, 2, 1), Journal::default());
        let _service = bulk(&rows, processor(&broker), once(1, RETRIED[0]));
        until(|| (0..2).all(|partition| committed(&broker, partition) == 2)).await;
        assert_eq!([rows.offsets(0), rows.offsets(1)], [[0, 1], [0, 1]]);
    });
}

#[test]
fn a_restart_before_the_retry_writes_the_later_records_of_the_key_again() {
    for error in RETRIED.into_iter().chain([MALFORMED]) {
        run(async {
            let (broker, rows) = (keyed(1, 6, 2), Journal::default());
            let sink = processor(&broker).max_attempts(1000);
            let service = bulk(&rows, sink, move |row| (row == 2).then(error));
            sleep(SECOND * 20).await;
            drop(service.stop);
            // A permanent error has stopped the processor by now.
            drop(service.task.await.unwrap());
            assert_eq!(finish(&broker, 6).await, [2, 4]);
        });
    }
}

#[test]
fn a_record_that_is_given_up_at_once_repeats_no_other() {
    for has_letters in [false, true] {
        run(async {
            let (broker, rows) = (with_dead_letters(keyed(1, 6, 1)), Journal::default());
            let sink = match has_letters {
                true => processor(&broker).dead_letter_topic("dead"),
                false => processor(&broker).skip_failed(),
            };
            let _service = bulk(&rows, sink, |row| (row % 3 == 1).then(MALFORMED));
            until(|| committed(&broker, 0) == 6).await;
            assert_eq!(rows.offsets(0), [0, 2, 3, 5]);
            assert_eq!(letters(&broker), 2 * i64::from(has_letters));
        });
    }
}

#[test]
fn a_record_that_is_given_up_after_its_retries_is_followed_by_the_later_ones() {
    run(async {
        let (broker, rows) = (with_dead_letters(keyed(1, 3, 1)), Journal::default());
        let sink = processor(&broker).dead_letter_topic("dead");
        let _service = bulk(&rows, sink, |row| (row == 1).then(RETRIED[1]));
        until(|| committed(&broker, 0) == 3).await;
        assert_eq!((rows.offsets(0), letters(&broker)), (vec![0, 2, 2], 1));
    });
}

/// The next owner may succeed in writing the record, and must then write the newer values over it.
#[test]
fn later_records_of_a_key_stay_unfinished_until_the_dead_letter_is_written() {
    for first_write in [2, 3] {
        run(async {
            let broker = with_dead_letters(keyed(1, first_write, 1));
            broker.inject(Fault::delay(SECOND * 3600).on(ApiKey::Produce));
            let sink = processor(&broker).dead_letter_topic("dead");
            let service = bulk(&Journal::default(), sink, |row| (row == 1).then(MALFORMED));
            sleep(SECOND * 10).await;
            append(&broker, 0, (first_write..4).map(|_| 0), 1);
            sleep(SECOND * 10).await;
            service.stop().await;
            assert_eq!(finish(&broker, 4).await, [1, 2, 3]);
        });
    }
}

#[test]
fn a_dead_letter_sink_stores_the_letters_of_a_key_in_order() {
    /// Stores a later letter faster than an earlier one.
    struct Table(Journal);
    impl DeadLetterSink for Table {
        async fn write(&self, letter: DeadLetter) -> Handled {
            sleep(SECOND / (1 + letter.record.offset() as u32)).await;
            self.0.add(&letter.record);
            Ok(())
        }
    }
    run(async {
        let (broker, letters) = (keyed(1, 6, 1), Journal::default());
        let sink = processor(&broker).dead_letter_sink(Table(letters.clone()));
        let _service = bulk(&Journal::default(), sink, |row| (row != 3).then(MALFORMED));
        until(|| committed(&broker, 0) == 6).await;
        assert_eq!(letters.offsets(0), [0, 1, 2, 4, 5]);
    });
}

#[test]
fn skipping_a_later_record_does_not_let_its_key_pass_an_unwritten_dead_letter() {
    run(async {
        let (broker, rows) = (with_dead_letters(keyed(1, 2, 1)), Journal::default());
        broker.inject(Fault::delay(SECOND * 20).on(ApiKey::Produce).times(1));
        let sink = processor(&broker).dead_letter_topic("dead");
        let service = bulk(&rows, sink, |row| (row == 0).then(MALFORMED));
        until(|| rows.len() == 1).await;
        sleep(SECOND).await;
        let partition = consumer_app::TopicPartition::new("t", 0);
        service.handle.skip(&partition, 1).await.unwrap();
        append(&broker, 0, [0, 0], 1);
        sleep(SECOND * 10).await;
        assert_eq!(rows.offsets(0), [1]);
        until(|| committed(&broker, 0) == 4).await;
        assert_eq!((rows.offsets(0), letters(&broker)), (vec![1, 2, 3], 1));
    });
}

#[test]
fn a_skip_finishes_a_dead_letter_that_waits_behind_others_of_its_key() {
    for offset in [6, 9] {
        run(async {
            let broker = with_dead_letters(keyed(1, 10, 1));
            broker.remove_leader("dead", 0).unwrap();
            let sink = processor(&broker).dead_letter_topic("dead");
            let reject = |row: i64| (row % 3 == 0).then(MALFORMED);
            let service = bulk(&Journal::default(), sink, reject);
            sleep(SECOND * 5).await;
            let partition = consumer_app::TopicPartition::new("t", 0);
            service.handle.skip(&partition, offset).await.unwrap();
            sleep(SECOND).await;
            assert_eq!(service.handle.metrics().skipped, 1);
        });
    }
}

#[test]
fn a_skip_finishes_a_dead_letter_that_waits_behind_an_operators_letter() {
    run(async {
        let (broker, rows) = (with_dead_letters(keyed(1, 2, 1)), Journal::default());
        broker.remove_leader("dead", 0).unwrap();
        let sink = processor(&broker).dead_letter_topic("dead");
        let service = bulk(&rows, sink, |row| (row < 2).then(MALFORMED));
        sleep(SECOND * 5).await;
        let partition = consumer_app::TopicPartition::new("t", 0);
        let letter = service.handle.dead_letter(&partition, 0);
        tokio::time::timeout(SECOND, letter).await.unwrap_err();
        service.handle.skip(&partition, 1).await.unwrap();
        append(&broker, 0, [0, 0], 1);
        sleep(SECOND * 5).await;
        assert_eq!(service.handle.metrics().skipped, 1);
        // The key's later records still wait for the letter.
        assert_eq!(rows.len(), 0);
        broker.move_leader("dead", 0, broker.node_ids()[0]).unwrap();
        until(|| committed(&broker, 0) == 4).await;
        assert_eq!((rows.offsets(0), letters(&broker)), (vec![2, 3], 1));
    });
}

/// Runs batches over six records of two alternating keys, and names offset 2 in its first two
/// calls. Returns each call's offsets and its time since the first call.
async fn batches_with_a_bad_record(
    others: fn() -> BadRecords,
    error: Rejection,
) -> Vec<(Vec<i64>, std::time::Duration)> {
    let (broker, rejections) = (keyed(1, 6, 2), Counter::default());
    let (sender, calls) = std::sync::mpsc::channel();
    let handler = move |batch: Vec<Delivery>| {
        let offsets = Vec::from_iter(batch.iter().map(Delivery::offset));
        let index = offsets.iter().position(|offset| *offset == 2);
        let is_rejected = rejections.count_if(index.is_some()) && rejections.get() <= 2;
        sender.send((offsets, actor_kit::now())).unwrap();
        std::future::ready(match index {
            Some(index) if is_rejected => Err(others().with(index, error())),
            _ => Ok(()),
        })
    };
    let skipping = processor(&broker)
        .order(Order::Key)
        .max_attempts(5)
        .skip_failed();
    let stopping = skipping.shutdown_on(until(|| committed(&broker, 0) == 6));
    stopping.run_batches(10, handler).await.unwrap();
    let calls = Vec::from_iter(calls.try_iter());
    assert_eq!(calls[0].0, [0, 1, 2, 3, 4, 5]);
    let began = calls[0].1;
    Vec::from_iter(calls.into_iter().map(|(offsets, at)| (offsets, at - began)))
}

#[test]
fn a_batch_repeats_only_its_named_record_and_the_later_ones_of_that_key() {
    let retried = RETRIED.map(|error| (error, &[2, 2, 4][..]));
    for (error, expected) in retried.into_iter().chain([(MALFORMED, &[2, 4][..])]) {
        run(async {
            let calls = batches_with_a_bad_record(BadRecords::others_written, error).await;
            let repeated = calls.into_iter().skip(1).flat_map(|(offsets, _)| offsets);
            assert_eq!(Vec::from_iter(repeated), expected);
        });
    }
}

#[test]
fn a_named_record_of_a_batch_waits_for_its_delay() {
    run(async {
        let calls = batches_with_a_bad_record(BadRecords::others_written, RETRIED[2]).await;
        assert!(calls[1].1 >= SECOND * 5, "{calls:?}");
    });
}

#[test]
fn a_batch_that_has_written_nothing_repeats_each_key_in_order() {
    run(async {
        let calls = batches_with_a_bad_record(BadRecords::nothing_written, MALFORMED).await;
        let repeated = calls.into_iter().skip(1).flat_map(|(offsets, _)| offsets);
        let (even, odd): (Vec<_>, Vec<_>) = repeated.partition(|offset| offset % 2 == 0);
        assert_eq!([even, odd], [[0, 2, 4], [1, 3, 5]]);
    });
}
