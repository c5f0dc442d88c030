//! A partition returns to a member that knew the topic before it was recreated.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::Order;
use test_broker::{ApiKey, Fault, ResponseError};

use super::pipeline::{cluster, extend, start};
use super::*;
use crate::support::run;

/// The range assignor prefers the lower instance id.
fn instance(broker: &TestBroker, id: &str, is_exactly_once: bool) -> Processor {
    let member = member(broker).set("partition.assignment.strategy", "range");
    let processor = member.set("group.instance.id", id).processor(["t"]);
    match is_exactly_once {
        true => processor.order(Order::Unordered).exactly_once(),
        false => processor.order(Order::Unordered),
    }
}

/// A guest handles the 20 records of the new topic, except the one at offset 3. Returns those that
/// the resident handles after it.
async fn handled_on_return(builder: test_broker::Builder, is_exactly_once: bool) -> Vec<i64> {
    let broker = cluster(builder, 1, 10);
    let resident = start(instance(&broker, "b", is_exactly_once), succeed);
    until(|| committed(&broker, 0) == 10).await;
    let guest = start(instance(&broker, "a", is_exactly_once), |record| {
        hang_if(record.offset() == 3)
    });
    sleep(SECOND * 10).await;
    broker.recreate_topic("t").unwrap();
    extend(&broker, 0, 0..20);
    until(|| guest.journal.len() == 19 && committed(&broker, 0) == 3).await;
    guest.stop().await;
    until(|| committed(&broker, 0) == 20).await;
    let mut handled = resident.stop().await.offsets(0).split_off(10);
    handled.sort_unstable();
    handled
}

#[test]
fn records_that_another_member_has_finished_in_the_new_topic_are_not_repeated() {
    for is_exactly_once in [false, true] {
        run(async {
            let handled = handled_on_return(TestBroker::builder(), is_exactly_once).await;
            assert_eq!(handled, [3], "exactly-once: {is_exactly_once}");
        });
    }
}

/// The offset may then be one of the deleted topic.
#[test]
fn the_new_topic_is_read_from_its_start_if_transactions_commit_by_topic_name() {
    for builder in [
        TestBroker::builder().api_versions(ApiKey::TxnOffsetCommit, 0..=5),
        TestBroker::builder().transaction_version(1),
    ] {
        run(async {
            let handled = handled_on_return(builder, true).await;
            assert_eq!(handled, Vec::from_iter(0..20));
        });
    }
}

/// Returns the records of the new topic that a new member handles, although the deleted topic's
/// commit lists most as finished.
async fn handled_beside_orphaned_commit(
    protocol: &str,
    is_exactly_once: bool,
    metadata: Fault,
) -> Vec<i64> {
    let broker = cluster(TestBroker::builder(), 1, 20);
    let instance = || {
        let builder = member(&broker).set("group.protocol", protocol);
        let processor = builder.processor(["t"]).order(Order::Unordered);
        match is_exactly_once {
            true => processor.exactly_once(),
            false => processor,
        }
    };
    let first = start(instance(), |record| hang_if(record.offset() == 0));
    until(|| first.journal.len() == 19).await;
    first.stop().await;
    broker.keep_offsets_of_deleted_topics();
    broker.recreate_topic("t").unwrap();
    extend(&broker, 0, 0..20);
    broker.inject(metadata.on(ApiKey::Metadata));
    let second = start(instance(), succeed);
    until(|| committed(&broker, 0) == 20).await;
    let mut handled = second.stop().await.offsets(0);
    handled.sort_unstable();
    handled
}

sweep!(the_commit_metadata_of_a_deleted_topic_skips_nothing_while_its_successor_is_unknown);
fn the_commit_metadata_of_a_deleted_topic_skips_nothing_while_its_successor_is_unknown(
    sweep: &Sweep,
) {
    let absent = || Fault::error(ResponseError::UnknownTopicOrPartition).topic("t");
    for protocol in ["classic", "consumer"] {
        for is_exactly_once in [false, true] {
            let faults = [1, 2, 3, 6].map(|times| absent().times(times));
            for fault in sweep.one_of(faults.into_iter().chain([Fault::delay(SECOND * 2)])) {
                let case = format!("{protocol}, exactly-once: {is_exactly_once}, {fault:?}");
                run(async {
                    let handled = handled_beside_orphaned_commit(protocol, is_exactly_once, fault);
                    assert_eq!(handled.await, Vec::from_iter(0..20), "{case}");
                });
            }
        }
    }
}
