//! With many partitions, idle ones add no requests or messages, and the cost of active ones grows
//! at most linearly.

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, Metrics, TopicPartition};
use futures_util::future::join_all;
use test_broker::{ApiKey, Fault, RequestSummary, ResponseError, TestBroker};
use tokio::task::yield_now;

use crate::support::delivered::Delivered;
use crate::support::traffic::fetches;
use crate::support::{broker_of, poll, produce, produce_each, reader_of, run, settle, tp};

/// The numbers of partitions and nodes to test.
fn sizes(sweep: &Sweep) -> Vec<(i32, i32)> {
    let large = sweep.size(&[500][..], &[1_000, 10_000]);
    let large = large.iter().flat_map(|&count| [(count, 1), (count, 6)]);
    [(1, 1), (100, 1)].into_iter().chain(large).collect()
}

/// Returns a broker, and a consumer that has already fetched from each of its `count` empty
/// partitions.
async fn idle(nodes: i32, count: i32) -> (TestBroker, Consumer) {
    let broker = broker_of(nodes, count);
    let mut consumer = reader_of(&broker, count, &[("max.poll.records", "10000")]).await;
    assert!(poll(&mut consumer).await.is_empty());
    (broker, consumer)
}

async fn metrics(consumer: &Consumer) -> Metrics {
    consumer.metrics().await.unwrap()
}

/// Counts the partitions in all ListOffsets requests.
fn looked_up(broker: &TestBroker) -> usize {
    let named = |summary| match summary {
        RequestSummary::ListOffsets { partitions, .. } => partitions.len(),
        _ => 0,
    };
    broker
        .requests_of(ApiKey::ListOffsets)
        .into_iter()
        .map(|request| named(request.summary))
        .sum()
}

sweep!(startup_lists_each_partition_once_in_a_few_requests_per_node);
fn startup_lists_each_partition_once_in_a_few_requests_per_node(sweep: &Sweep) {
    for (count, nodes) in sizes(sweep) {
        run(async {
            let (broker, consumer) = idle(nodes, count).await;
            let (count, nodes) = (count as usize, nodes as usize);
            assert_eq!(looked_up(&broker), count);
            let requests = |api| broker.requests_of(api).len();
            assert!(requests(ApiKey::ListOffsets) <= nodes.min(count));
            assert!(
                requests(ApiKey::Metadata) <= 2,
                "{}",
                requests(ApiKey::Metadata)
            );
            let named: usize = fetches(&broker)
                .iter()
                .map(|(_, fetch)| fetch.partitions.len())
                .sum();
            assert_eq!(named, count, "of {count} partitions on {nodes} nodes");
            let messages = metrics(&consumer).await.messages;
            let most = 30 + 5 * fetches(&broker).len() as u64;
            assert!(
                messages <= most,
                "{messages} messages for {count} partitions on {nodes} nodes"
            );
        });
    }
}

/// Delivers 100 records one at a time, each from one of `count` partitions. Returns the numbers of
/// actor messages, Fetch requests, partitions in those requests, and bytes received.
async fn cost_of_100(nodes: i32, count: i32) -> [u64; 4] {
    let (broker, mut consumer) = idle(nodes, count).await;
    broker.clear_requests();
    let before = metrics(&consumer).await;
    for round in 0..100 {
        let partition = round * 7919 % count;
        produce(&broker, partition, 1);
        let records = poll(&mut consumer).await;
        assert_eq!(records.len(), 1);
        drop(records);
        settle().await;
    }
    let after = metrics(&consumer).await;
    assert_eq!(
        after.data_bearing_responses - before.data_bearing_responses,
        100
    );
    let named: usize = fetches(&broker)
        .iter()
        .map(|(_, fetch)| fetch.partitions.len())
        .sum();
    [
        after.messages - before.messages,
        after.fetch_requests - before.fetch_requests,
        named as u64,
        after.bytes_received - before.bytes_received,
    ]
}

sweep!(a_record_costs_the_same_among_many_idle_partitions);
fn a_record_costs_the_same_among_many_idle_partitions(sweep: &Sweep) {
    let alone = run(cost_of_100(1, 1));
    for (count, nodes) in sizes(sweep) {
        let cost = run(cost_of_100(nodes, count));
        // The 10 % margin covers a partition being listed once more after its offset moves, and the
        // other nodes' long polls.
        let most = alone.map(|alone| alone + alone / 10);
        let more = cost.iter().zip(most).any(|(&cost, most)| cost > most);
        assert!(
            !more,
            "{count} partitions on {nodes} nodes: {cost:?}, one partition: {alone:?}"
        );
    }
}

sweep!(records_in_many_partitions_take_few_responses_per_node);
fn records_in_many_partitions_take_few_responses_per_node(sweep: &Sweep) {
    for (count, nodes) in sizes(sweep) {
        run(async {
            let (broker, mut consumer) = idle(nodes, count).await;
            let before = metrics(&consumer).await;
            produce_each(&broker, 0..count, 1);
            let mut read = 0;
            while read < count as usize {
                let records = poll(&mut consumer).await;
                assert!(!records.is_empty(), "{read} records of {count}");
                read += records.len();
            }
            let after = metrics(&consumer).await;
            let responses = after.data_bearing_responses - before.data_bearing_responses;
            // The first record completes the long poll, and the next response brings the rest.
            assert!(
                responses <= 3 * nodes as u64,
                "{responses} responses for {count} partitions on {nodes} nodes"
            );
            for partition in (0..count).step_by(97) {
                assert_eq!(consumer.position(&tp(partition)), Some(1));
            }
        });
    }
}

#[test]
fn concurrent_offset_lookups_share_a_few_requests_per_node() {
    for count in [50, 500] {
        run(async {
            let (broker, consumer) = idle(3, count).await;
            produce(&broker, 0, 7);
            broker.clear_requests();
            // Each partition has two calls, which a request must not name twice.
            let names = Vec::from_iter((0..2 * count).map(|call| tp(call / 2)));
            let ends = join_all(names.iter().map(|name| consumer.end_offsets([name]))).await;
            for (name, end) in names.iter().zip(ends) {
                assert_eq!(end.unwrap()[name], if *name == tp(0) { 7 } else { 0 });
            }
            assert!(looked_up(&broker) < names.len());
            let rewinds = names.iter().map(|name| consumer.seek_to_beginning(name));
            assert!(join_all(rewinds).await.iter().all(Result::is_ok));
            let requests = broker.requests_of(ApiKey::ListOffsets).len();
            assert!(requests <= 60, "{requests} requests for {count} partitions");
        });
    }
}

/// One failed lookup sends the buffer a message for each partition. Actix handles at most 256 of
/// them before it runs the other actors, whose responses, offers and leader changes must keep their
/// order.
#[test]
fn fetching_continues_while_1000_messages_wait_for_the_buffer() {
    run(async {
        let broker = broker_of(2, 2);
        broker.create_topic("denied", 2_000).unwrap();
        let denial = Fault::error(ResponseError::TopicAuthorizationFailed);
        broker.inject(denial.on(ApiKey::ListOffsets).topic("denied"));
        let mut consumer = reader_of(&broker, 2, &[]).await;
        assert!(poll(&mut consumer).await.is_empty());
        // These partitions have the same leader.
        let denied = (0..1_000).map(|index| TopicPartition::new("denied", 2 * index));
        let before = metrics(&consumer).await.messages;
        consumer.assign(denied.chain([tp(0), tp(1)])).await.unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        // The paused clock stands still meanwhile, so some responses arrive in the middle of the
        // burst.
        for _ in 0..50 {
            produce_each(&broker, 0..2, 1);
            yield_now().await;
        }
        settle().await;
        assert!(metrics(&consumer).await.messages - before > 1_000);
        consumer.assign([tp(0), tp(1)]).await.unwrap();
        let mut delivered = Delivered::default();
        delivered.read_to(&mut consumer, 100).await;
        produce_each(&broker, 0..2, 1);
        delivered.read_to(&mut consumer, 102).await;
        assert_eq!(metrics(&consumer).await.unasked_partitions, 0);
    });
}
