//! The lag of a processor, and its last commit during a slow rebalance.

use test_broker::BatchBuilder;

use super::*;
use crate::group::slow_close::slow_steps;
use crate::group::support::{Protocol, automatic};
use crate::support::run;

fn start(processor: Processor, is_exactly_once: bool, delay: Duration) -> Service {
    let handler = move |_| async move {
        sleep(delay).await;
        Ok(())
    };
    if is_exactly_once {
        pipeline::start(processor.exactly_once(), handler)
    } else {
        Service::start(processor, handler)
    }
}

#[test]
fn the_lag_covers_the_first_records_and_reaches_zero_after_a_marker() {
    for is_exactly_once in [false, true] {
        run(async {
            let broker = pipeline::cluster(TestBroker::builder(), 1, 2);
            let processor = processor(&broker).commit_interval(SECOND * 10);
            let service = start(processor, is_exactly_once, SECOND * 20);
            let consumer = service.handle.consumer().await.unwrap();
            let lag = async || consumer.snapshot().await.unwrap().partitions[0].committed_lag;
            sleep(SECOND * 8).await;
            assert_eq!(lag().await, Some(2));
            let marker = BatchBuilder::end_transaction(7, 0, true).base_offset(2);
            broker.append_raw("t", 0, &marker.build()).unwrap();
            sleep(SECOND * 60).await;
            assert_eq!(lag().await, Some(0));
        });
    }
}

#[test]
fn a_shutdown_commits_after_a_slow_rebalance() {
    for is_exactly_once in [false, true] {
        for fault in slow_steps() {
            run(async {
                let broker = pipeline::cluster(TestBroker::builder(), 1, 0);
                let processor = automatic(&broker, Protocol::Cooperative).processor(["t"]);
                let processor = processor.drain_timeout(SECOND * 40);
                let service = start(processor, is_exactly_once, SECOND);
                sleep(SECOND * 20).await;
                broker.inject(fault);
                let consumer = service.handle.consumer().await.unwrap();
                consumer.enforce_rebalance("test").unwrap();
                pipeline::extend(&broker, 0, 0..1);
                sleep(SECOND * 2).await;
                assert_eq!(service.stop().await.len(), 1);
                assert_eq!(committed(&broker, 0), 1);
            });
        }
    }
}
