//! What a stopping member of a share group does with its last deliveries, partitions and locks.

use std::sync::mpsc;

use consumer_app::processor::{DeadLetter, DeadLetterSink, Permanent};
use test_broker::ShareRecordState::{Accepted, Available, Exhausted};
use test_broker::{ApiKey, Fault, ResponseError};

use super::share_group::worker;
use super::*;
use crate::share::{attempts, in_state};
use crate::support::log::logged;
use crate::support::run;

const DROPPED: &str = "the record is dropped";

/// A broker with dead letters, whose only record has been delivered this many times.
async fn after_deliveries(count: usize) -> TestBroker {
    let broker = with_dead_letters(keyed(1, 1, 1));
    for _ in 0..count {
        let fail = |_| async { Handled::Err(Permanent::new("malformed").into()) };
        Service::start(worker(&broker), fail).error().await;
    }
    assert_eq!(attempts(&broker), count);
    broker
}

#[test]
fn only_a_last_delivery_becomes_a_dead_letter_at_a_stop() {
    let (log, ()) = logged(|| {
        run(async {
            for (earlier, state, count) in [(3, Available, 0), (4, Accepted, 1)] {
                for hangs in [false, true] {
                    let broker = after_deliveries(earlier).await;
                    let processor = worker(&broker).dead_letter_topic("dead");
                    let service = Service::start(processor, move |_| async move {
                        hang_if(hangs).await?;
                        down_if(true).await
                    });
                    sleep(SECOND * 5).await;
                    service.stop().await;
                    assert_eq!(in_state(&broker, state), [0], "{state:?}, hangs: {hangs}");
                    assert_eq!(letters(&broker), count);
                }
            }
        })
    });
    assert!(!log.contains(DROPPED), "{log}");
}

#[test]
fn a_stop_does_not_repeat_a_dead_letter_that_is_being_written() {
    run(async {
        let broker = after_deliveries(4).await;
        broker.inject(Fault::delay(SECOND * 2).on(ApiKey::Produce));
        let processor = worker(&broker).max_attempts(1).dead_letter_topic("dead");
        // The call fails half a second before the end of the drain.
        let service = Service::start(processor, |_| async {
            sleep(SECOND * 39 / 2).await;
            down_if(true).await
        });
        sleep(SECOND * 5).await;
        service.stop().await;
        sleep(SECOND * 5).await;
        assert_eq!(letters(&broker), 1);
        assert_eq!(in_state(&broker, Accepted), [0]);
    });
}

/// Stores the failure of each letter, which takes a second.
struct SlowSink(mpsc::Sender<String>);

impl DeadLetterSink for SlowSink {
    async fn write(&self, letter: DeadLetter) -> Handled {
        sleep(SECOND).await;
        Ok(self.0.send(letter.failure.to_string())?)
    }
}

#[test]
fn the_dead_letter_of_a_stopped_last_delivery_has_its_last_error() {
    run(async {
        let broker = after_deliveries(4).await;
        let (sender, stored) = mpsc::channel();
        let processor = worker(&broker).dead_letter_sink(SlowSink(sender));
        let service = Service::start(processor, |_| down_if(true));
        sleep(SECOND * 5).await;
        service.stop().await;
        assert_eq!(
            Vec::from_iter(stored.try_iter()),
            ["the processor stopped during the record's last delivery; last error: down"]
        );
        assert_eq!(in_state(&broker, Accepted), [0]);
    });
}

#[test]
fn a_stop_logs_the_last_delivery_that_gets_no_dead_letter() {
    let policies: [fn(Processor) -> Processor; 3] = [
        |processor| processor,
        Processor::skip_failed,
        |processor| processor.dead_letter_topic("dead"),
    ];
    for policy in policies {
        let (log, ()) = logged(|| {
            run(async {
                let broker = after_deliveries(4).await;
                broker.inject(Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce));
                let service = Service::start(policy(worker(&broker)), |_| down_if(true));
                sleep(SECOND * 5).await;
                timeout(SECOND * 21, service.stop()).await.unwrap();
                assert_eq!(in_state(&broker, Exhausted), [0]);
            })
        });
        let lines = Vec::from_iter(log.lines().filter(|line| line.contains(DROPPED)));
        assert_eq!(lines.len(), 1, "{log}");
        assert!(lines[0].contains("partition=t-0 offset=0"), "{log}");
    }
}

/// Starts a processor whose calls take `call_time`, and stops it during its first call.
async fn draining(broker: &TestBroker, call_time: Duration) -> JoinHandle<Journal> {
    let processor = worker(broker).drain_timeout(SECOND * 600);
    let service = Service::start(processor, move |_| async move {
        sleep(call_time).await;
        Ok(())
    });
    until(|| service.handle.metrics().in_flight == 1).await;
    spawn_local(service.stop())
}

#[test]
fn a_draining_member_gives_up_its_partitions_and_leaves_after_its_last_acknowledgement() {
    run(async {
        let broker = keyed(1, 1, 1);
        let stop = draining(&broker, SECOND * 8).await;
        sleep(SECOND * 2).await;
        let members = broker.group("g").unwrap().members;
        assert_eq!(members.len(), 1);
        assert!(members[0].assignment.is_empty(), "{members:?}");
        assert_eq!(stop.await.unwrap().len(), 1);
        assert_eq!(in_state(&broker, Accepted), [0]);
        assert!(broker.group("g").unwrap().members.is_empty());
    });
}

#[test]
fn a_draining_member_that_is_fenced_finishes_its_records_without_rejoining() {
    run(async {
        let broker = keyed(1, 1, 1);
        let stop = draining(&broker, SECOND * 8).await;
        let heartbeats = || broker.requests_of(ApiKey::ShareGroupHeartbeat).len();
        sleep(SECOND).await;
        let before = heartbeats();
        let fenced = Fault::error(ResponseError::FencedMemberEpoch);
        broker.inject(fenced.on(ApiKey::ShareGroupHeartbeat).times(1));
        stop.await.unwrap();
        assert_eq!(heartbeats(), before + 1);
        assert_eq!(in_state(&broker, Accepted), [0]);
    });
}

#[test]
fn a_drain_keeps_its_locks_beyond_the_poll_interval() {
    run(async {
        let broker = keyed(1, 1, 1);
        draining(&broker, SECOND * 60).await.await.unwrap();
        assert_eq!(in_state(&broker, Accepted), [0]);
    });
}
