//! A wrong address, topic or offset must produce a clear error within the API timeout.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use consumer_app::{Consumer, Error, PartitionError, TopicPartition, WireError};
use integration_tests::kafka::{Cluster, ProduceSpec};
use tokio::task::JoinSet;

/// The value of `default.api.timeout.ms`.
const API_TIMEOUT: Duration = Duration::from_secs(6);
/// The extra time allowed on a busy machine.
const GRACE: Duration = Duration::from_secs(3);

/// One wrong setting, and the error that it must cause.
struct Case {
    what: &'static str,
    servers: String,
    reset: &'static str,
    partition: TopicPartition,
    /// The starting offset, or `None` to use the reset policy.
    offset: Option<i64>,
    expected: fn(&Error) -> bool,
    /// Text that the error message must contain.
    names: String,
}

#[tokio::test]
async fn an_address_without_a_usable_broker_is_reported_in_time() -> Result<()> {
    let folder = std::env::temp_dir().join(format!("key-of-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let tls = broker_with_tls(&folder)?;
    let tls_port = tls
        .listener_address(1, "SECURE")?
        .context("the listener is missing")?;
    let closed = {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.local_addr()?.to_string()
    };
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let http = serve(|mut stream| {
        stream.read_exact(&mut [0; 8])?;
        stream.write_all(
            b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
        )
    })?;
    // These bytes are the alert "unexpected message" (RFC 8446, section 6), as OpenSSL sends it.
    let alert = serve(|mut stream| {
        stream.read_exact(&mut [0; 8])?;
        stream.write_all(&[21, 3, 3, 0, 2, 2, 10])
    })?;
    let case = |what, servers: &dyn ToString, expected, names: &str| Case {
        what,
        servers: servers.to_string(),
        reset: "earliest",
        partition: TopicPartition::new("any", 0),
        offset: None,
        expected,
        names: names.to_owned(),
    };
    let cases = [
        case(
            "a closed port",
            &closed,
            |error| {
                matches!(
                    error,
                    Error::Unreachable {
                        source: WireError::Connect { .. }
                    }
                )
            },
            &closed,
        ),
        case(
            "a name that does not resolve",
            &"no-such-host.invalid:9092",
            |error| {
                matches!(
                    error,
                    Error::Unreachable {
                        source: WireError::Connect { .. }
                    }
                )
            },
            "no-such-host.invalid",
        ),
        case(
            "a server that never responds",
            &silent.local_addr()?,
            |error| {
                matches!(
                    error,
                    Error::Unreachable {
                        source: WireError::Timeout { .. }
                    }
                )
            },
            &silent.local_addr()?.to_string(),
        ),
        case(
            "an HTTP server",
            &http,
            |error| {
                matches!(
                    error,
                    Error::Unreachable {
                        source: WireError::HttpServer { .. }
                    }
                )
            },
            "HTTP",
        ),
        case(
            "a TLS server",
            &alert,
            |error| {
                matches!(
                    error,
                    Error::Unreachable {
                        source: WireError::TlsServer { .. }
                    }
                )
            },
            "TLS",
        ),
        case(
            "a broker's TLS port",
            &tls_port,
            |error| matches!(error, Error::Unreachable { .. }),
            "security.protocol",
        ),
        case(
            "a controller",
            &tls.controller_address(),
            |error| {
                matches!(
                    error,
                    Error::Unreachable {
                        source: WireError::UnsupportedVersion { .. }
                    }
                )
            },
            "controller",
        ),
    ];
    let all = all_report_errors(cases).await;
    std::fs::remove_dir_all(&folder)?;
    all
}

#[tokio::test]
async fn a_missing_topic_or_offset_is_reported_in_time() -> Result<()> {
    let kafka = Cluster::builder().start()?;
    kafka.create_topic("there", 2, 1, &[])?;
    kafka.produce(ProduceSpec::new("there", 10))?;
    let case = |what, reset, topic: &str, partition, offset, expected| Case {
        what,
        servers: kafka.bootstrap_servers().to_owned(),
        reset,
        partition: TopicPartition::new(topic, partition),
        offset,
        expected,
        names: topic.to_owned(),
    };
    let cases = [
        case(
            "a topic that is not there",
            "earliest",
            "not-there",
            0,
            None,
            |error| {
                matches!(
                    error,
                    Error::Partition(PartitionError::UnknownPartition { .. })
                )
            },
        ),
        case(
            "a topic that is not there, at an offset",
            "none",
            "nor-this",
            0,
            Some(7),
            |error| {
                matches!(
                    error,
                    Error::Partition(PartitionError::UnknownPartition { .. })
                )
            },
        ),
        case(
            "a partition that is not there",
            "earliest",
            "there",
            9,
            None,
            |error| {
                matches!(
                    error,
                    Error::Partition(PartitionError::UnknownPartition { .. })
                )
            },
        ),
        case(
            "an invalid topic name",
            "earliest",
            "no topic/at all",
            0,
            None,
            |error| matches!(error, Error::Partition(PartitionError::InvalidTopic { .. })),
        ),
        case(
            "an offset beyond the end",
            "none",
            "there",
            0,
            Some(1_000),
            |error| {
                matches!(
                    error,
                    Error::Partition(PartitionError::OffsetOutOfRange { offset: 1_000, .. })
                )
            },
        ),
        case("no position", "none", "there", 1, None, |error| {
            matches!(
                error,
                Error::Partition(PartitionError::NoOffsetForPartition { .. })
            )
        }),
    ];
    all_report_errors(cases).await?;

    let consumer = consumer(kafka.bootstrap_servers(), "earliest").await?;
    for topic in ["not-there", "no topic/at all"] {
        let begin = Instant::now();
        let error = consumer.partitions_for(topic).await;
        println!(
            "partitions of {topic:?}, after {:?}: {error:?}",
            begin.elapsed()
        );
        ensure!(matches!(error, Err(Error::UnknownTopic { .. })));
        ensure!(begin.elapsed() < API_TIMEOUT + GRACE);
    }
    Ok(())
}

async fn consumer(servers: &str, reset: &str) -> Result<Consumer> {
    let consumer = Consumer::builder()
        .bootstrap_servers(servers)
        .set("auto.offset.reset", reset)
        .set(
            "default.api.timeout.ms",
            &API_TIMEOUT.as_millis().to_string(),
        )
        .set("request.timeout.ms", "5000");
    Ok(consumer.build().await?)
}

/// Runs the cases concurrently, since each may take the whole API timeout.
async fn all_report_errors(cases: impl IntoIterator<Item = Case>) -> Result<()> {
    let mut running = JoinSet::new();
    for case in cases {
        running.spawn(async move {
            let what = case.what;
            reports_error(case).await.context(what)
        });
    }
    let mut wrong = Vec::new();
    while let Some(done) = running.join_next().await {
        if let Err(error) = done? {
            wrong.push(format!("{error:#}"));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

async fn reports_error(case: Case) -> Result<()> {
    let mut consumer = consumer(&case.servers, case.reset).await?;
    match case.offset {
        Some(offset) => consumer.assign_at([(case.partition, offset)]).await?,
        None => consumer.assign([case.partition]).await?,
    }
    let begin = Instant::now();
    let error = loop {
        match consumer.poll(API_TIMEOUT + GRACE).await {
            Ok(records) => ensure!(
                begin.elapsed() < API_TIMEOUT + GRACE,
                "no error in time, {} records",
                records.len()
            ),
            Err(error) => break error,
        }
    };
    let after = begin.elapsed();
    println!("{}, after {after:.1?}: {error}", case.what);
    ensure!((case.expected)(&error), "{error:?}");
    ensure!(after < API_TIMEOUT + GRACE, "{after:?}");
    if !error.to_string().contains(&case.names) {
        bail!("{error} does not name {}", case.names);
    }
    // The consumer must remain usable after the error, and close in time.
    let again = consumer.poll(Duration::from_millis(100)).await;
    ensure!(!matches!(again, Err(Error::Failed)), "{again:?}");
    let closing = Instant::now();
    consumer.close(Duration::from_secs(2)).await?;
    ensure!(closing.elapsed() < Duration::from_secs(2) + GRACE);
    Ok(())
}

/// Starts a server that calls `respond` for every connection.
fn serve(respond: fn(TcpStream) -> std::io::Result<()>) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // A client that disconnects must not stop the server.
            let _ = respond(stream);
        }
    });
    Ok(address)
}

fn broker_with_tls(folder: &std::path::Path) -> Result<Cluster> {
    let store = folder.join("broker.p12");
    let made = Command::new("keytool")
        .args([
            "-genkeypair",
            "-alias",
            "broker",
            "-keyalg",
            "EC",
            "-dname",
            "CN=localhost",
        ])
        .args([
            "-storetype",
            "PKCS12",
            "-storepass",
            "changeit",
            "-keystore",
        ])
        .arg(&store)
        .output()
        .context("keytool, which comes with the JDK")?;
    ensure!(made.status.success(), "{made:?}");
    let kafka = Cluster::builder()
        .listener("SECURE", "SSL")
        .property("listener.name.secure.ssl.keystore.type", "PKCS12")
        .property(
            "listener.name.secure.ssl.keystore.location",
            &store.display().to_string(),
        )
        .property("listener.name.secure.ssl.keystore.password", "changeit")
        .start()?;
    Ok(kafka)
}
