//! `metadata.cluster.check.enable` (KIP-1242).

use std::sync::{Arc, Mutex};

use consumer_app::Consumer;
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use test_broker::{ApiKey, TestBroker};

use crate::support::{broker_of, builder, older_broker, poll, produce, read, run, tp};

/// Leads the address of each node of `cluster` to the node that `routes` names.
struct Router {
    cluster: TestBroker,
    routes: Mutex<Vec<(TestBroker, i32)>>,
}

impl Router {
    fn new(cluster: &TestBroker) -> Arc<Self> {
        let routes = cluster
            .node_ids()
            .into_iter()
            .map(|node| (cluster.clone(), node));
        Arc::new(Self {
            cluster: cluster.clone(),
            routes: Mutex::new(routes.collect()),
        })
    }

    fn lead(&self, from: usize, cluster: &TestBroker, node: i32) {
        self.routes.lock().unwrap()[from - 1] = (cluster.clone(), node);
    }

    fn consumer(self: &Arc<Self>, recovery: &str) -> Consumer {
        let servers = self.cluster.bootstrap_servers();
        builder(&self.cluster)
            .bootstrap_servers(servers.split(',').next().unwrap())
            .connector(Arc::<Self>::clone(self))
            .group_id("g")
            .set("metadata.cluster.check.enable", "true")
            .set("metadata.recovery.strategy", recovery)
            .spawn_local()
            .unwrap()
    }
}

impl Connect for Router {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        let from = self.cluster.node_at(host, port).unwrap() as usize;
        let (cluster, node) = self.routes.lock().unwrap()[from - 1].clone();
        Box::pin(async move {
            Ok(Box::new(cluster.connect(node).map_err(std::io::Error::other)?) as Stream)
        })
    }
}

fn other_cluster(nodes: i32) -> TestBroker {
    TestBroker::builder()
        .seed(77)
        .nodes(nodes as _)
        .topic("t", 1)
        .start_in_memory()
        .unwrap()
}

#[test]
fn a_wrong_node_or_cluster_gets_no_request_and_the_consumer_recovers() {
    for is_same_cluster in [true, false] {
        run(async {
            let cluster = broker_of(3, 1);
            cluster.move_leader("t", 0, 2).unwrap();
            cluster.move_coordinator("g", 1).unwrap();
            produce(&cluster, 0, 2);
            let (wrong, node) = if is_same_cluster {
                (cluster.clone(), 3)
            } else {
                (other_cluster(3), 2)
            };
            let router = Router::new(&cluster);
            router.lead(2, &wrong, node);
            let mut consumer = router.consumer("rebootstrap");
            consumer.assign([tp(0)]).await.unwrap();
            for _ in 0..3 {
                assert!(poll(&mut consumer).await.is_empty());
            }
            assert!(wrong.requests_of(ApiKey::ListOffsets).is_empty());
            let attempts = wrong.requests_of(ApiKey::ApiVersions).len();
            assert!((2..150).contains(&attempts), "{attempts}");
            router.lead(2, &cluster, 2);
            assert_eq!(read(&mut consumer, 2).await, [0, 1]);
        });
    }
}

#[test]
fn a_cluster_that_is_replaced_at_its_only_address_is_bootstrapped_again() {
    run(async {
        let (old, new) = (broker_of(1, 1), other_cluster(1));
        produce(&old, 0, 1);
        produce(&new, 0, 2);
        let router = Router::new(&old);
        let mut consumer = router.consumer("rebootstrap");
        consumer.subscribe(["t"]).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await, [0]);
        router.lead(1, &new, 1);
        old.shutdown().await;
        assert_eq!(read(&mut consumer, 2).await, [0, 1]);
    });
}

#[test]
fn an_older_broker_is_not_checked_nor_is_any_without_rebootstrap() {
    for (newest, recovery) in [(3, "rebootstrap"), (4, "rebootstrap"), (5, "none")] {
        run(async {
            let cluster = older_broker(1, ApiKey::ApiVersions, 0..=newest);
            produce(&cluster, 0, 1);
            let mut consumer = Router::new(&cluster).consumer(recovery);
            consumer.subscribe(["t"]).await.unwrap();
            assert_eq!(read(&mut consumer, 1).await, [0]);
            let has_tried = cluster
                .requests_of(ApiKey::ApiVersions)
                .iter()
                .any(|request| request.api_version == 5);
            assert_eq!(has_tried, recovery != "none");
        });
    }
}
