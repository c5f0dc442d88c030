//! Encrypted connections and authentication, as a user sets them up and as they fail. What TLS itself does with certificates is tested
//! where it is, in `session-actor`.

mod check;
mod credentials;
mod damage;
#[cfg(feature = "oidc")]
mod oidc;
mod renewal;
mod setup;

use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use consumer_app::sasl::{Token, TokenFuture, TokenSource};
use consumer_app::{Consumer, ConsumerBuilder, Error, Metrics, WireError};
use test_broker::tls::{Authority, Certificate, Validity};
use test_broker::{ApiKey, TestBroker};
use tokio::time::Instant;

use crate::support::{
    builder, offsets, partitions, poll_error, produce, read, reader_of, run, settle, tp,
};

const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
const PASSWORD: &str = "p\"w;d";

static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| Authority::new("tests").unwrap());

fn certificate(validity: Validity) -> Certificate {
    AUTHORITY.issue(&["node-1", "node-2"], validity).unwrap()
}

/// A broker with two nodes and two partitions of topic `t` that wants to know by all mechanisms who somebody is, and knows alice.
fn sasl_broker(
    encrypted: bool,
    settings: fn(test_broker::Builder) -> test_broker::Builder,
) -> TestBroker {
    let broker = TestBroker::builder().nodes(2).topic("t", 2);
    let broker = settings(broker.sasl(MECHANISMS));
    let broker = if encrypted {
        broker.tls(certificate(Validity::Now).server().unwrap())
    } else {
        broker
    };
    let broker = broker.start_in_memory().unwrap();
    broker.set_user("alice", PASSWORD);
    broker.accept_token("token-1");
    broker
}

/// Gives tokens that are numbered, and the same until it is told to go on.
#[derive(Clone)]
struct Tokens(Arc<Mutex<Result<String, String>>>);

impl Tokens {
    fn new(token: &str) -> Self {
        Self(Arc::new(Mutex::new(Ok(token.to_owned()))))
    }

    fn set(&self, token: Result<&str, &str>) {
        *self.0.lock().unwrap() = token.map(str::to_owned).map_err(str::to_owned);
    }
}

impl TokenSource for Tokens {
    fn token(&self) -> TokenFuture<'_> {
        let token = self.0.lock().unwrap().clone();
        Box::pin(async move { Ok(Token::new(&token?).expect("a token")) })
    }
}

/// Alice, as `security.protocol` and `sasl.mechanism` have her.
fn alice(broker: &TestBroker, protocol: &str, mechanism: &str) -> ConsumerBuilder {
    let builder = builder(broker)
        .set("security.protocol", protocol)
        .set("sasl.mechanism", mechanism);
    let builder = match protocol {
        "SASL_SSL" => builder.set("ssl.truststore.certificates", &AUTHORITY.pem()),
        _ => builder,
    };
    match mechanism {
        "OAUTHBEARER" => builder.token_source(Tokens::new("token-1")),
        _ => with_password(builder, PASSWORD),
    }
}

fn with_password(builder: ConsumerBuilder, password: &str) -> ConsumerBuilder {
    let password = password.replace('"', "\\\"");
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let jaas = format!("{module} required username=\"alice\" password=\"{password}\";");
    builder.set("sasl.jaas.config", &jaas)
}

/// Why nothing can be read, which is to be told at once: waiting would not help.
async fn refusal(builder: ConsumerBuilder) -> String {
    let mut consumer = builder.spawn_local().unwrap();
    consumer.assign([tp(0)]).await.unwrap();
    let begun = Instant::now();
    let error = poll_error(&mut consumer).await;
    assert!(
        begun.elapsed() < Duration::from_secs(6),
        "{error}: {:?}",
        begun.elapsed()
    );
    let Error::Unreachable { source } = &error else {
        panic!("{error}");
    };
    assert!(!source.is_retriable(), "{error}");
    error.to_string()
}

#[test]
fn every_mechanism_works_on_encrypted_and_on_plain_connections_for_fetching_and_for_groups() {
    for protocol in ["SASL_SSL", "SASL_PLAINTEXT"] {
        for mechanism in MECHANISMS {
            run(async {
                let broker = sasl_broker(protocol == "SASL_SSL", |settings| settings);
                produce(&broker, 0, 3);
                produce(&broker, 1, 3);
                let mut consumer = alice(&broker, protocol, mechanism)
                    .group_id("g")
                    .spawn_local()
                    .unwrap();
                consumer.subscribe(["t"]).await.unwrap();
                let mut read = read(&mut consumer, 6).await;
                read.sort_unstable();
                assert_eq!(read, [0, 0, 1, 1, 2, 2], "{protocol} {mechanism}");
                consumer.commit().await.unwrap();
                assert_eq!(broker.committed("g", "t", 0).unwrap().offset, 3);
                consumer.close(Duration::from_secs(1)).await.unwrap();
            });
        }
    }
}

#[test]
fn b194_a_password_or_token_that_is_wrong_is_told_without_being_told() {
    for mechanism in MECHANISMS {
        run(async {
            let broker = sasl_broker(true, |settings| settings);
            let alice = alice(&broker, "SASL_SSL", mechanism);
            let builder = match mechanism {
                "OAUTHBEARER" => alice.token_source(Tokens::new("hunter2")),
                _ => with_password(alice, "hunter2"),
            };
            assert!(!format!("{builder:?}").contains("hunter2"));
            let error = refusal(builder).await;
            assert!(error.contains("bootstrap server node-"), "{error}");
            assert!(error.contains(mechanism), "{error}");
            assert!(error.contains("rejected the credentials"), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        });
    }
}

#[test]
fn a_mechanism_that_the_broker_does_not_have_is_told_with_those_that_it_has() {
    run(async {
        let broker = sasl_broker(false, |settings| {
            settings.sasl(["SCRAM-SHA-512", "OAUTHBEARER"])
        });
        let error = refusal(alice(&broker, "SASL_PLAINTEXT", "PLAIN")).await;
        assert!(
            error.contains("(UNSUPPORTED_SASL_MECHANISM; enabled: SCRAM-SHA-512, OAUTHBEARER); set sasl.mechanism"),
            "{error}"
        );
    });
}

/// With SCRAM a broker proves that it knows the password; with PLAIN it would be told it.
#[test]
fn somebody_in_the_brokers_place_who_lets_everybody_in_is_found_out() {
    run(async {
        let broker = sasl_broker(false, |settings| settings);
        broker.impersonate();
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            let error = refusal(alice(&broker, "SASL_PLAINTEXT", mechanism)).await;
            assert!(
                error.contains("cannot verify the broker's identity"),
                "{error}"
            );
        }
    });
}

#[test]
fn brokers_that_cannot_be_trusted_are_told_at_once_with_what_to_do() {
    let stranger = Authority::new("stranger").unwrap();
    let cases = [
        (
            stranger
                .issue(&["node-1", "node-2"], Validity::Now)
                .unwrap(),
            "ssl.truststore.location",
        ),
        (
            AUTHORITY.issue(&["elsewhere.test"], Validity::Now).unwrap(),
            "is for elsewhere.test, and not for node-1",
        ),
        (certificate(Validity::Over), "expired"),
    ];
    for (certificate, expected) in cases {
        run(async {
            let broker = TestBroker::builder()
                .topic("t", 1)
                .tls(certificate.server().unwrap())
                .start_in_memory()
                .unwrap();
            let error = refusal(
                builder(&broker)
                    .set("security.protocol", "SSL")
                    .set("ssl.truststore.certificates", &AUTHORITY.pem()),
            );
            let error = error.await;
            assert!(
                error.contains("node-1:9092") && error.contains(expected),
                "{error}"
            );
        });
    }
}

#[test]
fn a_broker_of_another_name_is_taken_where_names_are_not_to_be_checked() {
    run(async {
        let elsewhere = AUTHORITY.issue(&["elsewhere.test"], Validity::Now).unwrap();
        let broker = TestBroker::builder()
            .topic("t", 1)
            .tls(elsewhere.server().unwrap())
            .start_in_memory()
            .unwrap();
        produce(&broker, 0, 3);
        let settings = [
            ("security.protocol", "SSL"),
            ("ssl.truststore.certificates", &*AUTHORITY.pem()),
            ("ssl.endpoint.identification.algorithm", ""),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
    });
}

#[test]
fn a_broker_that_wants_certificates_is_shown_the_one_of_the_key_store() {
    run(async {
        let server = certificate(Validity::Now)
            .mutual_server(&AUTHORITY)
            .unwrap();
        let broker = TestBroker::builder()
            .topic("t", 1)
            .tls(server)
            .start_in_memory()
            .unwrap();
        produce(&broker, 0, 3);
        let builder = || {
            builder(&broker)
                .set("security.protocol", "SSL")
                .set("ssl.truststore.certificates", &AUTHORITY.pem())
        };
        let error = refusal(builder()).await;
        assert!(error.contains("requires a client certificate"), "{error}");
        let ours = AUTHORITY.issue(&["client"], Validity::Now).unwrap();
        let mismatched = builder()
            .set("ssl.keystore.key", &ours.key)
            .set("ssl.keystore.certificate.chain", &AUTHORITY.pem());
        let error = mismatched.spawn_local().unwrap_err().to_string();
        assert!(error.contains("ssl.keystore.key"), "{error}");
        let mut consumer = builder()
            .set("ssl.keystore.key", &ours.key)
            .set("ssl.keystore.certificate.chain", &ours.certificate)
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
    });
}

#[test]
fn both_sides_must_want_the_same_of_a_connection() {
    let tls_broker = || {
        let server = certificate(Validity::Now).server().unwrap();
        TestBroker::builder()
            .topic("t", 1)
            .tls(server)
            .start_in_memory()
            .unwrap()
    };
    run(async {
        let error = refusal(builder(&tls_broker())).await;
        assert!(
            error.contains("speaks TLS on this port; set security.protocol"),
            "{error}"
        );
    });
    run(async {
        let broker = crate::support::broker(1);
        let settings = [
            ("security.protocol", "SSL"),
            ("ssl.truststore.certificates", &*AUTHORITY.pem()),
            ("default.api.timeout.ms", "5000"),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        let error = poll_error(&mut consumer).await.to_string();
        assert!(
            error.contains("plaintext listener (security.protocol)"),
            "{error}"
        );
    });
    run(async {
        let broker = crate::support::broker(1);
        let error = refusal(alice(&broker, "SASL_PLAINTEXT", "SCRAM-SHA-512")).await;
        assert!(error.contains("the listener does not use SASL"), "{error}");
    });
    run(async {
        let broker = sasl_broker(false, |settings| settings);
        let builder = builder(&broker).set("default.api.timeout.ms", "5000");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        let error = poll_error(&mut consumer).await.to_string();
        assert!(
            error.contains("without responding to Metadata") && error.contains("security.protocol"),
            "{error}"
        );
    });
}

#[test]
fn what_is_missing_for_a_mechanism_is_said_before_anything_is_connected() {
    let broker = run(async { crate::support::broker(1) });
    let said = |builder: ConsumerBuilder| {
        run(async { builder.spawn_local() })
            .unwrap_err()
            .to_string()
    };
    let sasl = |mechanism| {
        builder(&broker)
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", mechanism)
    };
    assert!(said(sasl("OAUTHBEARER")).contains("ConsumerBuilder::token_source"));
    assert!(said(sasl("SCRAM-SHA-512")).contains("sasl.jaas.config: missing"));
    let endpoint = sasl("OAUTHBEARER").set(
        "sasl.oauthbearer.token.endpoint.url",
        "https://login.test/token",
    );
    assert!(
        said(endpoint.token_source(Tokens::new("t"))).contains("ConsumerBuilder::token_source")
    );
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    let with_options = sasl("OAUTHBEARER").set(
        "sasl.jaas.config",
        &format!("{module} clientSecret=\"hunter2\";"),
    );
    let error = said(with_options.token_source(Tokens::new("t")));
    assert!(
        error.contains("have no effect") && !error.contains("hunter2"),
        "{error}"
    );
}

/// What one consumer does for the same records, on whatever connections.
async fn steady(broker: &TestBroker, builder: ConsumerBuilder) -> (Metrics, usize) {
    let mut consumer = builder.spawn_local().unwrap();
    consumer.assign(partitions(2)).await.unwrap();
    produce(broker, 0, 1);
    read(&mut consumer, 1).await;
    settle().await;
    broker.clear_requests();
    let before = consumer.metrics().await.unwrap();
    for round in 0..100 {
        produce(broker, round % 2, 10);
        let records = read(&mut consumer, 10).await;
        assert_eq!(records.len(), 10);
    }
    let mut after = consumer.metrics().await.unwrap();
    after.messages -= before.messages;
    after.fetch_requests -= before.fetch_requests;
    (after, broker.requests().len())
}

#[test]
fn once_connected_a_secured_consumer_sends_what_any_other_does() {
    let plain = run(async {
        let broker = crate::support::broker_of(2, 2);
        steady(&broker, builder(&broker)).await
    });
    let secured = run(async {
        let broker = sasl_broker(true, |settings| settings);
        steady(&broker, alice(&broker, "SASL_SSL", "SCRAM-SHA-512")).await
    });
    assert_eq!(secured.0.messages, plain.0.messages);
    assert_eq!(secured.0.fetch_requests, plain.0.fetch_requests);
    assert_eq!(secured.1, plain.1);
}
