//! Actors that restart, panic or stop.

use std::panic::resume_unwind;

use actix::{ResponseFuture, SyncArbiter, SyncContext};
use consumer_app::processor::Failure;
use futures_util::TryFutureExt;
use futures_util::future::LocalBoxFuture;

use super::*;

type EntryPoint =
    fn(Processor, Recipient<Delivery>) -> LocalBoxFuture<'static, Result<(), Arc<ProcessorError>>>;

/// Each runs the processor as a job.
const ENTRY_POINTS: &[EntryPoint] = &[
    |processor, actor| Box::pin(processor.until_end().run_actor(actor).map_err(Arc::new)),
    |processor, actor| {
        let kafka = processor.until_end().start_actor(actor);
        Box::pin(async move { kafka.send(Join).await.unwrap() })
    },
];

fn with_each_entry_point(test: impl AsyncFn(EntryPoint, TestBroker, Journal)) {
    for &enter in ENTRY_POINTS {
        run(async {
            test(
                enter,
                with_dead_letters(keyed(1, 1000, 50)),
                Journal::default(),
            )
            .await
        });
    }
}

fn is_bad(record: &Delivery) -> bool {
    record.offset() == 123
}

fn parse(record: &Delivery) -> Handled {
    if is_bad(record) {
        resume_unwind(Box::new("a bad record"));
    }
    Ok(())
}

#[test]
fn the_records_that_a_restart_interrupts_are_retried_in_key_order() {
    with_each_entry_point(async |enter, broker, journal| {
        let stops_at = |record: &Delivery| record.offset() % 300 == 100 && record.attempt() == 1;
        let processor = processor(&broker).dead_letter_topic("dead");
        let handle = processor.handle();
        enter(processor, Ledger::new(&journal, stops_at).supervised())
            .await
            .unwrap();
        journal.assert_once_and_in_key_order(1, 1000, 50);
        assert_eq!((committed(&broker, 0), letters(&broker)), (1000, 0));
        assert!(handle.metrics().retries > 3, "no other call was running");
    });
}

#[test]
fn a_record_that_always_restarts_the_actor_becomes_a_dead_letter() {
    with_each_entry_point(async |enter, broker, journal| {
        let processor = processor(&broker).dead_letter_topic("dead");
        enter(processor, Ledger::new(&journal, is_bad).supervised())
            .await
            .unwrap();
        assert_eq!((journal.len(), letters(&broker)), (999, 1));
    });
}

#[test]
fn a_record_that_a_restart_interrupts_is_never_skipped() {
    with_each_entry_point(async |enter, broker, journal| {
        let processor = processor(&broker).max_attempts(1).skip_failed();
        let handle = processor.handle();
        let error = enter(processor, Ledger::new(&journal, is_bad).supervised())
            .await
            .unwrap_err();
        assert!(
            matches!(
                *error,
                ProcessorError::RecordFailed {
                    failure: Failure::Dropped,
                    ..
                }
            ),
            "{error}"
        );
        assert_eq!(handle.metrics().skipped, 0);
        assert_eq!(journal.len() + finish(&broker, 1000).await.len(), 1000);
    });
}

#[test]
fn a_panic_that_the_actor_survives_becomes_a_dead_letter() {
    struct Parser;

    impl Actor for Parser {
        type Context = Context<Self>;
    }

    impl Handler<Delivery> for Parser {
        type Result = ResponseFuture<Handled>;

        fn handle(&mut self, record: Delivery, _: &mut Context<Self>) -> Self::Result {
            Box::pin(async move { parse(&record) })
        }
    }

    with_each_entry_point(async |enter, broker, _| {
        let processor = processor(&broker).dead_letter_topic("dead");
        enter(processor, Parser.start().recipient()).await.unwrap();
        assert_eq!((committed(&broker, 0), letters(&broker)), (1000, 1));
    });
}

#[test]
fn a_closed_mailbox_stops_the_processor_and_names_an_unanswered_record() {
    with_each_entry_point(async |enter, broker, journal| {
        let processor = processor(&broker).concurrency(1).dead_letter_topic("dead");
        let ledger = Ledger::new(&journal, is_bad).start();
        let error = enter(processor, ledger.recipient()).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "the handler is unavailable: the actor stopped before it replied for t-0 at offset 123"
        );
        assert_eq!((committed(&broker, 0), letters(&broker)), (123, 0));
    });
}

#[test]
fn the_error_names_the_record_that_ended_the_threads_of_a_sync_arbiter() {
    struct Blocking;

    impl Actor for Blocking {
        type Context = SyncContext<Self>;
    }

    impl Handler<Delivery> for Blocking {
        type Result = Handled;

        fn handle(&mut self, record: Delivery, _: &mut SyncContext<Self>) -> Handled {
            parse(&record)
        }
    }

    for enter in ENTRY_POINTS {
        let (_runtime, broker) = remote(200, 1);
        let processor = remote_member(&broker)
            .processor(["t"])
            .retry_backoff(CALL_TIME, CALL_TIME);
        let job = async { enter(processor, SyncArbiter::start(4, || Blocking).recipient()).await };
        let error = System::new().block_on(job).unwrap_err().to_string();
        assert!(error.contains("t-0 at offset 123"), "{error}");
        assert_eq!(committed(&broker, 0), 123);
    }
}
