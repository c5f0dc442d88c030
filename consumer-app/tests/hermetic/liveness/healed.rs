//! A failure that heals while the application is busy does not fail a later poll.

use std::time::Duration;

use test_broker::{ApiKey, Fault, ResponseError};
use tokio::time::sleep;

use crate::support::{broker_of, consumer, produce, read, run, tp};

#[test]
fn a_report_is_withdrawn_when_another_leader_takes_over() {
    let offline = Fault::error(ResponseError::KafkaStorageError).partition("t", 0);
    for fault in [offline, Fault::close()] {
        for pauses in [false, true] {
            run(async {
                let broker = broker_of(2, 1);
                produce(&broker, 0, 1);
                broker.inject(fault.clone().on(ApiKey::Fetch).node(1));
                let mut consumer = consumer(&broker);
                consumer.assign([tp(0)]).await.unwrap();
                sleep(Duration::from_secs(70)).await;
                consumer.pause(pauses.then_some(&tp(0))).await.unwrap();
                broker.move_leader("t", 0, 2).unwrap();
                sleep(Duration::from_secs(10)).await;
                consumer.resume([&tp(0)]).await.unwrap();
                assert_eq!(read(&mut consumer, 1).await, [0]);
            });
        }
    }
}
