//! The address of a processor, `Shutdown` and `Join`.

use actix::ResponseFuture;
use consumer_app::processor::{ControlError, Shutdown};
use consumer_app::testing::share_builder;

use super::*;
use crate::support::tp;

fn ledger(journal: &Journal) -> Recipient<Delivery> {
    Ledger::new(journal, |_| false).supervised()
}

#[test]
fn shutdown_replies_after_the_drain_the_commit_and_the_leave() {
    run(async {
        let (broker, journal) = (keyed(1, 1000, 1), Journal::default());
        let kafka = processor(&broker).start_actor(ledger(&journal));
        let joined = spawn_local(kafka.send(Join));
        until(|| journal.len() > 10).await;
        sleep(CALL_TIME / 2).await;
        assert!(!joined.is_finished());
        let started = journal.len() + 1;
        for _ in 0..2 {
            kafka.send(Shutdown).await.unwrap().unwrap();
            assert_eq!(journal.len(), started);
            assert_eq!(
                (committed(&broker, 0), members(&broker)),
                (started as i64, 0)
            );
        }
        joined.await.unwrap().unwrap().unwrap();
    });
}

#[test]
fn a_shutdown_during_the_start_is_not_lost() {
    run(async {
        let (broker, journal) = (keyed(1, 10, 1), Journal::default());
        processor(&broker)
            .start_actor(ledger(&journal))
            .do_send(Shutdown);
        sleep(SECOND * 10).await;
        assert_eq!((journal.len(), members(&broker)), (0, 0));
    });
}

#[test]
fn dropping_the_address_does_not_stop_the_processor() {
    run(async {
        let (broker, journal) = (keyed(1, 100, 5), Journal::default());
        drop(processor(&broker).start_actor(ledger(&journal)));
        until(|| committed(&broker, 0) == 100).await;
        assert_eq!(members(&broker), 1);
    });
}

#[test]
fn each_message_returns_the_error_of_the_start() {
    run(async {
        let broker = keyed(1, 1, 1);
        for (invalid, setting) in [
            (processor(&broker).concurrency(0), "concurrency"),
            (
                processor(&broker).handler_timeout(SECOND),
                "handler_timeout",
            ),
            (processor(&broker).exactly_once(), "exactly_once"),
        ] {
            let kafka = invalid.start_actor(ledger(&Journal::default()));
            for reply in [kafka.send(Shutdown).await, kafka.send(Join).await] {
                let error = reply.unwrap().unwrap_err().to_string();
                assert!(error.contains(setting), "{error}");
            }
        }
    });
}

#[test]
fn join_replies_when_the_shutdown_future_completes_or_panics() {
    for panics in [false, true] {
        run(async {
            let broker = keyed(1, 10, 1);
            let signal = async move {
                sleep(SECOND * 10).await;
                assert!(!panics, "no signal handler");
            };
            let processor = processor(&broker)
                .commit_interval(SECOND * 60)
                .shutdown_on(signal);
            let kafka = processor.start_actor(ledger(&Journal::default()));
            assert_eq!(kafka.send(Join).await.unwrap().is_err(), panics);
            assert_eq!((committed(&broker, 0), members(&broker)), (10, 0));
        });
    }
}

#[test]
fn a_missing_reply_holds_its_key_against_a_skip_but_does_not_prevent_a_shutdown() {
    struct Hanging;

    impl Actor for Hanging {
        type Context = Context<Self>;
    }

    impl Handler<Delivery> for Hanging {
        type Result = ResponseFuture<Handled>;

        fn handle(&mut self, record: Delivery, _: &mut Context<Self>) -> Self::Result {
            Box::pin(hang_if(record.offset() == 3))
        }
    }

    run(async {
        let broker = keyed(1, 10, 1);
        let processor = processor(&broker);
        let handle = processor.handle();
        let kafka = processor.start_actor(Hanging.start().recipient());
        until(|| committed(&broker, 0) == 3).await;
        let error = handle.skip(&tp(0), 3).await.unwrap_err();
        assert!(
            matches!(error, ControlError::StillRunning { .. }),
            "{error}"
        );
        kafka.send(Shutdown).await.unwrap().unwrap();
        assert_eq!((committed(&broker, 0), members(&broker)), (3, 0));
    });
}

#[test]
fn an_actor_that_restarts_finishes_each_record_of_a_share_group_once() {
    run(async {
        let (broker, journal) = (keyed(1, 100, 100), Journal::default());
        let ledger = Ledger::new(&journal, |record| {
            (record.offset(), record.attempt()) == (50, 1)
        });
        let processor = share_builder(&broker, "g")
            .processor(["t"])
            .share_group()
            .local();
        let kafka = processor.start_actor(ledger.supervised());
        sleep(SECOND * 60).await;
        kafka.send(Shutdown).await.unwrap().unwrap();
        journal.assert_once_and_in_key_order(1, 100, 100);
    });
}
