//! Calls through a bootstrap address that no broker advertises.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex};

use consumer_app::Consumer;
use consumer_app::admin::{Admin, NewTopic};
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::sleep;

use super::{SECOND, receivers};
use crate::support::{broker_of, run};

/// What happens to a connection to an advertised address.
#[derive(Debug, Clone, Copy)]
enum Advertised {
    Reachable,
    Refused,
    Silent,
}

/// Connects the host `forwarded` to the last node of a cluster.
struct Network {
    cluster: Mutex<TestBroker>,
    advertised: Advertised,
}

impl Connect for Network {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        let cluster = self.cluster.lock().unwrap().clone();
        Box::pin(async move {
            let node = match (host, self.advertised) {
                ("forwarded", _) => cluster.node_ids().pop().unwrap(),
                (_, Advertised::Reachable) => cluster.node_at(host, port).unwrap(),
                (_, Advertised::Refused) => return Err(ErrorKind::ConnectionRefused.into()),
                (_, Advertised::Silent) => std::future::pending().await,
            };
            Ok(Box::new(cluster.connect(node).unwrap()) as Stream)
        })
    }
}

fn forwarded_to(cluster: &TestBroker, advertised: Advertised) -> (Arc<Network>, Admin) {
    let network = Arc::new(Network {
        cluster: Mutex::new(cluster.clone()),
        advertised,
    });
    let admin = Consumer::builder()
        .bootstrap_servers("forwarded:9092")
        .connector(Arc::<Network>::clone(&network))
        .spawn_admin_local()
        .unwrap();
    (network, admin)
}

#[test]
fn calls_that_any_broker_serves_need_only_the_bootstrap_address() {
    for nodes in [1, 3, 12] {
        for advertised in [Advertised::Refused, Advertised::Silent] {
            run(async {
                let cluster = broker_of(nodes, 1);
                let (_, admin) = forwarded_to(&cluster, advertised);
                assert!(admin.create_topic(NewTopic::new("new", 1)).await.unwrap());
                assert!(admin.create_partitions("new", 2).await.unwrap());
                sleep(5 * SECOND).await;
                let retention = [("retention.ms", "7")];
                admin.set_topic_config("new", retention).await.unwrap();
                let config = admin.topic_config("new").await.unwrap();
                assert_eq!(config["retention.ms"].value.as_deref(), Some("7"));
                assert!(admin.delete_topic("new").await.unwrap());
                assert!(admin.list_topics().await.unwrap().contains_key("t"));
                assert!(admin.cluster().await.unwrap().id.is_some());
                assert_eq!(cluster.counters().connections_accepted, 1);
            });
        }
    }
}

#[test]
fn calls_return_to_the_bootstrap_address_after_a_rejection_or_a_closed_connection() {
    for fault in [Fault::error(ResponseError::RequestTimedOut), Fault::close()] {
        for advertised in [Advertised::Refused, Advertised::Silent] {
            run(async {
                let cluster = broker_of(3, 1);
                cluster.inject(fault.clone().on(ApiKey::DescribeConfigs).times(1));
                let (_, admin) = forwarded_to(&cluster, advertised);
                admin.topic_config("t").await.unwrap();
                sleep(3600 * SECOND).await;
                admin.topic_config("t").await.unwrap();
            });
        }
    }
}

#[test]
fn a_bootstrap_address_that_now_leads_to_another_cluster_gets_no_change() {
    run(async {
        let cluster = broker_of(1, 1);
        let (network, admin) = forwarded_to(&cluster, Advertised::Refused);
        admin.topic_config("t").await.unwrap();
        let other = TestBroker::builder().seed(77).topic("t", 1);
        let other = other.start_in_memory().unwrap();
        *network.cluster.lock().unwrap() = other.clone();
        cluster.shutdown().await;

        let retention = [("retention.ms", "7")];
        admin.set_topic_config("t", retention).await.unwrap_err();
        admin.delete_topic("t").await.unwrap_err();
        assert!(!receivers(&other, ApiKey::Metadata).is_empty());
        assert!(receivers(&other, ApiKey::IncrementalAlterConfigs).is_empty());
        assert!(receivers(&other, ApiKey::DeleteTopics).is_empty());
    });
}

/// With ZooKeeper, a broker does not forward to the controller.
#[test]
fn a_creation_that_the_bootstrap_server_rejects_goes_to_the_controller() {
    run(async {
        let cluster = broker_of(3, 1);
        let rejection = Fault::error(ResponseError::NotController);
        cluster.inject(rejection.on(ApiKey::CreateTopics).node(3));
        let (_, admin) = forwarded_to(&cluster, Advertised::Reachable);
        assert!(admin.create_topic(NewTopic::new("new", 1)).await.unwrap());
        assert_eq!(receivers(&cluster, ApiKey::CreateTopics), [3, 1]);
    });
}
