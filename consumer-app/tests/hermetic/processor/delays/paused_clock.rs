//! The guide's recipe for an application's test of a delay, which cannot replace the processor's
//! clock.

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

thread_local! {
    static ORIGIN: std::cell::Cell<(Instant, SystemTime)> = (Instant::now(), SystemTime::now()).into();
}

/// A broker and a processor with a delay of a minute, whose system clock is [`ORIGIN`]'s.
fn delayed_by_a_minute(call_time: Duration) -> (TestBroker, Service) {
    let clock = Clock::starting_at(millis(ORIGIN.get().1));
    let broker = TestBroker::builder()
        .clock(clock)
        .topic("t", 1)
        .start_in_memory()
        .unwrap();
    let processor = member(&broker)
        .set("buffer.memory", "1048576")
        .processor(["t"]);
    let processor = processor
        .delay(MINUTE)
        .wall_clock(|| ORIGIN.get().1 + ORIGIN.get().0.elapsed());
    let service = Service::start(processor, move |_| async move {
        sleep(call_time).await;
        Ok(())
    });
    (broker, service)
}

#[test]
fn a_delay_ends_when_the_system_clock_jumps_past_it() {
    run(async {
        let (broker, service) = delayed_by_a_minute(Duration::ZERO);
        append(&broker, 0, [0], 1);
        sleep(SECOND * 5).await;
        for (step, handled) in [(SECOND * 30, 0), (SECOND * 30, 1)] {
            ORIGIN.set((ORIGIN.get().0, ORIGIN.get().1 + step));
            sleep(SECOND * 2).await;
            assert_eq!(service.journal.len(), handled);
        }
    });
}

#[test]
fn a_record_that_replaces_a_truncated_one_waits_for_its_own_delay() {
    run(async {
        let (broker, service) = delayed_by_a_minute(Duration::ZERO);
        (0..100).for_each(|key| append(&broker, 0, [key], 8000));
        sleep(SECOND * 40).await;
        broker.truncate("t", 0, 90).unwrap();
        broker.bump_leader_epoch("t", 0).unwrap();
        (0..20).for_each(|key| append(&broker, 0, [key], 8000));
        for (wait, handled) in [(59, 90), (3, 110)] {
            sleep(SECOND * wait).await;
            assert_eq!(service.journal.len(), handled);
        }
    });
}

#[test]
fn a_slow_call_after_a_delay_is_healthy() {
    run(async {
        let (broker, service) = delayed_by_a_minute(SECOND * 10);
        append(&broker, 0, [0], 1);
        let consumer = service.handle.consumer().await.unwrap();
        while service.journal.len() == 0 {
            sleep(SECOND * 2).await;
            assert_eq!(consumer.health().await.to_string(), "healthy");
        }
    });
}
