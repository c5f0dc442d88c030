//! An admin client returns to its bootstrap servers when its brokers are gone, and only then.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use consumer_app::connect::{Connect, ConnectFuture, Stream};
use test_broker::ResponseError;

use super::*;

/// Connects the host `bootstrap` to node 1, and a host such as `old-2` or `new-2` to its node.
#[derive(Debug)]
struct Network {
    broker: TestBroker,
    are_old_hosts_silent: AtomicBool,
    bootstrap_connections: AtomicUsize,
}

impl Connect for Network {
    fn connect<'a>(&'a self, host: &'a str, _: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let node = match host.split_once('-') {
                Some(("old", _)) if self.are_old_hosts_silent.load(SeqCst) => {
                    std::future::pending().await
                }
                Some((_, node)) => node.parse().unwrap(),
                None => {
                    self.bootstrap_connections.fetch_add(1, SeqCst);
                    1
                }
            };
            Ok(Box::new(self.broker.connect(node).unwrap()) as Stream)
        })
    }
}

fn advertise(broker: &TestBroker, prefix: &str) {
    for node in broker.node_ids() {
        broker
            .advertise(node, format!("{prefix}-{node}"), 9092)
            .unwrap();
    }
}

/// Returns a client that knows the brokers under their old hosts, and has no open connection.
async fn idle_admin(nodes: i32, api_timeout: &str) -> (Arc<Network>, Admin) {
    let network = Arc::new(Network {
        broker: broker_of(nodes, 1),
        are_old_hosts_silent: false.into(),
        bootstrap_connections: 0.into(),
    });
    advertise(&network.broker, "old");
    let admin = Consumer::builder()
        .bootstrap_servers("bootstrap:9092")
        .connector(Arc::<Network>::clone(&network))
        .set("default.api.timeout.ms", api_timeout)
        .spawn_admin_local()
        .unwrap();
    admin.cluster().await.unwrap();
    sleep(3600 * SECOND).await;
    (network, admin)
}

#[test]
fn each_call_continues_the_search_for_replaced_brokers() {
    for (nodes, api_timeout, most_failures) in [(30, "60000", 1), (12, "10000", 3), (3, "1000", 3)]
    {
        run(async {
            let (network, admin) = idle_admin(nodes, api_timeout).await;
            network.are_old_hosts_silent.store(true, SeqCst);
            advertise(&network.broker, "new");
            let mut failures = 0;
            while admin.cluster().await.is_err() {
                failures += 1;
                assert!(failures <= most_failures, "{nodes} brokers");
            }
        });
    }
}

/// The bootstrap address may lead to another cluster by now.
#[test]
fn a_rejection_by_the_only_broker_does_not_lead_to_the_bootstrap_servers() {
    run(async {
        let (network, admin) = idle_admin(1, "60000").await;
        let rejection = Fault::error(ResponseError::NotController).times(1);
        network.broker.inject(rejection.on(ApiKey::DeleteTopics));
        assert!(admin.delete_topic("t").await.unwrap());
        assert_eq!(network.bootstrap_connections.load(SeqCst), 1);
    });
}

#[test]
fn brokers_that_have_recovered_precede_the_bootstrap_servers() {
    run(async {
        let (network, admin) = idle_admin(3, "10000").await;
        network.are_old_hosts_silent.store(true, SeqCst);
        admin.cluster().await.unwrap_err();
        network.are_old_hosts_silent.store(false, SeqCst);
        sleep(60 * SECOND).await;
        admin.cluster().await.unwrap();
        assert_eq!(network.bootstrap_connections.load(SeqCst), 1);
    });
}
