//! The guide's recipe for an application's test of a delay, which cannot replace the processor's clock.

use consumer_app::processor::Permanent;
use consumer_app::testing::test_broker::Clock;

use super::*;

#[test]
fn a_delay_and_a_retry_topic_follow_the_paused_clock() {
    run(async {
        let clock = Clock::starting_at(millis(SystemTime::now()));
        let builder = TestBroker::builder().clock(clock).topic("t", 1);
        let broker = builder.start_in_memory().unwrap();
        let stamping = [("message.timestamp.type", "LogAppendTime")];
        broker.create_topic_with("retry", 1, stamping).unwrap();
        let calls = Arc::new(Mutex::new(Vec::new()));
        let handler = |is_failing: bool| {
            let calls = Arc::clone(&calls);
            move |_: Delivery| {
                calls.lock().unwrap().push(Instant::now());
                let result: Handled = match is_failing {
                    true => Err(Permanent::new("declined").into()),
                    false => Ok(()),
                };
                std::future::ready(result)
            }
        };
        let first = Route::topic("t", handler(true)).dead_letter_topic("retry");
        let router = member(&broker).router().local().route(first.delay(MINUTE));
        let router = router.route(Route::topic("retry", handler(false)).delay(SECOND * 10));
        spawn_local(router.run_routes());
        // By now, the paused clock is ahead of the system clock by more than either delay.
        sleep(MINUTE * 2).await;
        let written = Instant::now();
        broker.produce("t", 0, ["a chair"]).unwrap();
        sleep(MINUTE * 2).await;
        let calls = calls.lock().unwrap();
        assert_eq!(calls.len(), 2);
        for (wait, delay) in [
            (calls[0] - written, MINUTE),
            (calls[1] - calls[0], SECOND * 10),
        ] {
            // Timestamps have whole milliseconds.
            let earliest = delay - Duration::from_millis(1);
            assert!((earliest..=delay + PROMPTLY).contains(&wait), "{wait:?}");
        }
    });
}
