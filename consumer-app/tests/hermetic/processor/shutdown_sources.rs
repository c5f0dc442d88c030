//! A processor with several reasons to shut down. None of them may be ignored.

use std::future::pending;
use std::time::Duration;

use actix::{Actor, Context, Handler};
use consumer_app::processor::{Delivery, Join, Processor, ProcessorError, Shutdown};
use futures_util::StreamExt;
use test_broker::TestBroker;
use tokio::time::{Instant, sleep, timeout};

use super::share_group::worker;
use super::{Handled, SECOND, committed, fail_if, keyed, processor, succeed};
use crate::support::run;

const SOON: Duration = Duration::from_secs(10);
const LATE: Duration = Duration::from_secs(1_000);
/// Lies between the two, and leaves time for a drain.
const LIMIT: Duration = Duration::from_secs(60);

/// A processor of a consumer group, and one of a share group.
const GROUPS: [fn(&TestBroker) -> Processor; 2] = [processor, |broker| worker(broker).local()];

struct Accepting;

impl Actor for Accepting {
    type Context = Context<Self>;
}

impl Handler<Delivery> for Accepting {
    type Result = Handled;

    fn handle(&mut self, _: Delivery, _: &mut Context<Self>) -> Handled {
        Ok(())
    }
}

#[test]
fn the_first_of_a_signal_and_a_future_stops_the_handlers() {
    for member in GROUPS {
        for (signal, future) in [(SOON, LATE), (LATE, SOON)] {
            run(async {
                let broker = keyed(1, 3, 3);
                let processor = member(&broker)
                    .shutdown_as_on_signal(sleep(signal))
                    .shutdown_on(sleep(future));
                let handle = processor.handle();
                let began = Instant::now();

                let result = timeout(LIMIT, processor.run(succeed)).await;

                result.expect("a source was ignored").unwrap();
                assert!(began.elapsed() >= SOON);
                assert_eq!(handle.metrics().succeeded, 3);
            });
        }
    }
}

#[test]
fn the_first_of_a_signal_and_a_future_ends_a_stream() {
    for member in GROUPS {
        for (signal, future) in [(SOON, LATE), (LATE, SOON)] {
            run(async {
                let broker = keyed(1, 3, 3);
                let processor = member(&broker)
                    .shutdown_as_on_signal(sleep(signal))
                    .shutdown_on(sleep(future));
                let deliveries = processor.stream().await.unwrap();
                let acknowledged = deliveries.map(|delivery| delivery.unwrap().ack());

                assert_eq!(timeout(LIMIT, acknowledged.count()).await, Ok(3));
            });
        }
    }
}

#[test]
fn the_first_of_a_signal_a_future_and_a_message_stops_an_actor() {
    for (signal, future, message) in [(SOON, LATE, LATE), (LATE, SOON, LATE), (LATE, LATE, SOON)] {
        run(async {
            let broker = keyed(1, 3, 3);
            let address = processor(&broker)
                .shutdown_as_on_signal(sleep(signal))
                .shutdown_on(sleep(future))
                .start_actor(Accepting.start().recipient());
            let stopper = address.clone();
            tokio::task::spawn_local(async move {
                sleep(message).await;
                stopper.do_send(Shutdown);
            });

            let result = timeout(LIMIT, address.send(Join)).await;

            result.expect("a source was ignored").unwrap().unwrap();
            assert_eq!(committed(&broker, 0), 3);
        });
    }
}

#[test]
fn a_job_is_interrupted_only_if_the_signal_stops_it() {
    for (signal, future) in [(SOON, LATE), (SOON, SOON), (SOON + SECOND, SOON)] {
        run(async {
            let broker = keyed(1, 3, 3);
            let job = processor(&broker)
                .until_end()
                .retry_for(LATE)
                .shutdown_as_on_signal(sleep(signal))
                .shutdown_on(sleep(future));

            let result = job.run(|_| fail_if(true)).await;

            if signal <= future {
                assert!(matches!(result, Err(ProcessorError::Interrupted)));
            } else {
                result.unwrap();
            }
        });
    }
}

#[test]
fn listening_for_signals_twice_keeps_an_earlier_signal() {
    run(async {
        let broker = keyed(1, 3, 3);
        let processor = processor(&broker)
            .shutdown_as_on_signal(async {})
            .shutdown_as_on_signal(pending());

        let result = timeout(LIMIT, processor.run(succeed)).await;

        result.expect("the signal was ignored").unwrap();
    });
}

#[test]
fn a_source_that_would_replace_a_future_fails_the_start() {
    async fn assert_rejected(processor: Processor<impl Future>) {
        let result = timeout(LIMIT, processor.run(succeed)).await;
        let Ok(Err(ProcessorError::InvalidSetting(rule))) = result else {
            panic!("{result:?}");
        };
        assert!(rule.contains("shutdown_on must be the last"), "{rule}");
    }

    for member in GROUPS {
        run(async {
            let broker = keyed(1, 3, 3);
            let with_future = || member(&broker).shutdown_on(sleep(SOON));
            let then_signal = || with_future().shutdown_as_on_signal(pending());

            assert_rejected(with_future().shutdown_on(pending::<()>())).await;
            assert_rejected(then_signal()).await;
            assert_rejected(then_signal().shutdown_on(pending::<()>())).await;
            assert!(broker.requests().is_empty());
        });
    }
}
