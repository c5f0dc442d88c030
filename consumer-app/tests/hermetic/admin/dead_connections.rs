//! Connections that stay open but forward nothing, while new ones work.

use std::sync::Arc;

use consumer_app::admin::{Admin, DeleteBefore};
use test_broker::{ApiKey, Fault, TestBroker};
use tokio::time::sleep;

use super::SECOND;
use crate::support::pipes::{CuttablePipe, Pipe};
use crate::support::{broker_of, builder, run};

/// Empties the topic `t`, which uses a connection to each leader.
async fn empty_topic(admin: &Admin, partitions: i32) -> consumer_app::Result<()> {
    let ends = (0..partitions).map(|index| (index, DeleteBefore::End));
    admin.delete_records("t", ends).await.map(drop)
}

/// Returns a client whose connections to all nodes have died while they were idle.
async fn with_dead_connections(nodes: i32, api_timeout: &str) -> (TestBroker, Admin) {
    let broker = broker_of(nodes, nodes);
    broker.set_committed("g", "t", 0, 0).unwrap();
    let network = CuttablePipe::new(Pipe::new(&broker));
    let admin = builder(&broker)
        .connector(Arc::<CuttablePipe>::clone(&network))
        .set("default.api.timeout.ms", api_timeout)
        .spawn_admin_local()
        .unwrap();
    empty_topic(&admin, nodes).await.unwrap();
    sleep(5 * SECOND).await;
    network.cut_open();
    (broker, admin)
}

#[test]
fn a_call_with_a_short_timeout_replaces_a_dead_connection() {
    run(async {
        let (_broker, admin) = with_dead_connections(1, "10000").await;
        admin.describe_group("g").await.unwrap();
    });
}

#[test]
fn dead_connections_fail_at_most_one_call() {
    for nodes in [1, 3, 12] {
        for api_timeout in ["1000", "10000", "60000"] {
            run(async {
                let (_broker, admin) = with_dead_connections(nodes, api_timeout).await;
                let results = [
                    empty_topic(&admin, nodes).await,
                    admin.describe_group("g").await.map(drop),
                    admin.list_groups().await.map(drop),
                    empty_topic(&admin, nodes).await,
                ];
                let failures = results.iter().filter(|result| result.is_err()).count();
                assert!(failures <= 1, "{nodes}, {api_timeout}: {results:?}");
            });
        }
    }
}

#[test]
fn a_connection_that_falls_silent_during_a_call_is_not_used_again() {
    run(async {
        let broker = broker_of(1, 1);
        broker.inject(Fault::silence().on(ApiKey::DescribeConfigs).times(1));
        let admin = builder(&broker).set("default.api.timeout.ms", "10000");
        let admin = admin.spawn_admin_local().unwrap();
        admin.topic_config("t").await.unwrap_err();
        assert_eq!(broker.counters().connections_accepted, 1);
        sleep(SECOND).await;
        assert_eq!(broker.counters().connections_open, 0);
        admin.topic_config("t").await.unwrap();
    });
}

#[test]
fn a_call_that_times_out_keeps_the_connections_that_respond() {
    run(async {
        let broker = broker_of(1, 1);
        let rejection = Fault::error(test_broker::ResponseError::RequestTimedOut);
        broker.inject(rejection.on(ApiKey::DescribeConfigs));
        let admin = builder(&broker).set("default.api.timeout.ms", "10000");
        let admin = admin.spawn_admin_local().unwrap();
        admin.topic_config("t").await.unwrap_err();
        admin.cluster().await.unwrap();
        assert_eq!(broker.counters().connections_accepted, 1);
    });
}
