//! Connection setup through the TLS and SASL wrappers: slow peers, bad addresses and
//! Kafka-compatible services.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use consumer_app::connect::{
    Connect, ConnectFuture, Resolve, ResolveFuture, Stream, TcpConnect, TcpOptions,
};
use test_broker::Fault;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, duplex};
use tokio::net::TcpListener;
use tokio::task::{LocalSet, spawn_local};

use super::*;
use crate::support::broker;
use crate::support::pipes::Pipe;

/// Subscribes, reads the three records of partition 0 and commits. This uses metadata, fetch and
/// coordinator connections.
async fn read_in_a_group(builder: ConsumerBuilder) {
    let mut consumer = builder.group_id("g").spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
    consumer.commit().await.unwrap();
}

#[test]
fn the_setup_timeout_grows_until_a_slow_authentication_completes() {
    run(async {
        let broker = sasl_broker(true, |settings| settings);
        produce(&broker, 0, 3);
        broker.inject(Fault::delay(Duration::from_secs(12)).on(ApiKey::SaslAuthenticate));
        read_in_a_group(alice(&broker, "SASL_SSL", "PLAIN")).await;
    });
}

/// Never connects, and records how many milliseconds each attempt was allowed.
#[derive(Default)]
struct Hanging(Mutex<Vec<u128>>);

impl Connect for Hanging {
    fn connect<'a>(&'a self, _: &'a str, _: u16) -> ConnectFuture<'a> {
        struct Timed<'a>(&'a Hanging, Instant);
        impl Drop for Timed<'_> {
            fn drop(&mut self) {
                self.0.0.lock().unwrap().push(self.1.elapsed().as_millis());
            }
        }
        Box::pin(async {
            let _timed = Timed(self, Instant::now());
            std::future::pending().await
        })
    }
}

#[test]
fn the_setup_timeout_doubles_up_to_its_maximum_and_the_error_names_it() {
    run(async {
        let connector = Arc::new(Hanging::default());
        let mut consumer = builder(&broker(1))
            .connector(Arc::<Hanging>::clone(&connector))
            .set("socket.connection.setup.timeout.ms", "200")
            .set("socket.connection.setup.timeout.max.ms", "5000")
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        let error = poll_error(&mut consumer).await.to_string();
        let attempts = connector.0.lock().unwrap().clone();
        assert_eq!(attempts[..7], [200, 400, 800, 1600, 3200, 5000, 5000]);
        assert!(
            error.contains("socket.connection.setup.timeout.ms"),
            "{error}"
        );
        assert!(!error.contains("request.timeout.ms"), "{error}");
    });
}

/// How a service deviates from Apache Kafka.
#[derive(Debug, Clone, Copy)]
enum Quirk {
    DisconnectsAboveApiVersions(i16),
    DisconnectsAfterApiVersions,
    TrailingBytes,
}

/// Forwards requests and responses until either side, or the quirk, closes the connection.
async fn relay(
    mut client: impl AsyncRead + AsyncWrite + Unpin,
    mut broker: impl AsyncRead + AsyncWrite + Unpin,
    quirk: Quirk,
) -> io::Result<()> {
    async fn receive(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
        let mut body = vec![0; from.read_u32().await? as usize];
        from.read_exact(&mut body).await?;
        Ok(body)
    }
    let framed = |body: &[u8]| [&u32::try_from(body.len()).unwrap().to_be_bytes(), body].concat();
    loop {
        let request = receive(&mut client).await?;
        let field = |at: usize| i16::from_be_bytes([request[at], request[at + 1]]);
        let negotiates = field(0) == ApiKey::ApiVersions as i16;
        match quirk {
            Quirk::DisconnectsAboveApiVersions(newest) if negotiates && field(2) > newest => {
                return Ok(());
            }
            Quirk::DisconnectsAfterApiVersions if !negotiates => return Ok(()),
            _ => broker.write_all(&framed(&request)).await?,
        }
        let mut response = receive(&mut broker).await?;
        if matches!(quirk, Quirk::TrailingBytes) {
            response.extend([0, 0xff, 7]);
        }
        client.write_all(&framed(&response)).await?;
    }
}

struct Quirky(Pipe, Quirk);

impl Connect for Quirky {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let (client, proxy) = duplex(1 << 16);
            spawn_local(relay(proxy, self.0.connect(host, port).await?, self.1));
            Ok(Box::new(client) as Stream)
        })
    }
}

fn read_despite(quirk: Quirk) {
    run(async {
        let broker = sasl_broker(false, |settings| settings);
        produce(&broker, 0, 3);
        let connector = Arc::new(Quirky(Pipe::new(&broker), quirk));
        read_in_a_group(alice(&broker, "SASL_PLAINTEXT", "PLAIN").connector(connector)).await;
    });
}

#[test]
fn a_disconnect_in_response_to_api_versions_lowers_its_version() {
    for newest in [3, 2, 0] {
        read_despite(Quirk::DisconnectsAboveApiVersions(newest));
    }
}

#[test]
fn trailing_bytes_are_ignored_in_every_response() {
    read_despite(Quirk::TrailingBytes);
}

#[test]
fn a_rejected_login_with_null_auth_bytes_reports_the_brokers_reason() {
    let classic: &[u8] = b"\0\x3a\0\x0bexpired key\xff\xff\xff\xff\0\0\0\0\0\0\0\0";
    let flexible: &[u8] = b"\0\x3a\x0cexpired key\0\0\0\0\0\0\0\0\0\0";
    for (version, body) in [(1, classic), (2, flexible)] {
        run(async {
            let broker = TestBroker::builder()
                .sasl(["PLAIN"])
                .api_versions(ApiKey::SaslAuthenticate, 0..=version)
                .start_in_memory()
                .unwrap();
            broker.inject(Fault::answer_body(body).on(ApiKey::SaslAuthenticate));
            let error = connection_error(alice(&broker, "SASL_PLAINTEXT", "PLAIN")).await;
            assert!(error.contains("expired key"), "{error}");
        });
    }
}

/// An application's wrapper around [`TcpConnect`]. It forwards only `connect`.
struct Buffered {
    tcp: TcpConnect,
    capacity: usize,
}

impl Connect for Buffered {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let stream = self.tcp.connect(host, port).await?;
            Ok(Box::new(BufReader::with_capacity(self.capacity, stream)) as Stream)
        })
    }
}

struct Fixed(Vec<SocketAddr>);

impl Resolve for Fixed {
    fn resolve<'a>(&'a self, _: &'a str, _: u16) -> ResolveFuture<'a> {
        Box::pin(async { Ok(self.0.clone()) })
    }
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Reads from node 1 over TCP. Its name resolves to `addresses`, followed by its real address.
async fn read_over_tcp(protocol: &str, mut addresses: Vec<SocketAddr>, capacity: usize) {
    let broker = sasl_broker(protocol == "SASL_SSL", |settings| settings.nodes(1));
    produce(&broker, 0, 3);
    let (listener, address) = listen().await;
    broker.serve(1, listener).unwrap();
    addresses.push(address);
    let tcp = TcpConnect::with_resolver(TcpOptions::default(), Box::new(Fixed(addresses)));
    let mut consumer = alice(&broker, protocol, "PLAIN")
        .connector(Arc::new(Buffered { tcp, capacity }))
        .set("socket.connection.setup.timeout.ms", "200")
        .set("default.api.timeout.ms", "20000")
        .spawn_local()
        .unwrap();
    consumer.assign([tp(0)]).await.unwrap();
    assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
}

#[tokio::test]
async fn tcp_streams_can_be_read_through_a_large_buffer() {
    let test = read_over_tcp("SASL_PLAINTEXT", Vec::new(), 64 << 10);
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn addresses_that_accept_and_then_fail_are_skipped() {
    for protocol in ["SASL_PLAINTEXT", "SASL_SSL"] {
        let test = async {
            let (closing, first) = listen().await;
            let (_hanging, second) = listen().await;
            let (halfway, third) = listen().await;
            let accepted = Arc::new(AtomicUsize::new(0));
            let counter = Arc::clone(&accepted);
            spawn_local(async move {
                while closing.accept().await.is_ok() {
                    counter.fetch_add(1, Ordering::Relaxed);
                }
            });
            let backend = sasl_broker(false, |settings| settings);
            spawn_local(async move {
                while let Ok((client, _)) = halfway.accept().await {
                    let quirk = Quirk::DisconnectsAfterApiVersions;
                    spawn_local(relay(client, backend.connect(1).unwrap(), quirk));
                }
            });
            let mut addresses = vec![first, second];
            // The relay does not speak TLS.
            addresses.extend((protocol == "SASL_PLAINTEXT").then_some(third));
            read_over_tcp(protocol, addresses, 1024).await;
            assert!(accepted.load(Ordering::Relaxed) > 0);
        };
        LocalSet::new().run_until(test).await;
    }
}

#[test]
fn credentials_without_a_security_protocol_fail_the_start() {
    use consumer_app::sasl::{LoginFuture, PasswordSource, TokenFuture, TokenSource};

    struct Unused;
    impl TokenSource for Unused {
        fn token(&self) -> TokenFuture<'_> {
            unreachable!("the client does not authenticate")
        }
    }
    impl PasswordSource for Unused {
        fn login(&self) -> LoginFuture<'_> {
            unreachable!("the client does not authenticate")
        }
    }
    run(async {
        let broker = broker(1);
        let plain = || crate::support::builder(&broker);
        for (name, builder) in [
            ("ssl.ca.location", plain().set("ssl.ca.location", "ca.pem")),
            ("sasl.password", plain().set("sasl.password", "secret")),
            ("token_source", plain().token_source(Unused)),
            ("token_source", plain().tls().token_source(Unused)),
            (
                "sasl.password",
                plain().set("sasl.password", "secret").tls(),
            ),
            ("password_source", plain().password_source(Unused)),
        ] {
            let error = builder.clone().spawn_producer_local().unwrap_err();
            let error = error.to_string();
            assert!(error.contains(name), "{error}");
            assert!(error.contains("security.protocol"), "{error}");
            builder.clone().spawn_local().unwrap_err();

            let local = builder.set("security.protocol", "PLAINTEXT");
            let (log, started) = crate::support::log::logged(|| local.spawn_local());
            started.unwrap();
            assert!(log.contains(&format!("{name} has no effect")), "{log}");
        }

        let with_password = plain().sasl_plain("alice", "secret");
        let error = with_password.token_source(Unused).spawn_local();
        let error = error.unwrap_err().to_string();
        assert!(error.contains("token_source requires"), "{error}");
    });
}
