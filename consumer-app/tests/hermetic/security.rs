//! TLS and SASL, as users configure them and as they fail. The `certificates` test target and
//! `session-actor` cover the details of certificate validation.

mod check;
mod credentials;
mod crypto_provider;
mod damage;
#[cfg(feature = "oidc")]
mod oidc;
mod passwords;
mod rejections;
mod renewal;
mod setup;
mod tls_records;

use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use actor_kit::{Sweep, sweep};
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

static CA: LazyLock<Authority> = LazyLock::new(|| Authority::new("tests").unwrap());

fn certificate(validity: Validity) -> Certificate {
    CA.issue(&["node-1", "node-2"], validity).unwrap()
}

/// Returns a broker with two nodes and two partitions of topic `t`. It requires SASL, offers all
/// mechanisms, and has the user `alice`.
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

/// A token source that returns the same token or error until the test replaces it.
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

/// Returns a builder that authenticates as `alice` with this `security.protocol` and
/// `sasl.mechanism`.
fn alice(broker: &TestBroker, protocol: &str, mechanism: &str) -> ConsumerBuilder {
    let builder = builder(broker)
        .set("security.protocol", protocol)
        .set("sasl.mechanism", mechanism);
    let builder = match protocol {
        "SASL_SSL" => builder.set("ssl.truststore.certificates", &CA.pem()),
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

/// Asserts that a poll promptly returns a non-retriable connection error, and returns its message.
async fn connection_error(builder: ConsumerBuilder) -> String {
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

sweep!(every_mechanism_works_on_encrypted_and_on_plain_connections_for_fetching_and_for_groups);
fn every_mechanism_works_on_encrypted_and_on_plain_connections_for_fetching_and_for_groups(
    sweep: &Sweep,
) {
    for protocol in ["SASL_SSL", "SASL_PLAINTEXT"] {
        for mechanism in sweep.one_in(2, MECHANISMS) {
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
fn a_wrong_password_or_token_is_reported_without_revealing_it() {
    for mechanism in MECHANISMS {
        run(async {
            let broker = sasl_broker(true, |settings| settings);
            let alice = alice(&broker, "SASL_SSL", mechanism);
            let builder = match mechanism {
                "OAUTHBEARER" => alice.token_source(Tokens::new("hunter2")),
                _ => with_password(alice, "hunter2"),
            };
            assert!(!format!("{builder:?}").contains("hunter2"));
            let error = connection_error(builder).await;
            assert!(error.contains("bootstrap server node-"), "{error}");
            assert!(error.contains(mechanism), "{error}");
            assert!(error.contains("rejected the credentials"), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        });
    }
}

#[test]
fn an_unsupported_mechanism_is_reported_with_the_enabled_ones() {
    run(async {
        let broker = sasl_broker(false, |settings| {
            settings.sasl(["SCRAM-SHA-512", "OAUTHBEARER"])
        });
        let error = connection_error(alice(&broker, "SASL_PLAINTEXT", "PLAIN")).await;
        assert!(
            error.contains("(UNSUPPORTED_SASL_MECHANISM; enabled: SCRAM-SHA-512, OAUTHBEARER); set sasl.mechanism"),
            "{error}"
        );
    });
}

/// With SCRAM the broker must prove that it knows the password. PLAIN has no such proof, so it is
/// not tested.
#[test]
fn scram_detects_an_impostor_that_accepts_any_password() {
    run(async {
        let broker = sasl_broker(false, |settings| settings);
        broker.impersonate();
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            let error = connection_error(alice(&broker, "SASL_PLAINTEXT", mechanism)).await;
            assert!(
                error.contains("cannot verify the broker's identity"),
                "{error}"
            );
        }
    });
}

#[test]
fn an_untrusted_broker_certificate_is_reported_at_once_with_its_cause() {
    let stranger = Authority::new("stranger").unwrap();
    let cases = [
        (
            stranger
                .issue(&["node-1", "node-2"], Validity::Now)
                .unwrap(),
            "ssl.truststore.location",
        ),
        (
            CA.issue(&["elsewhere.test"], Validity::Now).unwrap(),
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
            let error = connection_error(
                builder(&broker)
                    .set("security.protocol", "SSL")
                    .set("ssl.truststore.certificates", &CA.pem()),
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
fn a_wrong_host_name_is_accepted_when_hostname_verification_is_off() {
    run(async {
        let elsewhere = CA.issue(&["elsewhere.test"], Validity::Now).unwrap();
        let broker = TestBroker::builder()
            .topic("t", 1)
            .tls(elsewhere.server().unwrap())
            .start_in_memory()
            .unwrap();
        produce(&broker, 0, 3);
        let settings = [
            ("security.protocol", "SSL"),
            ("ssl.truststore.certificates", &*CA.pem()),
            ("ssl.endpoint.identification.algorithm", ""),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
    });
}

#[test]
fn mtls_uses_the_client_certificate_of_the_key_store() {
    run(async {
        let server = certificate(Validity::Now).mutual_server(&CA).unwrap();
        let broker = TestBroker::builder()
            .topic("t", 1)
            .tls(server)
            .start_in_memory()
            .unwrap();
        produce(&broker, 0, 3);
        let builder = || {
            builder(&broker)
                .set("security.protocol", "SSL")
                .set("ssl.truststore.certificates", &CA.pem())
        };
        let error = connection_error(builder()).await;
        assert!(error.contains("requires a client certificate"), "{error}");
        let ours = CA.issue(&["client"], Validity::Now).unwrap();
        let mismatched = builder()
            .set("ssl.keystore.key", &ours.key)
            .set("ssl.keystore.certificate.chain", &CA.pem());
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
fn a_security_protocol_mismatch_is_explained() {
    let tls_broker = || {
        let server = certificate(Validity::Now).server().unwrap();
        TestBroker::builder()
            .topic("t", 1)
            .tls(server)
            .start_in_memory()
            .unwrap()
    };
    run(async {
        let error = connection_error(builder(&tls_broker())).await;
        assert!(
            error.contains("speaks TLS on this port; set security.protocol"),
            "{error}"
        );
    });
    run(async {
        let broker = crate::support::broker(1);
        let settings = [
            ("security.protocol", "SSL"),
            ("ssl.truststore.certificates", &*CA.pem()),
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
        let error = connection_error(alice(&broker, "SASL_PLAINTEXT", "SCRAM-SHA-512")).await;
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
fn incomplete_sasl_settings_are_reported_before_connecting() {
    let broker = run(async { crate::support::broker(1) });
    let start_error = |builder: ConsumerBuilder| {
        run(async { builder.spawn_local() })
            .unwrap_err()
            .to_string()
    };
    let sasl = |mechanism| {
        builder(&broker)
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", mechanism)
    };
    assert!(start_error(sasl("OAUTHBEARER")).contains("ConsumerBuilder::token_source"));
    assert!(start_error(sasl("SCRAM-SHA-512")).contains("sasl.jaas.config: missing"));
    let endpoint = sasl("OAUTHBEARER").set(
        "sasl.oauthbearer.token.endpoint.url",
        "https://login.test/token",
    );
    assert!(
        start_error(endpoint.token_source(Tokens::new("t")))
            .contains("ConsumerBuilder::token_source")
    );
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    let with_options = sasl("OAUTHBEARER").set(
        "sasl.jaas.config",
        &format!("{module} clientSecret=\"hunter2\";"),
    );
    let error = start_error(with_options.token_source(Tokens::new("t")));
    assert!(
        error.contains("have no effect") && !error.contains("hunter2"),
        "{error}"
    );
}

/// Reads a fixed workload, and returns the metrics and the number of requests for it, excluding
/// connection setup.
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
fn tls_and_sasl_add_no_requests_or_messages_after_the_handshake() {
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
