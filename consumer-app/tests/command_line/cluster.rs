//! `topics`, and the tables of `lag`.

use nix::sys::signal::Signal;
use serde_json::json;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};

use crate::broker::Broker;
use crate::process::{Program, output, run, words};

/// Two groups on different coordinators; `down-0` has no leader.
fn cluster() -> Broker {
    let broker = Broker::start(
        TestBroker::builder()
            .nodes(2)
            .replication_factor(2)
            .topic("orders", 2)
            .topic("down", 1),
    );
    broker.fill("orders", 0, 1200);
    broker.fill("orders", 1, 7);
    for (group, node, topic, partition, offset) in [
        ("billing", 1, "orders", 0, 5),
        ("billing", 1, "orders", 1, 3),
        ("a\x1b", 2, "orders", 1, 6),
        ("a\x1b", 2, "down", 0, 0),
    ] {
        broker.move_coordinator(group, node).unwrap();
        broker
            .set_committed(group, topic, partition, offset)
            .unwrap();
    }
    broker.remove_leader("down", 0).unwrap();
    broker
}

#[test]
fn topics_lists_partitions_and_leaders() {
    let broker = cluster();
    assert_eq!(
        output(&broker, "topics -t orders"),
        "\
TOPIC   PARTITION  LEADER  REPLICAS  ISR
orders          0       1  1,2       1,2
orders          1       2  2,1       2,1
"
    );
    let rows = run(&words(&broker, "topics --json")).json();
    assert_eq!(
        json!(Vec::from_iter(rows.iter().map(|row| &row["leader"]))),
        json!([null, 1, 2])
    );
    assert_eq!(run(&words(&broker, "topics -t typo")).code, Some(1));
}

#[test]
fn all_groups_covers_every_coordinator_despite_retriable_errors() {
    let broker = cluster();
    broker.inject(Fault::close().on(ApiKey::ListGroups).times(1));
    broker.inject(
        Fault::error(ResponseError::NotCoordinator)
            .on(ApiKey::OffsetFetch)
            .times(1),
    );
    assert_eq!(
        output(&broker, "lag --all-groups"),
        "\
GROUP    TOPIC    PARTITION  COMMITTED   END   LAG
a\\x1b    down             0          0     -     -
a\\x1b    orders           1          6     7     1
a\\x1b    (total)                               >=1
billing  orders           0          5  1200  1195
billing  orders           1          3     7     4
billing  (total)                              1199
"
    );
    let last = json!({"group": "billing", "topic": "orders", "partition": 1, "committed": 3, "end": 7, "lag": 4});
    assert_eq!(
        run(&words(&broker, "lag --all-groups --json")).json()[3],
        last
    );
}

#[test]
fn all_groups_never_omits_a_group_silently() {
    let broker = cluster();
    broker.inject(
        Fault::error(ResponseError::GroupAuthorizationFailed)
            .on(ApiKey::OffsetFetch)
            .node(2),
    );
    let denied = run(&words(&broker, "lag --all-groups --json"));
    assert_eq!(denied.json().len(), 2);
    assert!(
        denied.stderr.contains("GROUP_AUTHORIZATION_FAILED"),
        "{denied:?}"
    );

    broker.inject(
        Fault::error(ResponseError::InvalidRequest)
            .on(ApiKey::ListGroups)
            .node(2),
    );
    let failed = run(&words(&broker, "lag --all-groups"));
    assert_eq!((failed.code, failed.text()), (Some(1), ""));
    let names_the_broker = failed.stderr.contains("ListGroups request to broker 2");
    assert!(
        names_the_broker && failed.stderr.contains("INVALID_REQUEST"),
        "{failed:?}"
    );
}

#[test]
fn watch_follows_the_lag_until_interrupted() {
    let broker = cluster();
    let program = Program::start(&words(&broker, "lag -g billing --watch 0.1"));
    assert!(program.wait_for_lines(4)[3].ends_with(" 1199"));
    broker.fill("orders", 1, 100);
    assert!((5..1000).any(|count| program.wait_for_lines(count)[count - 1].ends_with(" 1299")));
    program.signal(Signal::SIGINT);
    assert_eq!(program.ended().code, Some(0));
}
