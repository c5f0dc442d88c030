//! A broker crashes, and a broker of another cluster with the same topics takes its address.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::admin::Admin;
use consumer_app::connect::{Connect, ConnectFuture, TcpConnect, TcpOptions};
use consumer_app::producer::{Output, Producer};
use consumer_app::{Consumer, OffsetReset};
use futures_util::future::try_join_all;
use integration_tests::kafka::{Builder, Cluster, Offset, ProduceSpec};
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(90);
const LOGIN: &str =
    r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b""#;
/// Each is the name of a listener, of its protocol and of the topic that its clients use. Kafka
/// does not check the ApiVersions request that precedes a login.
const LISTENERS: [&str; 2] = ["PLAINTEXT", "SASL_PLAINTEXT"];
/// The records that a producer sends before the crash, and again after it.
const RECORDS: i64 = 10;
const OTHER_RECORDS: i64 = 100;

/// The network of one client.
struct Network {
    tcp: TcpConnect,
    reused: SocketAddr,
    successor: SocketAddr,
    is_reused: Arc<AtomicBool>,
    connections_to_successor: AtomicUsize,
}

impl Connect for Network {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        if port == self.reused.port() && self.is_reused.load(SeqCst) {
            self.connections_to_successor.fetch_add(1, SeqCst);
            return self.tcp.connect(host, self.successor.port());
        }
        self.tcp.connect(host, port)
    }
}

/// The clients of one listener.
struct Clients {
    topic: &'static str,
    producer: Producer,
    consumer: Consumer,
    admin: Admin,
    networks: [Arc<Network>; 3],
}

impl Clients {
    async fn start(
        listener: &'static str,
        own: &Cluster,
        other: &Cluster,
        is_reused: &Arc<AtomicBool>,
    ) -> Result<Self> {
        let reused = address(own, 2, listener)?;
        let successor = address(other, 1, listener)?;
        let servers = format!("{reused},{}", address(own, 1, listener)?);
        let networks = [(); 3].map(|()| {
            Arc::new(Network {
                tcp: TcpConnect::new(TcpOptions::default()),
                reused,
                successor,
                is_reused: Arc::clone(is_reused),
                connections_to_successor: AtomicUsize::new(0),
            })
        });
        let [producer, consumer, admin] = networks.clone().map(|network| {
            let builder = Consumer::builder().bootstrap_servers(&servers);
            let builder = builder.connector(network);
            match listener {
                "PLAINTEXT" => builder,
                _ => builder
                    .set("security.protocol", listener)
                    .set("sasl.mechanism", "PLAIN")
                    .set("sasl.jaas.config", &format!("{LOGIN};")),
            }
        });
        let consumer = consumer.auto_offset_reset(OffsetReset::Earliest);
        let consumer = consumer.group_id(listener).build().await?;
        consumer.subscribe([listener]).await?;
        Ok(Self {
            topic: listener,
            producer: producer.build_producer().await?,
            consumer,
            admin: admin.build_admin()?,
            networks,
        })
    }

    /// Writes and reads the records from the offset `first` on, and deletes those before it. Each
    /// of the three needs the partition's leader.
    async fn work(&mut self, first: i64) -> Result<()> {
        let offsets = first..first + RECORDS;
        let write = async {
            for offset in offsets.clone() {
                let output = Output::to(self.topic).value("own");
                let written = self.producer.send(output).await?;
                ensure!(written.offset == Some(offset), "{written:?}");
            }
            Ok(())
        };
        let read = async {
            for offset in offsets.clone() {
                let record = self.consumer.recv().await?;
                ensure!(
                    record.value() == Some(b"own"),
                    "a record of the other cluster"
                );
                ensure!(record.offset() == offset);
            }
            Ok(())
        };
        let delete = async {
            self.admin.delete_records(self.topic, [(0, first)]).await?;
            Ok(())
        };
        tokio::try_join!(write, read, delete)?;
        Ok(())
    }
}

fn address(kafka: &Cluster, node: i32, listener: &str) -> Result<SocketAddr> {
    match kafka.listener_address(node, listener)? {
        Some(address) => Ok(address),
        None => Ok(kafka.address(node)?),
    }
}

fn log_range(kafka: &Cluster, topic: &str) -> Result<(Option<i64>, i64)> {
    let start = kafka.list_offsets(topic, Offset::Earliest)?[&0];
    Ok((start, kafka.end_offsets(topic)?[&0]))
}

/// Starts two clusters from `brokers`.
pub(crate) async fn check(brokers: Builder) -> Result<()> {
    let brokers = brokers
        .listener("SASL_PLAINTEXT", "SASL_PLAINTEXT")
        .property("sasl.enabled.mechanisms", "PLAIN")
        .property(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            &format!(r#"{LOGIN} user_a="b";"#),
        );
    let own = brokers.clone().nodes(2).start()?;
    let other = brokers.id("AAAAAAAAQACAAAAAAAAAAg").start()?;
    let is_reused = Arc::new(AtomicBool::new(false));
    let mut all = Vec::new();
    for listener in LISTENERS {
        own.create_topic_on(listener, &[&[2, 1]], &[])?;
        other.create_topic(listener, 1, 1, &[])?;
        other.produce(ProduceSpec::new(listener, OTHER_RECORDS as u64))?;
        all.push(Clients::start(listener, &own, &other, &is_reused).await?);
    }
    let work = try_join_all(all.iter_mut().map(|clients| clients.work(0)));
    timeout(LIMIT, work).await.context("before the crash")??;

    // The cluster advertises the address until the broker's session has expired.
    is_reused.store(true, SeqCst);
    own.kill(2)?;
    let work = try_join_all(all.iter_mut().map(|clients| clients.work(RECORDS)));
    timeout(LIMIT, work).await.context("after the crash")??;

    for mut clients in all {
        let topic = clients.topic;
        for network in &clients.networks {
            let connections = network.connections_to_successor.load(SeqCst);
            ensure!(
                connections > 0,
                "a client of {topic} has not met the other cluster"
            );
        }
        clients.consumer.close(LIMIT).await?;
        assert_eq!(log_range(&own, topic)?, (Some(RECORDS), 2 * RECORDS));
        assert_eq!(log_range(&other, topic)?, (Some(0), OTHER_RECORDS));
        ensure!(other.committed(topic)?.is_empty());
    }
    Ok(())
}
