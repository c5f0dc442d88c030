use super::{ControlClient, MAX_RESPONSE_BYTES};
use crate::error::WireError;
use crate::scripted_broker::{ScriptedBroker, peer};
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{
    ApiVersionsRequest, DeleteAclsRequest, ListOffsetsRequest, ListOffsetsResponse,
    MetadataRequest, MetadataResponse, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::time::Duration;
use tokio::task::LocalSet;
use tokio::time::Instant;

const LIMIT: Duration = Duration::from_secs(30);
const METADATA: i16 = 3;
const LIST_OFFSETS: i16 = 2;

/// Runs a test against a client and a broker that agreed on Metadata v12 and ListOffsets v9.
async fn with_client<F: Future<Output = ()>>(
    capacity: usize,
    test: impl FnOnce(ControlClient, ScriptedBroker) -> F,
) {
    let (pipe, mut broker) = ScriptedBroker::new(capacity);
    let run = async {
        let apis = [
            (METADATA, 0, 12),
            (LIST_OFFSETS, 1, 9),
            (18, 0, 4),
            (31, 0, 2),
        ];
        let connecting = ControlClient::connect(&pipe, peer(), "tests", MAX_RESPONSE_BYTES, LIMIT);
        let (client, _) = tokio::join!(connecting, broker.accept_api_versions(&apis));
        test(client.expect("a connection"), broker).await;
    };
    LocalSet::new().run_until(run).await;
}

/// Encodes the part of a flexible response that follows the correlation id.
fn encode_response(response: &impl Encodable, version: i16) -> Vec<u8> {
    let mut bytes = vec![0];
    response.encode(&mut bytes, version).expect("a response");
    bytes
}

fn metadata(node: i32) -> Vec<u8> {
    let broker = MetadataResponseBroker::default().with_node_id(node.into());
    encode_response(&MetadataResponse::default().with_brokers(vec![broker]), 12)
}

fn node_of(response: &MetadataResponse) -> i32 {
    response.brokers[0].node_id.0
}

/// Sends two Metadata requests, to which the broker returns one faulty response. Asserts that both
/// calls fail and that the client closes the connection, and returns the two errors.
async fn fail_two_calls(
    client: &ControlClient,
    broker: &mut ScriptedBroker,
    correlation_id: i32,
    body: &[u8],
) -> [WireError; 2] {
    let request = MetadataRequest::default();
    let script = async {
        broker.receive().await;
        broker.receive().await;
        broker.respond(correlation_id, body).await;
        broker.closed().await;
    };
    let (first, second, ()) = tokio::join!(
        client.call(&request, LIMIT),
        client.call(&request, LIMIT),
        script
    );
    [first, second].map(|result| result.expect_err("the faulty response fails both calls"))
}

#[tokio::test(start_paused = true)]
async fn requests_are_pipelined_and_responses_return_in_order() {
    with_client(1 << 16, |client, mut broker| async move {
        let metadata_request = MetadataRequest::default();
        let first = client.call(&metadata_request, LIMIT);
        let list_offsets = ListOffsetsRequest::default();
        let second = client.call(&list_offsets, LIMIT);
        let third = client.call_version(9, &metadata_request, LIMIT);
        let script = async {
            let mut seen = Vec::new();
            for _ in 0..3 {
                let request = broker.receive().await;
                seen.push((request.api_key, request.version, request.correlation_id));
            }
            assert_eq!(
                seen,
                [(METADATA, 12, 1), (LIST_OFFSETS, 9, 2), (METADATA, 9, 3)]
            );
            broker.respond(1, &metadata(11)).await;
            let offsets = ListOffsetsResponse::default().with_throttle_time_ms(250);
            broker.respond(2, &encode_response(&offsets, 9)).await;
            let last = MetadataResponse::default().with_controller_id(5.into());
            broker.respond(3, &encode_response(&last, 9)).await;
        };
        let (first, second, third, ()) = tokio::join!(first, second, third, script);
        assert_eq!(node_of(&first.expect("metadata")), 11);
        assert_eq!(second.expect("offsets").throttle_time_ms, 250);
        assert_eq!(third.expect("metadata").controller_id.0, 5);
        assert!(client.failure().is_none());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_sent_request_decodes_with_kafka_protocol() {
    with_client(1 << 16, |client, mut broker| async move {
        let topic = kafka_protocol::messages::metadata_request::MetadataRequestTopic::default()
            .with_name(Some(TopicName(StrBytes::from_static_str("orders"))));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let script = async {
            let mut received = broker.receive().await;
            assert_eq!(received.rest.split_to(8), &b"\0\x05tests\0"[..]);
            let decoded = MetadataRequest::decode(&mut received.rest, 12).expect("a request");
            assert_eq!((decoded, received.rest.len()), (request.clone(), 0));
            broker.respond(received.correlation_id, &metadata(1)).await;
        };
        let (result, ()) = tokio::join!(client.call(&request, LIMIT), script);
        result.expect("metadata");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_correlation_id_fails_all_calls() {
    with_client(1 << 16, |client, mut broker| async move {
        for error in fail_two_calls(&client, &mut broker, 2, &metadata(1)).await {
            assert!(
                matches!(
                    error,
                    WireError::Correlation {
                        expected: Some(1),
                        got: 2,
                        ..
                    }
                ),
                "{error}"
            );
        }
        let request = MetadataRequest::default();
        let later = client.call(&request, LIMIT).await.expect_err("dead");
        assert!(matches!(later, WireError::Correlation { .. }), "{later}");
        assert!(matches!(
            client.failure(),
            Some(WireError::Correlation { .. })
        ));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_unsolicited_response_fails_the_connection() {
    with_client(1 << 16, |client, mut broker| async move {
        broker.respond(7, &metadata(1)).await;
        let error = client.failed().await;
        assert!(
            matches!(
                error,
                WireError::Correlation {
                    expected: None,
                    got: 7,
                    ..
                }
            ),
            "{error}"
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_hostile_response_fails_only_its_connection() {
    with_client(1 << 16, |client, mut broker| async move {
        // The bytes are the header's tags, the throttle time and a count of 2^32 - 2 brokers.
        let body = [0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f];
        for error in fail_two_calls(&client, &mut broker, 1, &body).await {
            assert!(
                error
                    .to_string()
                    .contains("MetadataResponse v12, byte 4, brokers: claims 4294967294"),
                "{error}"
            );
            assert!(!error.is_retriable());
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_name_that_is_not_utf8_is_an_error_that_names_the_call() {
    with_client(1 << 16, |client, mut broker| async move {
        let request = MetadataRequest::default();
        let script = async {
            broker.receive().await;
            let mut body = metadata(1);
            // The empty host follows the tags, the throttle time, the count and the node id.
            body[10] = 2;
            body.insert(11, 0xff);
            broker.respond(1, &body).await;
        };
        let (result, ()) = tokio::join!(client.call(&request, LIMIT), script);
        let error = result.expect_err("undecodable");
        assert!(
            error
                .to_string()
                .contains("a response to Metadata v12 that cannot be decoded"),
            "{error}"
        );
        assert!(client.failure().is_some());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_broker_fails_all_calls_at_the_first_deadline() {
    with_client(1 << 16, |client, mut broker| async move {
        let started = Instant::now();
        let (metadata_request, list_offsets) =
            (MetadataRequest::default(), ListOffsetsRequest::default());
        let long = client.call(&metadata_request, LIMIT);
        let short = client.call(&list_offsets, Duration::from_secs(5));
        let (long, short) = tokio::join!(long, short);
        assert_eq!(started.elapsed(), Duration::from_secs(5));
        for error in [long.err(), short.err()] {
            let error = error.expect("too late");
            assert_eq!(
                error.to_string(),
                "broker 1 at b1:9092 did not complete ListOffsets within 5000 ms; \
                 it is overloaded, stalled or unreachable (request.timeout.ms)"
            );
            assert!(error.is_retriable());
        }
        broker.receive().await;
        broker.receive().await;
        broker.closed().await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_write_that_stalls_counts_against_the_deadline() {
    // The pipe has room for the connection setup only.
    with_client(256, |client, broker| async move {
        let topics = (0..1000).map(|index| {
            kafka_protocol::messages::metadata_request::MetadataRequestTopic::default().with_name(
                Some(TopicName(StrBytes::from_string(format!("topic-{index}")))),
            )
        });
        let request = MetadataRequest::default().with_topics(Some(topics.collect()));
        let started = Instant::now();
        let error = client.call(&request, LIMIT).await.expect_err("stalled");
        assert!(
            matches!(
                error,
                WireError::Timeout {
                    what: "Metadata",
                    ..
                }
            ),
            "{error}"
        );
        assert_eq!(started.elapsed(), LIMIT);
        drop(broker);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn calls_dropped_at_any_byte_leave_whole_frames() {
    with_client(8, |client, mut broker| async move {
        let request = MetadataRequest::default();
        let calls = async {
            for _ in 0..20 {
                tokio::select! {
                    biased;
                    _ = client.call(&request, LIMIT) => panic!("these calls get no response"),
                    () = std::future::ready(()) => {}
                }
            }
            client.call(&request, LIMIT).await
        };
        let script = async {
            for correlation_id in 1..=21 {
                let request = broker.receive().await;
                assert_eq!(
                    (request.api_key, request.correlation_id),
                    (METADATA, correlation_id)
                );
                broker
                    .respond(correlation_id, &metadata(correlation_id))
                    .await;
            }
        };
        let (last, ()) = tokio::join!(calls, script);
        assert_eq!(node_of(&last.expect("the response to the last call")), 21);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_is_detected_while_idle() {
    with_client(1 << 16, |client, broker| async move {
        drop(broker);
        assert!(matches!(client.failed().await, WireError::Closed { .. }));
        let error = client.call(&MetadataRequest::default(), LIMIT).await;
        assert!(matches!(error, Err(WireError::Closed { .. })));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_truncated_response_reports_the_missing_bytes() {
    with_client(1 << 16, |client, mut broker| async move {
        let request = MetadataRequest::default();
        let script = async {
            broker.receive().await;
            broker.write(&[0, 0, 0, 100, 0, 0, 0, 1, 0]).await;
            drop(broker);
        };
        let (result, ()) = tokio::join!(client.call(&request, LIMIT), script);
        let error = result.expect_err("cut off");
        assert!(
            error.to_string().contains("95 of 100 bytes are missing"),
            "{error}"
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_unsendable_request_leaves_the_connection_usable() {
    with_client(1 << 16, |client, mut broker| async move {
        // The guard has no schema for this response.
        let error = client.call(&DeleteAclsRequest::default(), LIMIT).await;
        assert!(matches!(error, Err(WireError::Unguarded { .. })));
        // ApiVersions has no v5.
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("name"));
        let error = client
            .call_version(5, &request, LIMIT)
            .await
            .expect_err("no such version");
        assert!(
            error
                .to_string()
                .contains("cannot encode the ApiVersions v5 request"),
            "{error}"
        );

        let request = MetadataRequest::default();
        let script = async {
            let received = broker.receive().await;
            broker.respond(received.correlation_id, &metadata(1)).await;
        };
        let (result, ()) = tokio::join!(client.call(&request, LIMIT), script);
        result.expect("unharmed");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_connection_closes_with_the_last_client() {
    with_client(1 << 16, |client, mut broker| async move {
        let other = client.clone();
        drop(client);
        let request = MetadataRequest::default();
        let script = async {
            broker.receive().await;
            broker.respond(1, &metadata(1)).await;
        };
        let (result, ()) = tokio::join!(other.call(&request, LIMIT), script);
        result.expect("still open");
        drop(other);
        broker.closed().await;
    })
    .await;
}

/// The connection's timer is still set for the first call when the second one begins.
#[tokio::test(start_paused = true)]
async fn a_call_times_out_at_its_own_deadline_whatever_the_limit_of_the_previous_call() {
    for previous_limit in [LIMIT / 2, LIMIT, LIMIT * 2] {
        with_client(1 << 16, |client, mut broker| async move {
            let request = MetadataRequest::default();
            let script = async {
                let received = broker.receive().await;
                tokio::time::sleep(Duration::from_secs(1)).await;
                broker.respond(received.correlation_id, &metadata(1)).await;
            };
            let (first, ()) = tokio::join!(client.call(&request, previous_limit), script);
            first.expect("a response");
            let began = Instant::now();
            let error = client.call(&request, LIMIT).await.expect_err("a timeout");
            assert!(matches!(error, WireError::Timeout { .. }), "{error}");
            assert_eq!(began.elapsed(), LIMIT, "{previous_limit:?}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_runtime_shutdown_fails_calls_with_shut_down() {
    let (pipe, mut broker) = ScriptedBroker::new(1 << 16);
    let tasks = LocalSet::new();
    let connecting = ControlClient::connect(&pipe, peer(), "tests", MAX_RESPONSE_BYTES, LIMIT);
    let agreed = tasks.run_until(async {
        tokio::join!(connecting, broker.accept_api_versions(&[(METADATA, 0, 12)]))
    });
    let client = agreed.await.0.expect("a connection");
    drop(tasks);
    let error = client
        .call(&MetadataRequest::default(), LIMIT)
        .await
        .expect_err("shut down");
    assert_eq!(
        error.to_string(),
        "the connection to broker 1 at b1:9092 was shut down"
    );
    assert!(matches!(client.failed().await, WireError::ShutDown { .. }));
    assert!(client.failure().is_some());
}
