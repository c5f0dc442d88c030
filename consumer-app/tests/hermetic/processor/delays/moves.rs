//! Records with a missing or future timestamp, whose partition moves more often than the delay.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::Order;
use test_broker::ApiKey;

use super::super::pipeline::{cluster, start};
use super::*;

const DELAY: Duration = Duration::from_secs(120);

/// The time between two moves.
const STAY: Duration = Duration::from_secs(DELAY.as_secs() / 10);

/// The timestamps for a record that is written at the given time: none, a year ahead, and half a
/// delay ahead.
const STAMPS: [fn(i64) -> i64; 3] = [|_| -1, |now| now + 31_536_000_000, |now| now + 60_000];

/// The value is the time of the write.
fn write(broker: &TestBroker, stamp: fn(i64) -> i64) {
    let now = millis(wall_time());
    let record = ProducerRecord::new(now.to_string()).timestamp(stamp(now));
    broker.produce("t", 0, [record]).unwrap();
}

/// For how long each record has waited until its call.
#[derive(Clone, Default)]
struct Waits(Arc<Mutex<Vec<Duration>>>);

impl Waits {
    fn start(&self, processor: Processor) -> Service {
        let own = self.clone();
        start(processor, move |record| {
            let written: i64 = record.value_str().unwrap().unwrap().parse().unwrap();
            let wait = Duration::from_millis((millis(wall_time()) - written) as u64);
            own.0.lock().unwrap().push(wait);
            std::future::ready(Ok(()))
        })
    }

    #[track_caller]
    fn assert(&self, count: usize, longest: Duration) {
        let waits = self.0.lock().unwrap();
        assert_eq!(waits.len(), count);
        let is_timely = |wait| (DELAY..=longest).contains(wait);
        assert!(waits.iter().all(is_timely), "{waits:?}");
    }
}

fn eager(broker: &TestBroker) -> Processor {
    let member = member(broker).set("partition.assignment.strategy", "range");
    delayed(member, DELAY)
}

async fn rebalance_repeatedly(service: &Service, times: u32) {
    let consumer = service.handle.consumer().await.unwrap();
    for _ in 0..times {
        sleep(STAY).await;
        consumer.enforce_rebalance("test").unwrap();
    }
}

/// The first record has a valid timestamp, so the member does not meet the others for most of their
/// delay.
#[test]
fn a_partition_that_returns_to_its_process_continues_its_wait() {
    for stamp in STAMPS {
        run_timed(async {
            let (broker, waits) = (cluster(TestBroker::builder(), 1, 0), Waits::default());
            write(&broker, |now| now);
            (0..20).for_each(|_| write(&broker, stamp));
            let service = waits.start(eager(&broker));
            rebalance_repeatedly(&service, 11).await;
            waits.assert(21, DELAY + SECOND * 10);
        });
    }
}

#[test]
fn a_topic_that_is_recreated_during_a_rebalance_has_its_own_wait() {
    run_timed(async {
        let (broker, waits) = (cluster(TestBroker::builder(), 1, 0), Waits::default());
        (0..5).for_each(|_| write(&broker, STAMPS[0]));
        let service = waits.start(eager(&broker));
        sleep(DELAY / 2).await;
        let delay = test_broker::Fault::delay(SECOND * 5).on(ApiKey::JoinGroup);
        broker.inject(delay.times(1));
        rebalance_repeatedly(&service, 1).await;
        sleep(SECOND * 2).await;
        broker.recreate_topic("t").unwrap();
        (0..8).for_each(|_| write(&broker, STAMPS[0]));
        rebalance_repeatedly(&service, 11).await;
        waits.assert(8, DELAY + SECOND * 10);
    });
}

fn instance(broker: &TestBroker, is_exactly_once: bool) -> Processor {
    match is_exactly_once {
        true => eager(broker).exactly_once(),
        false => eager(broker),
    }
}

sweep!(long, frequent_restarts_cost_a_steady_stream_one_delay);
fn frequent_restarts_cost_a_steady_stream_one_delay(sweep: &Sweep) {
    for (stamp, is_exactly_once) in sweep.one_of(STAMPS.into_iter().zip([false, true, false])) {
        run_timed(async {
            let (broker, waits) = (cluster(TestBroker::builder(), 1, 0), Waits::default());
            for restart in 0..42 {
                let service = waits.start(instance(&broker, is_exactly_once));
                for _ in 0..4 {
                    if restart < 30 {
                        write(&broker, stamp);
                    }
                    sleep(STAY / 4).await;
                }
                service.stop().await;
            }
            waits.assert(120, DELAY + DELAY / 16 + SECOND * 15);
            assert_eq!(broker.committed("g", "t", 0).unwrap().metadata, "");
        });
    }
}

#[test]
fn frequent_crashes_cost_one_delay() {
    for (key, value) in PROTOCOLS {
        run_timed(async {
            let session = SECOND * 9;
            let builder = TestBroker::builder().group_consumer_session_timeout(session);
            let (broker, waits) = (cluster(builder, 1, 0), Waits::default());
            (0..20).for_each(|_| write(&broker, STAMPS[0]));
            for _ in 0..4 {
                let member = member(&broker).set(key, value);
                let member = match key {
                    "group.protocol" => member,
                    _ => member.set("session.timeout.ms", &session.as_millis().to_string()),
                };
                let service = waits.start(delayed(member, DELAY));
                sleep(STAY * 3).await;
                service.task.abort();
            }
            waits.assert(20, DELAY + SECOND * 10);
        });
    }
}

#[test]
fn a_successor_neither_delays_an_unfinished_record_again_nor_repeats_later_ones() {
    for is_exactly_once in [false, true] {
        run_timed(async {
            let broker = cluster(TestBroker::builder(), 1, 0);
            let instance = || instance(&broker, is_exactly_once).order(Order::Unordered);
            (0..5).for_each(|_| write(&broker, STAMPS[0]));
            let first = start(instance(), |record| hang_if(record.offset() == 1));
            sleep(DELAY + STAY).await;
            assert_eq!(first.stop().await.len(), 4);
            let second = start(instance(), succeed);
            sleep(SECOND * 20).await;
            assert_eq!(second.stop().await.offsets(0), [1]);
        });
    }
}

#[test]
fn records_that_replace_truncated_ones_between_two_owners_have_their_own_wait() {
    run_timed(async {
        let (broker, waits) = (cluster(TestBroker::builder(), 1, 0), Waits::default());
        (0..5).for_each(|_| write(&broker, STAMPS[0]));
        let first = waits.start(eager(&broker));
        sleep(DELAY / 2).await;
        first.stop().await;
        broker.truncate("t", 0, 0).unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        (0..8).for_each(|_| write(&broker, STAMPS[0]));
        let _second = waits.start(eager(&broker));
        sleep(DELAY + STAY).await;
        waits.assert(8, DELAY + SECOND * 10);
    });
}

#[test]
fn valid_timestamps_add_nothing_to_the_commit_metadata() {
    run_timed(async {
        let (broker, waits) = (cluster(TestBroker::builder(), 1, 0), Waits::default());
        let _service = waits.start(eager(&broker));
        for _ in 0..20 {
            // The producer's clock is slightly ahead.
            write(&broker, |now| now + 2_000);
            sleep(STAY).await;
            assert_eq!(broker.committed("g", "t", 0).unwrap().metadata, "");
        }
    });
}
