use super::{Connect, Resolve, ResolveFuture, TcpConnect, TcpOptions};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;
use test_broker::ClosedPort;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

/// A resolver that returns one scripted result per call.
struct Scripted(Mutex<VecDeque<io::Result<Vec<SocketAddr>>>>);

impl Resolve for Scripted {
    fn resolve<'a>(&'a self, _host: &'a str, _port: u16) -> ResolveFuture<'a> {
        let next = self.0.lock().expect("no panic elsewhere").pop_front();
        Box::pin(async move { next.expect("a result for each call") })
    }
}

fn resolving(results: impl IntoIterator<Item = io::Result<Vec<SocketAddr>>>) -> TcpConnect {
    let results = Scripted(Mutex::new(results.into_iter().collect()));
    TcpConnect::with_resolver(TcpOptions::default(), Box::new(results))
}

fn closed() -> (ClosedPort, SocketAddr) {
    let port = ClosedPort::bind().expect("a port");
    let address = port.address();
    (port, address)
}

async fn listening() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    (listener, address)
}

/// Returns an address that drops connection attempts, because its listener's backlog is full.
async fn silent() -> (TcpListener, SocketAddr, Vec<TcpStream>) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let listener = socket.listen(1).expect("listening");
    let address = listener.local_addr().expect("an address");
    let mut queued = Vec::new();
    let patience = Duration::from_millis(200);
    while let Ok(Ok(stream)) = timeout(patience, TcpStream::connect(address)).await {
        queued.push(stream);
        assert!(queued.len() < 100, "the queue has no end");
    }
    (listener, address, queued)
}

async fn connect_error(connector: &TcpConnect) -> io::Error {
    match connector.connect("broker.example", 9092).await {
        Ok(_) => panic!("connected"),
        Err(error) => error,
    }
}

#[tokio::test]
async fn every_address_is_tried() {
    let (listener, open) = listening().await;
    let (_holder, closed) = closed();
    let connector = resolving([Ok(vec![closed, open])]);
    let mut stream = connector
        .connect("broker.example", 9092)
        .await
        .expect("the second");
    let (mut accepted, _) = listener.accept().await.expect("a connection");
    stream.write_all(b"ping").await.expect("written");
    let mut read = [0; 4];
    accepted.read_exact(&mut read).await.expect("read");
    assert_eq!(&read, b"ping");
}

/// An address that drops packets uses up the whole timeout of the first attempt.
#[tokio::test]
async fn an_unresponsive_address_does_not_block_the_next_one() {
    let (_busy, silent, _queued) = silent().await;
    let (listener, open) = listening().await;
    let both = || Ok(vec![silent, open]);
    let connector = resolving([both(), both()]);
    let mut connected = false;
    for _ in 0..2 {
        let attempt = connector.connect("broker.example", 9092);
        let attempt = timeout(Duration::from_millis(300), attempt).await;
        connected |= matches!(attempt, Ok(Ok(_)));
    }
    assert!(connected);
    listener.accept().await.expect("a connection");
}

#[tokio::test]
async fn a_name_is_resolved_at_every_attempt() {
    let (_listener, new) = listening().await;
    let (_holder, old) = closed();
    let connector = resolving([Ok(vec![old]), Ok(vec![new])]);
    assert_eq!(
        connect_error(&connector).await.kind(),
        io::ErrorKind::ConnectionRefused
    );
    connector
        .connect("broker.example", 9092)
        .await
        .expect("the new address");
}

#[tokio::test]
async fn a_connect_error_names_the_failed_addresses_or_host() {
    let ((_holder, one), (_other_holder, other)) = (closed(), closed());
    let error = connect_error(&resolving([Ok(vec![one, other])])).await;
    let text = error.to_string();
    assert!(
        text.contains(&one.to_string()) && text.contains(&other.to_string()),
        "{text}"
    );

    let unknown = io::Error::other("Name or service not known");
    let error = connect_error(&resolving([Err(unknown)])).await;
    assert_eq!(error.kind(), io::ErrorKind::NotFound);
    let text = error.to_string();
    assert!(
        text.contains("\"broker.example\" does not resolve (Name or service not known)"),
        "{text}"
    );

    let error = connect_error(&resolving([Ok(vec![])])).await;
    assert!(error.to_string().contains("has no address"), "{error}");
}

#[tokio::test]
async fn a_literal_address_is_not_repeated_in_the_cause() {
    let (_holder, address) = closed();
    let connector = TcpConnect::new(TcpOptions::default());
    let result = connector.connect("127.0.0.1", address.port()).await;
    let error = result.err().expect("no listener");
    assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    assert!(!error.to_string().contains("127.0.0.1"), "{error}");
}

#[tokio::test]
async fn socket_options_are_set() {
    let (_listener, address) = listening().await;
    let options = TcpOptions {
        send_buffer_bytes: Some(40_000),
        receive_buffer_bytes: Some(50_000),
        ..TcpOptions::default()
    };
    let connector = TcpConnect::new(options);
    let stream = connector.dial(address).await.expect("a connection");
    assert!(stream.nodelay().expect("an option"));
    let socket = socket2::SockRef::from(&stream);
    assert!(socket.keepalive().expect("an option"));
    assert_eq!(
        socket.tcp_keepalive_time().expect("an option"),
        Duration::from_secs(20)
    );
    // Linux doubles the requested sizes.
    assert!((40_000..=80_000).contains(&socket.send_buffer_size().expect("an option")));
    assert!((50_000..=100_000).contains(&socket.recv_buffer_size().expect("an option")));
}

#[tokio::test]
async fn the_setup_timeout_doubles_with_each_failure_up_to_its_maximum() {
    let (_listener, open) = listening().await;
    let (_holder, unreachable) = closed();
    let failing = || Ok(vec![unreachable]);
    let connector = resolving([failing(), failing(), failing(), Ok(vec![open])]);
    let limit = |port| connector.setup_timeout("broker.example", port).as_secs();
    assert_eq!(limit(9092), 10);
    for expected in [20, 30, 30] {
        connect_error(&connector).await;
        assert_eq!((limit(9092), limit(9093)), (expected, 10));
    }
    connector
        .connect("broker.example", 9092)
        .await
        .expect("a connection");
    assert_eq!(limit(9092), 10);
}

#[tokio::test]
async fn a_maximum_below_the_timeout_does_not_shorten_it() {
    let options = TcpOptions {
        setup_timeout: Duration::from_secs(10),
        setup_timeout_max: Duration::from_secs(1),
        ..TcpOptions::default()
    };
    assert_eq!(TcpConnect::new(options).setup_timeout("b", 1).as_secs(), 10);
}
