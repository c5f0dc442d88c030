//! The consumer has cached a leader epoch that is higher than the partition's real one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use consumer_app::Consumer;
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use consumer_app::testing::Pipe;
use tokio::time::sleep;

use super::*;
use crate::support::builder;

const SECOND: Duration = Duration::from_secs(1);

fn replicated() -> test_broker::Builder {
    let nodes = TestBroker::builder().nodes(3).replication_factor(3);
    nodes.topic("t", 1)
}

/// Kafka 2.4 to 2.7 have leader epochs, and no topic ids.
fn without_topic_ids() -> TestBroker {
    replicated()
        .api_versions(ApiKey::Metadata, 0..=9)
        .api_versions(ApiKey::Fetch, 4..=12)
        .api_versions(ApiKey::OffsetCommit, 2..=8)
        .api_versions(ApiKey::OffsetFetch, 1..=7)
        .start_in_memory()
        .unwrap()
}

/// Leaves `node` as the leader, in epoch 3 or later.
fn elect_repeatedly(broker: &TestBroker, node: i32) {
    broker.move_leader("t", 0, node).unwrap();
    for _ in 0..3 {
        broker.bump_leader_epoch("t", 0).unwrap();
    }
}

#[test]
fn a_recreated_topic_without_an_id_is_read_from_its_start() {
    for former_leader in 1..=3 {
        run(async {
            let broker = without_topic_ids();
            elect_repeatedly(&broker, former_leader);
            produce(&broker, 0, 100);
            let mut consumer = builder(&broker).group_id("g").spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            read(&mut consumer, 100).await;
            broker.recreate_topic("t").unwrap();
            produce(&broker, 0, 20);
            assert_eq!(read(&mut consumer, 20).await, Vec::from_iter(0..20));
        });
    }
}

#[test]
fn a_recreated_topic_without_an_id_is_read_although_its_former_leader_has_left() {
    run(async {
        let broker = without_topic_ids();
        elect_repeatedly(&broker, 3);
        produce(&broker, 0, 100);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 100).await;
        broker.freeze_node(3).unwrap();
        broker.recreate_topic("t").unwrap();
        broker.kill_node(3).await.unwrap();
        broker.move_leader("t", 0, 1).unwrap();
        produce(&broker, 0, 20);
        assert_eq!(read(&mut consumer, 20).await, Vec::from_iter(0..20));
    });
}

#[test]
fn an_offset_lookup_finds_the_leader_of_a_recreated_topic_without_an_id() {
    run(async {
        let broker = without_topic_ids();
        elect_repeatedly(&broker, 3);
        let consumer = builder(&broker).spawn_local().unwrap();
        assert_eq!(consumer.end_offsets([&tp(0)]).await.unwrap()[&tp(0)], 0);
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 20);
        assert_eq!(consumer.end_offsets([&tp(0)]).await.unwrap()[&tp(0)], 20);
    });
}

#[test]
fn a_late_hint_about_a_deleted_topic_does_not_stop_its_successor() {
    run(async {
        let broker = replicated().start_in_memory().unwrap();
        elect_repeatedly(&broker, 1);
        produce(&broker, 0, 10);
        let mut consumer = reader_of(&broker, 1, &[("metadata.max.age.ms", "1000")]).await;
        read(&mut consumer, 10).await;
        // The response to the next Fetch request names the new leader, and is late.
        let late = Fault::delay(5 * SECOND).after_applying();
        broker.inject(late.on(ApiKey::Fetch).node(1).times(1));
        broker.clear_requests();
        while broker.requests_of(ApiKey::Fetch).is_empty() {
            settle().await;
        }
        broker.move_leader("t", 0, 2).unwrap();
        settle().await;
        broker.recreate_topic("t").unwrap();
        sleep(10 * SECOND).await;
        produce(&broker, 0, 20);
        assert_eq!(read(&mut consumer, 20).await, Vec::from_iter(0..20));
    });
}

/// A cluster, and the one that is restored from an early snapshot of its disks. Equal seeds give
/// them the same cluster id and topic id.
struct Restore([Pipe; 2]);

impl Restore {
    fn start() -> (TestBroker, TestBroker, Arc<Self>) {
        let [original, restored] = [(); 2].map(|()| replicated().start_in_memory().unwrap());
        elect_repeatedly(&original, 3);
        restored.move_leader("t", 0, 1).unwrap();
        let connector = Self([Pipe::new(&original), Pipe::new(&restored)]);
        (original, restored, Arc::new(connector))
    }
}

impl Connect for Restore {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            match self.0[0].connect(host, port).await {
                Ok(stream) => Ok(stream),
                Err(_) => self.0[1].connect(host, port).await,
            }
        })
    }
}

#[test]
fn a_consumer_reads_a_cluster_that_is_restored_from_a_snapshot() {
    run(async {
        let (original, restored, connector) = Restore::start();
        produce(&original, 0, 100);
        let builder = builder(&original).connector(connector);
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        read(&mut consumer, 100).await;
        original.shutdown().await;
        produce(&restored, 0, 20);
        assert_eq!(read(&mut consumer, 20).await, Vec::from_iter(0..20));
    });
}

#[test]
fn a_share_consumer_reads_a_cluster_that_is_restored_from_a_snapshot() {
    run(async {
        let (original, restored, connector) = Restore::start();
        let builder = Consumer::builder().bootstrap_servers(&original.bootstrap_servers());
        let builder = builder.connector(connector).group_id("g");
        let mut consumer = builder.spawn_share_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert!(consumer.poll(20 * SECOND).await.unwrap().is_empty());
        original.shutdown().await;
        assert!(consumer.poll(30 * SECOND).await.unwrap().is_empty());
        produce(&restored, 0, 1);
        assert_eq!(consumer.poll(30 * SECOND).await.unwrap().len(), 1);
    });
}

/// Leads node 1 to a copy of the cluster in which it is still the leader.
struct Deposed {
    cluster: TestBroker,
    copy: TestBroker,
    is_leader_reachable: AtomicBool,
}

impl Connect for Deposed {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let stream = match self.cluster.node_at(host, port).unwrap() {
                1 => self.copy.connect(1),
                2 if !self.is_leader_reachable.load(Ordering::Relaxed) => {
                    return Err(std::io::ErrorKind::ConnectionRefused.into());
                }
                node => self.cluster.connect(node),
            };
            Ok(Box::new(stream.map_err(std::io::Error::other)?) as Stream)
        })
    }
}

#[test]
fn a_deposed_leader_does_not_replace_one_that_is_only_unreachable() {
    run(async {
        let [cluster, copy] = [(); 2].map(|()| replicated().start_in_memory().unwrap());
        copy.move_leader("t", 0, 1).unwrap();
        produce(&copy, 0, 10);
        elect_repeatedly(&cluster, 2);
        produce(&cluster, 0, 20);
        let deposed = Arc::new(Deposed {
            cluster: cluster.clone(),
            copy: copy.clone(),
            is_leader_reachable: AtomicBool::new(true),
        });
        let servers = cluster.bootstrap_servers();
        let builder = builder(&cluster).bootstrap_servers(servers.split(',').nth(1).unwrap());
        let builder = builder.connector(Arc::<Deposed>::clone(&deposed));
        let mut consumer = builder.spawn_local().unwrap();
        // This position has no epoch by which it could be validated.
        consumer.assign_at([(tp(0), 20)]).await.unwrap();
        assert!(consumer.poll(SECOND).await.unwrap().is_empty());

        deposed.is_leader_reachable.store(false, Ordering::Relaxed);
        cluster.kill_node(3).await.unwrap();
        cluster.kill_node(2).await.unwrap();
        cluster.restart_node(2).await.unwrap();
        assert!(consumer.poll(5 * SECOND).await.unwrap().is_empty());
        assert!(!copy.requests_of(ApiKey::Metadata).is_empty());

        assert!(copy.requests_of(ApiKey::Fetch).is_empty());
    });
}
