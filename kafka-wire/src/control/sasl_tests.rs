//! Authentication on a control connection: how often, what is asked around it, and what a broker may answer to it.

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

/// A client that has credentials is opened while `open` answers what comes after ApiVersions.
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
        broker.agree(&apis).await;
        open(&mut broker).await;
    };
    let (client, ()) = tokio::join!(connecting, opening);
    (client, broker)
}

async fn answer(broker: &mut ScriptedBroker, to: &Received, response: &impl Encodable) {
    // the header of a flexible version ends in tagged fields
    let mut body = match to.api_key {
        HANDSHAKE => Vec::new(),
        _ => vec![0],
    };
    response.encode(&mut body, to.version).expect("a response");
    broker.answer(to.correlation_id, &body).await;
}

/// Goes on with an authentication, and believes it for so many milliseconds.
async fn believe(broker: &mut ScriptedBroker, named: &Received, lifetime: i64) {
    assert_eq!((named.api_key, named.version), (HANDSHAKE, 1));
    answer(broker, named, &SaslHandshakeResponse::default()).await;
    let said = broker.receive().await;
    assert_eq!((said.api_key, said.version), (AUTHENTICATE, 2));
    assert!(said.rest.ends_with(b"\0user\0pencil\0"), "{said:?}");
    let believed = SaslAuthenticateResponse::default().with_session_lifetime_ms(lifetime);
    answer(broker, &said, &believed).await;
}

/// When a client that asks ten times a second said who it is, by milliseconds, if each time it is believed for the next of `lifetimes`.
async fn authentications(lifetimes: &[i64]) -> Vec<u128> {
    let times = RefCell::new(Vec::new());
    let begun = Instant::now();
    let mut lifetimes = lifetimes.iter();
    let (client, mut broker) = connect(async |broker| {
        let named = broker.receive().await;
        believe(broker, &named, *lifetimes.next().unwrap()).await;
    })
    .await;
    let client = client.expect("a connection");
    let asking = async {
        while begun.elapsed() < Duration::from_secs(60) {
            let asked = client.call(&MetadataRequest::default(), LIMIT).await;
            asked.expect("metadata");
            sleep(Duration::from_millis(100)).await;
        }
    };
    let answering = async {
        loop {
            let asked = broker.receive().await;
            if asked.api_key == METADATA {
                answer(&mut broker, &asked, &MetadataResponse::default()).await;
            } else {
                times.borrow_mut().push(begun.elapsed().as_millis());
                let lifetime = lifetimes.next().expect("no more authentications");
                believe(&mut broker, &asked, *lifetime).await;
            }
        }
    };
    tokio::select! {
        () = asking => {}
        () = answering => {}
    }
    times.take()
}

/// KIP-368: each answer says anew how long it holds, and what is not above 0 is for ever.
#[tokio::test(start_paused = true)]
async fn f055_each_lifetime_counts_from_its_own_authentication() {
    let run = async {
        let times = authentications(&[10_000, 3_000, 0]).await;
        let [first, second] = times[..] else {
            panic!("{times:?}");
        };
        assert!((8_500..=9_601).contains(&first), "{first}");
        assert!((2_550..=2_951).contains(&(second - first)), "{times:?}");
        // no broker is told twice within a second
        let times = authentications(&[100, 0]).await;
        assert!(times[0] >= 1_000 && times.len() == 1, "{times:?}");
        assert_eq!(authentications(&[-1]).await, []);
        assert_eq!(authentications(&[i64::MAX]).await, []);
    };
    LocalSet::new().run_until(run).await;
}

#[tokio::test(start_paused = true)]
async fn f054_nothing_is_under_way_while_a_client_authenticates() {
    let run = async {
        let (client, mut broker) = connect(async |broker| {
            let named = broker.receive().await;
            believe(broker, &named, 1_000).await;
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
            let asked = broker.receive().await;
            // the others wait for the answer
            let more = timeout(Duration::from_secs(5), broker.receive()).await;
            assert!(more.is_err(), "{more:?}");
            answer(&mut broker, &asked, &MetadataResponse::default()).await;
            let named = broker.receive().await;
            believe(&mut broker, &named, 0).await;
            for _ in 0..2 {
                let asked = broker.receive().await;
                assert_eq!(asked.api_key, METADATA);
                answer(&mut broker, &asked, &MetadataResponse::default()).await;
            }
        };
        let (first, (second, third), ()) = tokio::join!(first, others, script);
        assert!(first.is_ok() && second.is_ok() && third.is_ok());
    };
    LocalSet::new().run_until(run).await;
}

/// An authentication that fails takes with it who waits for it, and whoever comes later.
#[tokio::test(start_paused = true)]
async fn f054_an_answer_to_something_else_ends_the_connection() {
    let run = async {
        let (client, mut broker) = connect(async |broker| {
            let named = broker.receive().await;
            believe(broker, &named, 1_000).await;
        })
        .await;
        let client = client.expect("a connection");
        sleep(Duration::from_secs(1)).await;
        let metadata = MetadataRequest::default();
        let script = async {
            let named = broker.receive().await;
            broker.answer(named.correlation_id - 1, &[0; 8]).await;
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
async fn a_call_waits_for_an_authentication_no_longer_than_for_an_answer() {
    let run = async {
        let (client, _broker) = connect(async |broker| {
            let named = broker.receive().await;
            believe(broker, &named, 1_000).await;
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
async fn whatever_is_said_in_place_of_an_answer_is_an_error() {
    type Expected = fn(&WireError) -> bool;
    let cases: [(&[u8], Expected); 5] = [
        // a frame of 256 MB, one that is shorter than a correlation id, and no frame
        (&[16, 0, 0, 0], |error| {
            matches!(error, WireError::FrameLength { .. })
        }),
        (&[0, 0, 0, 2, 0, 0], |error| {
            matches!(error, WireError::FrameLength { .. })
        }),
        (b"HTTP/1.1 400", |error| {
            matches!(error, WireError::FrameLength { .. })
        }),
        // two billion mechanisms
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
    for (said, expected) in cases {
        let (client, _broker) = connect(async |broker| {
            broker.receive().await;
            broker.write(said).await;
        })
        .await;
        let error = client.expect_err("no connection");
        assert!(expected(&error), "{said:?}: {error}");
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
                .agree(&[(18, 0, 4), (HANDSHAKE, 0, 1), (AUTHENTICATE, 0, 2)])
                .await;
            let handshake = broker.receive().await;
            assert!(handshake.rest.ends_with(b"GSSAPI"));
            answer(&mut broker, &handshake, &SaslHandshakeResponse::default()).await;
            let response = SaslAuthenticateResponse::default().with_auth_bytes(challenge.into());
            for _ in 0..messages {
                let request = broker.receive().await;
                answer(&mut broker, &request, &response).await;
            }
        };
        let error = tokio::join!(connecting, responding).0.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
