//! A handle's futures borrow nothing, and their calls take effect even if they are dropped. The
//! compiler checks the first property.

use consumer_app::{Consumer, ShareConsumer};

use crate::support::{
    broker, broker_with, consumer, offsets_of, partitions, poll, produce_each, reader_of, run,
    settle, tp,
};

#[test]
fn futures_of_a_handle_outlive_their_arguments() {
    run(async {
        let broker = broker_with(&[5, 7]);
        let consumer = consumer(&broker);
        let names = [String::from("t")];
        let pending: Vec<_> = names
            .iter()
            .map(|name| consumer.partitions_for(&name.clone()))
            .collect();
        for pending in pending {
            assert_eq!(pending.await.unwrap(), partitions(2));
        }
        consumer.assign(partitions(2)).await.unwrap();
        let ends: Vec<_> = (0..2)
            .map(|partition| consumer.seek_to_end(&tp(partition)))
            .collect();
        let mut found = Vec::new();
        for end in ends {
            found.push(end.await.unwrap());
        }
        assert_eq!(found, [5, 7]);
        let seeks: Vec<_> = (0..2)
            .map(|partition| consumer.seek(&tp(partition), 3))
            .collect();
        for seek in seeks {
            seek.await.unwrap();
        }
        let pausing = tokio::spawn(consumer.pause(&partitions(2)));
        pausing.await.unwrap().unwrap();
        let mut paused = consumer.paused();
        paused.sort_unstable();
        assert_eq!(paused, partitions(2));
    });
}

/// Most callers of `pause` in a poll loop do not await it. Here the futures are dropped before any
/// actor runs, and there are more calls than a mailbox holds.
#[test]
fn calls_take_effect_even_if_their_futures_are_dropped() {
    run(async {
        let broker = broker(3);
        produce_each(&broker, 0..3, 10);
        let mut consumer = consumer(&broker);
        drop(consumer.assign(partitions(3)));
        settle().await;
        let mut assigned = consumer.assignment();
        assigned.sort_unstable();
        assert_eq!(assigned, partitions(3));
        for offset in 0..40 {
            drop(consumer.seek(&tp(1), offset % 8));
        }
        drop(consumer.seek_to_end(&tp(2)));
        drop(consumer.pause([&tp(0)]));
        settle().await;
        assert_eq!(consumer.paused(), [tp(0)]);
        let records = poll(&mut consumer).await;
        assert_eq!(offsets_of(&records, 0), Vec::<i64>::new());
        assert_eq!(offsets_of(&records, 1), [7, 8, 9]);
        assert_eq!(consumer.position(&tp(2)), Some(10));
        drop(consumer.resume([&tp(0)]));
        let records = poll(&mut consumer).await;
        assert_eq!(offsets_of(&records, 0), Vec::from_iter(0..10));
        drop(consumer.unsubscribe());
        drop(consumer.assign_at([(tp(0), 4)]));
        let records = poll(&mut consumer).await;
        assert_eq!(offsets_of(&records, 0), Vec::from_iter(4..10));
        drop(consumer.unsubscribe());
        settle().await;
        assert_eq!(consumer.assignment(), []);
    });
}

#[test]
fn seek_returns_its_offset_after_later_polls() {
    run(async {
        let broker = broker_with(&[5]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let first = consumer.seek_to_beginning(&tp(0));
        assert_eq!(poll(&mut consumer).await.len(), 5);
        assert_eq!(first.await.unwrap(), 0);
    });
}

#[test]
fn spawned_task_can_borrow_its_consumer_across_an_await() {
    const fn is_sync<T: Sync>() {}
    async fn count_partitions(consumer: &Consumer) -> usize {
        consumer.partitions_for("t").await.unwrap().len()
    }
    is_sync::<ShareConsumer>();
    run(async {
        let broker = broker(2);
        let consumer = consumer(&broker);
        let task = tokio::spawn(async move { count_partitions(&consumer).await });
        assert_eq!(task.await.unwrap(), 2);
    });
}
