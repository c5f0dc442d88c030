//! A broker's address must lead to the cluster that advertised it (`metadata.cluster.check.enable`).

mod reused_address;
mod round_trips;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::admin::NewTopic;
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use consumer_app::producer::{Output, Producer};
use consumer_app::{Consumer, ConsumerBuilder};
use test_broker::{ApiKey, TestBroker};

use crate::support::{broker_of, builder, poll, produce, read, run, tp};

const CHECK: &str = "metadata.cluster.check.enable";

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

    /// Every node is a bootstrap server.
    fn builder(self: &Arc<Self>) -> ConsumerBuilder {
        builder(&self.cluster).connector(Arc::<Self>::clone(self))
    }

    fn consumer(self: &Arc<Self>, recovery: &str) -> Consumer {
        let servers = self.cluster.bootstrap_servers();
        self.builder()
            .bootstrap_servers(servers.split(',').next().unwrap())
            .group_id("g")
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
fn a_proxy_that_leads_all_addresses_to_one_node_is_reported_and_works_without_the_check() {
    run(async {
        let cluster = broker_of(2, 1);
        cluster.move_leader("t", 0, 2).unwrap();
        produce(&cluster, 0, 1);
        let router = Router::new(&cluster);
        router.lead(1, &cluster, 2);
        let checked = router.builder().spawn_admin_local().unwrap();
        checked.cluster().await.unwrap();
        cluster.kill_node(2).await.unwrap();
        cluster.restart_node(2).await.unwrap();
        let error = checked.delete_topic("t").await.unwrap_err().to_string();
        let remedy = "set metadata.cluster.check.enable=false";
        assert!(error.contains(remedy), "{error}");
        let unchecked = router.builder().set(CHECK, "false");
        let unchecked = unchecked.spawn_admin_local().unwrap();
        unchecked.cluster().await.unwrap();
        cluster.kill_node(2).await.unwrap();
        cluster.restart_node(2).await.unwrap();
        unchecked.topic_config("t").await.unwrap();
    });
}

#[test]
fn a_broker_that_returns_with_another_node_id_is_found_through_its_bootstrap_address() {
    run(async {
        let cluster = broker_of(2, 1);
        cluster.kill_node(2).await.unwrap();
        produce(&cluster, 0, 1);
        let router = Router::new(&cluster);
        let mut consumer = router.consumer("rebootstrap");
        consumer.assign([tp(0)]).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await, [0]);
        router.lead(1, &cluster, 2);
        cluster.restart_node(2).await.unwrap();
        cluster.move_leader("t", 0, 2).unwrap();
        cluster.kill_node(1).await.unwrap();
        produce(&cluster, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [1]);
    });
}

#[track_caller]
fn assert_only_rejected(wrong: &TestBroker) {
    let attempts = wrong.requests_of(ApiKey::ApiVersions).len();
    assert!((1..150).contains(&attempts), "{attempts}");
    assert_eq!(wrong.counters().requests, attempts as u64);
}

async fn commit_one(producer: &Producer) -> Result<(), Box<dyn std::error::Error>> {
    let transaction = producer.begin().await?;
    transaction.enqueue(Output::to("t")).await?;
    Ok(transaction.commit().await?)
}

#[test]
fn a_producer_sends_nothing_to_a_leader_or_coordinator_of_another_cluster() {
    run(async {
        let (cluster, wrong) = (broker_of(3, 1), other_cluster(3));
        cluster.move_leader("t", 0, 2).unwrap();
        cluster.move_transaction_coordinator("id", 2).unwrap();
        let router = Router::new(&cluster);
        router.lead(2, &wrong, 2);
        let plain = router.builder().spawn_producer_local().unwrap();
        let transactional = router.builder().set("transactional.id", "id");
        let transactional = transactional.spawn_producer_local().unwrap();
        let repair = async {
            tokio::time::sleep(Duration::from_secs(20)).await;
            router.lead(2, &cluster, 2);
        };
        let (sent, committed, ()) = tokio::join!(
            plain.send(Output::to("t")),
            commit_one(&transactional),
            repair
        );
        assert_only_rejected(&wrong);
        sent.unwrap();
        committed.unwrap();
    });
}

#[test]
fn an_admin_sends_nothing_to_a_controller_of_another_cluster() {
    run(async {
        let (cluster, wrong) = (broker_of(3, 1), other_cluster(3));
        let router = Router::new(&cluster);
        let admin = router.builder().spawn_admin_local().unwrap();
        admin.cluster().await.unwrap();
        router.lead(1, &wrong, 1);
        cluster.kill_node(1).await.unwrap();
        cluster.restart_node(1).await.unwrap();
        admin.delete_topic("t").await.unwrap_err();
        // The retries for a missing topic go to one broker after another.
        admin.topic_config("missing").await.unwrap_err();
        assert_only_rejected(&wrong);
        router.lead(1, &cluster, 1);
        assert!(admin.delete_topic("t").await.unwrap());
    });
}

#[test]
fn producers_and_an_admin_follow_a_cluster_that_is_replaced_at_its_only_address() {
    run(async {
        let (old, new) = (broker_of(1, 1), other_cluster(1));
        let router = Router::new(&old);
        let admin = router.builder().spawn_admin_local().unwrap();
        let plain = router.builder().spawn_producer_local().unwrap();
        let transactional = router.builder().set("transactional.id", "id");
        let transactional = transactional.spawn_producer_local().unwrap();
        admin.cluster().await.unwrap();
        plain.send(Output::to("t")).await.unwrap();
        commit_one(&transactional).await.unwrap();
        router.lead(1, &new, 1);
        old.shutdown().await;

        // The new cluster does not know the transactional producer's id.
        commit_one(&transactional).await.unwrap_err();
        commit_one(&transactional).await.unwrap();
        assert!(admin.create_topic(NewTopic::new("new", 1)).await.unwrap());
        plain.send(Output::to("new")).await.unwrap();
        assert_eq!(new.records("new").unwrap().len(), 1);
    });
}

/// The first two addresses are the brokers of `cluster`, and the third is only its bootstrap
/// server.
fn with_separate_bootstrap_server(cluster: &TestBroker) -> (Arc<Router>, ConsumerBuilder) {
    let router = Router::new(&broker_of(3, 1));
    for (address, node) in [(1, 1), (2, 2), (3, 1)] {
        router.lead(address, cluster, node);
    }
    let servers = router.cluster.bootstrap_servers();
    let builder = router
        .builder()
        .bootstrap_servers(servers.rsplit(',').next().unwrap());
    (router, builder)
}

#[test]
fn an_admin_bootstraps_again_if_its_brokers_accept_connections_but_return_no_metadata() {
    run(async {
        let (old, new) = (broker_of(2, 1), other_cluster(1));
        let (router, builder) = with_separate_bootstrap_server(&old);
        let admin = builder.spawn_admin_local().unwrap();
        let before = admin.cluster().await.unwrap().id;
        old.inject(test_broker::Fault::close().on(ApiKey::Metadata));
        router.lead(3, &new, 1);
        assert_ne!(admin.cluster().await.unwrap().id, before);
    });
}

#[test]
fn a_producer_whose_brokers_are_only_busy_does_not_bootstrap_again() {
    run(async {
        let (cluster, wrong) = (broker_of(2, 2), other_cluster(1));
        cluster.create_topic("new", 1).unwrap();
        let (router, builder) = with_separate_bootstrap_server(&cluster);
        let producer = builder.spawn_producer_local().unwrap();
        producer.send(Output::to("t")).await.unwrap();
        router.lead(3, &wrong, 1);
        cluster.inject(test_broker::Fault::delay(Duration::from_millis(1500)).on(ApiKey::Produce));
        for partition in 0..2 {
            drop(
                producer
                    .try_enqueue(Output::to("t").partition(partition))
                    .unwrap(),
            );
        }
        tokio::time::sleep(Duration::from_millis(1200)).await;
        producer.send(Output::to("new")).await.unwrap();
        assert_eq!(wrong.counters().requests, 0);
    });
}

#[test]
fn a_producer_finds_a_topic_while_one_broker_is_down_and_the_other_is_busy() {
    for (down, busy) in [(1, 2), (2, 1)] {
        run(async {
            let cluster = TestBroker::builder().nodes(2).replication_factor(2);
            let cluster = cluster
                .topic("t", 1)
                .topic("new", 1)
                .start_in_memory()
                .unwrap();
            for topic in ["t", "new"] {
                cluster.move_leader(topic, 0, busy).unwrap();
            }
            let producer = builder(&cluster).spawn_producer_local().unwrap();
            producer.send(Output::to("t")).await.unwrap();
            cluster.inject(test_broker::Fault::close().node(down));
            cluster.inject(test_broker::Fault::delay(Duration::from_secs(3)).on(ApiKey::Produce));
            let load = async |records| {
                for _ in 0..records {
                    drop(producer.try_enqueue(Output::to("t")).unwrap());
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            load(100).await;
            tokio::select! {
                () = load(1200) => panic!("the record has no result"),
                sent = producer.send(Output::to("new")) => assert!(sent.is_ok(), "{sent:?}"),
            }
        });
    }
}
