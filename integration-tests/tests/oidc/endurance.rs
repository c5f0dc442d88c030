//! Ten minutes of consumption with 60 s tokens, a certificate rotation and an outage of the
//! identity provider.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use consumer_app::Consumer;
use integration_tests::kafka::{Cluster, IdentityProvider, ProduceSpec, Production};
use serde_json::json;
use test_broker::tls::{Authority, Validity};
use tokio::time::Instant;

use super::{SECRET, TOPIC, builder};

/// Replaces the CA and both certificates. Returns a line of the client's private key.
fn issue_certificates(directory: &Path, ca: &str) -> Result<String> {
    let authority = Authority::new(ca)?;
    fs::write(directory.join("ca.pem"), authority.pem())?;
    let issue = |file| -> Result<String> {
        let issued = authority.issue(&["127.0.0.1"], Validity::Now)?;
        fs::write(directory.join(file), issued.certificate + &issued.key)?;
        Ok(issued.key)
    };
    issue("broker.pem")?;
    Ok(issue("client.pem")?.lines().skip(2).take(1).collect())
}

struct Reader {
    consumer: Consumer,
    /// Every offset below this one was delivered.
    next: i64,
    redelivered: u64,
    errors: u64,
}

impl Reader {
    async fn poll(&mut self) -> Result<()> {
        match self.consumer.poll(Duration::from_secs(1)).await {
            Ok(records) => {
                for record in &records {
                    ensure!(
                        record.offset() <= self.next,
                        "offset {} was skipped",
                        self.next
                    );
                    if record.offset() == self.next {
                        self.next += 1;
                    } else {
                        self.redelivered += 1;
                    }
                }
            }
            Err(error) => {
                tracing::warn!(?error, "poll failed: {error}");
                ensure!(error.is_retriable(), "{error}");
                self.errors += 1;
            }
        }
        Ok(())
    }

    /// Returns the number of new records.
    async fn consume(&mut self, phase: &str, seconds: u64) -> Result<i64> {
        let (first, end) = (self.next, Instant::now() + Duration::from_secs(seconds));
        while Instant::now() < end {
            self.poll().await?;
        }
        println!(
            "{phase}: at offset {}, {} redelivered, {} retriable errors",
            self.next, self.redelivered, self.errors
        );
        Ok(self.next - first)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_record_is_lost_and_no_secret_is_logged() -> Result<()> {
    let files = tempfile::tempdir()?;
    let path = |name| files.path().join(name).display().to_string();
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::TRACE)
        .with_ansi(false)
        .with_writer(fs::File::create(path("trace.log"))?)
        .init();
    let old_key = issue_certificates(files.path(), "old")?;
    let mut provider =
        IdentityProvider::keycloak(vec![json!({"clientId": "app", "secret": SECRET})])?;
    let kafka = Cluster::builder()
        .oidc_listener("SASL_SSL", &provider)
        .property("listener.name.oidc.ssl.client.auth", "required")
        .property("ssl.keystore.type", "PEM")
        .property("ssl.keystore.location", &path("broker.pem"))
        .property("ssl.truststore.type", "PEM")
        .property("ssl.truststore.location", &path("ca.pem"));
    let kafka = Arc::new(kafka.start()?);
    kafka.create_topic(TOPIC, 1, 1, &[])?;
    let production = Production::start(
        Arc::clone(&kafka),
        ProduceSpec::new(TOPIC, 10),
        Duration::from_secs(1),
    );
    let consumer = builder(&kafka)?
        .group_id("billing")
        .sasl_oidc(&provider.token_endpoint(), "app", SECRET)
        .set("ssl.keystore.location", &path("client.pem"))
        .set("ssl.truststore.location", &path("ca.pem"))
        .build()
        .await?;
    consumer.subscribe([TOPIC]).await?;
    let mut reader = Reader {
        consumer,
        next: 0,
        redelivered: 0,
        errors: 0,
    };

    ensure!(reader.consume("token refresh", 180).await? > 0);
    ensure!((reader.errors, reader.redelivered) == (0, 0));
    let sockets = "kafka.server:type=socket-server-metrics,listener=OIDC,*";
    ensure!(kafka.metric_sum(1, sockets, "successful-reauthentication-total")? >= 4.0);

    // After the restart, neither side accepts the other's old certificate.
    kafka.stop(1)?;
    let new_key = issue_certificates(files.path(), "new")?;
    kafka.start_node(1)?;
    reader.consume("certificate rotation", 90).await?;
    ensure!(reader.consume("new certificates", 60).await? > 0);

    provider.set_frozen(true)?;
    reader.consume("outage", 70).await?;
    ensure!(reader.consume("outage, token expired", 10).await? == 0);
    provider.set_frozen(false)?;
    ensure!(reader.consume("recovery", 190).await? > 0);

    let end = production.end()?[&0].end;
    while reader.next < end {
        ensure!(reader.consume("remainder", 20).await? > 0);
    }
    reader.consumer.commit().await?;
    reader.consumer.close(Duration::from_secs(30)).await?;
    ensure!(kafka.committed("billing")?[0].offset == end);

    let log = fs::read_to_string(path("trace.log"))?;
    let tokens = log.matches("obtained an OAUTHBEARER token").count();
    println!(
        "{end} records, {tokens} tokens, {} log lines",
        log.lines().count()
    );
    ensure!(tokens >= 9 && log.contains("TRACE") && log.contains("token request failed"));
    let basic = BASE64_STANDARD.encode(format!("app:{SECRET}"));
    // Each of Keycloak's tokens starts with `{"alg"` in Base64.
    for secret in [SECRET, &basic, "eyJhbGci", &old_key, &new_key] {
        let as_bytes = format!("{:?}", secret.as_bytes());
        ensure!(
            !log.contains(secret) && !log.contains(as_bytes.trim_matches(['[', ']'])),
            "the log contains {secret}"
        );
    }
    Ok(())
}
