//! A batch that is larger than the free budget, behind a slow application.

use std::time::Duration;

use consumer_app::Consumer;
use test_broker::TestBroker;
use tokio::time::sleep;

use super::{MIB, broker_of_large_batches, metrics};
use crate::support::delivered::Delivered;
use crate::support::{builder, fill_each, partitions, poll, produce_batches, run, tp};

const BUDGET: usize = 4 * MIB;
const SMALL: usize = 50_000;
const BACKLOG: usize = 500;
const LARGE_BATCHES: usize = 6;

fn slow_consumer(broker: &TestBroker) -> Consumer {
    builder(broker)
        .set("buffer.memory", &BUDGET.to_string())
        .set("max.poll.records", "1")
        .spawn_local()
        .unwrap()
}

/// Partition 0 has a backlog of small batches, buffered up to its read-ahead. Then partition 1 receives large batches.
async fn behind_a_backlog(nodes: i32, batches: usize, size: usize) -> (TestBroker, Consumer) {
    let broker = broker_of_large_batches(nodes, 4);
    produce_batches(&broker, 0, BACKLOG, SMALL);
    let consumer = slow_consumer(&broker);
    consumer.assign(partitions(4)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    produce_batches(&broker, 1, batches, size);
    (broker, consumer)
}

#[test]
fn it_is_discarded_at_most_once_and_takes_turns_with_the_backlog() {
    for (nodes, size) in [
        (2, 3 * MIB),
        (1, 3 * MIB),
        (4, 3 * MIB),
        (2, 5 * MIB),
        (1, 5 * MIB),
    ] {
        run(async {
            let (_broker, mut consumer) = behind_a_backlog(nodes, LARGE_BATCHES, size).await;
            let mut delivered = Delivered::default();
            let mut order = Vec::new();
            while order.len() < BACKLOG + LARGE_BATCHES {
                let records = poll(&mut consumer).await;
                assert!(!records.is_empty(), "stalled after {}", order.len());
                delivered.take(&records);
                order.extend(records.iter().map(|record| record.partition()));
                sleep(Duration::from_secs(1)).await;
            }
            // small records before each large one
            let turns: Vec<_> = order
                .split(|&partition| partition == 1)
                .map(<[_]>::len)
                .take(LARGE_BATCHES)
                .collect();
            let discarded = metrics(&consumer).await.discarded_replies;
            let case =
                format!("{nodes} nodes, {size} bytes: {discarded} discarded, turns {turns:?}");
            println!("{case}");
            assert!(discarded <= LARGE_BATCHES as u64, "{case}");
            // A broker rotates a session's partitions only in incremental responses, so the first of a new session is served twice.
            assert!(turns.windows(2).all(|pair| pair != [0, 0]), "{case}");
            assert!(turns.iter().all(|turn| *turn <= BUDGET / SMALL), "{case}");
        });
    }
}

#[test]
fn its_room_is_released_by_a_pause_a_seek_or_an_unassignment() {
    #[derive(Debug)]
    enum Change {
        Pause,
        Seek,
        Unassign,
    }
    for change in [Change::Pause, Change::Seek, Change::Unassign] {
        run(async {
            let (broker, consumer) = behind_a_backlog(2, 1, 3 * MIB).await;
            sleep(Duration::from_secs(100)).await;
            let before = metrics(&consumer).await;
            assert_eq!(before.discarded_replies, 1);
            match change {
                Change::Pause => consumer.pause([&tp(1)]).await.unwrap(),
                Change::Seek => consumer.seek(&tp(1), 1).await.unwrap(),
                Change::Unassign => consumer.assign([0, 2, 3].map(tp)).await.unwrap(),
            }
            // Both brokers are fetched from again, although the application has freed nothing.
            for partition in [2, 3] {
                produce_batches(&broker, partition, 1, 10);
            }
            sleep(Duration::from_secs(5)).await;
            let ends = [2, 3].map(|partition| consumer.known_end(&tp(partition)));
            assert_eq!(ends, [Some(1); 2], "{change:?}");
        });
    }
}

#[test]
fn it_is_discarded_at_most_once_among_busy_partitions_of_its_broker() {
    for (nodes, large) in [(1, 0), (1, 5), (2, 2), (2, 5), (3, 4)] {
        run(async {
            let broker = broker_of_large_batches(nodes, 6);
            produce_batches(&broker, large, 1, SMALL);
            produce_batches(&broker, large, 1, 3 * MIB);
            fill_each(&broker, 0..6, 120, SMALL);
            let mut consumer = slow_consumer(&broker);
            consumer.assign(partitions(6)).await.unwrap();
            let mut seconds = 0;
            while consumer.position(&tp(large)) < Some(2) {
                assert_eq!(poll(&mut consumer).await.len(), 1);
                sleep(Duration::from_secs(1)).await;
                seconds += 1;
            }
            let discarded = metrics(&consumer).await.discarded_replies;
            let case =
                format!("{nodes} nodes, partition {large}: {discarded} discarded, {seconds} s");
            println!("{case}");
            // Two rounds of one fetch per partition bring it to the front; then one budget drains.
            assert!(
                discarded <= 1 && seconds <= (2 * 6 * MIB + BUDGET) / SMALL,
                "{case}"
            );
        });
    }
}
