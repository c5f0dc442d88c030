//! Brokers that change their address, share an address or are decommissioned. Requests are routed
//! by broker id, to the address in the latest metadata.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::Consumer;
use consumer_app::connect::{Connect, ConnectFuture};
use consumer_app::testing::Pipe;
use test_broker::{ApiKey, TestBroker};

use crate::support::delivered::Delivered;
use crate::support::traffic::count;
use crate::support::{broker_of, builder, partitions, poll, produce, produce_each, run};

/// Connects to whichever node has the address, and counts the attempts.
struct CountingConnector {
    broker: TestBroker,
    attempts: Mutex<BTreeMap<(String, u16), usize>>,
}

impl CountingConnector {
    fn of(broker: &TestBroker) -> Arc<Self> {
        Arc::new(Self {
            broker: broker.clone(),
            attempts: Mutex::default(),
        })
    }

    fn attempts(&self, host: &str, port: u16) -> usize {
        let attempts = self.attempts.lock().unwrap();
        attempts.get(&(host.to_owned(), port)).copied().unwrap_or(0)
    }
}

impl Connect for CountingConnector {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let address = (host.to_owned(), port);
            *self.attempts.lock().unwrap().entry(address).or_default() += 1;
            Pipe::new(&self.broker).connect(host, port).await
        })
    }
}

/// Creates a consumer that refreshes its metadata every 5 s. An empty `group` means no group.
fn consumer_via(counting: &Arc<CountingConnector>, group: &str) -> Consumer {
    let consumer = builder(&counting.broker)
        .set("metadata.max.age.ms", "5000")
        .connector(Arc::<CountingConnector>::clone(counting));
    let consumer = match group {
        "" => consumer,
        group => consumer.group_id(group),
    };
    consumer.spawn_local().unwrap()
}

/// Produces one record to each of the first `count` partitions, and polls until `count` more
/// records are delivered.
async fn round(
    broker: &TestBroker,
    consumer: &mut Consumer,
    delivered: &mut Delivered,
    count: i32,
) {
    let wanted = delivered.records + count as usize;
    produce_each(broker, 0..count, 1);
    let mut polls = 0;
    while delivered.records < wanted {
        delivered.take(&poll(consumer).await);
        polls += 1;
        assert!(polls < 20, "{} of {wanted} records", delivered.records);
    }
}

#[test]
fn a_broker_that_restarts_at_a_new_address_is_reached_there() {
    run(async {
        let broker = broker_of(2, 4);
        let counting = CountingConnector::of(&broker);
        let mut consumer = consumer_via(&counting, "g");
        consumer.assign(partitions(4)).await.unwrap();
        let mut delivered = Delivered::default();
        for port in 20_001..20_011 {
            round(&broker, &mut consumer, &mut delivered, 4).await;
            consumer.commit().await.unwrap();
            broker.kill_node(2).await.unwrap();
            tokio::time::sleep(Duration::from_millis(300)).await;
            broker.advertise(2, "node-2", port).unwrap();
            broker.restart_node(2).await.unwrap();
            let before = counting.attempts("node-2", port - 1);
            round(&broker, &mut consumer, &mut delivered, 4).await;
            assert!(counting.attempts("node-2", port) >= 1, "{port}");
            // The consumer stops trying the old address as soon as metadata has the new one.
            let stale_attempts = counting.attempts("node-2", port - 1) - before;
            assert!(stale_attempts <= 3, "{stale_attempts} at {}", port - 1);
        }
        consumer.commit().await.unwrap();
        for partition in 0..4 {
            let committed = broker.committed("g", "t", partition).unwrap();
            assert_eq!(committed.offset, 20, "{partition}");
        }
    });
}

/// The broker keeps running while its `advertised.listeners` changes. The old connections are used
/// until metadata returns the new address, and are then closed.
#[test]
fn open_connections_are_replaced_when_the_advertised_address_changes() {
    run(async {
        let broker = broker_of(2, 4);
        let counting = CountingConnector::of(&broker);
        let mut consumer = consumer_via(&counting, "g");
        consumer.assign(partitions(4)).await.unwrap();
        let mut delivered = Delivered::default();
        round(&broker, &mut consumer, &mut delivered, 4).await;
        consumer.commit().await.unwrap();
        for port in 20_001..20_011 {
            for node in [1, 2] {
                broker
                    .advertise(node, format!("node-{node}"), port)
                    .unwrap();
            }
            // This allows one metadata refresh at the old addresses and one at the new ones.
            for _ in 0..12 {
                round(&broker, &mut consumer, &mut delivered, 4).await;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            consumer.commit().await.unwrap();
            for node in [1, 2] {
                let attempts = counting.attempts(&format!("node-{node}"), port);
                assert!(
                    (1..=5).contains(&attempts),
                    "node {node} at {port}: {:?}",
                    counting.attempts
                );
            }
        }
        // The limit allows two fetch connections per node, and those for metadata and the
        // coordinator. The connections to the old addresses must be closed.
        tokio::time::sleep(Duration::from_secs(10)).await;
        let open = broker.counters().connections_open;
        assert!(open <= 8, "{open} connections");
        assert!(broker.counters().fetch_sessions <= 2);
    });
}

/// Only one of two brokers with the same address is reachable there. Its partitions keep flowing,
/// while the other broker's partitions wait without a busy loop. No record is missing once the
/// addresses differ again.
#[test]
fn a_shared_address_stalls_only_the_unreachable_broker() {
    run(async {
        let broker = broker_of(2, 2);
        let counting = CountingConnector::of(&broker);
        let mut consumer = consumer_via(&counting, "");
        consumer.assign(partitions(2)).await.unwrap();
        let mut delivered = Delivered::default();
        round(&broker, &mut consumer, &mut delivered, 2).await;
        broker.advertise(1, "shared", 9092).unwrap();
        broker.advertise(2, "shared", 9092).unwrap();
        // The consumer needs time to switch both nodes to the shared address.
        tokio::time::sleep(Duration::from_secs(10)).await;
        while !poll(&mut consumer).await.is_empty() {}
        broker.clear_requests();
        let shared = delivered.records;
        produce(&broker, 1, 1);
        for _ in 0..30 {
            round(&broker, &mut consumer, &mut delivered, 1).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(delivered.records, shared + 30, "partition 0 alone");
        let (fetches, metadata) = (
            count(&broker, 1, ApiKey::Fetch),
            count(&broker, 1, ApiKey::Metadata),
        );
        println!("shared: {fetches} fetches and {metadata} metadata requests in 30 s");
        // The limit allows long polls for both nodes, and one rejected Fetch per backoff of up to a
        // second.
        assert!(fetches <= 300, "{fetches} fetches in 30 s");
        assert!(metadata <= 100, "{metadata} Metadata requests in 30 s");
        broker.advertise(2, "its-own", 9092).unwrap();
        tokio::time::sleep(Duration::from_secs(6)).await;
        delivered.read_to(&mut consumer, shared + 31).await;
        round(&broker, &mut consumer, &mut delivered, 2).await;
    });
}

/// A broker is decommissioned: its partitions move, and its address is not tried again. Later a new
/// broker takes over that address.
#[test]
fn a_removed_broker_is_forgotten_and_its_address_can_be_reused() {
    run(async {
        let broker = TestBroker::builder()
            .nodes(3)
            .replication_factor(3)
            .topic("t", 6)
            .start_in_memory()
            .unwrap();
        for node in 1..=3 {
            broker
                .advertise(node, format!("node-{node}"), 9092)
                .unwrap();
        }
        // Node 3 joins the cluster later.
        broker.kill_node(3).await.unwrap();
        let counting = CountingConnector::of(&broker);
        let mut consumer = consumer_via(&counting, "");
        consumer.assign(partitions(6)).await.unwrap();
        let mut delivered = Delivered::default();
        round(&broker, &mut consumer, &mut delivered, 6).await;
        broker.kill_node(2).await.unwrap();
        round(&broker, &mut consumer, &mut delivered, 6).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let tried = counting.attempts("node-2", 9092);
        for _ in 0..20 {
            round(&broker, &mut consumer, &mut delivered, 6).await;
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
        assert_eq!(counting.attempts("node-2", 9092), tried);
        assert!(broker.counters().connections_open <= 3);

        broker.advertise(2, "nowhere", 9092).unwrap();
        broker.advertise(3, "node-2", 9092).unwrap();
        broker.restart_node(3).await.unwrap();
        for partition in 0..3 {
            broker.move_leader("t", partition, 3).unwrap();
        }
        round(&broker, &mut consumer, &mut delivered, 6).await;
        assert!(counting.attempts("node-2", 9092) > tried);
        assert_eq!(counting.attempts("nowhere", 9092), 0);
    });
}

/// Released programs may use `System::current` and `Arbiter::current` in a connector, a token
/// source or an assignor.
#[tokio::test]
async fn a_connector_runs_in_an_actix_system() {
    struct Reporting(tokio::sync::mpsc::UnboundedSender<bool>);

    impl Connect for Reporting {
        fn connect<'a>(&'a self, _: &'a str, _: u16) -> ConnectFuture<'a> {
            let _ = self.0.send(actix::System::is_registered());
            Box::pin(std::future::pending())
        }
    }

    let (sender, mut reports) = tokio::sync::mpsc::unbounded_channel();
    let builder = consumer_app::Consumer::builder().bootstrap_servers("broker:9092");
    let consumer = builder
        .connector(Arc::new(Reporting(sender)))
        .build()
        .await
        .unwrap();
    tokio::select! {
        is_registered = reports.recv() => assert_eq!(is_registered, Some(true)),
        result = consumer.partitions_for("t") => panic!("no connection was opened: {result:?}"),
    }
}
