//! A batch that is larger than the free budget, behind a slow application.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::Consumer;
use test_broker::TestBroker;
use tokio::time::sleep;

use super::{MIB, broker_of_large_batches, metrics};
use crate::support::delivered::Delivered;
use crate::support::{builder, fill_each, partitions, poll, produce_batches, reader_of, run, tp};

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

/// Partition 0 has a backlog of small batches, buffered up to its read-ahead. Then partition 1
/// receives large batches.
async fn behind_a_backlog(nodes: i32, batches: usize, size: usize) -> (TestBroker, Consumer) {
    let broker = broker_of_large_batches(nodes, 4);
    produce_batches(&broker, 0, BACKLOG, SMALL);
    let consumer = slow_consumer(&broker);
    consumer.assign(partitions(4)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    produce_batches(&broker, 1, batches, size);
    (broker, consumer)
}

sweep!(a_large_batch_is_discarded_at_most_once_and_alternates_with_the_backlog);
fn a_large_batch_is_discarded_at_most_once_and_alternates_with_the_backlog(sweep: &Sweep) {
    for (nodes, size) in sweep.one_in(
        3,
        [
            (2, 3 * MIB),
            (1, 3 * MIB),
            (4, 3 * MIB),
            (2, 5 * MIB),
            (1, 5 * MIB),
        ],
    ) {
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
            // `turns` counts the small records delivered before each large one.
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
            // A broker rotates a session's partitions only in incremental responses, so the first
            // of a new session is served twice.
            assert!(turns.windows(2).all(|pair| pair != [0, 0]), "{case}");
            assert!(turns.iter().all(|turn| *turn <= BUDGET / SMALL), "{case}");
        });
    }
}

#[test]
fn memory_reserved_for_a_large_batch_is_released_by_pause_seek_or_unassign() {
    #[derive(Debug)]
    enum Change {
        Pause,
        Seek,
        Unassign,
    }
    for change in [Change::Pause, Change::Seek, Change::Unassign] {
        run(async {
            let (broker, consumer) = behind_a_backlog(2, 1, 7 * MIB / 2).await;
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
fn a_large_batch_is_discarded_at_most_once_among_busy_partitions() {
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

/// Returns the bytes of other records that are delivered between a 16 MiB batch's production and
/// its delivery, with the default budget.
async fn wait_behind(busy: i32, large: i32, read_first: usize, pace: Duration) -> usize {
    let broker = broker_of_large_batches(1, busy + 1);
    for partition in (0..=busy).filter(|partition| *partition != large) {
        produce_batches(&broker, partition, 5000 / busy as usize, SMALL);
    }
    let mut consumer = reader_of(&broker, busy + 1, &[("max.poll.records", "1")]).await;
    let mut read = 0;
    while consumer.position(&tp(large)) < Some(1) {
        if read == read_first {
            produce_batches(&broker, large, 1, 16 * MIB);
        }
        sleep(pace).await;
        assert_eq!(poll(&mut consumer).await.len(), 1);
        read += 1;
    }
    (read - read_first - 1) * SMALL
}

sweep!(a_large_batch_waits_for_about_one_budget_of_other_records);
fn a_large_batch_waits_for_about_one_budget_of_other_records(sweep: &Sweep) {
    const DEFAULT_BUDGET: usize = 64 * MIB;
    // The slow pace leaves the session idle for long enough to be touched.
    let [slow, fast] = [500, 5].map(Duration::from_millis);
    for (busy, large, read_first, pace) in sweep.one_of([
        (40, 40, 0, fast),
        (40, 40, 20, fast),
        (40, 40, 20, slow),
        (40, 20, 900, slow),
        (100, 100, 20, slow),
    ]) {
        let waited = run(wait_behind(busy, large, read_first, pace));
        let case = format!(
            "partition {large} of {busy} after {read_first} records, {pace:?} each: {waited} bytes"
        );
        println!("{case}");
        // Half a budget drains before the request that reveals the batch, and at most one more
        // before the batch fits.
        assert!(waited <= DEFAULT_BUDGET * 3 / 2, "{case}");
    }
}
