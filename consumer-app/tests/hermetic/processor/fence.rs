//! Records start while the coordinator confirms the membership, and only then.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::Output;
use test_broker::{ApiKey, Fault, GroupState};

use super::*;
use crate::support::log::logged;
use crate::support::pipes::{CuttablePipe, Pipe};
use crate::support::run;

const PARTITIONS: i32 = 6;
const SESSION: Duration = Duration::from_secs(6);
const CALL: Duration = Duration::from_millis(200);

/// The request that waits for another member.
#[derive(Debug, Clone, Copy)]
enum Pending {
    JoinGroup,
    SyncGroup,
}

const PENDING: [Pending; 2] = [Pending::JoinGroup, Pending::SyncGroup];

/// A processor that always has prefetched records, so that only the fence can stop it.
struct Busy {
    network: Arc<CuttablePipe>,
    starts: Arc<Mutex<Vec<Instant>>>,
    _service: Service,
}

impl Busy {
    fn start(broker: &TestBroker, builder: ConsumerBuilder) -> Self {
        for partition in 0..PARTITIONS {
            append(broker, partition, [0; 3000], 1);
        }
        let network = CuttablePipe::new(Pipe::new(broker));
        let starts = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&starts);
        let builder = builder.connector(Arc::<CuttablePipe>::clone(&network));
        let service = Service::start(builder.processor(["t"]), move |_| {
            log.lock().unwrap().push(Instant::now());
            async {
                sleep(CALL).await;
                Ok(())
            }
        });
        Self {
            network,
            starts,
            _service: service,
        }
    }

    /// Waits for `time`, and returns the longest part of it in which no record started.
    async fn longest_pause(&self, time: Duration) -> Duration {
        *self.starts.lock().unwrap() = vec![Instant::now()];
        sleep(time).await;
        let mut starts = self.starts.lock().unwrap().clone();
        starts.push(Instant::now());
        let pauses = starts.windows(2).map(|pair| pair[1] - pair[0]);
        pauses.max().unwrap()
    }

    /// Cuts the member off, and returns for how long records still started.
    async fn cut_off(&self) -> Duration {
        let cut = Instant::now();
        self.network.cut_all();
        sleep(SECOND * 100).await;
        *self.starts.lock().unwrap().last().unwrap() - cut
    }
}

fn classic(broker: &TestBroker, assignor: &str) -> ConsumerBuilder {
    member(broker)
        .set("partition.assignment.strategy", assignor)
        .set("session.timeout.ms", &SESSION.as_millis().to_string())
}

fn cooperative(broker: &TestBroker) -> ConsumerBuilder {
    classic(broker, "cooperative-sticky")
}

fn kip_848(broker: &TestBroker) -> ConsumerBuilder {
    member(broker).set("group.protocol", "consumer")
}

/// A member that polls for `polling`, and then spends 200 s on its last records.
fn join_slowly(builder: ConsumerBuilder, polling: Duration) {
    spawn_local(async move {
        let mut consumer = builder.set("max.poll.records", "1").spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let end = Instant::now() + polling;
        while Instant::now() < end {
            consumer.poll(SECOND).await.unwrap();
            sleep(SECOND).await;
        }
        sleep(SECOND * 200).await;
        consumer.close(SECOND).await.unwrap();
    });
}

/// Starts a busy processor and a slow member, and then a rebalance that waits for the slow one.
async fn behind_a_slow_member(
    broker: &TestBroker,
    builder: impl Fn(&TestBroker) -> ConsumerBuilder,
) -> Busy {
    let busy = Busy::start(broker, builder(broker));
    join_slowly(builder(broker), SECOND * 30);
    sleep(SECOND * 35).await;
    join_slowly(builder(broker), SECOND * 1000);
    busy
}

/// Returns when the processor's request has been pending for a few seconds. It stays pending for
/// 20 s or more.
async fn rebalancing(broker: &TestBroker, pending: Pending) -> Busy {
    let (busy, state) = match pending {
        Pending::JoinGroup => {
            let busy = behind_a_slow_member(broker, cooperative).await;
            sleep(SECOND * 10).await;
            (busy, GroupState::PreparingRebalance)
        }
        Pending::SyncGroup => {
            let busy = Busy::start(broker, cooperative(broker));
            sleep(SECOND * 10).await;
            let slow = broker.inject(Fault::delay(SECOND * 25).on(ApiKey::SyncGroup).times(2));
            join_slowly(cooperative(broker), SECOND * 1000);
            until(|| broker.fault_hits(slow) == 2).await;
            sleep(SECOND * 4).await;
            (busy, GroupState::CompletingRebalance)
        }
    };
    assert_eq!(broker.group("g").unwrap().state, state);
    busy
}

sweep!(
    long,
    retained_partitions_continue_while_a_request_waits_for_other_members
);
fn retained_partitions_continue_while_a_request_waits_for_other_members(sweep: &Sweep) {
    for pending in sweep.one_of(PENDING) {
        run(async {
            let broker = broker(PARTITIONS);
            let busy = rebalancing(&broker, pending).await;
            let pause = busy.longest_pause(SECOND * 220).await;
            assert!(pause < SECOND, "{pending:?}: {pause:?}");
            assert_eq!(broker.group("g").unwrap().state, GroupState::Stable);
        });
    }
}

sweep!(
    long,
    a_member_cut_off_during_a_rebalance_stops_within_its_session_and_resumes_afterwards
);
fn a_member_cut_off_during_a_rebalance_stops_within_its_session_and_resumes_afterwards(
    sweep: &Sweep,
) {
    for pending in sweep.one_of(PENDING) {
        for wait in sweep.one_of(0..8) {
            run(async {
                let broker = broker(PARTITIONS);
                let busy = rebalancing(&broker, pending).await;
                sleep(SECOND * wait).await;
                let lag = busy.cut_off().await;
                assert!((SECOND..SESSION).contains(&lag), "{pending:?}: {lag:?}");
                busy.network.cut_open();
                sleep(SECOND * 200).await;
                assert!(busy.longest_pause(SECOND * 10).await < SECOND);
            });
        }
    }
}

actor_kit::long_test!(a_join_whose_connection_died_silently_is_repeated);
fn a_join_whose_connection_died_silently_is_repeated() {
    run(async {
        let broker = broker(PARTITIONS);
        let busy = rebalancing(&broker, Pending::JoinGroup).await;
        busy.network.cut_open();
        // The slow member leaves before then, but the request's own timeout of 305 s has not
        // passed.
        sleep(SECOND * 230).await;
        assert!(busy.longest_pause(SECOND * 10).await < SECOND);
        assert_eq!(broker.group("g").unwrap().members.len(), 2);
    });
}

#[test]
fn a_removal_is_noticed_although_the_response_to_the_join_is_lost() {
    run(async {
        let broker = keyed(1, 1, 1);
        let processor = cooperative(&broker).processor(["t"]).local();
        let mut stream = processor.stream().await.unwrap();
        let held = futures_util::StreamExt::next(&mut stream).await;
        let held = held.unwrap().unwrap();
        let first = broker.group("g").unwrap().members.remove(0);
        let lost = broker.inject(Fault::silence().on(ApiKey::JoinGroup).times(1));
        let rebalance = test_broker::ResponseError::RebalanceInProgress;
        broker.inject(Fault::error(rebalance).on(ApiKey::Heartbeat).times(1));
        until(|| broker.fault_hits(lost) == 1).await;
        assert!(broker.expel_member("g", &first.member_id));
        sleep(SECOND * 4).await;
        assert!(held.is_cancelled());
    });
}

#[test]
fn a_long_eager_rebalance_logs_no_warning() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker(PARTITIONS);
            let _busy = behind_a_slow_member(&broker, |broker| classic(broker, "range")).await;
            sleep(SECOND * 100).await;
            let state = broker.group("g").unwrap().state;
            assert_eq!(state, GroupState::PreparingRebalance);
        });
    });
    assert!(!log.contains("no heartbeat has succeeded"), "{log}");
}

sweep!(
    long,
    the_fence_follows_the_brokers_heartbeat_interval_under_kip_848
);
fn the_fence_follows_the_brokers_heartbeat_interval_under_kip_848(sweep: &Sweep) {
    for (interval, session) in sweep.one_of([(500, 6_000), (5_000, 45_000), (60_000, 180_000)]) {
        run(async {
            let session = Duration::from_millis(session);
            let broker = TestBroker::builder()
                .group_consumer_heartbeat_interval(Duration::from_millis(interval))
                .group_consumer_session_timeout(session)
                .topic("t", PARTITIONS)
                .start_in_memory()
                .unwrap();
            let busy = behind_a_slow_member(&broker, kip_848).await;
            let pause = busy.longest_pause(SECOND * 150).await;
            assert!(pause < SECOND, "{interval}: {pause:?}");
            let lag = busy.cut_off().await;
            assert!(lag < session.min(SECOND * 65), "{interval}: {lag:?}");
        });
    }
}

/// The producer has a connection again before the member learns of its removal.
#[test]
fn outputs_from_before_a_removal_do_not_follow_those_of_the_next_owner() {
    run(async {
        let broker = pipeline::cluster(TestBroker::builder(), 1, 10);
        let network = CuttablePipe::new(Pipe::new(&broker));
        let builder = cooperative(&broker).connector(Arc::<CuttablePipe>::clone(&network));
        let cut = Arc::clone(&network);
        let _former = pipeline::start(builder.processor(["t"]), move |record| {
            if record.offset() == 10 {
                cut.cut_all();
            }
            succeed(record)
        });
        until(|| committed(&broker, 0) == 10).await;
        pipeline::extend(&broker, 0, 10..20);
        sleep(SESSION * 2).await;

        pipeline::extend(&broker, 0, 20..30);
        let next = pipeline::start(cooperative(&broker).processor(["t"]), succeed);
        until(|| committed(&broker, 0) == 30).await;
        next.stop().await;
        broker.inject(Fault::delay(SECOND * 20).on(ApiKey::FindCoordinator));
        network.cut_open();
        sleep(SECOND * 90).await;
        pipeline::assert_outputs(&broker, 1, 0..30);
    });
}

#[test]
fn outputs_wait_for_an_unconfirmed_membership_without_expiring() {
    for idempotence in ["true", "false"] {
        run(async {
            let broker = pipeline::cluster(TestBroker::builder(), 1, 5);
            let builder = kip_848(&broker)
                .set("session.timeout.ms", "8000")
                .set("request.timeout.ms", "4000")
                .set("default.api.timeout.ms", "4000")
                .set("enable.idempotence", idempotence);
            let service = pipeline::start(builder.processor(["t"]), async |_| {
                sleep(SECOND * 20).await;
                Ok(())
            });
            until(|| service.handle.metrics().in_flight == 5).await;
            let silence = broker.inject(Fault::silence().on(ApiKey::ConsumerGroupHeartbeat));
            sleep(SECOND * 30).await;
            assert_eq!(pipeline::visible(&broker), []);
            broker.remove_fault(silence);
            pipeline::complete(&broker, 1, 5).await;
            assert_eq!(service.stop().await.len(), 5);
        });
    }
}

/// One batch has the outputs of a partition that moves and of one that stays. Its request times out
/// after the move.
#[test]
fn the_retry_of_a_batch_omits_the_outputs_of_a_revoked_partition() {
    for was_appended in [false, true] {
        run(async {
            let broker = TestBroker::builder().nodes(2).topic("t", 2).topic("out", 1);
            let broker = broker.start_in_memory().unwrap();
            let start = || {
                pipeline::start_with(cooperative(&broker).processor(["t"]), async |record| {
                    let key = record.partition().to_string();
                    Ok(vec![
                        Output::to("out")
                            .key(key)
                            .value(record.offset().to_string()),
                    ])
                })
            };
            let write_each = || (0..2).for_each(|partition| append(&broker, partition, [0], 1));
            let _former = start();
            write_each();
            until(|| (0..2).all(|partition| committed(&broker, partition) == 1)).await;

            let silence = match was_appended {
                true => Fault::silence().after_applying(),
                false => Fault::silence(),
            };
            broker.inject(silence.on(ApiKey::Produce).times(1));
            write_each();
            sleep(SECOND).await;
            let next = start();
            until(|| next.journal.len() == 1).await;
            write_each();
            sleep(SECOND * 60).await;

            let outputs = broker.records("out").unwrap();
            for partition in 0..2 {
                let key = partition.to_string();
                let own = outputs.iter().filter(|it| it.key().unwrap() == &key);
                let values = Vec::from_iter(own.map(|it| it.value().unwrap()[0]));
                let has_moved = !next.journal.offsets(partition).is_empty();
                let expected = if has_moved && was_appended {
                    "0112"
                } else {
                    "012"
                };
                assert_eq!(String::from_utf8(values).unwrap(), expected);
            }
        });
    }
}

/// The broker has neither the batch nor the latest attempt for the remaining outputs, but the
/// attempt between them.
#[test]
fn outputs_in_doubt_are_written_once_after_two_withdrawals() {
    run(async {
        let broker = broker(1);
        broker.create_topic("out", 1).unwrap();
        let service = pipeline::start_with(processor(&broker), async |record| {
            Ok(vec![
                Output::to("out").value([record.offset() as u8].to_vec()),
            ])
        });
        append(&broker, 0, [0], 1);
        until(|| committed(&broker, 0) == 1).await;

        let error = Fault::error(test_broker::ResponseError::RequestTimedOut).on(ApiKey::Produce);
        append(&broker, 0, 1..10, 1);
        for (fault, skipped) in [(error.clone(), 1), (error.after_applying(), 2)] {
            broker.clear_faults();
            broker.inject(fault);
            sleep(SECOND * 3).await;
            service
                .handle
                .skip(&crate::support::tp(0), skipped)
                .await
                .unwrap();
            sleep(SECOND * 3).await;
        }
        broker.clear_faults();
        until(|| committed(&broker, 0) == 10).await;
        let outputs = broker.records("out").unwrap();
        let values = Vec::from_iter(outputs.iter().map(|it| it.value().unwrap()[0]));
        assert_eq!(values, [0, 2, 3, 4, 5, 6, 7, 8, 9]);
    });
}
