//! Large groups, and a large subscription.

use std::collections::BTreeSet;
use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, TopicPartition};
use test_broker::{ApiKey, TestBroker};
use tokio::sync::watch;
use tokio::time::Instant;

use super::support::{Protocol, automatic, each, each_of, manual, members};

sweep!(a_large_group_becomes_and_stays_stable);
fn a_large_group_becomes_and_stays_stable(sweep: &Sweep) {
    let (count, partitions) = sweep.size((10, 50), (100, 500));
    each(|protocol| async move {
        let broker = TestBroker::builder()
            .topic("t", partitions)
            .start_in_memory()
            .unwrap();
        let (end, ending) = watch::channel(());
        let mut tasks = Vec::new();
        for _ in 0..count {
            let builder = manual(&broker, protocol).set("fetch.max.wait.ms", "5000");
            let mut consumer = builder.spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            let ending = ending.clone();
            tasks.push(tokio::task::spawn_local(async move {
                while !ending.has_changed().unwrap() {
                    consumer.poll(Duration::from_secs(2)).await.unwrap();
                }
                consumer
            }));
        }
        // The group has settled when each member has five partitions.
        let settled = |group: &test_broker::GroupDescription| {
            let mut sizes = group.members.iter().map(|member| member.assignment.len());
            group.members.len() == count && sizes.all(|size| size == 5)
        };
        let settling = broker.wait_for_group("g", settled);
        let limit = Duration::from_secs(300);
        tokio::time::timeout(limit, settling)
            .await
            .expect("the group becomes stable");
        let generation = broker.group("g").unwrap().generation;
        tokio::time::sleep(Duration::from_secs(120)).await;
        assert_eq!(broker.group("g").unwrap().generation, generation);
        end.send(()).unwrap();
        let mut owned = BTreeSet::new();
        for task in tasks {
            let consumer = task.await.unwrap();
            owned.extend(consumer.assignment());
        }
        assert_eq!(owned.len(), partitions as usize);
        assert_eq!(members(&broker), count);
    });
}

sweep!(a_pattern_over_300_topics_finds_new_partitions_with_few_requests);
/// The consumer requests metadata once per `metadata.max.age.ms`, plus a few times for the change.
fn a_pattern_over_300_topics_finds_new_partitions_with_few_requests(sweep: &Sweep) {
    const TOPICS: usize = 300;
    const ADDED: i32 = 200;
    const MAX_AGE: Duration = Duration::from_secs(5);
    each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
        let broker = TestBroker::builder().nodes(3).start_in_memory().unwrap();
        for topic in 0..TOPICS {
            let topic = format!("orders-{topic}");
            broker.create_topic(&topic, 1).unwrap();
            broker.produce(&topic, 0, ["a", "b"]).unwrap();
        }
        broker.create_topic("other", 1).unwrap();
        let max_age = MAX_AGE.as_millis().to_string();
        let builder = automatic(&broker, protocol).set("metadata.max.age.ms", &max_age);
        let mut consumer = builder.spawn_local().unwrap();
        let begin = Instant::now();
        consumer.subscribe_pattern("orders-.*").await.unwrap();
        let mut received = BTreeSet::new();
        read_until(&mut consumer, &mut received, 2 * TOPICS).await;
        broker.add_partitions("orders-7", 1 + ADDED).unwrap();
        for partition in 1..=ADDED {
            broker.produce("orders-7", partition, ["c"]).unwrap();
        }
        read_until(&mut consumer, &mut received, 2 * TOPICS + 200).await;
        assert_eq!(consumer.assignment().len(), TOPICS + 200);
        for _ in 0..100 {
            assert!(
                consumer
                    .poll(Duration::from_secs(1))
                    .await
                    .unwrap()
                    .is_empty()
            );
        }
        let regular = begin.elapsed().as_secs() / MAX_AGE.as_secs();
        let requests = broker.requests_of(ApiKey::Metadata).len() as u64;
        assert!(
            requests <= regular + 10,
            "{protocol:?}: {requests} requests, {regular} regular ones"
        );
    });
}

/// Polls until `count` distinct records have been delivered, and fails on a duplicate.
async fn read_until(
    consumer: &mut Consumer,
    received: &mut BTreeSet<(TopicPartition, i64)>,
    count: usize,
) {
    while received.len() < count {
        let records = consumer.poll(Duration::from_secs(1)).await.unwrap();
        for record in &records {
            let place = (record.topic_partition().clone(), record.offset());
            assert!(received.insert(place), "twice: {record:?}");
        }
    }
    assert_eq!(received.len(), count);
}
