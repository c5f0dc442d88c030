//! `lag` for a group with live members. As in `kafka-consumer-groups --describe`, the rows are the
//! partitions that the group has committed or owns.

use std::time::Duration;

use serde_json::json;
use test_broker::{ApiKey, Builder, ClosedPort, Fault, ResponseError, TestBroker};

use crate::broker::Broker;
use crate::process::{Program, output, run, words};

/// Topic `t` has 1, 50 and 70 records in its partitions.
fn filled(builder: Builder) -> Broker {
    let builder = builder.topic("t", 3).topic("unread", 1);
    let broker = Broker::start(builder.group_initial_rebalance_delay(Duration::ZERO));
    for (partition, count) in [(0, 1), (1, 50), (2, 70)] {
        broker.fill("t", partition, count);
    }
    broker
}

/// Starts a member of group `g` that owns all of `t`, and never commits.
fn stuck_member(broker: &Broker, protocol: &str) -> Program {
    let line = format!(
        "consume -t t -g g --from beginning -X enable.auto.commit=false -X group.protocol={protocol}"
    );
    let member = Program::start(&words(broker, &line));
    member.wait_for_lines(121);
    member
}

#[test]
fn assigned_partitions_without_a_commit_are_listed() {
    for protocol in ["classic", "consumer"] {
        let broker = filled(TestBroker::builder());
        let _member = stuck_member(&broker, protocol);
        broker.set_committed("g", "t", 0, 1).unwrap();
        for line in ["lag -g g --table", "lag --all-groups"] {
            assert_eq!(
                output(&broker, line),
                "\
GROUP  TOPIC    PARTITION  COMMITTED  END  LAG
g      t                0          1    1    0
g      t                1          -   50    -
g      t                2          -   70    -
g      (total)                             >=0
",
                "{protocol}: {line}"
            );
        }
        let plain = run(&words(&broker, "lag -g g"));
        assert_eq!(plain.lines()[1], "t-1: committed -, end 50, lag -");
        let note = "assigned partitions without a committed offset: 2";
        assert!(plain.stderr.contains(note), "{plain:?}");
        assert_eq!(
            run(&words(&broker, "lag -g g --json")).json()[2],
            json!({"topic": "t", "partition": 2, "committed": null, "end": 70, "lag": null})
        );
    }
}

#[test]
fn a_group_that_has_never_committed_is_listed_and_still_fails() {
    let broker = filled(TestBroker::builder());
    let _member = stuck_member(&broker, "classic");
    let ended = run(&words(&broker, "lag -g g"));
    assert_eq!((ended.code, ended.lines().len()), (Some(1), 3), "{ended:?}");
    assert_eq!(
        ended.stderr,
        "consumer-app: group g has no committed offsets\n"
    );
    assert!(output(&broker, "lag --all-groups").ends_with(" >=0\n"));
}

#[test]
fn an_uncommitted_partition_without_a_leader_does_not_fail_the_command() {
    let broker = filled(TestBroker::builder());
    let _member = stuck_member(&broker, "classic");
    broker.set_committed("g", "t", 0, 1).unwrap();
    broker.remove_leader("t", 2).unwrap();
    assert!(output(&broker, "lag -g g").ends_with("t-2: committed -, end -, lag -\n"));
}

#[test]
fn the_total_is_a_lower_bound_if_the_group_cannot_be_described() {
    let broker = filled(TestBroker::builder());
    broker.set_committed("g", "t", 1, 10).unwrap();
    assert!(output(&broker, "lag -g g --table").ends_with(" 40\n"));
    broker.inject(Fault::error(ResponseError::GroupAuthorizationFailed).on(ApiKey::DescribeGroups));
    let ended = run(&words(&broker, "lag -g g --table"));
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.text().ends_with(" >=40\n"), "{ended:?}");
    assert!(ended.stderr.contains("grant the Describe ACL"), "{ended:?}");
}

#[test]
fn the_total_is_a_lower_bound_during_a_rebalance() {
    let builder = TestBroker::builder().topic("t", 2);
    let broker = Broker::start(builder.group_initial_rebalance_delay(Duration::from_secs(120)));
    broker.set_committed("g", "t", 0, 0).unwrap();
    let _member = Program::start(&words(&broker, "consume -t t -g g"));
    // The first JoinGroup only obtains a member id.
    broker.wait_for_requests(|requests| {
        let joins = requests.iter().filter(|it| it.api_key == ApiKey::JoinGroup);
        joins.count() >= 2
    });
    let ended = run(&words(&broker, "lag -g g --table"));
    assert!(ended.text().ends_with(" >=0\n"), "{ended:?}");
    assert!(ended.stderr.contains("is rebalancing"), "{ended:?}");
}

#[test]
fn the_partitions_of_a_share_group_are_not_listed() {
    let broker = filled(TestBroker::builder());
    let _member = Program::start(&words(&broker, "consume -t t --share-group s"));
    broker.wait_for_request(|request| request.api_key == ApiKey::ShareFetch);
    assert_eq!(output(&broker, "lag --all-groups --json"), "");
    assert_eq!(run(&words(&broker, "lag -g s")).text(), "");
}

#[test]
fn the_members_are_looked_up_with_the_users_settings_and_no_second_warning() {
    let broker = filled(TestBroker::builder().sasl(["PLAIN"]));
    broker.set_user("operator", "secret");
    broker.set_committed("g", "t", 1, 10).unwrap();
    let line = "lag -g g --table -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN \
                -X sasl.username=operator -X sasl.password=secret -X value.deserializer=a.B";
    let ended = run(&words(&broker, line));
    assert!(ended.text().ends_with(" 40\n"), "{ended:?}");
    let warnings = ended.stderr.matches("value.deserializer").count();
    assert_eq!(warnings, 1, "{ended:?}");
}

#[test]
fn a_refused_port_is_logged_while_the_command_still_retries() {
    let port = ClosedPort::bind().unwrap();
    let address = port.address().to_string();
    let program = Program::start(&["lag", "-g", "g", "-b", &address]);
    let line = program.wait_for_stderr("Connection refused");
    assert!(line.contains("WARN") && line.contains("retrying"), "{line}");
}
