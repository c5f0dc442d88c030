//! Rate limits, pauses, delays that the handler chooses, and retry deadlines.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::{ControlError, Outage, RetryAfter};

use super::share_group::worker;
use super::*;
use crate::share::attempts;
use crate::support::run;

/// The times of the handler's calls.
#[derive(Clone, Default)]
struct Starts(Arc<Mutex<Vec<Instant>>>);

impl Starts {
    fn add(&self) -> usize {
        let mut starts = self.0.lock().unwrap();
        starts.push(Instant::now());
        starts.len()
    }

    fn get(&self) -> Vec<Instant> {
        self.0.lock().unwrap().clone()
    }

    fn assert_at_most(&self, calls: usize, period: Duration) {
        for window in self.get().windows(calls + 1) {
            assert!(window[calls] - window[0] > period);
        }
    }
}

#[test]
fn the_rate_limit_covers_retries_and_rests_and_is_no_part_of_the_timeout() {
    run(async {
        let (broker, starts) = (keyed(2, 250, 250), Starts::default());
        let limited = processor(&broker).rate_limit(100, SECOND).concurrency(200);
        let calls = starts.clone();
        let service = Service::start(limited.handler_timeout(SECOND / 10), move |record| {
            calls.add();
            fail_if(record.attempt() == 1 && record.offset() % 5 == 0)
        });
        until(|| service.journal.len() == 500).await;
        assert_eq!(
            (starts.get().len(), service.handle.metrics().retries),
            (600, 100)
        );
        assert!(starts.get()[599] - starts.get()[0] < SECOND * 7);
        // A token bucket would start 200 calls in the second after a rest.
        sleep(SECOND * 10).await;
        append(&broker, 0, 0..300, 1);
        until(|| service.journal.len() == 800).await;
        starts.assert_at_most(100, SECOND);
    });
}

#[test]
fn a_share_group_acquires_only_what_its_limits_let_start() {
    run(async {
        let (broker, starts) = (keyed(1, 100, 1), Starts::default());
        let calls = starts.clone();
        let service = Service::start(worker(&broker).rate_limit(3, SECOND * 40), move |record| {
            calls.add();
            succeed(record)
        });
        sleep(SECOND * 100).await;
        assert_eq!((starts.get().len(), attempts(&broker)), (9, 9));
        starts.assert_at_most(3, SECOND * 40);
        service.handle.pause().unwrap();
        service.handle.clear_rate_limit().unwrap();
        sleep(SECOND * 100).await;
        assert_eq!(attempts(&broker), 9);
        service.handle.resume().unwrap();
        until(|| service.journal.len() == 100).await;
        assert_eq!(attempts(&broker), 100);
    });
}

#[test]
fn the_handle_changes_the_limits_while_it_runs() {
    run(async {
        let broker = keyed(1, 1000, 1000);
        let service = Service::start(processor(&broker).concurrency(2), async |_| {
            sleep(SECOND).await;
            Ok(())
        });
        let (handle, journal) = (&service.handle, &service.journal);
        until(|| handle.metrics().in_flight == 2).await;
        for calls in [20, 5] {
            handle.set_concurrency(calls).unwrap();
            sleep(SECOND * 2).await;
            assert_eq!(handle.metrics().in_flight, calls);
        }
        handle.set_rate_limit(1, SECOND * 10).unwrap();
        sleep(SECOND * 2).await;
        let before = journal.len();
        sleep(SECOND * 100).await;
        assert!((9..=11).contains(&(journal.len() - before)));
        for result in [handle.set_concurrency(0), handle.set_rate_limit(0, SECOND)] {
            assert!(matches!(result, Err(ControlError::InvalidSetting(_))));
        }
        let unknown = ControlError::UnknownRoute("t".to_owned());
        assert_eq!(handle.route("t").pause(), Err(unknown));
        let handle = handle.clone();
        service.stop().await;
        assert_eq!(handle.pause(), Err(ControlError::Stopped));
        let time = handle.metrics().handler_time;
        assert_eq!(time.sum(), SECOND * time.count() as u32);
        assert_eq!(
            time.buckets().find(|(_, count)| *count > 0),
            Some((SECOND, time.count()))
        );
    });
}

sweep!(a_pause_holds_from_before_the_start_and_through_rebalances);
/// reactor-kafka #237.
fn a_pause_holds_from_before_the_start_and_through_rebalances(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        run(async {
            let broker = keyed(2, 2000, 2000);
            let paused = member(&broker).set(key, value).processor(["t"]);
            paused.handle().pause().unwrap();
            let service = Service::start(paused, succeed);
            let guest = member(&broker).set(key, value).processor(["t"]);
            guest.handle().pause().unwrap();
            sleep(SECOND * 20).await;
            let guest = Service::start(guest, succeed);
            sleep(SECOND * 20).await;
            let began = Instant::now();
            assert_eq!(guest.stop().await.len(), 0);
            assert!(began.elapsed() < SECOND * 5);
            sleep(SECOND * 400).await;
            assert_eq!(service.journal.len(), 0);
            assert!(service.handle.metrics().waiting <= 2000);
            service.handle.resume().unwrap();
            until(|| (0..2).all(|partition| committed(&broker, partition) == 2000)).await;
            service
                .stop()
                .await
                .assert_once_and_in_key_order(2, 2000, 2000);
        });
    }
}

#[test]
fn retry_after_delays_one_record_and_an_outages_delay_holds_all() {
    for is_outage in [false, true] {
        run(async {
            let (broker, starts) = (keyed(1, 3, 3), Starts::default());
            let calls = starts.clone();
            let service = Service::start(processor(&broker).concurrency(1), move |record| {
                let is_first = calls.add() == 1;
                let attempt = if is_first || is_outage || record.offset() > 0 {
                    1
                } else {
                    2
                };
                assert_eq!(record.attempt(), attempt);
                std::future::ready(match (is_first, is_outage) {
                    (true, true) => Err(Outage::new("429").retry_after(SECOND * 90).into()),
                    (true, false) => {
                        Err(anyhow::Error::new(RetryAfter::new("429", SECOND * 90)).into())
                    }
                    (false, _) => Ok(()),
                })
            });
            until(|| service.journal.len() == 3).await;
            let starts = starts.get();
            let seconds = starts.iter().map(|at| (*at - starts[0]).as_secs());
            let others = if is_outage { 90 } else { 0 };
            assert_eq!(Vec::from_iter(seconds), [0, others, others, 90]);
        });
    }
}

fn with_deadline(broker: &TestBroker, seconds: u32) -> Processor {
    processor(broker)
        .retry_for(SECOND * seconds)
        .dead_letter_topic("dead")
}

#[test]
fn retry_for_gives_up_at_the_deadline_or_at_an_explicit_attempt_limit() {
    // The last case has a delay that ends after the deadline.
    for (max_attempts, delay, expected) in [
        (None, None, 200),
        (Some(2), None, 0),
        (None, Some(150), 150),
    ] {
        run(async {
            let (broker, starts) = (with_dead_letters(keyed(1, 1, 1)), Starts::default());
            let processor = with_deadline(&broker, 200);
            let processor = max_attempts
                .into_iter()
                .fold(processor, Processor::max_attempts);
            let calls = starts.clone();
            let _service = Service::start(processor, move |_| {
                calls.add();
                std::future::ready(Err(match delay {
                    Some(seconds) => RetryAfter::new("later", SECOND * seconds).into(),
                    None => "declined".into(),
                }))
            });
            until(|| letters(&broker) == 1).await;
            let starts = starts.get();
            assert_eq!((starts[starts.len() - 1] - starts[0]).as_secs(), expected);
        });
    }
}

actor_kit::long_test!(the_deadline_of_the_committed_record_survives_restarts);
fn the_deadline_of_the_committed_record_survives_restarts() {
    run(async {
        let broker = with_dead_letters(keyed(1, 5, 5));
        let metadata = || broker.committed("g", "t", 0).unwrap().metadata;
        let journal = Journal::default();
        for (minutes, expected) in [(6, 0), (6, 0), (2, 0), (2, 1)] {
            let service = Service::sharing(&journal, with_deadline(&broker, 900), |record| {
                fail_if(record.offset() == 2)
            });
            sleep(SECOND * 60 * minutes).await;
            service.stop().await;
            assert_eq!(letters(&broker), expected);
            assert_eq!(metadata().starts_with("done.v2:"), expected == 0);
        }
        assert_eq!((committed(&broker, 0), journal.len()), (5, 4));
    });
}

#[test]
fn version_2_is_written_only_for_a_failing_record_with_a_deadline() {
    run(async {
        let broker = with_dead_letters(keyed(1, 5, 5));
        let journal = Journal::default();
        let patient = || processor(&broker).max_attempts(1000);
        let stages = [
            (with_deadline(&broker, 3600), false, "done.v1:"),
            (with_deadline(&broker, 3600), true, "done.v2:"),
            (patient(), true, "done.v1:"),
        ];
        for (processor, fails, version) in stages {
            let service = Service::sharing(&journal, processor, move |record| async move {
                hang_if(record.offset() == 2 && !fails).await?;
                fail_if(record.offset() == 2).await
            });
            sleep(SECOND * 30).await;
            service.stop().await;
            assert!(
                broker
                    .committed("g", "t", 0)
                    .unwrap()
                    .metadata
                    .starts_with(version)
            );
            assert_eq!(journal.len(), 4);
        }
    });
}

#[test]
fn unused_slots_have_no_tasks_and_all_slots_can_be_used() {
    run(async {
        let (broker, running) = (keyed(1, 10, 10), Counter::default());
        let counter = running.clone();
        let _service = Service::start(processor(&broker).concurrency(20_000), move |_| {
            hang_if(counter.count_if(true))
        });
        until(|| running.get() == 10).await;
        let tasks = tokio::runtime::Handle::current()
            .metrics()
            .num_alive_tasks();
        assert!(tasks < 200, "{tasks}");
        append(&broker, 0, 10..21_000, 1);
        sleep(SECOND * 10).await;
        assert_eq!(running.get(), 20_000);
    });
}
