//! Rotates a SCRAM password, a client certificate and the broker's CA under steady load. Each one
//! changes first in the client's file and later at the broker, and then in the other order. All
//! connections are reset in the gap, so that every client logs in with mismatched credentials.
//!
//! A producer writes to a topic, which a transactional pipeline and a processor each copy to
//! another, while an admin client lists the topics. The same clients run through all six rotations.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::processor::{Delivery, Output};
use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig};
use integration_tests::Line;
use integration_tests::kafka::{Cluster, ConsumeSpec, Isolation};
use tempfile::TempDir;
use test_broker::tls::{Authority, Validity};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{Instant, interval, sleep};

const LISTENER: &str = "ROTATING";
const GAP: Duration = Duration::from_secs(10);
/// How long the clients get to catch up, before the test counts them as stuck.
const CATCH_UP: Duration = Duration::from_secs(90);
const RECORD_INTERVAL: Duration = Duration::from_millis(10);
const CALL_INTERVAL: Duration = Duration::from_millis(250);
/// The time for a login on a busy machine. A reset that comes sooner interrupts the login before
/// the broker can reject it.
const RESET_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy)]
enum Secret {
    Password,
    /// The client's certificate, and the CA that the broker trusts.
    ClientCertificate,
    /// The CA that the client trusts, and the broker's certificate.
    BrokerCa,
}

#[derive(Debug, Clone, Copy)]
enum Side {
    Client,
    Broker,
}

/// A secret's new value for each side.
struct Renewal {
    secret: Secret,
    /// A name that no other renewal has.
    name: String,
    client: String,
    broker: String,
}

impl Renewal {
    fn new(secret: Secret, name: &str) -> Result<Self> {
        let authority = Authority::new(name)?;
        let issued = authority.issue(&["127.0.0.1"], Validity::Now)?;
        let key_store = issued.certificate + &issued.key;
        let (client, broker) = match secret {
            Secret::Password => (name.to_owned(), name.to_owned()),
            Secret::ClientCertificate => (key_store, authority.pem()),
            Secret::BrokerCa => (authority.pem(), key_store),
        };
        Ok(Self {
            secret,
            name: name.to_owned(),
            client,
            broker,
        })
    }

    /// Writes the broker's store to a new file, and returns its path.
    fn broker_store(&self, files: &TempDir) -> Result<String> {
        let path = files.path().join(format!("{}.pem", self.name));
        fs::write(&path, &self.broker)?;
        Ok(path.display().to_string())
    }
}

/// A broker behind a proxy, whose listener requires both SCRAM and a client certificate.
struct Deployment {
    kafka: Cluster,
    line: Line,
    files: TempDir,
}

impl Deployment {
    fn start() -> Result<Self> {
        let files = tempfile::tempdir()?;
        let line = Line::with_delay(Duration::ZERO)?;
        let password = Renewal::new(Secret::Password, "first-password")?;
        let certificate = Renewal::new(Secret::ClientCertificate, "first-client-ca")?;
        let ca = Renewal::new(Secret::BrokerCa, "first-broker-ca")?;
        let mut builder = Cluster::builder()
            // A session ticket outlasts the broker's key store, so a client could resume its TLS
            // session without meeting the new certificate.
            .jvm_option("-Djdk.tls.server.enableSessionTicketExtension=false")
            .listener(LISTENER, "SASL_SSL")
            .advertised(1, LISTENER, &line.address().to_string());
        for (key, value) in [
            ("ssl.client.auth", "required"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &ca.broker_store(&files)?),
            ("ssl.truststore.type", "PEM"),
            (
                "ssl.truststore.location",
                &certificate.broker_store(&files)?,
            ),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            (
                "scram-sha-512.sasl.jaas.config",
                "org.apache.kafka.common.security.scram.ScramLoginModule required;",
            ),
        ] {
            builder = builder.property(&listener_key(key), value);
        }
        let kafka = builder.start()?;
        let listener = kafka.listener_address(1, LISTENER)?;
        line.connect_to(listener.context("the listener is missing")?);
        let deployment = Self { kafka, line, files };
        deployment.change(Side::Broker, &password)?;
        for renewal in [password, certificate, ca] {
            deployment.change(Side::Client, &renewal)?;
        }
        for topic in ["orders", "invoices", "copies"] {
            deployment.kafka.create_topic(topic, 3, 1, &[])?;
        }
        Ok(deployment)
    }

    fn builder(&self) -> Result<ConsumerBuilder> {
        let directory = self.files.path().display();
        let config = ConsumerConfig::from_properties(&format!(
            "config.providers=directory
             security.protocol=SASL_SSL
             sasl.mechanism=SCRAM-SHA-512
             sasl.username=alice
             sasl.password=${{directory:{directory}:password}}
             ssl.keystore.location={directory}/client.pem
             ssl.truststore.location={directory}/ca.pem"
        ))?;
        let servers = self.line.address().to_string();
        let builder = Consumer::builder().config(&config);
        Ok(builder.bootstrap_servers(&servers))
    }

    fn change(&self, side: Side, renewal: &Renewal) -> Result<()> {
        match side {
            Side::Client => self.replace_file(renewal),
            Side::Broker => self.reconfigure_broker(renewal),
        }
    }

    /// Replaces the file in one step, as Kubernetes does with a secret.
    fn replace_file(&self, renewal: &Renewal) -> Result<()> {
        let name = match renewal.secret {
            Secret::Password => "password",
            Secret::ClientCertificate => "client.pem",
            Secret::BrokerCa => "ca.pem",
        };
        let staged = self.files.path().join("staged");
        fs::write(&staged, &renewal.client)?;
        Ok(fs::rename(staged, self.files.path().join(name))?)
    }

    fn reconfigure_broker(&self, renewal: &Renewal) -> Result<()> {
        let store = |key| -> Result<_> {
            let path = renewal.broker_store(&self.files)?;
            Ok(("--broker=1", format!("{}={path}", listener_key(key))))
        };
        let (entity, setting) = match renewal.secret {
            Secret::Password => {
                let setting = format!("SCRAM-SHA-512=[password={}]", renewal.broker);
                ("--user=alice", setting)
            }
            Secret::ClientCertificate => store("ssl.truststore.location")?,
            Secret::BrokerCa => store("ssl.keystore.location")?,
        };
        let mut arguments = vec!["--bootstrap-server", self.kafka.bootstrap_servers()];
        arguments.extend(["--alter", entity, "--add-config", &setting]);
        let class = "org.apache.kafka.tools.ConfigCommand";
        block_in_place(|| self.kafka.tool(class, &arguments))?;
        Ok(())
    }

    fn failed_logins(&self) -> Result<f64> {
        let sockets = format!("kafka.server:type=socket-server-metrics,listener={LISTENER},*");
        let attribute = "failed-authentication-total";
        Ok(block_in_place(|| {
            self.kafka.metric_sum(1, &sockets, attribute)
        })?)
    }

    /// Leaves no connection open that has logged in with the former credentials. The broker applies
    /// a change some time after it has confirmed it, so the first reset may come too early.
    async fn reset_until_rejected(&self, earlier_failures: f64) -> Result<()> {
        let began = Instant::now();
        while self.failed_logins()? <= earlier_failures {
            ensure!(began.elapsed() < CATCH_UP, "no login has failed");
            self.line.reset();
            sleep(RESET_INTERVAL).await;
        }
        self.line.reset();
        Ok(())
    }

    /// The numbers of the topic's committed records, as the Java consumer reads them.
    fn numbers(&self, topic: &str) -> Result<Vec<u64>> {
        let spec = ConsumeSpec {
            isolation: Isolation::ReadCommitted,
            ..ConsumeSpec::new(topic)
        };
        let records = block_in_place(|| self.kafka.java_texts(spec))?;
        let numbers = records.iter().map(|record| record.value.parse());
        Ok(numbers.collect::<Result<_, _>>()?)
    }
}

fn listener_key(key: &str) -> String {
    format!("listener.name.{}.{key}", LISTENER.to_lowercase())
}

/// What the clients have done so far.
#[derive(Debug, Default)]
struct Progress {
    sent: AtomicU64,
    invoiced: AtomicU64,
    copied: AtomicU64,
    calls: AtomicU64,
    is_load_over: AtomicBool,
    are_readers_done: AtomicBool,
}

async fn produce(builder: ConsumerBuilder, progress: Arc<Progress>) -> Result<()> {
    let producer = builder.build_producer().await?;
    let mut ticks = interval(RECORD_INTERVAL);
    while !progress.is_load_over.load(Relaxed) {
        let number = progress.sent.fetch_add(1, Relaxed).to_string();
        let output = Output::to("orders").key(number.clone()).value(number);
        producer.enqueue(output).await?;
        ticks.tick().await;
    }
    // This reports every record that has failed.
    Ok(producer.flush().await?)
}

fn copy(topic: &'static str, value: Option<&[u8]>) -> Output {
    let number = value.unwrap_or_default();
    Output::to(topic)
        .key(number.to_vec())
        .value(number.to_vec())
}

async fn invoice(
    reader: ConsumerBuilder,
    writer: ConsumerBuilder,
    progress: Arc<Progress>,
) -> Result<()> {
    let reader = reader
        .group_id("invoices")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .set("isolation.level", "read_committed");
    let mut consumer = reader.build().await?;
    consumer.subscribe(["orders"]).await?;
    let writer = writer.set("transactional.id", "invoices");
    let producer = writer.build_producer().await?;
    while !progress.are_readers_done.load(Relaxed) {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        let mut transaction = producer.begin().await?;
        transaction.add_inputs(&consumer, &records);
        for record in &records {
            transaction
                .enqueue(copy("invoices", record.value()))
                .await?;
        }
        transaction.commit().await?;
        progress.invoiced.fetch_add(records.len() as u64, Relaxed);
    }
    Ok(())
}

async fn process(builder: ConsumerBuilder, progress: Arc<Progress>) -> Result<()> {
    let observed = Arc::clone(&progress);
    let done = async move {
        while !observed.are_readers_done.load(Relaxed) {
            sleep(CALL_INTERVAL).await;
        }
    };
    let handler = move |record: Delivery| {
        progress.copied.fetch_add(1, Relaxed);
        let output = copy("copies", record.value());
        async move { anyhow::Ok([output]) }
    };
    let builder = builder
        .group_id("copies")
        .set("auto.offset.reset", "earliest");
    let processor = builder.processor(["orders"]).shutdown_on(done);
    Ok(processor.run_transform(handler).await?)
}

/// Starts calls at a steady rate, so that they pile up during a gap.
async fn administer(builder: ConsumerBuilder, progress: Arc<Progress>) -> Result<()> {
    let admin = builder.build_admin()?;
    let mut calls = JoinSet::new();
    while !progress.is_load_over.load(Relaxed) {
        let admin = admin.clone();
        calls.spawn(async move { admin.list_topics().await });
        sleep(CALL_INTERVAL).await;
    }
    for result in calls.join_all().await {
        result?;
        progress.calls.fetch_add(1, Relaxed);
    }
    Ok(())
}

/// Waits until both readers have handled the records that were sent before this call. Fails if a
/// client has failed.
async fn catch_up(progress: &Progress, clients: &mut JoinSet<Result<()>>) -> Result<Duration> {
    let began = Instant::now();
    let sent = progress.sent.load(Relaxed).max(1);
    while progress.invoiced.load(Relaxed) < sent || progress.copied.load(Relaxed) < sent {
        while let Some(ended) = clients.try_join_next() {
            ended??;
        }
        ensure!(began.elapsed() < CATCH_UP, "stuck at {progress:?}");
        sleep(RECORD_INTERVAL).await;
    }
    Ok(began.elapsed())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes two minutes; run it with `.ci/full rotation`"]
async fn a_rotation_with_a_gap_loses_no_record_fails_no_call_and_stops_no_client() -> Result<()> {
    let deployment = Deployment::start()?;
    let builder = || deployment.builder();
    let progress = Arc::new(Progress::default());
    let mut clients = JoinSet::new();
    clients.spawn(produce(builder()?, Arc::clone(&progress)));
    clients.spawn(invoice(builder()?, builder()?, Arc::clone(&progress)));
    clients.spawn(process(builder()?, Arc::clone(&progress)));
    clients.spawn(administer(builder()?, Arc::clone(&progress)));
    catch_up(&progress, &mut clients).await?;

    for secret in [
        Secret::Password,
        Secret::ClientCertificate,
        Secret::BrokerCa,
    ] {
        for [first, second] in [[Side::Client, Side::Broker], [Side::Broker, Side::Client]] {
            let renewal = Renewal::new(secret, &format!("{secret:?}-{first:?}"))?;
            let earlier_failures = deployment.failed_logins()?;
            deployment.change(first, &renewal)?;
            deployment.reset_until_rejected(earlier_failures).await?;
            let began = Instant::now();
            let sent = progress.sent.load(Relaxed);
            sleep(GAP).await;
            // A record of the gap can only have passed if the credentials still matched.
            let copied = progress.copied.load(Relaxed);
            ensure!(copied <= sent, "{}: {progress:?}", renewal.name);
            deployment.change(second, &renewal)?;
            let gap = began.elapsed();
            let recovery = catch_up(&progress, &mut clients).await?;
            let failures = deployment.failed_logins()? - earlier_failures;
            println!(
                "{secret:?}, {first:?} first: a gap of {gap:.1?} with {failures} failed logins, \
                 caught up after {recovery:.1?}"
            );
        }
    }

    progress.is_load_over.store(true, Relaxed);
    // The producer and the admin client end first.
    for _ in 0..2 {
        clients.join_next().await.context("no client is left")???;
    }
    catch_up(&progress, &mut clients).await?;
    progress.are_readers_done.store(true, Relaxed);
    for result in clients.join_all().await {
        result?;
    }
    println!("{progress:?}");
    let sent = BTreeSet::from_iter(0..progress.sent.load(Relaxed));
    for topic in ["orders", "invoices", "copies"] {
        let numbers = deployment.numbers(topic)?;
        println!("{topic}: {} of {} records", numbers.len(), sent.len());
        ensure!(numbers.len() == sent.len() && BTreeSet::from_iter(numbers) == sent);
    }
    Ok(())
}
