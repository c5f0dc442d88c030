use std::future::{Ready, ready};
use std::task::{Context, Poll};

use actix::{Actor, ActorContext, Handler};
use consumer_app::processor::{Order, Permanent};
use futures_util::{StreamExt, TryStreamExt};

use super::*;
use crate::support::run;

#[test]
fn the_order_decides_how_many_records_run_at_once() {
    for (order, expected) in [
        (Order::Partition, 2),
        (Order::Key, 7),
        (Order::Unordered, 16),
    ] {
        run(async {
            let broker = keyed(2, 30, 3);
            broker.produce("t", 0, ["no key"; 5]).unwrap();
            let service = Service::start(processor(&broker).order(order), |_| hang_if(true));
            sleep(SECOND * 10).await;
            assert_eq!(service.handle.metrics().in_flight, expected, "{order:?}");
        });
    }
}

#[test]
fn p06_a_stream_redelivers_what_is_dropped_under_buffer_unordered() {
    run(async {
        let (broker, journal) = (keyed(2, 100, 5), Journal::default());
        let stream = processor(&broker)
            .shutdown_on(sleep(SECOND * 60))
            .stream()
            .await
            .unwrap();
        let handled = stream.map(async |delivery| {
            let delivery = delivery?;
            sleep(Duration::from_millis(fastrand::u64(..100))).await;
            match (delivery.offset() % 3, delivery.attempt()) {
                (0, 1) => drop(delivery),
                (1, 1) => delivery.fail("declined"),
                _ => {
                    journal.add(&delivery);
                    delivery.ack();
                }
            }
            Ok::<_, ProcessorError>(())
        });
        handled
            .buffer_unordered(8)
            .try_collect::<()>()
            .await
            .unwrap();
        journal.assert_once_and_in_key_order(2, 100, 5);
        assert_eq!((committed(&broker, 0), committed(&broker, 1)), (100, 100));
    });
}

#[test]
fn a_forgotten_ack_ends_the_stream_and_is_never_skipped() {
    run(async {
        let broker = keyed(1, 1, 1);
        let stream = processor(&broker).skip_failed().stream().await.unwrap();
        let error = stream
            .map_ok(drop)
            .try_collect::<()>()
            .await
            .unwrap_err()
            .to_string();
        assert!(error.contains("dropped without ack"), "{error}");
        assert_eq!(committed(&broker, 0), 0);
    });
}

#[test]
fn a_failed_batch_loses_only_its_faulty_record() {
    run(async {
        let broker = keyed(1, 100, 3);
        let (sender, batches) = std::sync::mpsc::channel();
        let skipping = processor(&broker).order(Order::Partition).skip_failed();
        let handled = skipping
            .shutdown_on(until(|| committed(&broker, 0) == 100))
            .run_batches(10, move |batch| {
                let offsets: Vec<_> = batch.iter().map(Delivery::offset).collect();
                if offsets.contains(&45) {
                    return ready(Err(Permanent::new("malformed")));
                }
                sender.send(offsets).unwrap();
                ready(Ok(()))
            });
        handled.await.unwrap();
        let batches: Vec<_> = batches.try_iter().collect();
        assert_eq!(batches.iter().map(Vec::len).max(), Some(10));
        assert_eq!(batches.concat(), Vec::from_iter((0..45).chain(46..100)));
    });
}

/// Fails each first attempt, and becomes unavailable after three records.
struct Ledger(u32);

impl Ledger {
    fn book(&mut self, record: &Delivery) -> Handled {
        if record.attempt() == 1 {
            return Err("busy".into());
        }
        self.0 += 1;
        Ok(())
    }
}

impl Actor for Ledger {
    type Context = actix::Context<Self>;
}

impl Handler<Delivery> for Ledger {
    type Result = Handled;

    fn handle(&mut self, record: Delivery, context: &mut Self::Context) -> Handled {
        if self.0 == 3 {
            context.stop();
        }
        self.book(&record)
    }
}

impl tower_service::Service<Delivery> for Ledger {
    type Response = ();
    type Error = BoxError;
    type Future = Ready<Handled>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Handled> {
        Poll::Ready(if self.0 < 3 {
            Ok(())
        } else {
            Err("closed".into())
        })
    }

    fn call(&mut self, record: Delivery) -> Self::Future {
        ready(self.book(&record))
    }
}

#[test]
fn an_actor_or_service_acknowledges_by_its_result_and_its_end_skips_nothing() {
    for is_actor in [true, false] {
        run(async {
            let broker = keyed(1, 10, 1);
            let skipping = processor(&broker).skip_failed();
            let result = if is_actor {
                skipping.run_actor(Ledger(0).start().recipient()).await
            } else {
                skipping.run_service(Ledger(0)).await
            };
            assert!(
                matches!(result, Err(ProcessorError::HandlerUnavailable(_))),
                "{result:?}"
            );
            assert_eq!(committed(&broker, 0), 3);
        });
    }
}

/// The last handler blocks the application's only thread until the earlier records are committed.
#[test]
fn commits_continue_while_a_handler_blocks_the_runtime() {
    let cluster = tokio::runtime::Runtime::new().unwrap();
    let broker = cluster
        .block_on(TestBroker::builder().topic("t", 1).start())
        .unwrap();
    append(&broker, 0, [0; 10], 1);
    let (unblock, unblocked) = std::sync::mpsc::channel();
    let (observed, unblocked) = (broker.clone(), Mutex::new(unblocked));
    let commit_seen = cluster.spawn(async move {
        until(|| committed(&observed, 0) == 9).await;
        unblock.send(()).unwrap();
    });
    let running = consumer_app::Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("g")
        .set("auto.offset.reset", "earliest")
        .processor(["t"])
        .shutdown_on(commit_seen)
        .run(move |record| {
            ready(if record.offset() == 9 {
                unblocked.lock().unwrap().recv()
            } else {
                Ok(())
            })
        });
    let application = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    application
        .block_on(application.spawn(running))
        .unwrap()
        .unwrap();
    assert_eq!(committed(&broker, 0), 10);
}

#[test]
fn a_tests_processor_shares_the_paused_clock_without_local() {
    run(async {
        let broker = keyed(1, 3, 1);
        let job = member(&broker).processor(["t"]).until_end();
        timeout(SECOND * 30, job.run(succeed))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(committed(&broker, 0), 3);
    });
}
