//! The admin client. The suite `comparison` checks the same calls against Kafka and Java's `Admin`.

mod bootstrap;
mod dead_connections;
mod forwarded_port;
mod groups;
mod partitions;
mod records;
mod retries;
mod topics;

use std::time::Duration;

use consumer_app::admin::{Admin, DeleteBefore, NewTopic};
use consumer_app::{Consumer, Error, ErrorCode};
use futures_util::future::try_join_all;
use test_broker::{ApiKey, Fault, Link, TestBroker};
use tokio::time::{Instant, sleep};

use crate::support::{broker, broker_of, builder, run};

const SECOND: Duration = Duration::from_secs(1);

fn start(broker: &TestBroker) -> Admin {
    builder(broker).spawn_admin_local().unwrap()
}

fn code(error: &Error) -> Option<ErrorCode> {
    match error {
        Error::Admin { source, .. } | Error::TopicNotCreated { source, .. } => source.code(),
        other => panic!("{other}"),
    }
}

/// Asserts that a call has failed, with a message that contains all of `parts`.
#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: consumer_app::Result<T>, parts: &[&str]) {
    let error = result.unwrap_err().to_string();
    assert!(parts.iter().all(|part| error.contains(part)), "{error}");
}

/// Applies the next request of an API, and never responds to it.
fn lose_response(broker: &TestBroker, api: ApiKey) {
    broker.inject(Fault::silence().on(api).after_applying().times(1));
}

/// The nodes that have received the requests of an API, in order.
fn receivers(broker: &TestBroker, api: ApiKey) -> Vec<i32> {
    let requests = broker.requests_of(api).into_iter();
    requests.map(|request| request.node).collect()
}

#[test]
fn the_cluster_has_an_id_and_its_live_brokers() {
    run(async {
        let broker = TestBroker::builder().nodes(3).rack(2, "west");
        let broker = broker.start_in_memory().unwrap();
        let admin = start(&broker);
        let before = admin.cluster().await.unwrap();
        let racks = before
            .brokers
            .iter()
            .map(|(id, it)| (*id, it.rack.as_deref()));
        assert_eq!(
            Vec::from_iter(racks),
            [(1, None), (2, Some("west")), (3, None)]
        );
        for (id, it) in &before.brokers {
            assert_eq!(
                broker.node_at(it.address.host(), it.address.port()),
                Some(*id)
            );
        }
        broker.kill_node(1).await.unwrap();
        let after = admin.cluster().await.unwrap();
        assert_eq!(Vec::from_iter(after.brokers.into_keys()), [2, 3]);
        assert!(after.id.is_some() && after.id == before.id);
    });
}

#[test]
fn concurrent_calls_share_one_connection_per_broker_and_their_round_trips() {
    run(async {
        let broker = broker_of(3, 1);
        let round_trip = Duration::from_millis(100);
        broker.set_link(Link::default().round_trip(round_trip));
        let names = Vec::from_iter((0..100).map(|number| format!("g{number}")));
        for name in &names {
            broker.set_committed(name, "t", 0, 0).unwrap();
        }
        let (admin, began) = (start(&broker), Instant::now());
        let described = names.iter().map(|name| admin.describe_group(name));
        assert_eq!(try_join_all(described).await.unwrap().len(), 100);
        assert_eq!(broker.counters().connections_accepted, 3);
        assert!(began.elapsed() < 10 * round_trip, "{:?}", began.elapsed());
    });
}

#[test]
fn a_call_outlives_its_client_whose_connections_then_close() {
    run(async {
        let broker = broker(1);
        let created = start(&broker).create_topic(NewTopic::new("new", 1));
        sleep(SECOND).await;
        assert_eq!(broker.counters().connections_open, 1);
        assert!(created.await.unwrap());
        sleep(SECOND).await;
        assert_eq!(broker.counters().connections_open, 0);
    });
}

#[test]
fn an_idle_connection_is_not_used_again() {
    run(async {
        let broker = broker(1);
        let admin = builder(&broker).set("connections.max.idle.ms", "5000");
        let admin = admin.spawn_admin_local().unwrap();
        for (pause, connections) in [(0, 1), (4, 1), (4, 1), (6, 2)] {
            sleep(pause * SECOND).await;
            admin.cluster().await.unwrap();
            assert_eq!(broker.counters().connections_accepted, connections);
        }
    });
}

#[test]
fn a_client_is_built_without_a_runtime_and_called_from_any() {
    let runtime = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_all().build().unwrap()
    };
    let runtime = runtime();
    let broker = runtime.block_on(TestBroker::builder().start()).unwrap();
    let builder = || Consumer::builder().bootstrap_servers(&broker.bootstrap_servers());
    let created = builder()
        .build_admin()
        .unwrap()
        .create_topic(NewTopic::new("new", 1));
    runtime.block_on(async {
        assert!(created.await.unwrap());
        let admin = builder().build_admin().unwrap();
        assert!(
            tokio::spawn(admin.delete_topic("new"))
                .await
                .unwrap()
                .unwrap()
        );
    });
    let invalid = Consumer::builder().build_admin().unwrap_err();
    assert!(
        invalid.to_string().contains("bootstrap.servers"),
        "{invalid}"
    );
}

#[test]
fn a_call_fails_once_the_local_set_has_ended() {
    let admin = run(async { start(&broker(1)) });
    let error = run(admin.cluster()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot describe the cluster: the client has stopped; create a new one"
    );
}

#[test]
fn calls_share_a_probe_and_skip_it_after_a_recent_response() {
    run(async {
        let broker = broker(1);
        broker.set_link(Link::default().round_trip(SECOND / 10));
        let admin = start(&broker);
        for (pause, probes) in [(0, 1), (0, 1), (2, 2)] {
            sleep(pause * SECOND).await;
            try_join_all((0..20).map(|_| admin.topic_config("t")))
                .await
                .unwrap();
            assert_eq!(receivers(&broker, ApiKey::Metadata).len(), probes);
        }
    });
}

#[test]
fn successive_calls_to_a_slow_broker_need_one_probe() {
    run(async {
        let broker = broker(1);
        broker.set_link(Link::default().round_trip(SECOND / 2));
        let admin = start(&broker);
        for _ in 0..10 {
            admin.topic_config("t").await.unwrap();
        }
        assert_eq!(receivers(&broker, ApiKey::Metadata).len(), 1);
    });
}
