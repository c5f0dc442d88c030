//! Classic groups on a broker that lists the versions of librdkafka's mock cluster. The
//! `other_brokers` suite runs the real mock.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::protocol::Encodable;
use test_broker::{ApiKey, Fault, RequestSummary, ResponseError, TestBroker};

use super::support::{Protocol, joined, joins, manual, owns};
use crate::support::{broker, poll_error, run, tp};

/// A broker with two partitions that lists the maxima of librdkafka 2.3.
fn mock() -> TestBroker {
    let listed = [
        (ApiKey::Fetch, 11),
        (ApiKey::ListOffsets, 7),
        (ApiKey::Metadata, 9),
        (ApiKey::OffsetCommit, 8),
        (ApiKey::OffsetFetch, 6),
        (ApiKey::FindCoordinator, 3),
        (ApiKey::JoinGroup, 6),
        (ApiKey::Heartbeat, 5),
        (ApiKey::LeaveGroup, 4),
        (ApiKey::SyncGroup, 4),
        (ApiKey::ApiVersions, 2),
    ];
    let listed = listed.map(|(api, max)| {
        ApiVersion::default()
            .with_api_key(api as i16)
            .with_max_version(max)
    });
    let (broker, mut body) = (broker(2), BytesMut::new());
    let response = ApiVersionsResponse::default().with_api_keys(listed.into());
    response.encode(&mut body, 4).unwrap();
    broker.inject(Fault::answer_body(body).on(ApiKey::ApiVersions));
    broker
}

#[test]
fn a_member_sends_only_versions_that_the_mock_can_parse() {
    run(async {
        let broker = mock();
        let mut consumer = joined(manual(&broker, Protocol::Eager), 2).await;
        let offsets = [(tp(0), 0)];
        consumer.commit_offsets(offsets).await.unwrap();
        consumer.close(Duration::from_secs(5)).await.unwrap();
        for (api, version) in [
            (ApiKey::JoinGroup, 5),
            (ApiKey::SyncGroup, 3),
            (ApiKey::OffsetCommit, 7),
            (ApiKey::LeaveGroup, 2),
        ] {
            let requests = broker.requests_of(api);
            let sent: BTreeSet<_> = requests.iter().map(|one| one.api_version).collect();
            assert_eq!(sent, [version].into(), "{api:?}");
        }
    });
}

#[test]
fn the_leader_syncs_after_its_followers() {
    run(async {
        let broker = mock();
        let mut leader = joined(manual(&broker, Protocol::Eager), 2).await;
        broker.clear_requests();
        let follower = joined(manual(&broker, Protocol::Eager), 1);
        let _both = tokio::join!(follower, owns(&mut leader, 1));
        let syncs = broker.requests_of(ApiKey::SyncGroup);
        let [first, second] = &syncs[..] else {
            panic!("{syncs:?}");
        };
        assert!(matches!(
            second.summary,
            RequestSummary::SyncGroup { assigns: 2, .. }
        ));
        // The clock is simulated, so only a timer separates the requests.
        assert!(second.time >= first.time + Duration::from_millis(100));
    });
}

#[test]
fn an_invalid_sync_group_is_an_error_except_on_the_mock() {
    run(async {
        let late = Fault::error(ResponseError::InvalidRequest);
        let late = late.on(ApiKey::SyncGroup).times(1);
        let (mock, kafka) = (mock(), broker(2));
        let fault = mock.inject(late.clone());
        let _member = joined(manual(&mock, Protocol::Eager), 2).await;
        // The first JoinGroup only obtains the member id.
        assert_eq!((mock.fault_hits(fault), joins(&mock)), (1, 3));

        kafka.inject(late);
        let mut member = manual(&kafka, Protocol::Eager).spawn_local().unwrap();
        member.subscribe(["t"]).await.unwrap();
        let error = poll_error(&mut member).await.to_string();
        assert!(error.contains("INVALID_REQUEST"), "{error}");
    });
}
