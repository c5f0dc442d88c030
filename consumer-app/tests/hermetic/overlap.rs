//! Fetching overlaps with the application's work. On the paused clock both take fixed times, so the
//! total time depends only on their overlap.

use std::time::Duration;

use consumer_app::Policy;
use test_broker::{ApiKey, Fault};

use crate::support::{broker, broker_of, builder, fill_each, partitions, poll, run};

const PARTITIONS: i32 = 4;
const BUFFERS: usize = 20;
/// The duration of a fetch. Each fetch fills the buffer with one batch per partition.
const FETCH: Duration = Duration::from_millis(20);
/// The time to process one record. A buffer holds four records, so processing it takes as long as
/// fetching it.
const WORK: Duration = Duration::from_millis(5);

/// Reads and processes all records. Returns the time taken, excluding the first fetch, which cannot
/// overlap with any work.
fn time_to_read(policy: Policy) -> Duration {
    run(async move {
        let broker = broker(PARTITIONS);
        fill_each(&broker, 0..PARTITIONS, BUFFERS, 1_000);
        broker.inject(Fault::delay(FETCH).on(ApiKey::Fetch));
        let mut consumer = builder(&broker)
            .fetch_policy(policy)
            .set("max.poll.records", "1")
            // Only one batch per partition fits into a response.
            .set("max.partition.fetch.bytes", "1500")
            .spawn_local()
            .unwrap();
        consumer.assign(partitions(PARTITIONS)).await.unwrap();
        let mut begun = None;
        for _ in 0..BUFFERS * PARTITIONS as usize {
            assert_eq!(poll(&mut consumer).await.len(), 1);
            begun.get_or_insert_with(tokio::time::Instant::now);
            tokio::time::sleep(WORK).await;
        }
        begun.map(|begun| begun.elapsed()).unwrap()
    })
}

#[test]
fn fetching_overlaps_completely_with_processing() {
    let work = WORK * BUFFERS as u32 * PARTITIONS as u32;
    let ours = time_to_read(Policy::ReadAhead);
    // Timers have a resolution of 1 ms, so each fetch may add that much.
    let grain = Duration::from_millis(BUFFERS as u64);
    assert!((work..=work + grain).contains(&ours), "{ours:?}");
}

/// From 4.0 on, Java sends no Fetch until the application has received the last buffered record. A
/// fetch then overlaps with only the last of four polls.
#[test]
fn with_javas_rule_a_fetch_overlaps_with_the_last_poll_alone() {
    let work = WORK * BUFFERS as u32 * PARTITIONS as u32;
    let waits = (FETCH - WORK) * (BUFFERS as u32 - 1);
    let rule = time_to_read(Policy::SkipNode);
    assert!(rule >= work + waits, "{rule:?}");
}

#[test]
fn the_stop_policy_resumes_every_broker_once_the_buffer_is_empty() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = builder(&broker)
            .fetch_policy(Policy::StopWhileBuffered)
            .spawn_local()
            .unwrap();
        consumer.assign(partitions(2)).await.unwrap();
        fill_each(&broker, 0..1, 1, 1_000);
        // The other broker's long poll ends while that record is buffered.
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(poll(&mut consumer).await.len(), 1);
        fill_each(&broker, 1..2, 1, 1_000);
        assert_eq!(poll(&mut consumer).await.len(), 1);
    });
}
