//! What the broker has received when `System::run` returns, which is when a service exits. These
//! tests use TCP and real threads.

use std::panic::{AssertUnwindSafe, catch_unwind};

use actix::AsyncContext;
use actor_kit::long_test;
use consumer_app::Rebalanced;
use consumer_app::processor::{DeadLetter, DeadLetterSink, Permanent};
use consumer_app::testing::{ApiKey, Fault, Link, Probe};

use super::*;
use crate::support::log::logged;

/// Replies at once, with the result of a function.
struct Immediate(Box<dyn Fn(&Delivery) -> Handled>);

impl Actor for Immediate {
    type Context = Context<Self>;
}

impl Handler<Delivery> for Immediate {
    type Result = Handled;

    fn handle(&mut self, record: Delivery, _: &mut Context<Self>) -> Handled {
        (self.0)(&record)
    }
}

/// Runs a system until it is stopped. Its processor commits only at the end.
fn serve(processor: impl FnOnce() -> Processor, handler: impl Fn(&Delivery) -> Handled + 'static) {
    let system = System::new();
    system.block_on(async {
        let actor = Immediate(Box::new(handler)).start();
        processor()
            .commit_interval(SECOND * 3600)
            .start_actor(actor.recipient());
    });
    system.run().unwrap();
}

#[test]
fn system_stop_commits_every_acknowledged_record_and_leaves() {
    let ((_runtime, broker), journal) = (remote(2000, 200), Journal::default());
    broker.set_link(Link::default().round_trip(Duration::from_millis(2)));
    for (stop_at, has_listener) in [(300, false), (900, true), (1500, false), (1999, true)] {
        let processor = || {
            let mut builder = remote_member(&broker);
            if has_listener {
                builder = builder.rebalance_listener(Probe::default().recipient::<Rebalanced>());
            }
            // The arbiter does not poll this many workers in one turn, so the stop leaves replies
            // unread.
            builder.processor(["t"]).concurrency(100).max_attempts(1)
        };
        let journal = journal.clone();
        serve(processor, move |record| {
            journal.add(record);
            if journal.len() > stop_at {
                System::current().stop();
            }
            Ok(())
        });
        assert_eq!(members(&broker), 0);
    }
    journal.assert_once_and_in_key_order(1, 2000, 200);
    assert_eq!(committed(&broker, 0), 2000);
}

#[test]
fn a_return_from_main_leaves_the_running_call_uncommitted() {
    let ((_runtime, broker), journal) = (remote(5000, 1), Journal::default());
    System::new().block_on(async {
        let processor = remote_member(&broker)
            .processor(["t"])
            .max_attempts(1)
            .skip_failed();
        processor.start_actor(Ledger::new(&journal, |_| false).supervised());
        until(|| journal.len() > 0).await;
    });
    assert_eq!(
        (committed(&broker, 0), members(&broker)),
        (journal.len() as i64, 0)
    );
}

/// Calls `last` at the end of a `main` that leaves replies unread. The actor owns `state`, and is
/// dropped before the workers.
fn assert_commits_unread_replies(state: impl Sized + 'static, last: fn()) {
    let ((_runtime, broker), journal) = (remote(2000, 2000), Journal::default());
    let service = async {
        let context = Context::<Immediate>::new();
        let processor = remote_member(&broker).processor(["t"]).concurrency(100);
        processor.start_actor(context.address().recipient());
        let handled = journal.clone();
        context.run(Immediate(Box::new(move |record| {
            let _owned = &state;
            handled.add(record);
            Ok(())
        })));
        while journal.len() < 300 {
            tokio::task::yield_now().await;
        }
        last();
    };
    let _ = catch_unwind(AssertUnwindSafe(|| System::new().block_on(service)));
    assert!(journal.len() >= 300);
    assert_eq!(members(&broker), 0);

    System::new().block_on(async {
        let handled = journal.clone();
        let successor = Immediate(Box::new(move |record| {
            handled.add(record);
            Ok(())
        }));
        let processor = remote_member(&broker).processor(["t"]);
        processor.start_actor(successor.start().recipient());
        until(|| journal.len() >= 2000).await;
    });
    journal.assert_once_and_in_key_order(1, 2000, 2000);
}

long_test!(a_slow_destructor_does_not_shorten_the_wait);
fn a_slow_destructor_does_not_shorten_the_wait() {
    struct SlowFlush;

    impl Drop for SlowFlush {
        #[expect(clippy::disallowed_methods, reason = "it must block the arbiter")]
        fn drop(&mut self) {
            std::thread::sleep(2 * SECOND);
        }
    }

    assert_commits_unread_replies(SlowFlush, || {});
}

#[test]
fn a_panic_in_main_repeats_no_acknowledged_record() {
    assert_commits_unread_replies((), || panic!("main has failed"));
}

#[test]
fn the_end_of_the_system_does_not_wait_for_a_local_processor() {
    let (log, ()) = logged(|| {
        run(async {
            let (broker, journal) = (keyed(1, 100, 1), Journal::default());
            processor(&broker).start_actor(Ledger::new(&journal, |_| false).supervised());
            until(|| journal.len() > 0).await;
        });
    });
    assert_eq!(log, "");
}

long_test!(unfinished_dead_letters_do_not_cost_the_commit);
fn unfinished_dead_letters_do_not_cost_the_commit() {
    /// The runtime drops its tasks in no fixed order, so some of these writes outlast the wait for
    /// the commit.
    struct Stuck(Counter);

    impl DeadLetterSink for Stuck {
        async fn write(&self, _: DeadLetter) -> Handled {
            self.0.count_if(true);
            if self.0.get() == 16 {
                System::current().stop();
            }
            hang_if(true).await
        }
    }

    let (_runtime, broker) = remote(100, 100);
    let processor = remote_member(&broker).processor(["t"]);
    serve(
        || processor.dead_letter_sink(Stuck(Counter::default())),
        |record| match record.offset() {
            ..50 => Ok(()),
            _ => Err(Permanent::new("malformed").into()),
        },
    );
    assert_eq!((committed(&broker, 0), members(&broker)), (50, 0));
}

long_test!(system_stop_warns_if_the_coordinator_does_not_respond);
fn system_stop_warns_if_the_coordinator_does_not_respond() {
    let (_runtime, broker) = remote(1, 1);
    let processor = remote_member(&broker).processor(["t"]);
    let coordinator = broker.clone();
    let handler = move |_: &Delivery| {
        coordinator.inject(Fault::delay(SECOND * 3600).on(ApiKey::OffsetCommit));
        System::current().stop();
        Ok(())
    };
    let (log, ()) = logged(|| serve(|| processor, handler));
    assert!(log.contains("await Shutdown first"), "{log}");
}

long_test!(several_processors_share_one_wait);
fn several_processors_share_one_wait() {
    const PROCESSORS: usize = 8;
    let ((_runtime, broker), journal) = (remote(1, 1), Journal::default());
    let service = async {
        for group in 0..PROCESSORS {
            remote_member(&broker)
                .group_id(&format!("g{group}"))
                .processor(["t"])
                .commit_interval(SECOND * 3600)
                .start_actor(Ledger::new(&journal, |_| false).supervised());
        }
        until(|| journal.len() == PROCESSORS).await;
        broker.inject(Fault::delay(SECOND * 3600).on(ApiKey::OffsetCommit));
    };
    let (log, ()) = logged(|| System::new().block_on(service));
    // Consecutive waits would outlast the processors' own timeouts, so the last ones would not
    // warn.
    assert_eq!(log.matches("await Shutdown first").count(), PROCESSORS);
}
