//! An operator's dead letters leave no memory behind if their transaction never comes.

use std::time::Duration;

use allocation_counter::measure;
use consumer_app::processor::{BoxError, ControlError, Delivery, Output};
use consumer_app::{TopicPartition, testing};
use futures_util::future::join_all;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;

const LETTERS: i64 = 300;

/// The first record never finishes, so no transaction can commit a later one.
async fn hang_at_the_start(record: Delivery) -> Result<Vec<Output>, BoxError> {
    if record.offset() == 0 {
        std::future::pending::<()>().await;
    }
    Ok(Vec::new())
}

#[test]
fn revoked_letters_leave_no_memory_behind() {
    let runtime = testing::paused_runtime();
    let local = LocalSet::new();
    let (broker, handle) = local.block_on(&runtime, async {
        let broker = testing::broker("t", 1);
        broker.create_topic("dead", 1).unwrap();
        let records = (0..=LETTERS).map(|_| "value");
        broker.produce("t", 0, records).unwrap();
        let processor = testing::builder(&broker)
            .group_id("g")
            .processor(["t"])
            .exactly_once_in_order()
            .dead_letter_topic("dead")
            .local();
        let handle = processor.handle();
        spawn_local(processor.run_transform(hang_at_the_start));
        sleep(Duration::from_secs(10)).await;
        (broker, handle)
    });
    let partition = TopicPartition::new("t", 0);
    let revoke = async || {
        sleep(Duration::from_secs(1)).await;
        let member = &broker.group("g").unwrap().members[0];
        assert!(broker.expel_member("g", &member.member_id));
        sleep(Duration::from_secs(30)).await;
    };
    let round = || {
        local.block_on(&runtime, async {
            let letters = (1..=LETTERS).map(|offset| handle.dead_letter(&partition, offset));
            let (results, ()) = tokio::join!(join_all(letters), revoke());
            for result in results {
                assert_eq!(result, Err(ControlError::NotWritten));
            }
            broker.clear_requests();
        });
    };
    // The first rounds bring the collections to their full size.
    round();
    round();
    let rounds = 3;
    let grown = measure(|| (0..rounds).for_each(|_| round())).bytes_current;
    assert!(grown < 16 * LETTERS * rounds, "{grown} bytes");
}
