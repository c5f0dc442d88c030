//! The broker's SASL states: session lifetimes, failures and out-of-order requests. The consumer's
//! own tests cover the mechanisms.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiVersionsRequest, MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest,
};
use test_broker::TestBroker;

use crate::client::{Client, client, text};

const LIFETIME: Duration = Duration::from_secs(10);

fn broker() -> TestBroker {
    let broker = TestBroker::builder()
        .topic("t", 1)
        .sasl(["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"])
        .connections_max_reauth(LIFETIME)
        .start_in_memory()
        .expect("started");
    broker.set_user("alice", "secret");
    broker
}

async fn handshake(client: &mut Client, mechanism: &str) -> i16 {
    let request = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
    client.call(&request, 1).await.error_code
}

async fn authenticate(client: &mut Client, message: &str) -> SaslAuthenticateResponse {
    let message = Bytes::copy_from_slice(message.as_bytes());
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message);
    client.call(&request, 2).await
}

async fn alice(client: &mut Client) {
    assert_eq!(handshake(client, "PLAIN").await, 0);
    let response = authenticate(client, "\0alice\0secret").await;
    assert_eq!(
        (response.error_code, response.session_lifetime_ms),
        (0, 10_000),
        "{response:?}"
    );
}

async fn gets_metadata(client: &mut Client) -> bool {
    let all = MetadataRequest::default().with_topics(None);
    client.send(&all, 9).await;
    client.receive::<MetadataRequest>(9).await.is_ok()
}

#[tokio::test]
async fn an_unauthenticated_client_gets_api_versions_but_no_metadata() {
    let broker = broker();
    let mut unauthenticated = client(&broker, 1);
    unauthenticated
        .call(&ApiVersionsRequest::default(), 0)
        .await;
    assert!(!gets_metadata(&mut unauthenticated).await);
    let mut hasty = client(&broker, 1);
    let request = SaslAuthenticateRequest::default();
    hasty.send(&request, 2).await;
    let response = hasty.receive::<SaslAuthenticateRequest>(2).await;
    assert!(response.is_err(), "{response:?}");
    let mut known = client(&broker, 1);
    alice(&mut known).await;
    assert!(gets_metadata(&mut known).await);
}

#[tokio::test]
async fn failed_authentication_returns_an_error_and_closes_the_connection() {
    let broker = broker();
    let mut wrong = client(&broker, 1);
    assert_eq!(handshake(&mut wrong, "SCRAM-SHA-512").await, 33);
    assert_eq!(wrong.receive_to_end().await, b"");
    for (mechanism, message) in [
        ("PLAIN", "\0alice\0guess"),
        ("PLAIN", "\0bob\0secret"),
        ("PLAIN", "alice"),
        ("SCRAM-SHA-256", "n,,n=bob,r=nonce"),
        ("SCRAM-SHA-256", "n"),
    ] {
        let mut wrong = client(&broker, 1);
        assert_eq!(handshake(&mut wrong, mechanism).await, 0);
        assert_eq!(
            authenticate(&mut wrong, message).await.error_code,
            58,
            "{message}"
        );
        assert_eq!(wrong.receive_to_end().await, b"");
    }
    // The broker first sends the error details, and fails only after the client acknowledges them
    // (RFC 7628, section 3.2.3).
    let mut wrong = client(&broker, 1);
    assert_eq!(handshake(&mut wrong, "OAUTHBEARER").await, 0);
    let why = authenticate(&mut wrong, "n,,\u{1}auth=Bearer t\u{1}\u{1}").await;
    assert_eq!(
        (why.error_code, &why.auth_bytes[..10]),
        (0, &b"{\"status\":"[..])
    );
    assert_eq!(authenticate(&mut wrong, "\u{1}").await.error_code, 58);
    assert_eq!(wrong.receive_to_end().await, b"");
}

#[tokio::test]
async fn without_sasl_a_handshake_is_rejected_and_the_connection_stays_open() {
    let broker = TestBroker::builder().topic("t", 1).start_in_memory();
    let broker = broker.expect("started");
    let mut client = client(&broker, 1);
    assert_eq!(handshake(&mut client, "PLAIN").await, 34);
    assert_eq!(
        authenticate(&mut client, "\0alice\0secret")
            .await
            .error_code,
        34
    );
    assert!(gets_metadata(&mut client).await);
}

/// KIP-368 defines the session lifetime and re-authentication.
#[tokio::test(start_paused = true)]
async fn a_session_expires_and_allows_reauthentication_before_and_after_expiry() {
    let broker = broker();
    let mut client = client(&broker, 1);
    alice(&mut client).await;
    tokio::time::sleep(LIFETIME * 9 / 10).await;
    assert!(gets_metadata(&mut client).await);
    alice(&mut client).await;
    tokio::time::sleep(LIFETIME * 3).await;
    alice(&mut client).await;
    assert!(gets_metadata(&mut client).await);
    tokio::time::sleep(LIFETIME).await;
    assert!(!gets_metadata(&mut client).await);
}
