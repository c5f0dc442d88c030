use super::ApiVersionsMap;
use crate::connection::Connection;
use crate::error::WireError;
use crate::scripted_broker::{ScriptedBroker, peer};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, FetchRequest, JoinGroupRequest};
use kafka_protocol::protocol::{Decodable, Message, VersionRange};
use kafka_types::ErrorCode;
use std::time::Duration;

/// Opens a connection to a broker that follows `script`, and returns the negotiated versions.
async fn negotiated<F: Future<Output = ScriptedBroker>>(
    script: impl FnOnce(ScriptedBroker) -> F,
) -> Result<ApiVersionsMap, WireError> {
    let (pipe, broker) = ScriptedBroker::new(1 << 16);
    let limit = Duration::from_secs(30);
    let opened = Connection::open(&pipe, peer(), "tests", 1 << 20, limit);
    let (opened, _broker) = tokio::join!(opened, script(broker));
    opened.map(|connection| connection.versions)
}

fn range(min: i16, max: i16) -> VersionRange {
    VersionRange { min, max }
}

/// An UNSUPPORTED_VERSION response in the v0 layout that lists only ApiVersions.
fn unsupported(min: i16, max: i16) -> Vec<u8> {
    let words = [35, 0, 1, 18, min, max];
    words
        .iter()
        .flat_map(|word: &i16| word.to_be_bytes())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn the_first_request_uses_the_newest_version_and_names_the_client() {
    let versions = negotiated(|mut broker| async move {
        let mut request = broker.accept_api_versions(&[(1, 4, 17), (11, 2, 9)]).await;
        assert_eq!((request.version, request.correlation_id), (4, 0));
        // The header ends with the client id and its tagged fields.
        assert_eq!(request.rest.split_to(8), &b"\0\x05tests\0"[..]);
        let decoded = ApiVersionsRequest::decode(&mut request.rest, 4).expect("a request");
        assert_eq!(&*decoded.client_software_name, "consumer-app");
        assert_eq!(&*decoded.client_software_version, env!("CARGO_PKG_VERSION"));
        broker
    });
    let versions = versions.await.expect("agreement");
    assert_eq!(versions.range(ApiKey::Fetch), Some(range(4, 17)));
    assert_eq!(versions.range(ApiKey::Produce), None);
}

#[tokio::test(start_paused = true)]
async fn the_newest_common_version_is_chosen() {
    let versions = negotiated(|mut broker| async move {
        broker.accept_api_versions(&[(1, 4, 17), (11, 2, 9)]).await;
        broker
    });
    let versions = versions.await.expect("agreement");
    assert_eq!(
        versions
            .choose(ApiKey::Fetch, FetchRequest::VERSIONS)
            .expect("common"),
        17
    );
    assert_eq!(
        versions
            .choose(ApiKey::Fetch, range(4, 11))
            .expect("common"),
        11
    );
    assert_eq!(
        versions
            .choose(ApiKey::JoinGroup, JoinGroupRequest::VERSIONS)
            .expect("common"),
        9
    );
    let too_old = versions
        .choose(ApiKey::Fetch, range(0, 3))
        .expect_err("none");
    assert_eq!(
        too_old.to_string(),
        "broker 1 at b1:9092 supports Fetch 4..17, this client 0..3; upgrade the older side"
    );
    let missing = versions
        .choose(ApiKey::ListOffsets, range(1, 10))
        .expect_err("none");
    assert_eq!(
        missing.to_string(),
        "broker 1 at b1:9092 does not support ListOffsets (this client needs 1..10); upgrade the broker"
    );
    assert!(!missing.is_retriable());
}

#[tokio::test(start_paused = true)]
async fn unsupported_version_retries_with_the_listed_version() {
    let versions = negotiated(|mut broker| async move {
        let first = broker.receive().await;
        assert_eq!(first.version, 4);
        broker
            .respond(first.correlation_id, &unsupported(0, 3))
            .await;
        let second = broker.accept_api_versions(&[(3, 0, 12)]).await;
        assert_eq!((second.version, second.correlation_id), (3, 1));
        broker
    });
    let versions = versions.await.expect("agreement");
    assert_eq!(versions.range(ApiKey::Metadata), Some(range(0, 12)));
}

#[tokio::test(start_paused = true)]
async fn unsupported_version_without_a_list_retries_with_v0() {
    // The list is empty, missing, truncated, or in the v3 layout.
    for body in [
        &[0, 35, 0, 0, 0, 0][..],
        &[0, 35],
        &[0, 35, 0, 0, 0, 1, 0, 18],
        &[0, 35, 1, 0, 0, 0, 0, 0],
    ] {
        let versions = negotiated(|mut broker| async move {
            let first = broker.receive().await;
            broker.respond(first.correlation_id, body).await;
            let second = broker.accept_api_versions(&[(1, 0, 5)]).await;
            assert_eq!(second.version, 0);
            broker
        });
        assert_eq!(
            versions.await.expect("agreement").range(ApiKey::Fetch),
            Some(range(0, 5))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn negotiation_fails_when_the_broker_rejects_every_version() {
    let error = negotiated(|mut broker| async move {
        for expected in [4, 3, 2, 1, 0] {
            let request = broker.receive().await;
            assert_eq!(request.version, expected);
            let body = unsupported(0, (expected - 1).max(0));
            broker.respond(request.correlation_id, &body).await;
        }
        broker
    });
    let error = error.await.expect_err("no agreement");
    assert_eq!(
        error.to_string(),
        "broker 1 at b1:9092 supports ApiVersions 0..0, this client 0..4; upgrade the older side"
    );
}

#[tokio::test(start_paused = true)]
async fn negotiation_fails_when_no_listed_version_is_usable() {
    // The broker lists only newer versions, an empty range, or versions that it then rejects.
    for (listed, attempts) in [((5, 7), 1), ((3, 1), 1), ((0, 4), 5)] {
        let error = negotiated(|mut broker| async move {
            for _ in 0..attempts {
                let request = broker.receive().await;
                broker
                    .respond(request.correlation_id, &unsupported(listed.0, listed.1))
                    .await;
            }
            broker
        });
        let error = error.await.expect_err("no agreement");
        assert!(
            matches!(
                error,
                WireError::UnsupportedVersion {
                    theirs: Some(_),
                    ..
                }
            ),
            "{error}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn other_api_versions_errors_are_returned_with_their_code() {
    let error = negotiated(|mut broker| async move {
        let request = broker.receive().await;
        broker
            .respond(request.correlation_id, &[0, 42, 1, 0, 0, 0, 0, 0])
            .await;
        broker
    });
    let error = error.await.expect_err("refused");
    assert!(matches!(
        error,
        WireError::Refused {
            code: ErrorCode::INVALID_REQUEST,
            ..
        }
    ));
    assert_eq!(
        error.to_string(),
        "broker 1 at b1:9092 rejected ApiVersions v4: INVALID_REQUEST (42)"
    );
}

#[tokio::test(start_paused = true)]
async fn a_wrong_correlation_id_fails_the_negotiation() {
    let error = negotiated(|mut broker| async move {
        let request = broker.receive().await;
        broker.respond(request.correlation_id + 1, &[0, 0]).await;
        broker
    });
    let error = error.await.expect_err("a correlation error");
    assert!(
        matches!(
            error,
            WireError::Correlation {
                expected: Some(0),
                got: 1,
                ..
            }
        ),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_response_that_declares_billions_of_apis_is_malformed() {
    let error = negotiated(|mut broker| async move {
        let request = broker.receive().await;
        broker
            .respond(
                request.correlation_id,
                &[0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f],
            )
            .await;
        broker
    });
    let error = error.await.expect_err("malformed");
    assert_eq!(
        error.to_string(),
        "broker 1 at b1:9092 sent a malformed response: ApiVersionsResponse v4, byte 2, api_keys: \
         claims 4294967294 entries of at least 7 bytes each, 0 bytes are left; the connection was closed"
    );
}

#[tokio::test(start_paused = true)]
async fn disconnect_timeout_http_and_tls_have_distinct_errors() {
    let closed = negotiated(|mut broker| async move {
        broker.receive().await;
        ScriptedBroker::new(1).1
    });
    let error = closed.await.expect_err("closed");
    assert!(matches!(error, WireError::ClosedAtOnce { .. }));
    assert!(error.to_string().contains("security.protocol"), "{error}");

    let silent = negotiated(|mut broker| async move {
        broker.receive().await;
        broker
    });
    let error = silent.await.expect_err("too late");
    assert_eq!(
        error.to_string(),
        "broker 1 at b1:9092 did not complete ApiVersions within 30000 ms; \
         it is overloaded, stalled or unreachable (socket.connection.setup.timeout.ms, socket.connection.setup.timeout.max.ms)"
    );

    let http = negotiated(|mut broker| async move {
        broker.write(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        broker
    });
    assert!(matches!(
        http.await.expect_err("no broker"),
        WireError::HttpServer { .. }
    ));

    let tls = negotiated(|mut broker| async move {
        broker.write(&[0x15, 3, 3, 0, 2, 2, 10]).await;
        broker
    });
    assert!(matches!(
        tls.await.expect_err("no broker"),
        WireError::TlsServer { .. }
    ));
}

#[tokio::test(start_paused = true)]
async fn a_connect_error_names_the_broker() {
    let (pipe, broker) = ScriptedBroker::new(16);
    let limit = Duration::from_secs(1);
    drop(Connection::open(&pipe, peer(), "tests", 1 << 20, limit).await);
    drop(broker);
    let error = Connection::open(&pipe, peer(), "tests", 1 << 20, limit).await;
    let error = error.err().expect("the pipe connects once");
    assert_eq!(
        error.to_string(),
        "cannot connect to broker 1 at b1:9092: connection refused"
    );
    assert!(error.is_retriable());
}

/// The newest usable versions of OffsetCommit, JoinGroup, LeaveGroup and SyncGroup, from a broker
/// that lists these maxima.
async fn group_versions(listed: [i16; 4], heartbeat: i16, api_versions: i16) -> [i16; 4] {
    use ApiKey::{ApiVersions, Heartbeat, JoinGroup, LeaveGroup, OffsetCommit, SyncGroup};
    let apis = [OffsetCommit, JoinGroup, LeaveGroup, SyncGroup];
    let others = [(Heartbeat, heartbeat), (ApiVersions, api_versions)];
    let list = apis.into_iter().zip(listed).chain(others);
    let list: Vec<_> = list.map(|(api, max)| (api as i16, 0, max)).collect();
    let versions = negotiated(|mut broker| async move {
        broker.accept_api_versions(&list).await;
        broker
    });
    let versions = versions.await.expect("agreement");
    apis.map(|api| versions.choose(api, range(0, 9)).expect("common"))
}

#[tokio::test(start_paused = true)]
async fn versions_that_librdkafkas_mock_cannot_parse_are_avoided() {
    // The lists of librdkafka 2.3 and 2.16.
    assert_eq!(group_versions([8, 6, 4, 4], 5, 2).await, [7, 5, 2, 3]);
    assert_eq!(group_versions([9, 6, 4, 4], 5, 2).await, [9, 5, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn other_brokers_are_trusted_with_the_same_versions() {
    // Kafka 2.4, a proxy in front of it that limits ApiVersions, and a broker that adds a Heartbeat
    // v5.
    for (heartbeat, api_versions) in [(4, 3), (4, 2), (5, 4)] {
        let chosen = group_versions([8, 6, 4, 4], heartbeat, api_versions).await;
        assert_eq!(chosen, [8, 6, 4, 4]);
    }
}
