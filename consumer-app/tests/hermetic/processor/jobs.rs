//! `Ok` from a job, and readiness, cover every record that the topics held at the start.

use actor_kit::{Sweep, sweep};
use consumer_app::health::Health;
use consumer_app::processor::Route;
use test_broker::{ApiKey, BatchBuilder, Fault, FaultId, ResponseError};

use super::transform::MODES;
use super::*;
use crate::support::pipes::{CuttablePipe, Pipe};
use crate::support::run;

type Protocol = (&'static str, &'static str);

fn each(test: impl AsyncFn(Protocol)) {
    each_of(&PROTOCOLS, test);
}

fn each_of(protocols: &[Protocol], test: impl AsyncFn(Protocol)) {
    for &protocol in protocols {
        println!("{protocol:?}");
        run(test(protocol));
    }
}

fn of(broker: &TestBroker, (key, value): Protocol) -> ConsumerBuilder {
    let builder = member(broker).set("allow.auto.create.topics", "false");
    builder.set(key, value).set("fetch.max.wait.ms", "5000")
}

/// The topics `t` and `u`, with five records in each partition.
fn two_topics(partitions: i32) -> TestBroker {
    let broker = keyed(partitions, 5, 5);
    broker.create_topic("u", partitions).unwrap();
    (0..partitions).for_each(|partition| append_to(&broker, "u", partition, 0..5, 1));
    broker
}

/// Processors that read `t` and `u`: by name or by pattern.
const SUBSCRIPTIONS: [fn(ConsumerBuilder) -> Processor; 2] = [
    |builder| builder.processor(["t", "u"]),
    |builder| builder.processor_matching("[tu]"),
];

fn hide(broker: &TestBroker, error: ResponseError) -> FaultId {
    broker.inject(Fault::error(error).on(ApiKey::Metadata).topic("u"))
}

/// Appends a record to each partition of the topic ten times per second.
fn keep_writing(broker: &TestBroker, topic: &'static str, partitions: i32) {
    let broker = broker.clone();
    spawn_local(async move {
        loop {
            (0..partitions).for_each(|partition| append_to(&broker, topic, partition, [0], 1));
            sleep(SECOND / 10).await;
        }
    });
}

async fn complete(job: Service) -> Journal {
    let result = timeout(SECOND * 400, job.task).await;
    result.expect("the job hangs").unwrap().unwrap();
    job.journal
}

async fn health(service: &Service) -> Health {
    service.handle.consumer().await.unwrap().health().await
}

async fn until_ready(service: &Service) {
    let ready = async {
        while !health(service).await.is_ready() {
            sleep(SECOND / 20).await;
        }
    };
    timeout(SECOND * 300, ready).await.expect("never ready");
}

/// Leaves a member in the group that owns partitions and has finished no record.
async fn crash(broker: &TestBroker, builder: ConsumerBuilder) {
    let network = CuttablePipe::new(Pipe::new(broker));
    let builder = builder.connector(Arc::<CuttablePipe>::clone(&network));
    let service = Service::start(builder.processor(["t"]), |_| hang_if(true));
    sleep(SECOND * 14).await;
    network.cut_all();
    service.task.abort();
}

/// Offset 0 is in a transaction that ends after 100 s, and offsets 1 to 10 are committed.
fn open_transaction(commits: bool) -> TestBroker {
    let broker = broker(1);
    let batch = BatchBuilder::new().producer(1, 0, 0).transactional();
    let batch = batch.record("v").leader_epoch(0);
    broker.append_raw("t", 0, &batch.build()).unwrap();
    append(&broker, 0, 0..10, 1);
    let later = broker.clone();
    spawn_local(async move {
        sleep(SECOND * 100).await;
        let marker = BatchBuilder::end_transaction(1, 0, commits).base_offset(11);
        let marker = marker.leader_epoch(0).build();
        later.append_raw("t", 0, &marker).unwrap();
    });
    broker
}

sweep!(no_member_returns_while_a_partition_changes_its_owner);
fn no_member_returns_while_a_partition_changes_its_owner(sweep: &Sweep) {
    for is_static in [false, true] {
        each_of(&sweep.one_of(PROTOCOLS), async |protocol| {
            let (broker, journal) = (broker(2), Journal::default());
            append(&broker, 0, [0], 1);
            append(&broker, 1, [0; 3], 1);
            let start = |id| {
                let mut builder = of(&broker, protocol);
                if is_static {
                    builder = builder.set("group.instance.id", id);
                }
                let job = builder.processor(["t"]).until_end();
                Service::sharing(&journal, job, async |record| {
                    sleep(SECOND * 30 * record.partition().unsigned_abs()).await;
                    Ok(())
                })
            };
            let first = start("first");
            sleep(SECOND * 5).await;
            let second = start("second");
            until(|| first.task.is_finished() || second.task.is_finished()).await;
            assert_eq!(journal.len(), 4);
            complete(first).await;
            complete(second).await;
        });
    }
}

#[test]
fn a_job_waits_for_a_crashed_static_member_however_long_its_session_is() {
    each(async |protocol| {
        let broker = keyed(2, 10, 10);
        let builder = |id| {
            let builder = of(&broker, protocol).set("group.instance.id", id);
            match protocol.1 {
                "consumer" => builder,
                _ => builder.set("session.timeout.ms", "200000"),
            }
        };
        let job = builder("job").processor(["t"]).until_end();
        let (_, job) = tokio::join!(crash(&broker, builder("crashed")), async {
            sleep(SECOND).await;
            Service::start(job, succeed)
        });
        assert_eq!(complete(job).await.len(), 20);
    });
}

sweep!(members_do_not_wait_for_each_other_on_a_live_topic_or_for_a_commit_interval);
fn members_do_not_wait_for_each_other_on_a_live_topic_or_for_a_commit_interval(sweep: &Sweep) {
    for mode in [MODES[0], MODES[1]] {
        each_of(&sweep.one_of(PROTOCOLS), async |protocol| {
            let broker = pipeline::cluster(TestBroker::builder(), 3, 20);
            keep_writing(&broker, "t", 3);
            let mut members = Vec::new();
            for id in ["a", "b", "c"] {
                let builder = of(&broker, protocol).set("group.instance.id", id);
                let job = builder.processor(["t"]).until_end();
                let job = mode(job.commit_interval(SECOND * 3600));
                members.push(pipeline::start(job, async |_| {
                    sleep(SECOND / 20).await;
                    Ok(())
                }));
                sleep(SECOND).await;
            }
            for member in members {
                complete(member).await;
            }
            assert!((0..3).all(|partition| committed(&broker, partition) >= 40));
        });
    }
}

/// Each member learns the end of the other's partition at another time than its owner.
#[test]
fn members_finish_live_partitions_that_had_no_leader_at_the_start() {
    for late in [0, 1] {
        each(async |protocol| {
            let broker = keyed(2, 5, 5);
            let start = || {
                let job = of(&broker, protocol).processor(["t"]).until_end();
                Service::start(job, succeed)
            };
            broker.remove_leader("t", late).unwrap();
            let members = [start(), start()];
            sleep(SECOND * 30).await;
            assert_eq!(committed(&broker, 1 - late), 5);
            broker.move_leader("t", late, broker.node_ids()[0]).unwrap();
            keep_writing(&broker, "t", 2);
            for member in members {
                complete(member).await;
            }
            assert!(committed(&broker, late) >= 5);
        });
    }
}

sweep!(
    long,
    a_job_and_readiness_wait_for_a_topic_that_is_briefly_unavailable
);
fn a_job_and_readiness_wait_for_a_topic_that_is_briefly_unavailable(sweep: &Sweep) {
    use ResponseError::{LeaderNotAvailable, UnknownTopicOrPartition};
    for subscribe in SUBSCRIPTIONS {
        for error in sweep.one_of([LeaderNotAvailable, UnknownTopicOrPartition]) {
            for is_job in [true, false] {
                println!("{error:?}, job: {is_job}");
                each_of(&sweep.one_of(PROTOCOLS), async |protocol| {
                    let broker = two_topics(1);
                    let fault = hide(&broker, error);
                    let processor = subscribe(of(&broker, protocol).ready_when_caught_up(!is_job));
                    let later = broker.clone();
                    spawn_local(async move {
                        sleep(SECOND * 40).await;
                        later.remove_fault(fault);
                    });
                    if is_job {
                        let job = Service::start(processor.until_end(), succeed);
                        assert_eq!(complete(job).await.len(), 10);
                    } else {
                        let service = Service::start(processor, succeed);
                        until_ready(&service).await;
                        assert_eq!(service.journal.len(), 10);
                    }
                });
            }
        }
    }
}

sweep!(a_topic_that_stays_missing_fails_the_job_after_the_others_are_finished);
fn a_topic_that_stays_missing_fails_the_job_after_the_others_are_finished(sweep: &Sweep) {
    for has_pattern in [false, true] {
        each_of(&sweep.one_of(PROTOCOLS), async |protocol| {
            let broker = keyed(1, 5, 5);
            let other = if has_pattern {
                Route::pattern("t.*", succeed)
            } else {
                Route::topic("t", succeed)
            };
            let router = of(&broker, protocol).router().route(other);
            let job = router.route(Route::topic("misspelt", succeed)).until_end();
            let result = timeout(SECOND * 100, job.local().run_routes()).await;
            let error = result.unwrap().unwrap_err().to_string();
            assert!(error.contains("topic misspelt"), "{error}");
            assert_eq!(committed(&broker, 0), 5);
        });
    }
}

sweep!(
    long,
    a_member_does_not_wait_for_records_that_no_longer_exist
);
fn a_member_does_not_wait_for_records_that_no_longer_exist(sweep: &Sweep) {
    let removals: [fn(&TestBroker); 4] = [
        |broker| broker.delete_records("u", 0, 5).unwrap(),
        |broker| broker.truncate("u", 0, 0).unwrap(),
        |broker| broker.delete_topic("u").unwrap(),
        |broker| {
            broker.recreate_topic("u").unwrap();
            keep_writing(broker, "u", 1);
        },
    ];
    for (index, remove) in removals.into_iter().enumerate() {
        println!("removal {index}");
        each_of(&sweep.one_of(PROTOCOLS), async |protocol| {
            let broker = two_topics(1);
            let matching = |id| {
                let builder = of(&broker, protocol).set("group.instance.id", id);
                builder.processor_matching("u")
            };
            let owner = matching("a").commit_interval(SECOND * 3600);
            let _owner = Service::start(owner, |_| hang_if(true));
            sleep(SECOND * 10).await;
            let job = Service::start(matching("b").until_end(), succeed);
            sleep(SECOND * 100).await;
            let reason = health(&job).await.to_string();
            assert!(reason.contains("commit u-0"), "{reason}");
            remove(&broker);
            complete(job).await;
        });
    }
}

sweep!(a_job_and_readiness_wait_for_committed_records_behind_an_open_transaction);
fn a_job_and_readiness_wait_for_committed_records_behind_an_open_transaction(sweep: &Sweep) {
    for (commits, is_job) in sweep.one_in(
        3,
        [(false, false), (false, true), (true, false), (true, true)],
    ) {
        run(async {
            let broker = open_transaction(commits);
            let builder = of(&broker, PROTOCOLS[0]).set("isolation.level", "read_committed");
            let processor = builder.ready_when_caught_up(!is_job).processor(["t"]);
            let processor = if is_job {
                processor.until_end()
            } else {
                processor
            };
            let service = Service::start(processor, succeed);
            sleep(SECOND * 30).await;
            let reason = health(&service).await.to_string();
            assert!(
                reason.contains("t-0 has an open transaction at offset 0"),
                "{reason}"
            );
            let journal = if is_job {
                complete(service).await
            } else {
                until_ready(&service).await;
                service.journal
            };
            assert_eq!(journal.len(), 10 + usize::from(commits));
        });
    }
}

#[test]
fn a_job_ends_although_its_own_transactions_write_to_its_topic() {
    each(async |protocol| {
        let broker = pipeline::cluster(TestBroker::builder(), 2, 20);
        let start = |id| {
            let builder = of(&broker, protocol).set("group.instance.id", id);
            let job = builder.processor(["t"]).exactly_once().until_end();
            pipeline::start_with(job, async |record| {
                sleep(SECOND).await;
                let output = consumer_app::processor::Output::to("t");
                Ok(vec![output.partition(1 - record.partition())])
            })
        };
        let first = start("a");
        sleep(SECOND * 2).await;
        let second = start("b");
        complete(first).await;
        complete(second).await;
        assert!((0..2).all(|partition| committed(&broker, partition) >= 20));
    });
}

#[test]
fn readiness_waits_for_the_partitions_of_a_crashed_predecessor() {
    each(async |protocol| {
        let broker = keyed(2, 10, 10);
        crash(&broker, of(&broker, protocol)).await;
        let builder = of(&broker, protocol).ready_when_caught_up(true);
        let service = Service::start(builder.processor(["t"]), succeed);
        until_ready(&service).await;
        assert_eq!(service.journal.len(), 20);
    });
}

sweep!(a_named_route_has_the_same_health_beside_a_pattern_and_starts_when_its_topic_appears);
fn a_named_route_has_the_same_health_beside_a_pattern_and_starts_when_its_topic_appears(
    sweep: &Sweep,
) {
    each_of(&sweep.one_of(PROTOCOLS), async |protocol| {
        let mut healths = Vec::new();
        for other in [Route::topic("t", succeed), Route::pattern("t.*", succeed)] {
            let broker = keyed(1, 5, 5);
            let router = of(&broker, protocol).router().route(other);
            let router = router.route(Route::topic("orders", succeed));
            let handle = router.handle();
            let task = spawn_local(router.local().run_routes());
            sleep(SECOND * 30).await;
            let consumer = handle.consumer().await.unwrap();
            let missing = consumer.health().await.to_string();
            assert!(missing.contains("topic orders"), "{missing}");
            broker.create_topic("orders", 1).unwrap();
            append_to(&broker, "orders", 0, 0..5, 1);
            sleep(SECOND * 30).await;
            assert_eq!(handle.metrics().succeeded, 10);
            assert_eq!(consumer.health().await.to_string(), "healthy");
            broker.delete_topic("orders").unwrap();
            sleep(SECOND * 30).await;
            healths.push((missing, consumer.health().await.to_string()));
            task.abort();
        }
        assert_eq!(healths[0], healths[1]);
    });
}

#[test]
fn a_denied_named_route_stops_a_router_with_a_pattern() {
    for is_job in [false, true] {
        each(async |protocol| {
            let broker = two_topics(1);
            broker.deny_topic("u");
            let router = of(&broker, protocol).router().local();
            let router = router.route(Route::pattern("t.*", succeed));
            let router = router.route(Route::topic("u", succeed));
            let router = if is_job { router.until_end() } else { router };
            let result = timeout(SECOND * 30, router.run_routes()).await;
            let error = result.unwrap().unwrap_err().to_string();
            assert!(error.contains("TOPIC_AUTHORIZATION_FAILED"), "{error}");
            assert!(error.contains("topic u"), "{error}");
        });
    }
}

/// A listing omits a denied topic, as it does a deleted one.
#[test]
fn a_job_fails_if_an_unfinished_topic_of_its_pattern_becomes_denied() {
    each(async |protocol| {
        let broker = two_topics(1);
        let start = || {
            let job = of(&broker, protocol).processor_matching("[tu]").until_end();
            Service::start(job, |record| hang_if(record.topic() == "u"))
        };
        let members = [start(), start()];
        sleep(SECOND * 60).await;
        broker.deny_topic("u");
        for member in members {
            let error = member.error().await.to_string();
            assert!(error.contains("u-0"), "{error}");
        }
    });
}

#[test]
fn polling_members_become_ready_whether_or_not_they_commit() {
    for commits in [true, false] {
        each(async |protocol| {
            let broker = keyed(2, 5, 5);
            let start = async || {
                let builder = of(&broker, protocol).ready_when_caught_up(true);
                let builder = builder.set("enable.auto.commit", &commits.to_string());
                let mut consumer = builder.spawn_local().unwrap();
                consumer.subscribe(["t"]).await.unwrap();
                let handle = consumer.handle();
                spawn_local(async move {
                    loop {
                        drop(consumer.poll(SECOND).await);
                    }
                });
                handle
            };
            let members = [start().await, start().await];
            sleep(SECOND * if commits { 30 } else { 80 }).await;
            for member in members {
                assert_eq!(member.health().await.to_string(), "healthy");
            }
        });
    }
}

sweep!(a_waiting_member_does_not_create_a_deleted_topic_of_its_pattern);
fn a_waiting_member_does_not_create_a_deleted_topic_of_its_pattern(sweep: &Sweep) {
    each_of(&sweep.one_of(PROTOCOLS), async |protocol| {
        let builder = TestBroker::builder().topic("t", 1);
        let broker = builder.start_in_memory().unwrap();
        append(&broker, 0, 0..5, 1);
        let matching = || {
            let builder = of(&broker, protocol).set("allow.auto.create.topics", "true");
            builder.processor_matching("t")
        };
        let _owner = Service::start(matching(), |_| hang_if(true));
        sleep(SECOND * 10).await;
        let job = Service::start(matching().until_end(), |_| hang_if(true));
        sleep(SECOND * 60).await;
        broker.delete_topic("t").unwrap();
        complete(job).await;
        assert!(broker.topic_id("t").is_err());
    });
}

#[test]
fn the_topic_of_a_named_route_is_created_beside_a_pattern_if_that_is_allowed() {
    each(async |protocol| {
        let broker = keyed(1, 5, 5);
        let builder = of(&broker, protocol).set("allow.auto.create.topics", "true");
        let router = builder.router().route(Route::pattern("t.*", succeed));
        let job = router.route(Route::topic("orders", succeed)).until_end();
        job.local().run_routes().await.unwrap();
        assert!(broker.topic_id("orders").is_ok());
    });
}

#[test]
fn a_waiting_member_sends_no_lookup_behind_a_join_that_lasts() {
    run(async {
        let (broker, protocol) = (keyed(2, 5, 5), PROTOCOLS[1]);
        let _stuck = Service::start(of(&broker, protocol).processor(["t"]), |_| hang_if(true));
        sleep(SECOND).await;
        let builder = of(&broker, protocol).set("request.timeout.ms", "8000");
        let job = Service::start(builder.processor(["t"]).until_end(), |_| hang_if(false));
        sleep(SECOND * 40).await;
        broker.inject(Fault::delay(SECOND * 25).on(ApiKey::JoinGroup).times(1));
        let consumer = job.handle.consumer().await.unwrap();
        broker.clear_requests();
        consumer.enforce_rebalance("test").unwrap();
        sleep(SECOND * 40).await;
        // A lookup that times out closes the connection, and the join has to be repeated.
        assert_eq!(broker.requests_of(ApiKey::JoinGroup).len(), 2);
    });
}

#[test]
fn named_routes_beside_a_pattern_start_with_one_rebalance() {
    for protocol in &PROTOCOLS[..2] {
        run(async {
            let broker = two_topics(1);
            broker.inject(Fault::delay(SECOND / 10).on(ApiKey::Metadata));
            let handler = |_| std::future::ready(Ok::<(), BoxError>(()));
            let router = of(&broker, *protocol).router().local();
            let router =
                (router.route(Route::topic("t", handler))).route(Route::pattern("u.*", handler));
            let stopped = router.shutdown_on(sleep(SECOND * 30)).run_routes();
            let generation = async {
                sleep(SECOND * 20).await;
                broker.group("g").unwrap().generation
            };
            let (result, generation) = tokio::join!(stopped, generation);
            result.unwrap();
            assert_eq!(generation, 1);
        });
    }
}
