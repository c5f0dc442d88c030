//! A static cooperative member whose JoinGroup request is lost stays in the group, and misses the
//! generation that gives its partition to another member.

use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery};
use consumer_app::producer::Output;
use consumer_app::{Consumer, ConsumerBuilder, Records, TopicPartition, testing};
use test_broker::{ApiKey, Fault, FaultId, TestBroker};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::support::{Protocol, automatic, joined, members};
use crate::support::run;

const SECOND: Duration = Duration::from_secs(1);
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);

fn broker() -> TestBroker {
    let builder = TestBroker::builder().nodes(2).topic("t", 2).topic("out", 1);
    builder.start_in_memory().unwrap()
}

fn static_member(broker: &TestBroker, id: &str) -> ConsumerBuilder {
    automatic(broker, Protocol::Cooperative).set("group.instance.id", id)
}

/// Waits for the second member's JoinGroup request, and drops that of the first.
async fn lose_the_rejoin(broker: &TestBroker) {
    while members(broker) < 2 {
        sleep(SECOND / 1000).await;
    }
    broker.inject(Fault::silence().on(ApiKey::JoinGroup).times(1));
}

/// Copies the records in a transaction, and returns whether it has committed.
async fn copy(broker: &TestBroker, id: &str, consumer: &Consumer, records: &Records) -> bool {
    let builder = testing::builder(broker).set("transactional.id", id);
    let producer = builder.spawn_producer_local().unwrap();
    let mut transaction = producer.begin().await.unwrap();
    for record in records {
        let output = Output::to("out").value_copied(record.value().unwrap());
        transaction.enqueue(output).await.unwrap();
    }
    let member = consumer.group_metadata().await.unwrap();
    transaction.add_offsets(member, records.next_offsets());
    transaction.commit().await.is_ok()
}

async fn count_outputs(broker: &TestBroker) -> usize {
    let builder = testing::builder(broker).set("isolation.level", "read_committed");
    let mut reader = builder.spawn_local().unwrap();
    let partition = TopicPartition::new("out", 0);
    reader.assign([partition]).await.unwrap();
    let mut outputs = 0;
    for _ in 0..10 {
        outputs += reader.poll(SECOND).await.unwrap().len();
    }
    outputs
}

async fn until_hit(broker: &TestBroker, fault: FaultId) {
    while broker.fault_hits(fault) == 0 {
        sleep(SECOND / 1000).await;
    }
}

/// Waits until the group has continued without `one`. Both members then read the same record.
async fn assert_only_the_new_owner_commits(
    broker: &TestBroker,
    mut one: Consumer,
    mut two: Consumer,
) {
    while two.assignment().is_empty() {
        one.poll(SECOND / 2).await.unwrap();
        two.poll(SECOND / 2).await.unwrap();
    }
    let moved = two.assignment()[0].partition();
    broker.produce("t", moved, ["input"]).unwrap();
    let stale = one.poll(SECOND).await.unwrap();
    let records = two.poll(SECOND).await.unwrap();
    assert_eq!((stale.len(), records.len()), (1, 1));
    assert!(copy(broker, "two", &two, &records).await);

    // The first member's request times out, and it joins the next generation.
    sleep(15 * SECOND).await;
    assert!(!copy(broker, "one", &one, &stale).await);
    assert_eq!(count_outputs(broker).await, 1);
}

#[test]
fn a_consumer_cannot_commit_the_partition_that_has_moved() {
    run(async {
        let broker = broker();
        let member = |id| static_member(&broker, id).set("enable.auto.commit", "false");
        let mut one = joined(member("one"), 2).await;
        one.poll(10 * SECOND).await.unwrap();
        let two = member("two").spawn_local().unwrap();
        two.subscribe(["t"]).await.unwrap();
        lose_the_rejoin(&broker).await;
        assert_only_the_new_owner_commits(&broker, one, two).await;
    });
}

/// The first coordinator has not stored generation 2, so the next one completes another generation
/// 2, without the member.
#[test]
fn a_reused_number_does_not_hide_the_missed_generation() {
    run(async {
        let broker = broker();
        let member = |id| {
            static_member(&broker, id)
                .set("enable.auto.commit", "false")
                .set("session.timeout.ms", "600000")
        };
        let mut one = joined(member("one"), 2).await;
        one.poll(10 * SECOND).await.unwrap();
        let sync = broker.inject(Fault::silence().on(ApiKey::SyncGroup).times(1));
        one.enforce_rebalance("because").unwrap();
        until_hit(&broker, sync).await;
        let join = broker.inject(Fault::silence().on(ApiKey::JoinGroup).times(1));
        let coordinator = broker.coordinator("g").unwrap();
        let mut nodes = broker.node_ids().into_iter();
        let next = nodes.find(|node| *node != coordinator).unwrap();
        broker.move_coordinator("g", next).unwrap();
        until_hit(&broker, join).await;
        let two = member("two").spawn_local().unwrap();
        two.subscribe(["t"]).await.unwrap();
        assert_only_the_new_owner_commits(&broker, one, two).await;
    });
}

#[test]
fn a_processor_writes_each_output_once() {
    run(async {
        let broker = broker();
        let start = |id| {
            let processor = static_member(&broker, id).processor(["t"]).exactly_once();
            spawn_local(processor.run_transform(|input: Delivery| async move {
                Ok::<_, BoxError>([Output::to("out").value_copied(input.value().unwrap())])
            }))
        };
        let _one = start("one");
        sleep(10 * SECOND + SECOND / 2).await;
        let _two = start("two");
        lose_the_rejoin(&broker).await;
        sleep(REBALANCE_TIMEOUT + 2 * SECOND).await;
        broker.produce("t", 0, ["a"]).unwrap();
        broker.produce("t", 1, ["b"]).unwrap();
        sleep(60 * SECOND).await;
        assert_eq!(count_outputs(&broker).await, 2);
    });
}
