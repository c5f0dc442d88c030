//! The bootstrap address leads to a standby cluster, which has the records and offsets of the first.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::connect::{Connect, ConnectFuture};
use consumer_app::health::HealthStatus;
use consumer_app::producer::Output;
use consumer_app::{Error, GroupError, PartitionError};
use test_broker::{ApiKey, Builder, Fault, TestBroker};
use tokio::time::sleep;

use super::topic_ids::drain;
use crate::group::support::{automatic, committed, each, manual};
use crate::support::log::logged;
use crate::support::pipes::Pipe;
use crate::support::{builder, produce, read, run, tp};

/// Two clusters behind one address; connects to the one that runs.
struct Failover([Pipe; 2]);

impl Failover {
    /// Both clusters have the same 10 records, under different cluster and topic ids.
    fn start() -> (TestBroker, TestBroker, Arc<Self>) {
        Self::of(TestBroker::builder)
    }

    fn of(builder: impl Fn() -> Builder) -> (TestBroker, TestBroker, Arc<Self>) {
        let clusters = [1, 2].map(|seed| {
            let builder = builder().seed(seed).topic("t", 1);
            let cluster = builder.start_in_memory().unwrap();
            produce(&cluster, 0, 10);
            cluster
        });
        let [primary, standby] = clusters.clone();
        (
            primary,
            standby,
            Arc::new(Self(clusters.each_ref().map(Pipe::new))),
        )
    }
}

impl Connect for Failover {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            if let Ok(stream) = self.0[0].connect(host, port).await {
                return Ok(stream);
            }
            self.0[1].connect(host, port).await
        })
    }
}

#[test]
fn a_group_repeats_only_the_records_after_the_standbys_commit() {
    // The standby's offset lags, or equals the last commit in the primary.
    for (reset, copied) in [
        ("earliest", 7),
        ("earliest", 10),
        ("latest", 7),
        ("none", 7),
    ] {
        each(|protocol| async move {
            let (primary, standby, failover) = Failover::start();
            primary.set_committed("g", "t", 0, 0).unwrap();
            standby.set_committed("g", "t", 0, copied).unwrap();
            produce(&standby, 0, 5);
            let builder = automatic(&primary, protocol).set("auto.offset.reset", reset);
            let mut consumer = builder.connector(failover).spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            assert_eq!(drain(&mut consumer).await.0.len(), 10);
            assert_eq!(committed(&primary, 0), Some(10));

            primary.kill_node(1).await.unwrap();

            let (delivered, errors) = drain(&mut consumer).await;
            assert_eq!(delivered, Vec::from_iter(copied..15), "{reset}");
            assert!(errors.is_empty(), "{errors:?}");
            assert_eq!(committed(&standby, 0), Some(15));
        });
    }
}

#[test]
fn a_manual_assignment_resumes_at_the_groups_offset_in_each_cluster() {
    let (log, ()) = logged(|| {
        run(async {
            let (primary, standby, failover) = Failover::start();
            standby.set_committed("g", "t", 0, 7).unwrap();
            let builder = builder(&primary).group_id("g").connector(failover);
            let mut consumer = builder.spawn_local().unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            assert_eq!(drain(&mut consumer).await.0.len(), 10);

            primary.kill_node(1).await.unwrap();
            assert_eq!(drain(&mut consumer).await.0, [7, 8, 9]);

            primary.restart_node(1).await.unwrap();
            produce(&primary, 0, 2);
            standby.kill_node(1).await.unwrap();
            assert_eq!(drain(&mut consumer).await.0, [10, 11]);
        });
    });
    assert_eq!(log.matches("the cluster id changed").count(), 2, "{log}");
}

#[test]
fn a_consumer_without_a_group_starts_at_the_oldest_record_unless_the_policy_is_none() {
    for reset in ["earliest", "latest", "none"] {
        run(async {
            let (primary, _standby, failover) = Failover::start();
            let builder = builder(&primary).set("auto.offset.reset", reset);
            let mut consumer = builder.connector(failover).spawn_local().unwrap();
            consumer.assign_at([(tp(0), 0)]).await.unwrap();
            read(&mut consumer, 10).await;

            primary.kill_node(1).await.unwrap();

            let (delivered, errors) = drain(&mut consumer).await;
            if reset == "none" {
                let expected = PartitionError::NoOffsetForPartition { partition: tp(0) };
                assert!(matches!(&errors[0], Error::Partition(error) if *error == expected));
                assert!(delivered.is_empty(), "{delivered:?}");
            } else {
                assert_eq!(delivered, Vec::from_iter(0..10));
            }
        });
    }
}

#[test]
fn a_group_resumes_when_its_first_cluster_returns() {
    each(|protocol| async move {
        let (primary, standby, failover) = Failover::start();
        let builder = manual(&primary, protocol).connector(failover);
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 10).await;
        primary.kill_node(1).await.unwrap();
        assert_eq!(drain(&mut consumer).await.0.last(), Some(&9));
        primary.restart_node(1).await.unwrap();
        // The former member's session expires during this sleep.
        sleep(Duration::from_secs(50)).await;
        produce(&primary, 0, 5);
        standby.kill_node(1).await.unwrap();
        let delivered = drain(&mut consumer).await.0;
        assert!(delivered.ends_with(&Vec::from_iter(0..15)), "{delivered:?}");
    });
}

#[test]
fn a_commit_that_waits_for_the_coordinator_does_not_reach_the_standby() {
    for outage in 0..8 {
        run(async {
            // Up to Kafka 4.1, a commit names its topic, so the standby would accept it.
            let by_name = || TestBroker::builder().api_versions(ApiKey::OffsetCommit, 2..=9);
            let (primary, standby, failover) = Failover::of(by_name);
            standby.set_committed("g", "t", 0, 4).unwrap();
            standby.kill_node(1).await.unwrap();
            // The coordinator is found before the topic's metadata has arrived.
            let slow = Fault::delay(Duration::from_secs(5)).on(ApiKey::Metadata);
            standby.inject(slow.topic("t").times(1));
            let builder = builder(&primary).group_id("g").connector(failover);
            let mut consumer = builder.spawn_local().unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            read(&mut consumer, 10).await;

            primary.kill_node(1).await.unwrap();
            let (result, ()) = tokio::join!(consumer.commit_offsets([(tp(0), 10)]), async {
                sleep(Duration::from_millis(1300) * outage).await;
                standby.restart_node(1).await.unwrap();
            });

            let Err(Error::Group(error)) = result else {
                panic!("{outage}: {result:?}");
            };
            assert!(
                matches!(*error, GroupError::TopicRecreated { .. }),
                "{error}"
            );
            assert_eq!(committed(&standby, 0), Some(4), "{outage}");
            assert_eq!(drain(&mut consumer).await.0, Vec::from_iter(4..10));
        });
    }
}

#[test]
fn a_jobs_idle_member_waits_for_the_others_in_the_standby() {
    each(|protocol| async move {
        let (primary, standby, failover) = Failover::start();
        let member = async || {
            let builder =
                automatic(&primary, protocol).connector(Arc::<Failover>::clone(&failover));
            let job = builder.processor(["t"]).until_end().run(|_| async {
                sleep(Duration::from_secs(20)).await;
                std::io::Result::Ok(())
            });
            job.await.unwrap();
            committed(&standby, 0)
        };

        let (first, second, ()) = tokio::join!(member(), member(), async {
            sleep(Duration::from_secs(25)).await;
            primary.kill_node(1).await.unwrap();
        });

        assert_eq!([first, second], [Some(10); 2]);
    });
}

#[test]
fn a_producer_does_not_use_its_id_in_the_standby() {
    run(async {
        let (primary, standby, failover) = Failover::start();
        let moving = builder(&primary).connector(failover);
        let moving = moving.spawn_producer_local().unwrap();
        // Each cluster gives its first producer the same id.
        let local = builder(&standby).spawn_producer_local().unwrap();
        moving.send(Output::to("t")).await.unwrap();
        for _ in 0..3 {
            local.send(Output::to("t")).await.unwrap();
        }

        primary.kill_node(1).await.unwrap();
        sleep(Duration::from_secs(1)).await;

        for producer in [&moving, &local, &moving, &moving, &local] {
            producer.send(Output::to("t")).await.unwrap();
        }
        assert_eq!(standby.records("t").unwrap().len(), 18);
    });
}

#[test]
fn a_transaction_that_is_open_at_a_failover_leaves_no_record_in_the_standby() {
    // Before Kafka 3.6, a leader does not verify that a batch belongs to an open transaction.
    for (version, verifies) in [(2, true), (1, true), (1, false)] {
        run(async {
            let (primary, standby, failover) = Failover::of(|| {
                let builder = TestBroker::builder().topic("out", 1);
                let builder = builder.transaction_version(version);
                builder.transaction_partition_verification(verifies)
            });
            let builder = builder(&primary).set("transactional.id", "id");
            let producer = builder.connector(failover).spawn_producer_local().unwrap();
            let transfer = producer.begin().await.unwrap();
            transfer.enqueue(Output::to("out")).await.unwrap();
            sleep(Duration::from_secs(1)).await;

            primary.kill_node(1).await.unwrap();
            transfer.enqueue(Output::to("out")).await.unwrap();
            transfer.commit().await.unwrap_err();

            let next = producer.begin().await.unwrap();
            next.enqueue(Output::to("out").value("next")).await.unwrap();
            next.commit().await.unwrap();
            // The markers follow the commit's response.
            sleep(Duration::from_secs(1)).await;
            let records = standby.records("out").unwrap();
            assert_eq!(records.len(), 1, "version {version}, verifies: {verifies}");
        });
    }
}

#[test]
fn readiness_waits_for_the_standbys_backlog() {
    run(async {
        let (primary, standby, failover) = Failover::start();
        produce(&standby, 0, 20);
        let builder = builder(&primary).ready_when_caught_up(true);
        let builder = builder.set("max.poll.records", "1").connector(failover);
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        read(&mut consumer, 1).await;
        assert_eq!(consumer.health().await.status, HealthStatus::NotReady);

        primary.kill_node(1).await.unwrap();
        sleep(Duration::from_secs(10)).await;

        read(&mut consumer, 25).await;
        assert_eq!(consumer.health().await.status, HealthStatus::NotReady);
        drain(&mut consumer).await;
        assert_eq!(consumer.health().await.status, HealthStatus::Healthy);
    });
}
