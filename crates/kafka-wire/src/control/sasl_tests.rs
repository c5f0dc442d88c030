//! Tests of authentication on a control connection: when it repeats, how it delays calls, and how
//! invalid responses fail.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{
    MetadataRequest, MetadataResponse, SaslAuthenticateResponse, SaslHandshakeResponse,
};
use kafka_protocol::protocol::Encodable;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, timeout};

use super::ControlClient;
use crate::WireError;
use crate::connect::Authenticated;
use crate::sasl::{Conversation, Credentials, Login, Mechanism, Provider, StepFuture};
use crate::scripted_broker::{Received, ScriptedBroker, peer};

const LIMIT: Duration = Duration::from_secs(30);
const METADATA: i16 = 3;
const HANDSHAKE: i16 = 17;
const AUTHENTICATE: i16 = 36;

/// Connects a client with PLAIN credentials. `open` plays the broker after ApiVersions.
async fn connect<T>(
    open: impl AsyncFnOnce(&mut ScriptedBroker) -> T,
) -> (Result<ControlClient, WireError>, ScriptedBroker) {
    let (pipe, mut broker) = ScriptedBroker::new(1 << 16);
    let login = Login::new("user", "pencil").expect("a login");
    let connector = Authenticated::new(Arc::new(pipe), Credentials::Plain(login));
    let connecting = ControlClient::connect(&connector, peer(), "tests", 1 << 20, LIMIT);
    let opening = async {
        let apis = [
            (METADATA, 0, 12),
            (18, 0, 4),
            (HANDSHAKE, 0, 1),
            (AUTHENTICATE, 0, 2),
        ];
        broker.accept_api_versions(&apis).await;
        open(&mut broker).await;
    };
    let (client, ()) = tokio::join!(connecting, opening);
    (client, broker)
}

async fn respond(broker: &mut ScriptedBroker, to: &Received, response: &impl Encodable) {
    // The header of a flexible version ends with tagged fields.
    let mut body = match to.api_key {
        HANDSHAKE => Vec::new(),
        _ => vec![0],
    };
    response.encode(&mut body, to.version).expect("a response");
    broker.respond(to.correlation_id, &body).await;
}

/// Completes the authentication that `handshake` began, with a session lifetime of `lifetime` ms.
async fn accept_login(broker: &mut ScriptedBroker, handshake: &Received, lifetime: i64) {
    assert_eq!((handshake.api_key, handshake.version), (HANDSHAKE, 1));
    respond(broker, handshake, &SaslHandshakeResponse::default()).await;
    let sent = broker.receive().await;
    assert_eq!((sent.api_key, sent.version), (AUTHENTICATE, 2));
    assert!(sent.rest.ends_with(b"\0user\0pencil\0"), "{sent:?}");
    let accepted = SaslAuthenticateResponse::default().with_session_lifetime_ms(lifetime);
    respond(broker, &sent, &accepted).await;
}

/// Returns the times, in milliseconds, at which a client that sends ten requests a second
/// re-authenticates. The broker grants the session `lifetimes` in order.
async fn authentications(lifetimes: &[i64]) -> Vec<u128> {
    let times = RefCell::new(Vec::new());
    let begun = Instant::now();
    let mut lifetimes = lifetimes.iter();
    let (client, mut broker) = connect(async |broker| {
        let handshake = broker.receive().await;
        accept_login(broker, &handshake, *lifetimes.next().unwrap()).await;
    })
    .await;
    let client = client.expect("a connection");
    let requesting = async {
        while begun.elapsed() < Duration::from_secs(60) {
            let result = client.call(&MetadataRequest::default(), LIMIT).await;
            result.expect("metadata");
            sleep(Duration::from_millis(100)).await;
        }
    };
    let responding = async {
        loop {
            let request = broker.receive().await;
            if request.api_key == METADATA {
                respond(&mut broker, &request, &MetadataResponse::default()).await;
            } else {
                times.borrow_mut().push(begun.elapsed().as_millis());
                let lifetime = lifetimes.next().expect("no more authentications");
                accept_login(&mut broker, &request, *lifetime).await;
            }
        }
    };
    tokio::select! {
        () = requesting => {}
        () = responding => {}
    }
    times.take()
}

/// Each response sets a new session lifetime, and one of 0 or less never expires (KIP-368).
#[tokio::test(start_paused = true)]
async fn each_session_lifetime_schedules_the_next_reauthentication() {
    let run = async {
        let times = authentications(&[10_000, 3_000, 0]).await;
        let [first, second] = times[..] else {
            panic!("{times:?}");
        };
        assert!((8_500..=9_601).contains(&first), "{first}");
        assert!((2_550..=2_951).contains(&(second - first)), "{times:?}");
        // The client never authenticates twice within a second.
        let times = authentications(&[100, 0]).await;
        assert!(times[0] >= 1_000 && times.len() == 1, "{times:?}");
        assert_eq!(authentications(&[-1]).await, []);
        assert_eq!(authentications(&[i64::MAX]).await, []);
    };
    LocalSet::new().run_until(run).await;
}

#[tokio::test(start_paused = true)]
async fn no_request_is_in_flight_during_reauthentication() {
    let run = async {
        let (client, mut broker) = connect(async |broker| {
            let handshake = broker.receive().await;
            accept_login(broker, &handshake, 1_000).await;
        })
        .await;
        let client = client.expect("a connection");
        let metadata = MetadataRequest::default();
        let first = client.call(&metadata, LIMIT);
        let others = async {
            sleep(Duration::from_secs(1)).await;
            tokio::join!(client.call(&metadata, LIMIT), client.call(&metadata, LIMIT))
        };
        let script = async {
            let request = broker.receive().await;
            // The other calls are held until this response arrives.
            let more = timeout(Duration::from_secs(5), broker.receive()).await;
            assert!(more.is_err(), "{more:?}");
            respond(&mut broker, &request, &MetadataResponse::default()).await;
            let handshake = broker.receive().await;
            accept_login(&mut broker, &handshake, 0).await;
            for _ in 0..2 {
                let request = broker.receive().await;
                assert_eq!(request.api_key, METADATA);
                respond(&mut broker, &request, &MetadataResponse::default()).await;
            }
        };
        let (first, (second, third), ()) = tokio::join!(first, others, script);
        assert!(first.is_ok() && second.is_ok() && third.is_ok());
    };
    LocalSet::new().run_until(run).await;
}

/// A failed re-authentication fails the waiting call and all later calls.
#[tokio::test(start_paused = true)]
async fn a_wrong_correlation_id_during_reauthentication_ends_the_connection() {
    let run = async {
        let (client, mut broker) = connect(async |broker| {
            let handshake = broker.receive().await;
            accept_login(broker, &handshake, 1_000).await;
        })
        .await;
        let client = client.expect("a connection");
        sleep(Duration::from_secs(1)).await;
        let metadata = MetadataRequest::default();
        let script = async {
            let handshake = broker.receive().await;
            broker.respond(handshake.correlation_id - 1, &[0; 8]).await;
        };
        let (waited, ()) = tokio::join!(client.call(&metadata, LIMIT), script);
        assert!(
            matches!(waited, Err(WireError::Correlation { .. })),
            "{waited:?}"
        );
        let later = client.call(&metadata, LIMIT).await;
        assert!(
            matches!(later, Err(WireError::Correlation { .. })),
            "{later:?}"
        );
    };
    LocalSet::new().run_until(run).await;
}

#[tokio::test(start_paused = true)]
async fn the_timeout_of_a_call_covers_reauthentication() {
    let run = async {
        let (client, _broker) = connect(async |broker| {
            let handshake = broker.receive().await;
            accept_login(broker, &handshake, 1_000).await;
        })
        .await;
        let client = client.expect("a connection");
        sleep(Duration::from_secs(1)).await;
        let begun = Instant::now();
        let waited = client
            .call(&MetadataRequest::default(), Duration::from_secs(3))
            .await;
        assert!(
            matches!(waited, Err(WireError::Timeout { .. })),
            "{waited:?}"
        );
        assert_eq!(begun.elapsed().as_secs(), 3);
    };
    LocalSet::new().run_until(run).await;
}

#[tokio::test(start_paused = true)]
async fn a_malformed_sasl_handshake_response_is_an_error() {
    type Expected = fn(&WireError) -> bool;
    let cases: [(&[u8], Expected); 5] = [
        // The first cases are a 256 MB frame, a frame shorter than a correlation id, and HTTP.
        (&[16, 0, 0, 0], |error| {
            matches!(error, WireError::FrameLength { .. })
        }),
        (&[0, 0, 0, 2, 0, 0], |error| {
            matches!(error, WireError::FrameLength { .. })
        }),
        (b"HTTP/1.1 400", |error| {
            matches!(error, WireError::FrameLength { .. })
        }),
        // This response claims two billion mechanisms.
        (
            &[
                0, 0, 0, 10, 0x7f, 0xff, 0xff, 0xf8, 0, 0, 0x7f, 0xff, 0xff, 0xff,
            ],
            |error| matches!(error, WireError::Malformed { .. }),
        ),
        (&[0, 0, 0, 4, 0x7f, 0xff, 0xff, 0xf8], |error| {
            matches!(error, WireError::Malformed { .. })
        }),
    ];
    for (sent, expected) in cases {
        let (client, _broker) = connect(async |broker| {
            broker.receive().await;
            broker.write(sent).await;
        })
        .await;
        let error = client.expect_err("no connection");
        assert!(expected(&error), "{sent:?}: {error}");
    }
}

/// Returns every challenge to the broker, so the exchange never completes.
struct Echo;

impl Provider for Echo {
    fn mechanism(&self) -> Mechanism {
        Mechanism::Gssapi
    }

    fn start(&self, _: &str) -> Box<dyn Conversation> {
        Box::new(Self)
    }
}

impl Conversation for Echo {
    fn step<'a>(&'a mut self, challenge: Option<&'a [u8]>) -> StepFuture<'a> {
        assert_ne!(challenge, Some(&b"panic"[..]));
        Box::pin(async move { Ok(Some(challenge.unwrap_or_default().to_vec())) })
    }
}

#[tokio::test(start_paused = true)]
async fn a_provider_that_panics_or_never_completes_fails_the_connection() {
    for (challenge, messages, expected) in [("panic", 1, "panicked"), ("more", 7, "too many steps")]
    {
        let (pipe, mut broker) = ScriptedBroker::new(1 << 16);
        let connector = Authenticated::with_provider(Arc::new(pipe), Arc::new(Echo));
        let connecting = ControlClient::connect(&connector, peer(), "tests", 1 << 20, LIMIT);
        let responding = async {
            broker
                .accept_api_versions(&[(18, 0, 4), (HANDSHAKE, 0, 1), (AUTHENTICATE, 0, 2)])
                .await;
            let handshake = broker.receive().await;
            assert!(handshake.rest.ends_with(b"GSSAPI"));
            respond(&mut broker, &handshake, &SaslHandshakeResponse::default()).await;
            let response = SaslAuthenticateResponse::default().with_auth_bytes(challenge.into());
            for _ in 0..messages {
                let request = broker.receive().await;
                respond(&mut broker, &request, &response).await;
            }
        };
        let error = tokio::join!(connecting, responding).0.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
