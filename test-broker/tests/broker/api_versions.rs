use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, ResponseHeader,
};
use kafka_protocol::protocol::Decodable;
use test_broker::{ApiKey, Builder, TestBroker};

use crate::client::{client, frame, text};

fn request(version: i16) -> ApiVersionsRequest {
    match version {
        0..=2 => ApiVersionsRequest::default(),
        _ => ApiVersionsRequest::default()
            .with_client_software_name(text("a-client"))
            .with_client_software_version(text("1.0")),
    }
}

fn offered(response: &ApiVersionsResponse) -> Vec<(i16, i16, i16)> {
    let keys = response.api_keys.iter();
    keys.map(|v| (v.api_key, v.min_version, v.max_version))
        .collect()
}

async fn query(builder: Builder, version: i16) -> ApiVersionsResponse {
    let broker = builder.start_in_memory().expect("started");
    client(&broker, 1).call(&request(version), version).await
}

/// The versions that Apache Kafka 4.4.0 advertises, limited to those that this broker can decode
/// and serve.
const OFFERED: [(i16, i16, i16); 35] = [
    (0, 0, 13),
    (1, 4, 18),
    (2, 1, 10),
    (3, 0, 13),
    (8, 2, 10),
    (9, 1, 10),
    (10, 0, 6),
    (11, 0, 9),
    (12, 0, 4),
    (13, 0, 5),
    (14, 0, 5),
    (15, 0, 6),
    (16, 0, 5),
    (17, 0, 1),
    (18, 0, 5),
    (19, 2, 7),
    (20, 1, 6),
    (21, 0, 2),
    (22, 0, 5),
    (23, 2, 4),
    (24, 0, 3),
    (25, 0, 4),
    (26, 0, 5),
    (28, 0, 6),
    (32, 1, 4),
    (36, 0, 2),
    (37, 0, 3),
    (42, 0, 2),
    (44, 0, 1),
    (68, 0, 1),
    (69, 0, 1),
    (76, 1, 1),
    (77, 1, 1),
    (78, 1, 2),
    (79, 1, 2),
];

#[tokio::test]
async fn every_version_advertises_the_same_apis() {
    for version in 0..=4 {
        let response = query(TestBroker::builder(), version).await;
        assert_eq!(
            (response.error_code, offered(&response)),
            (0, OFFERED.to_vec())
        );
    }
}

/// KIP-511 requires the v0 format and the list of supported ApiVersions versions.
#[tokio::test]
async fn an_unsupported_version_gets_a_version_0_response() {
    let broker = TestBroker::builder().api_versions(ApiKey::ApiVersions, 0..=2);
    let broker = broker.start_in_memory().expect("started");
    let mut client = client(&broker, 1);
    for version in [3, 4] {
        client
            .send_raw(&frame(&request(version), version, 77))
            .await;
        let mut body = client.receive_frame().await.expect("a response");
        let header = ResponseHeader::decode(&mut body, 0).expect("a header");
        assert_eq!(header.correlation_id, 77);
        let response = ApiVersionsResponse::decode(&mut body, 0).expect("version 0");
        assert_eq!(
            response.error_code,
            ResponseError::UnsupportedVersion.code()
        );
        assert_eq!((offered(&response), body.len()), (vec![(18, 0, 2)], 0));
    }
    // The connection remains usable.
    let response = client.call(&request(2), 2).await;
    assert_eq!(response.error_code, 0);
    let requested: Vec<_> = broker.requests().iter().map(|r| r.api_version).collect();
    assert_eq!(requested, [3, 4, 2]);
}

#[tokio::test]
async fn a_future_version_gets_a_version_0_response() {
    let broker = TestBroker::builder().start_in_memory().expect("started");
    let mut client = client(&broker, 1);
    // The broker cannot parse version 99 beyond the correlation id, and does not need to.
    client
        .send_raw(&[0, 0, 0, 9, 0, 18, 0, 99, 0, 0, 0, 5, 0xff])
        .await;
    let mut body = client.receive_frame().await.expect("a response");
    assert_eq!(
        ResponseHeader::decode(&mut body, 0)
            .expect("a header")
            .correlation_id,
        5
    );
    let response = ApiVersionsResponse::decode(&mut body, 0).expect("version 0");
    assert_eq!(offered(&response), [(18, 0, 5)]);
}

#[tokio::test]
async fn versions_can_be_capped_and_apis_left_out() {
    let old = TestBroker::builder()
        .api_versions(ApiKey::Fetch, 4..=11)
        .api_versions(ApiKey::Produce, 5..=8)
        .without_api(ApiKey::InitProducerId)
        .api_versions(ApiKey::DeleteTopics, 40..=50);
    let response = query(old.clone(), 3).await;
    let reported = offered(&response);
    assert_eq!(reported[..2], [(0, 5, 8), (1, 4, 11)]);
    assert_eq!(reported.len(), OFFERED.len() - 2);
    assert!(reported.iter().all(|(key, _, _)| ![20, 22].contains(key)));

    // A request in a version that is not advertised closes the connection.
    let broker = old.api_versions(ApiKey::Metadata, 0..=7);
    let broker = broker.start_in_memory().expect("started");
    let mut client = client(&broker, 1);
    client.send(&MetadataRequest::default(), 8).await;
    assert!(client.receive::<MetadataRequest>(8).await.is_err());
}

#[tokio::test]
async fn an_invalid_client_software_name_is_rejected() {
    for (name, error) in [
        ("good-name.1", 0),
        ("-bad", 42),
        ("bad.", 42),
        ("b d", 42),
        ("", 42),
    ] {
        let broker = TestBroker::builder().start_in_memory().expect("started");
        let request = request(3).with_client_software_name(text(name));
        let response = client(&broker, 1).call(&request, 3).await;
        assert_eq!(response.error_code, error, "{name:?}");
    }
}
