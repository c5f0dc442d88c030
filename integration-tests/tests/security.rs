//! Encrypted and authenticated connections to Apache Kafka: each SASL mechanism, mTLS and
//! re-authentication.

#[path = "security/publishing.rs"]
mod publishing;
#[path = "security/rotation.rs"]
mod rotation;

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use consumer_app::sasl::{Token, TokenFuture, TokenSource};
use consumer_app::{Consumer, ConsumerBuilder, Error, OffsetReset, TopicPartition};
use integration_tests::kafka::{Cluster, ProduceSpec, Value};
use test_broker::tls::{Authority, Certificate, Validity};
use tokio::time::Instant;

const PASSWORD: &str = "p\"w;d,=x";
/// The value of `connections.max.reauth.ms` on the listener `SECURE`. A broker re-authenticates a
/// connection at most once per second.
const LIFETIME: Duration = Duration::from_secs(2);

static KAFKA: LazyLock<Secured> =
    LazyLock::new(|| Secured::start().unwrap_or_else(|error| panic!("{error:#}")));

/// A broker with a SASL listener and an mTLS listener, and the certificates that its clients need.
struct Secured {
    kafka: Cluster,
    authority: String,
    client: Certificate,
}

impl Secured {
    fn start() -> Result<Self> {
        let authority = Authority::new("tests")?;
        let broker = authority.issue(&["127.0.0.1"], Validity::Now)?;
        let mut builder = Cluster::builder()
            .listener("SECURE", "SASL_SSL")
            .listener("MUTUAL", "SSL")
            .property("ssl.keystore.type", "PEM")
            .property("ssl.keystore.key", &broker.key)
            .property("ssl.keystore.certificate.chain", &broker.certificate)
            .property("ssl.truststore.type", "PEM")
            .property("ssl.truststore.certificates", &authority.pem())
            .property("listener.name.mutual.ssl.client.auth", "required")
            .property(
                "listener.name.secure.sasl.enabled.mechanisms",
                "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            );
        let packages = "org.apache.kafka.common.security";
        let password = PASSWORD.replace('"', "\\\"");
        let plain = format!("plain.PlainLoginModule required user_alice=\"{password}\"");
        for (mechanism, module) in [
            ("plain", plain.as_str()),
            ("scram-sha-256", "scram.ScramLoginModule required"),
            ("scram-sha-512", "scram.ScramLoginModule required"),
            ("oauthbearer", "oauthbearer.OAuthBearerLoginModule required"),
        ] {
            let key = |name| format!("listener.name.secure.{mechanism}.{name}");
            let lifetime = LIFETIME.as_millis().to_string();
            builder = builder
                .property(&key("sasl.jaas.config"), &format!("{packages}.{module};"))
                .property(&key("connections.max.reauth.ms"), &lifetime);
        }
        let kafka = builder.start()?;
        // The broker accepts only one change per user in a request.
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            let password = format!("{mechanism}=[password={PASSWORD}]");
            let mut arguments = vec!["--bootstrap-server", kafka.bootstrap_servers(), "--alter"];
            arguments.extend(["--entity-type", "users", "--entity-name", "alice"]);
            arguments.extend(["--add-config", &password]);
            kafka.tool("org.apache.kafka.tools.ConfigCommand", &arguments)?;
        }
        Ok(Self {
            kafka,
            authority: authority.pem(),
            client: authority.issue(&["client"], Validity::Now)?,
        })
    }

    fn consumer(&self, listener: &str) -> Result<ConsumerBuilder> {
        let address = self.kafka.listener_address(1, listener)?;
        Ok(Consumer::builder()
            .bootstrap_servers(&address.context("the listener is missing")?.to_string())
            .auto_offset_reset(OffsetReset::Earliest)
            .set("ssl.truststore.certificates", &self.authority)
            .set("default.api.timeout.ms", "10000"))
    }

    /// Returns a builder that authenticates as `alice` on the listener `SECURE`.
    fn user(&self, mechanism: &str, password: &str) -> Result<ConsumerBuilder> {
        let user = self
            .consumer("SECURE")?
            .set("security.protocol", "SASL_SSL")
            .set("sasl.mechanism", mechanism);
        if mechanism == "OAUTHBEARER" {
            return Ok(user.token_source(Unsigned));
        }
        let password = password.replace('\\', "\\\\").replace('"', "\\\"");
        let jaas = format!("ScramLoginModule required username=\"alice\" password=\"{password}\";");
        Ok(user.set("sasl.jaas.config", &jaas))
    }
}

/// Issues unsigned tokens that last a minute. A broker accepts them unless it is configured to
/// verify signatures.
struct Unsigned;

impl TokenSource for Unsigned {
    fn token(&self) -> TokenFuture<'_> {
        use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
        Box::pin(async {
            let now = SystemTime::now().duration_since(UNIX_EPOCH);
            let now = now.map_err(|error| error.to_string())?.as_secs();
            let claims = format!(r#"{{"sub":"alice","iat":{now},"exp":{}}}"#, now + 60);
            let [head, claims] =
                [r#"{"alg":"none"}"#, &claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
            Token::new(&format!("{head}.{claims}.")).ok_or_else(|| "no token".to_owned())
        })
    }
}

fn produce(topic: &str, records: u64) -> Result<()> {
    KAFKA.kafka.produce(ProduceSpec {
        values: vec![Value::Text(100)],
        ..ProduceSpec::new(topic, records)
    })?;
    Ok(())
}

async fn read(consumer: &mut Consumer, count: i64) -> Result<()> {
    let mut next = 0;
    while next < count {
        let records = consumer.poll(Duration::from_secs(10)).await?;
        ensure!(
            !records.is_empty(),
            "{next} of {count} records were delivered"
        );
        for record in &records {
            ensure!(
                record.offset() == next,
                "received offset {}, expected {next}",
                record.offset()
            );
            next += 1;
        }
    }
    Ok(())
}

async fn connection_error(builder: ConsumerBuilder) -> Result<String> {
    let mut consumer = builder.build().await?;
    consumer.assign([TopicPartition::new("any", 0)]).await?;
    let error = loop {
        if let Err(error) = consumer.poll(Duration::from_secs(10)).await {
            break error;
        }
    };
    ensure!(matches!(error, Error::Unreachable { .. }), "{error}");
    Ok(error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_read_and_commit_with_each_sasl_mechanism() -> Result<()> {
    KAFKA.kafka.create_topic("mechanisms", 1, 1, &[])?;
    produce("mechanisms", 1_000)?;
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"] {
        let builder = KAFKA.user(mechanism, PASSWORD)?.group_id(mechanism);
        let mut consumer = builder.build().await?;
        consumer.subscribe(["mechanisms"]).await?;
        read(&mut consumer, 1_000).await.context(mechanism)?;
        consumer.commit().await?;
        consumer.close(Duration::from_secs(5)).await?;
        let committed = KAFKA.kafka.committed(mechanism)?;
        ensure!(
            committed.len() == 1 && committed[0].offset == 1_000,
            "{committed:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_password_or_ca_is_reported() -> Result<()> {
    for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
        let error = connection_error(KAFKA.user(mechanism, "guess")?).await?;
        println!("{mechanism}: {error}");
        ensure!(
            error.contains("rejected the credentials") && !error.contains("guess"),
            "{error}"
        );
    }
    let unknown = KAFKA.user("PLAIN", PASSWORD)?;
    let other_ca = Authority::new("stranger")?.pem();
    let error = connection_error(unknown.set("ssl.truststore.certificates", &other_ca)).await?;
    ensure!(error.contains("ssl.truststore."), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mtls_requires_and_accepts_a_client_certificate() -> Result<()> {
    KAFKA.kafka.create_topic("certificates", 1, 1, &[])?;
    produce("certificates", 1_000)?;
    let builder =
        || Ok::<_, anyhow::Error>(KAFKA.consumer("MUTUAL")?.set("security.protocol", "SSL"));
    let error = connection_error(builder()?).await?;
    println!("without a certificate: {error}");
    ensure!(error.contains("ssl.keystore.location"), "{error}");
    for version in ["TLSv1.2", "TLSv1.3"] {
        let builder = builder()?
            .set("ssl.enabled.protocols", version)
            .set("ssl.keystore.key", &KAFKA.client.key)
            .set("ssl.keystore.certificate.chain", &KAFKA.client.certificate);
        let mut consumer = builder.build().await?;
        consumer
            .assign([TopicPartition::new("certificates", 0)])
            .await?;
        read(&mut consumer, 1_000).await.context(version)?;
    }
    Ok(())
}

/// The broker requires re-authentication (KIP-368) every two seconds.
#[tokio::test(flavor = "multi_thread")]
async fn repeated_reauthentication_closes_no_connection() -> Result<()> {
    const ROUNDS: i64 = 20;
    let renewals = || {
        KAFKA.kafka.metric_sum(
            1,
            "kafka.server:type=socket-server-metrics,listener=SECURE,*",
            "successful-reauthentication-total",
        )
    };
    KAFKA.kafka.create_topic("renewals", 1, 1, &[])?;
    let builder = KAFKA.user("SCRAM-SHA-512", PASSWORD)?.group_id("renewals");
    let mut consumer = builder.build().await?;
    consumer.subscribe(["renewals"]).await?;
    let (before, begun) = (renewals()?, Instant::now());
    let mut next = 0;
    for round in 1..=ROUNDS {
        produce("renewals", 10)?;
        while next < 10 * round {
            let records = consumer.poll(Duration::from_secs(10)).await?;
            for record in &records {
                ensure!(
                    record.offset() == next,
                    "received offset {}, expected {next}",
                    record.offset()
                );
                next += 1;
            }
        }
        consumer.commit().await?;
        tokio::time::sleep(LIFETIME / 8).await;
    }
    let metrics = consumer.metrics().await?;
    let renewals = renewals()? - before;
    println!(
        "{renewals} times in {:?}: {} connections for fetching",
        begun.elapsed(),
        metrics.fetch_connections
    );
    // The fetch connection and the coordinator connection each re-authenticate several times.
    ensure!(renewals >= 4.0, "{renewals}");
    ensure!(
        metrics.fetch_connections <= 2,
        "{}",
        metrics.fetch_connections
    );
    ensure!(metrics.sessions_lost == 0, "{}", metrics.sessions_lost);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_works_over_tls_with_scram() -> Result<()> {
    publishing::check(&KAFKA.kafka, || {
        KAFKA.user("SCRAM-SHA-512", PASSWORD).unwrap()
    })
    .await
}
