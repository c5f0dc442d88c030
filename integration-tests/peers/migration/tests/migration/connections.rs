//! The connection settings that ported programs bring along.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use consumer_app::check::Check;
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use consumer_app::{Consumer, ConsumerConfig, OffsetReset, TopicPartition};
use integration_tests::kafka::{Cluster, ProduceSpec};
use test_broker::TestBroker;
use test_broker::tls::{Authority, Validity};
use tokio::net::TcpStream;

use crate::PATIENCE;

#[tokio::test]
async fn only_the_key_turns_verification_off_and_check_reports_it() -> Result<()> {
    const KEY: &str = "enable.ssl.certificate.verification";
    let certificate = Authority::new("unknown")?.issue(&["another.test"], Validity::Now)?;
    let broker = TestBroker::builder()
        .tls(certificate.server()?)
        .start()
        .await?;
    let layers: [(&[&str], bool); 4] = [
        (&[], false),
        (&["true"], false),
        (&["false"], true),
        (&["false", "true"], false),
    ];
    for (values, is_off) in layers {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let mut builder = Consumer::builder()
                .bootstrap_servers(&broker.bootstrap_servers())
                .set("security.protocol", "SSL")
                .set("ssl.enabled.protocols", version);
            for value in values {
                builder = builder.config(&ConsumerConfig::from_pairs([(KEY, value)])?);
            }
            let report = Check::new(builder).run().await?;
            let warns = report
                .findings
                .iter()
                .any(|finding| finding.to_string().contains("can impersonate a broker"));
            assert_eq!(
                (report.first_failure().is_none(), warns),
                (is_off, is_off),
                "{values:?}: {report:?}"
            );
        }
    }
    Ok(())
}

/// Leads the bootstrap name to one address, and the advertised one to another.
struct Tunnels {
    bootstrap: SocketAddr,
    advertised: Mutex<SocketAddr>,
}

impl Connect for Tunnels {
    fn connect<'a>(&'a self, host: &'a str, _: u16) -> ConnectFuture<'a> {
        let address = match host {
            "bootstrap.test" => self.bootstrap,
            _ => *self.advertised.lock().unwrap(),
        };
        Box::pin(async move { Ok(Box::new(TcpStream::connect(address).await?) as Stream) })
    }
}

#[tokio::test]
async fn kafka_rejects_a_tunnel_to_the_wrong_node_until_it_is_corrected() -> Result<()> {
    let kafka = Cluster::builder().nodes(2).start()?;
    kafka.create_topic_on("t", &[&[1]], &[])?;
    kafka.produce(ProduceSpec::new("t", 1))?;
    let tunnels = Arc::new(Tunnels {
        bootstrap: kafka.address(1)?,
        advertised: Mutex::new(kafka.address(2)?),
    });
    let mut consumer = Consumer::builder()
        .bootstrap_servers("bootstrap.test:1")
        .connector(Arc::<Tunnels>::clone(&tunnels))
        .auto_offset_reset(OffsetReset::Earliest)
        .set("metadata.cluster.check.enable", "true")
        .set("default.api.timeout.ms", "5000")
        .build()
        .await?;
    consumer.assign([TopicPartition::new("t", 0)]).await?;
    let error = consumer.poll(PATIENCE).await.unwrap_err();
    assert!(
        error.to_string().contains("REBOOTSTRAP_REQUIRED") && !error.needs_operator(),
        "{error}"
    );
    *tunnels.advertised.lock().unwrap() = kafka.address(1)?;
    let reading = async {
        while !consumer
            .poll(Duration::from_secs(1))
            .await
            .is_ok_and(|records| records.len() == 1)
        {}
    };
    Ok(tokio::time::timeout(PATIENCE, reading).await?)
}
