//! Input topics that are deleted or recreated, on brokers whose TxnOffsetCommit has topic ids
//! (KIP-1319).

use actor_kit::{Sweep, sweep};
use consumer_app::processor::Output;

use super::super::pipeline::start_with;
use super::*;

const PROTOCOLS: [&str; 2] = ["classic", "consumer"];

/// The number of records in a recreated topic. Their values have one byte.
const NEW_RECORDS: i64 = 200;

/// Writes the offset of each record of the recreated topic.
fn copy_new_records(processor: Processor) -> Service {
    start_with(processor, |record| async move {
        sleep(SECOND / 5).await;
        let output = Output::to("out").key(record.offset().to_string()).value("");
        let is_new = record.value().unwrap().len() == 1;
        Ok(Vec::from_iter(is_new.then_some(output)))
    })
}

/// The buffer is full, so no Fetch reveals the change.
async fn end_after_a_recreation(protocol: &str, delay: Duration, crashes: bool) {
    let broker = versioned(2, 1, 0);
    (0..50).for_each(|_| append(&broker, 0, [0; 100], 1000));
    let instance = || {
        let builder = member(&broker).set("group.protocol", protocol);
        builder.set("buffer.memory", "2097152")
    };
    let (network, processor) = cuttable(&broker, instance());
    let first = copy_new_records(processor);
    sleep(SECOND * 21).await;
    broker.recreate_topic("t").unwrap();
    append(&broker, 0, 1..=NEW_RECORDS, 1);
    sleep(delay).await;
    if crashes {
        network.cut_all();
        first.task.abort();
    } else {
        first.stop().await;
    }
    let _second = copy_new_records(pipeline(instance()));
    until(|| committed(&broker, 0) == NEW_RECORDS).await;
    sleep(SECOND * 15).await;
    assert_eq!(
        visible(&broker).len() as i64,
        NEW_RECORDS,
        "{protocol}, after {delay:?}, crashes: {crashes}"
    );
}

sweep!(
    long,
    a_successor_skips_nothing_however_soon_after_a_recreation_a_member_ends
);
fn a_successor_skips_nothing_however_soon_after_a_recreation_a_member_ends(sweep: &Sweep) {
    for protocol in PROTOCOLS {
        for delay in sweep.one_of([Duration::ZERO, SECOND, SECOND * 7]) {
            for crashes in [false, true] {
                run(end_after_a_recreation(protocol, delay, crashes));
            }
        }
    }
}

#[test]
fn a_renewal_that_a_recreation_overtakes_commits_nothing_to_the_new_topic() {
    for protocol in PROTOCOLS {
        run(async {
            let broker = versioned(2, 1, 10);
            let builder = member(&broker).set("group.protocol", protocol);
            let service = start(pipeline(builder), succeed);
            complete(&broker, 1, 10).await;
            // A paused partition is not fetched.
            let consumer = service.handle.consumer().await.unwrap();
            consumer.pause([&crate::support::tp(0)]).await.unwrap();
            sleep(SECOND * 2).await;
            let delay = Fault::delay(SECOND * 2).on(ApiKey::TxnOffsetCommit);
            broker.inject(delay.times(1));
            tokio::join!(service.stop(), async {
                sleep(SECOND).await;
                broker.recreate_topic("t").unwrap();
            });
            sleep(SECOND).await;
            assert!(committed(&broker, 0) <= 0, "{protocol}");
        });
    }
}

sweep!(an_unknown_topic_id_does_not_delay_the_other_topics);
fn an_unknown_topic_id_does_not_delay_the_other_topics(sweep: &Sweep) {
    for (protocol, is_recreated) in
        sweep.one_in(3, PROTOCOLS.map(|own| [(own, false), (own, true)]).concat())
    {
        run(async {
            let broker = versioned(2, 1, 0);
            broker.create_topic("gone", 1).unwrap();
            append_to(&broker, "gone", 0, [0; 500], 2);
            let builder = member(&broker).set("group.protocol", protocol);
            let builder = builder.set("allow.auto.create.topics", "false");
            let processor = builder.processor(["t", "gone"]).exactly_once();
            let service = start_with(processor, |record| async move {
                if record.topic() == "t" {
                    return Ok(super::super::pipeline::outputs(&record));
                }
                sleep(SECOND / 10).await;
                Ok(Vec::new())
            });
            sleep(SECOND * 11).await;
            // The next request has the id of the deleted topic.
            let delay = Fault::delay(SECOND / 2).on(ApiKey::TxnOffsetCommit);
            broker.inject(delay.times(1));
            sleep(SECOND / 4).await;
            broker.delete_topic("gone").unwrap();
            if is_recreated {
                broker.create_topic("gone", 1).unwrap();
                append_to(&broker, "gone", 0, [0; 3], 1);
            }
            for offset in 0..20 {
                extend(&broker, 0, offset..offset + 1);
                sleep(SECOND * 2).await;
                assert_eq!(committed(&broker, 0), offset + 1, "{protocol}");
            }
            complete(&broker, 1, 20).await;
            let found = broker.committed("g", "gone", 0).map(|found| found.offset);
            assert_eq!(found, is_recreated.then_some(3), "{protocol}");
            service.stop().await;
        });
    }
}

fn from_latest(broker: &TestBroker) -> Processor {
    pipeline(member(broker).auto_offset_reset(OffsetReset::Latest))
}

#[test]
fn a_transaction_that_settles_after_a_recreation_does_not_hide_the_reset_position() {
    run(async {
        let broker = versioned(2, 1, 0);
        let delay = Fault::delay(SECOND * 4).on(ApiKey::EndTxn);
        broker.inject(delay.after_applying().times(1));
        let instance = || from_latest(&broker);
        let first = start(instance(), |_| hang_if(true));
        until(|| committed(&broker, 0) == 0).await;
        broker.recreate_topic("t").unwrap();
        extend(&broker, 0, 0..5);
        sleep(SECOND * 30).await;
        first.stop().await;
        let second = start(instance(), succeed);
        until(|| committed(&broker, 0) == 5).await;
        assert_eq!(second.stop().await.len(), 5);
    });
}

#[test]
fn a_rebalance_repeats_no_output_at_the_offset_that_the_deleted_topic_had() {
    run(async {
        let broker = versioned(2, 1, 10);
        let builder = member(&broker).set("partition.assignment.strategy", "range");
        let service = start(pipeline(builder), succeed);
        complete(&broker, 1, 10).await;
        broker.recreate_topic("t").unwrap();
        extend(&broker, 0, 0..10);
        until(|| committed(&broker, 0) == 10).await;
        let consumer = service.handle.consumer().await.unwrap();
        consumer.enforce_rebalance("test").unwrap();
        sleep(SECOND * 30).await;
        assert_eq!(service.stop().await.len(), 20);
    });
}
