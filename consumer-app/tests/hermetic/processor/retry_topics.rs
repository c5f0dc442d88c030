//! A route that reads the dead letters of another.

use consumer_app::processor::{RetryAfter, Route};

use super::*;
use crate::support::run;

/// The letters of `t` go to `retry`, which has one partition.
fn with_retry_topic(partitions: i32) -> TestBroker {
    let broker = with_dead_letters(broker(partitions));
    broker.create_topic("retry", 1).unwrap();
    broker
}

/// Fails offset 0 of each partition of `t`, and passes the letters to `retry`.
fn router(member: ConsumerBuilder, retry: Route) -> Processor {
    let first = Route::topic("t", |record: Delivery| fail_if(record.offset() == 0));
    let router = member.router().max_attempts(1).local();
    (router.route(first.dead_letter_topic("retry"))).route(retry.dead_letter_topic("dead"))
}

/// Delays each letter until `due`, and counts those that it has handled.
fn delayed(due: Instant, handled: &Counter) -> Route {
    let handled = handled.clone();
    let route = Route::topic("retry", move |_| {
        std::future::ready(match handled.count_if(Instant::now() >= due) {
            true => Ok(()),
            false => Err(RetryAfter::new("too early", due - Instant::now())),
        })
    });
    route.max_attempts(100)
}

/// spring-kafka#2549, spring-kafka#1700 and dapr/components-contrib#2227.
#[test]
fn a_letter_keeps_its_key_and_one_set_of_headers_through_a_smaller_retry_topic() {
    run(async {
        let broker = with_retry_topic(4);
        (0..4).for_each(|partition| append(&broker, partition, [partition.into()], 1));
        let received = Arc::new(Mutex::new(Vec::new()));
        let last = Arc::clone(&received);
        let last = Route::topic("dead", move |letter: Delivery| {
            let key = letter.key().map(<[u8]>::to_vec);
            last.lock()
                .unwrap()
                .push((key, letter.headers().into_iter().count()));
            succeed(letter)
        });
        let router = router(member(&broker), Route::topic("retry", |_| fail_if(true)));
        spawn_local(router.route(last).run_routes());
        until(|| received.lock().unwrap().len() == 4).await;
        let mut received = received.lock().unwrap().clone();
        received.sort();
        assert_eq!(
            received,
            [b"0", b"1", b"2", b"3"].map(|key| (Some(key.to_vec()), 7))
        );
    });
}

/// Farfetch/kafkaflow-retry-extensions#160.
#[test]
fn a_delayed_letter_holds_back_no_record_of_the_first_topic() {
    run(async {
        let (broker, retried) = (with_retry_topic(1), Counter::default());
        append(&broker, 0, [0], 1);
        let retry = delayed(Instant::now() + SECOND * 200, &retried);
        spawn_local(router(member(&broker), retry).run_routes());
        sleep(SECOND * 20).await;
        append(&broker, 0, [0; 100], 1);
        sleep(SECOND * 5).await;
        assert_eq!((committed(&broker, 0), retried.get()), (101, 0));
        until(|| retried.get() == 1).await;
    });
}

/// spring-kafka#2525.
#[test]
fn a_delayed_letter_is_handled_after_its_partition_has_left_and_returned() {
    for (key, value) in PROTOCOLS {
        run(async {
            let (broker, retried) = (with_retry_topic(2), Counter::default());
            append(&broker, 0, [0], 1);
            let due = Instant::now() + SECOND * 120;
            let start = || router(member(&broker).set(key, value), delayed(due, &retried));
            spawn_local(start().run_routes());
            for _ in 0..2 {
                sleep(SECOND * 15).await;
                let visitor = start().shutdown_on(sleep(SECOND * 25));
                visitor.run_routes().await.unwrap();
            }
            tokio::time::sleep_until(due + SECOND * 2).await;
            assert_eq!((retried.get(), letters(&broker)), (1, 0), "{value}");
        });
    }
}
