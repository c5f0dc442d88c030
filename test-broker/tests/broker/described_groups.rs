//! Authorized operations and errors in group descriptions, and coordinator key types.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DescribeGroupsRequest,
    FindCoordinatorRequest, GroupId,
};
use test_broker::TestBroker;

use crate::client::{client, text};

const GROUP: &str = "billing";
/// The bit set of READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS.
const ALL_OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;
const SHARE: i8 = 2;

#[tokio::test]
async fn all_group_operations_are_reported_as_authorized_on_request() {
    let broker = TestBroker::builder().topic("orders", 1).start_in_memory();
    let broker = broker.expect("a broker");
    broker
        .set_committed(GROUP, "orders", 0, 1)
        .expect("a topic");
    let mut client = client(&broker, broker.coordinator(GROUP).expect("a live node"));
    // From version 6, an unknown group is an error and has no authorized operations.
    let rows = [
        (5, false, [i32::MIN, i32::MIN]),
        (5, true, [ALL_OPERATIONS, ALL_OPERATIONS]),
        (6, true, [ALL_OPERATIONS, i32::MIN]),
    ];
    for (version, requested, reported) in rows {
        let request = DescribeGroupsRequest::default()
            .with_groups(vec![GroupId(text(GROUP)), GroupId(text("unknown-group"))])
            .with_include_authorized_operations(requested);
        let response = client.call(&request, version).await;
        let operations = response
            .groups
            .iter()
            .map(|group| group.authorized_operations);
        assert_eq!(operations.collect::<Vec<_>>(), reported);
    }
}

#[tokio::test]
async fn not_coordinator_errors_carry_no_message() {
    let broker = TestBroker::builder().nodes(2).start_in_memory();
    let broker = broker.expect("a broker");
    let mut client = client(&broker, 3 - broker.coordinator(GROUP).expect("a live node"));
    let groups = || vec![GroupId(text(GROUP))];
    let request = DescribeGroupsRequest::default().with_groups(groups());
    let response = client.call(&request, 6).await;
    let not_coordinator = ResponseError::NotCoordinator.code();
    let reported = response.groups.iter();
    let reported: Vec<_> = reported
        .map(|g| (g.error_code, g.error_message.clone()))
        .collect();
    assert_eq!(reported, [(not_coordinator, None)]);
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(groups());
    let response = client.call(&request, 1).await;
    let reported = response.groups.iter();
    let reported: Vec<_> = reported
        .map(|g| (g.error_code, g.error_message.clone()))
        .collect();
    assert_eq!(reported, [(not_coordinator, None)]);
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text("a"))
        .with_member_epoch(1);
    let response = client.call(&request, 1).await;
    assert_eq!(
        (response.error_code, response.error_message),
        (not_coordinator, None)
    );
}

#[tokio::test]
async fn a_share_coordinator_key_needs_a_group_topic_id_and_partition() {
    let broker = TestBroker::builder().start_in_memory().expect("a broker");
    let mut client = client(&broker, 1);
    for (key, error) in [
        (
            "g:AAAAAAAAQACAAAAAAAAAAQ:0",
            ResponseError::CoordinatorNotAvailable,
        ),
        ("g", ResponseError::InvalidRequest),
        (":AAAAAAAAQACAAAAAAAAAAQ:0", ResponseError::InvalidRequest),
        ("g:no id:0", ResponseError::InvalidRequest),
        ("g:AAAAAAAAQACAAAAAAAAAAQ:x", ResponseError::InvalidRequest),
    ] {
        let request = FindCoordinatorRequest::default()
            .with_key_type(SHARE)
            .with_coordinator_keys(vec![text(key)]);
        let response = client.call(&request, 6).await;
        assert_eq!(response.coordinators[0].error_code, error.code(), "{key}");
    }
}
