//! Rejected credentials: when a rejection is final, and how often a client logs in meanwhile.

use consumer_app::processor::{BoxError, Delivery, Output, ProcessorError, ProcessorHandle};
use consumer_app::producer::SendErrorKind;
use consumer_app::testing::{Fault, Link, ResponseError};
use futures_util::future::join_all;
use tempfile::NamedTempFile;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);

#[derive(Debug, Clone, Copy)]
enum Secret {
    Password,
    Certificate,
    /// The client secret with which a token is requested.
    Token,
}

impl Secret {
    const ALL: [Self; 3] = [Self::Password, Self::Certificate, Self::Token];

    /// A part of every error about it.
    const fn symptom(self) -> &'static str {
        match self {
            Self::Password => "rejected the credentials",
            Self::Certificate => "rejected the client certificate",
            Self::Token => "cannot obtain a token: HTTP 401",
        }
    }
}

/// A token source whose failures need an operator.
struct Denying(Tokens);

impl TokenSource for Denying {
    fn token(&self) -> TokenFuture<'_> {
        self.0.token()
    }

    fn is_denied(&self) -> bool {
        true
    }
}

/// Three brokers that require a secret, with a round trip of 20 ms. The second leads the topics
/// `t` and `out`, and coordinates the group `g`.
struct Cluster {
    broker: TestBroker,
    secret: Secret,
    key_store: NamedTempFile,
    tokens: Tokens,
}

impl Cluster {
    fn new(secret: Secret) -> Self {
        let settings = TestBroker::builder()
            .nodes(3)
            .replication_factor(3)
            .topic("t", 1)
            .topic("out", 1);
        let settings = match secret {
            Secret::Certificate => {
                let names = ["node-1", "node-2", "node-3"];
                let server = CA.issue(&names, Validity::Now).unwrap();
                settings.tls(server.mutual_server(&CA).unwrap())
            }
            Secret::Password | Secret::Token => settings.sasl(MECHANISMS),
        };
        let cluster = Self {
            broker: settings.start_in_memory().unwrap(),
            secret,
            key_store: NamedTempFile::new().unwrap(),
            tokens: Tokens::new("token-1"),
        };
        let broker = &cluster.broker;
        broker.set_link(Link::default().round_trip(20 * MILLISECOND));
        broker.accept_token("token-1");
        broker.move_coordinator("g", 2).unwrap();
        cluster.restore_leaders();
        cluster.accept();
        cluster
    }

    fn restore_leaders(&self) {
        for topic in ["t", "out"] {
            self.broker.move_leader(topic, 0, 2).unwrap();
        }
    }

    fn builder(&self) -> ConsumerBuilder {
        match self.secret {
            Secret::Password => alice(&self.broker, "SASL_PLAINTEXT", "PLAIN"),
            Secret::Certificate => builder(&self.broker)
                .set("ssl.truststore.certificates", &CA.pem())
                .tls_key_store(self.key_store.path(), None),
            Secret::Token => alice(&self.broker, "SASL_PLAINTEXT", "OAUTHBEARER")
                .token_source(Denying(self.tokens.clone())),
        }
    }

    fn write_certificate(&self, validity: Validity) {
        let issued = CA.issue(&["client"], validity).unwrap();
        std::fs::write(&self.key_store, issued.key + &issued.certificate).unwrap();
    }

    fn accept(&self) {
        match self.secret {
            Secret::Password => self.broker.set_user("alice", PASSWORD),
            Secret::Certificate => self.write_certificate(Validity::Now),
            Secret::Token => self.tokens.set(Ok("token-1")),
        }
    }

    /// Makes every login fail, and closes all connections.
    async fn reject(&self) {
        match self.secret {
            Secret::Password => self.broker.set_user("alice", "another"),
            Secret::Certificate => self.write_certificate(Validity::Over),
            Secret::Token => self.tokens.set(Err("HTTP 401")),
        }
        for node in 1..=3 {
            self.broker.kill_node(node).await.unwrap();
            self.broker.restart_node(node).await.unwrap();
        }
        self.restore_leaders();
    }

    /// Starts a processor that copies `t` to `out`, and waits for its first output.
    async fn processor(&self) -> (ProcessorHandle, JoinHandle<Result<(), ProcessorError>>) {
        produce(&self.broker, 0, 1);
        let processor = self.builder().group_id("g").processor(["t"]).local();
        let processor = processor.shutdown_on(std::future::pending::<()>());
        let handle = processor.handle();
        let copy = async |_: Delivery| Ok::<_, BoxError>([output()]);
        let task = spawn_local(processor.run_transform(copy));
        sleep(10 * SECOND).await;
        assert_eq!(self.written(), 1);
        (handle, task)
    }

    fn written(&self) -> usize {
        self.broker.records("out").unwrap().len()
    }
}

fn output() -> Output {
    Output::to("out").value("x")
}

#[derive(Debug, Clone, Copy)]
enum Client {
    Admin,
    Consumer,
    Producer,
    Transactions,
}

impl Client {
    const ALL: [Self; 4] = [
        Self::Admin,
        Self::Consumer,
        Self::Producer,
        Self::Transactions,
    ];

    /// Starts a client, and returns the result of its first piece of work.
    async fn start(self, cluster: &Cluster) -> Result<(), BoxError> {
        let builder = cluster.builder();
        match self {
            Self::Admin => drop(builder.spawn_admin_local()?.list_topics().await?),
            Self::Consumer => {
                produce(&cluster.broker, 0, 1);
                let mut consumer = builder.group_id("g").spawn_local()?;
                consumer.subscribe(["t"]).await?;
                assert!(!consumer.poll(200 * SECOND).await?.is_empty());
            }
            Self::Producer => {
                builder.spawn_producer_local()?.send(output()).await?;
            }
            Self::Transactions => {
                let builder = builder.set("transactional.id", "id");
                let producer = builder.spawn_producer_local()?;
                producer.begin().await?.commit().await?;
            }
        }
        Ok(())
    }
}

#[test]
fn credentials_that_are_wrong_from_the_start_are_reported_after_one_login_per_server() {
    for secret in Secret::ALL {
        for client in Client::ALL {
            run(async {
                let cluster = Cluster::new(secret);
                cluster.reject().await;
                let began = Instant::now();
                let error = client.start(&cluster).await.unwrap_err().to_string();
                assert!(error.contains(secret.symptom()), "{client:?}: {error}");
                assert!(!error.contains("if this lasts"), "{client:?}: {error}");
                // Each of the three logins takes three round trips on the paused clock. A producer
                // also waits for `retry.backoff.ms` between its lookups.
                let limit = match client {
                    Client::Admin | Client::Consumer => 180 * MILLISECOND,
                    Client::Producer | Client::Transactions => 550 * MILLISECOND,
                };
                let elapsed = began.elapsed();
                assert!(elapsed <= limit, "{secret:?}, {client:?}: {elapsed:?}");
            });
        }
    }
}

#[test]
fn a_stopped_bootstrap_server_does_not_hide_a_wrong_password() {
    for stopped in [1, 3] {
        for client in Client::ALL {
            run(async {
                let cluster = Cluster::new(Secret::Password);
                cluster.reject().await;
                cluster.broker.kill_node(stopped).await.unwrap();
                let result = timeout(2 * SECOND, client.start(&cluster)).await;
                let error = result.unwrap().unwrap_err().to_string();
                assert!(error.contains("the user exists"), "{client:?}: {error}");
            });
        }
    }
}

#[test]
fn a_silent_bootstrap_server_delays_the_report_until_its_attempt_has_timed_out() {
    for silent in [1, 3] {
        for client in Client::ALL {
            run(async {
                let cluster = Cluster::new(Secret::Password);
                cluster.reject().await;
                cluster.broker.inject(Fault::silence().node(silent));
                let began = Instant::now();
                let error = client.start(&cluster).await.unwrap_err().to_string();
                assert!(error.contains("the user exists"), "{client:?}: {error}");
                let elapsed = began.elapsed();
                assert!(elapsed < 30 * SECOND, "{client:?}: {elapsed:?}");
            });
        }
    }
}

#[test]
fn one_unusable_bootstrap_server_fails_no_client() {
    let faults = [
        Fault::error(ResponseError::SaslAuthenticationFailed).on(ApiKey::SaslAuthenticate),
        Fault::error(ResponseError::UnsupportedSaslMechanism).on(ApiKey::SaslHandshake),
        Fault::answer_raw(&b"HTTP/1.1 400 Bad Request\r\n\r\n"[..]).on(ApiKey::ApiVersions),
    ];
    for fault in faults {
        // The transaction's coordinator could be that server.
        for client in [Client::Admin, Client::Consumer, Client::Producer] {
            run(async {
                let cluster = Cluster::new(Secret::Password);
                let injected = cluster.broker.inject(fault.clone().node(1));
                let result = client.start(&cluster).await;
                assert!(result.is_ok(), "{client:?}, {fault:?}: {result:?}");
                assert!(cluster.broker.fault_hits(injected) > 0);
            });
        }
    }
}

#[test]
fn a_short_rejection_fails_no_record_call_or_processor() {
    for secret in Secret::ALL {
        run(async {
            let cluster = Cluster::new(secret);
            let (_, processor) = cluster.processor().await;
            let producer = cluster.builder().spawn_producer_local().unwrap();
            producer.send(output()).await.unwrap();
            let transactional = cluster.builder().set("transactional.id", "id");
            let transactional = transactional.spawn_producer_local().unwrap();
            let transaction = transactional.begin().await.unwrap();
            let admin = cluster.builder().spawn_admin_local().unwrap();
            admin.list_topics().await.unwrap();

            cluster.reject().await;
            produce(&cluster.broker, 0, 1);
            transaction.enqueue(output()).await.unwrap();
            tokio::join!(
                async { producer.send(output()).await.unwrap() },
                async { transaction.commit().await.unwrap() },
                async { admin.list_topics().await.unwrap() },
                async {
                    sleep(5 * SECOND).await;
                    assert_eq!(cluster.written(), 2);
                    cluster.accept();
                }
            );
            sleep(10 * SECOND).await;
            assert!(!processor.is_finished());
            assert_eq!(cluster.written(), 5, "{secret:?}");
        });
    }
}

#[test]
fn a_record_waits_for_rejected_credentials_until_its_own_deadline() {
    run(async {
        let cluster = Cluster::new(Secret::Password);
        let builder = cluster.builder().set("delivery.timeout.ms", "100000");
        let producer = builder.spawn_producer_local().unwrap();
        producer.send(output()).await.unwrap();
        cluster.reject().await;
        let early = producer.enqueue(output()).await.unwrap();
        sleep(20 * SECOND).await;
        let late = producer.enqueue(output()).await.unwrap();
        let error = early.await.unwrap_err();
        assert_eq!(error.kind(), SendErrorKind::TimedOut, "{error}");
        assert!(
            error.to_string().contains(Secret::Password.symptom()),
            "{error}"
        );
        cluster.accept();
        late.await.unwrap();
    });
}

#[test]
fn a_rejection_that_lasts_is_named_by_the_health_and_then_stops_a_processor() {
    for secret in Secret::ALL {
        run(async {
            let cluster = Cluster::new(secret);
            let (handle, processor) = cluster.processor().await;
            cluster.reject().await;
            sleep(55 * SECOND).await;
            assert!(!processor.is_finished(), "{secret:?}");
            let health = handle.consumer().await.unwrap().health().await.to_string();
            assert!(health.contains(secret.symptom()), "{health}");
            let result = timeout(120 * SECOND, processor).await.unwrap().unwrap();
            let error = result.unwrap_err().to_string();
            assert!(error.contains(secret.symptom()), "{error}");
        });
    }
}

#[test]
fn a_rejection_stops_a_processor_whose_backoff_is_longer_than_its_patience() {
    run(async {
        let cluster = Cluster::new(Secret::Password);
        let builder = cluster.builder().group_id("g");
        let builder = builder.set("reconnect.backoff.ms", "120000");
        let builder = builder.set("reconnect.backoff.max.ms", "120000");
        let processor = builder.processor(["t"]).local();
        let processor = processor.shutdown_on(std::future::pending::<()>());
        let task = spawn_local(processor.run(async |_: Delivery| Ok::<_, BoxError>(())));
        sleep(10 * SECOND).await;
        cluster.reject().await;
        let result = timeout(600 * SECOND, task).await.unwrap().unwrap();
        let error = result.unwrap_err().to_string();
        assert!(error.contains(Secret::Password.symptom()), "{error}");
    });
}

#[test]
fn poll_reports_a_rejection_that_has_lasted_and_resumes_after_it() {
    for secret in Secret::ALL {
        run(async {
            let cluster = Cluster::new(secret);
            let builder = cluster.builder().set("default.api.timeout.ms", "10000");
            let mut consumer = builder.spawn_local().unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            produce(&cluster.broker, 0, 1);
            read(&mut consumer, 1).await;
            cluster.reject().await;
            let began = Instant::now();
            let error = loop {
                let error = poll_error(&mut consumer).await;
                assert!(began.elapsed() < 25 * SECOND, "{error}");
                if error.needs_operator() {
                    break error;
                }
            };
            assert!(began.elapsed() >= 10 * SECOND, "{error}");
            assert!(error.to_string().contains(secret.symptom()), "{error}");
            cluster.accept();
            produce(&cluster.broker, 0, 1);
            sleep(5 * SECOND).await;
            assert_eq!(read(&mut consumer, 1).await, [1]);
        });
    }
}

#[test]
fn waiting_calls_share_one_login_per_broker_and_backoff() {
    for secret in [Secret::Password, Secret::Token] {
        run(async {
            let cluster = Cluster::new(secret);
            let builder = cluster.builder().set("reconnect.backoff.ms", "1000");
            let admin = builder.spawn_admin_local().unwrap();
            admin.list_topics().await.unwrap();
            cluster.reject().await;
            cluster.broker.clear_requests();
            let calls = join_all((0..40).map(|_| admin.list_topics()));
            let (results, ()) = tokio::join!(calls, async {
                sleep(10 * SECOND).await;
                // With the jitter, the shortest backoff is 800 ms.
                let logins = cluster.broker.requests_of(ApiKey::SaslHandshake).len();
                assert!((3 * 5..=3 * 13).contains(&logins), "{secret:?}: {logins}");
                cluster.accept();
            });
            assert!(results.iter().all(Result::is_ok), "{results:?}");
        });
    }
}
