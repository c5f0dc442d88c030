//! A service whose only rustls provider is ring, which `.ci/oldest` builds outside the checkout. It
//! writes and reads every codec over TLS.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::producer::Output;
use consumer_app::{Consumer, ConsumerBuilder};
use rustls::crypto::ring::default_provider;
use rustls::pki_types::PrivatePkcs8KeyDer;
use test_broker::TestBroker;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const HOST: &str = "127.0.0.1";
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const BATCHES_PER_CODEC: usize = 3;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<()> {
    let broker = TestBroker::builder().topic("orders", 1).start().await?;
    let (port, certificate) = start_tls_proxy(broker.bootstrap_servers()).await?;
    broker.advertise(1, HOST, port)?;
    let client = || {
        Consumer::builder()
            .bootstrap_servers(&format!("{HOST}:{port}"))
            .tls()
            .tls_ca_pem(&certificate)
            .tls_crypto_provider(default_provider())
    };
    for codec in CODECS {
        write(client(), codec).await?;
    }
    tokio::spawn(read(client())).await??;

    // The application's own TLS code panics here if a dependency has enabled a second provider.
    assert!(rustls::crypto::CryptoProvider::get_default().is_none());
    let _ = rustls::ClientConfig::builder();
    println!("read {} over TLS", CODECS.join(", "));
    Ok(())
}

/// A value that spans several TLS records unless it is compressed.
fn value(codec: &str, batch: usize) -> String {
    format!("{codec} {batch} ").repeat(20_000)
}

async fn write(client: ConsumerBuilder, codec: &str) -> Result<()> {
    let producer = client
        .set("compression.type", codec)
        .build_producer()
        .await?;
    for batch in 0..BATCHES_PER_CODEC {
        producer
            .send(Output::to("orders").value(value(codec, batch)))
            .await?;
    }
    Ok(producer.close(CLOSE_TIMEOUT).await?)
}

async fn read(client: ConsumerBuilder) -> Result<()> {
    let client = client
        .group_id("billing");
    let mut consumer = client.build().await?;
    assert_eq!(partition_count(&consumer).await?, 1);
    consumer.subscribe(["orders"]).await?;
    for codec in CODECS {
        for batch in 0..BATCHES_PER_CODEC {
            let (order, expected) = (consumer.recv().await?, value(codec, batch));
            assert!(order.value() == Some(expected.as_bytes()), "{codec}");
        }
    }
    Ok(consumer.close(CLOSE_TIMEOUT).await?)
}

/// A spawned task can call this only if `Consumer` is `Sync`.
async fn partition_count(consumer: &Consumer) -> Result<usize> {
    Ok(consumer.partitions_for("orders").await?.len())
}

/// Returns the proxy's port and its certificate in PEM. The embedded broker's own TLS listener
/// would enable aws-lc-rs.
async fn start_tls_proxy(broker: String) -> Result<(u16, String)> {
    let identity = rcgen::generate_simple_self_signed([HOST.to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key.into())?;
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind((HOST, 0)).await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        loop {
            let (client, _) = listener.accept().await.expect("the proxy cannot accept");
            let (client, broker) = (acceptor.accept(client), TcpStream::connect(broker.clone()));
            tokio::spawn(async {
                tokio::io::copy_bidirectional(&mut client.await?, &mut broker.await?).await
            });
        }
    });
    Ok((port, identity.cert.pem()))
}
