//! The record layer, against tokio-rustls as the server.

use rustls::{AlertDescription, HandshakeKind};
use tokio_rustls::{TlsAcceptor, server};

use super::*;

const VERSIONS: [TlsVersion; 2] = [TlsVersion::Tls12, TlsVersion::Tls13];

type Server = server::TlsStream<DuplexStream>;

/// Connects through a pipe of `capacity` bytes, to a server whose records have at most `fragment`
/// bytes.
async fn pair(version: TlsVersion, capacity: usize, fragment: Option<usize>) -> (Stream, Server) {
    let authority = authority();
    let certificate = authority.issue(&["b"], Validity::Now).unwrap();
    let mut config = ServerConfig::clone(&certificate.server().unwrap());
    config.max_fragment_size = fragment;
    let (ours, theirs) = duplex(capacity);
    let options = TlsOptions {
        versions: vec![version],
        ..trusting(&authority.pem())
    };
    let below = Arc::new(Once(Mutex::new(Some(Box::new(ours)))));
    let connect = TlsConnect::new(below, options).unwrap();
    let accept = TlsAcceptor::from(Arc::new(config)).accept(theirs);
    let (client, server) = tokio::join!(connect.connect("b", 1), accept);
    (client.unwrap(), server.unwrap())
}

fn pattern(length: usize) -> Vec<u8> {
    (0..=250).cycle().take(length).collect()
}

/// Returns a record that the server has encrypted but not sent.
fn sealed(server: &mut Server, plaintext: &[u8]) -> Vec<u8> {
    let (connection, mut record) = (server.get_mut().1, Vec::new());
    io::Write::write_all(&mut connection.writer(), plaintext).unwrap();
    connection.write_tls(&mut record).unwrap();
    record
}

#[tokio::test]
async fn bytes_pass_in_both_directions_whatever_the_sizes_of_records_and_reads() {
    let sent = pattern(150_000);
    for version in VERSIONS {
        for (capacity, fragment) in [(2_000, Some(32)), (2_001, None), (1 << 20, None)] {
            let (client, server) = pair(version, capacity, fragment).await;
            let echo = async {
                let (mut read, mut write) = tokio::io::split(server);
                tokio::io::copy(&mut read, &mut write).await.unwrap();
                write.shutdown().await.unwrap();
            };
            let (mut read, mut write) = tokio::io::split(client);
            let send = async {
                write.write_all(&sent).await.unwrap();
                write.shutdown().await.unwrap();
            };
            let mut received = Vec::new();
            let ((), (), count) = tokio::join!(echo, send, read.read_to_end(&mut received));
            assert_eq!(count.unwrap(), sent.len());
            assert!(received == sent, "{version:?}, {capacity}, {fragment:?}");
        }
    }
}

#[tokio::test]
async fn a_write_keeps_the_records_that_wait_to_be_read() {
    for version in VERSIONS {
        let (mut client, mut server) = pair(version, 1 << 16, None).await;
        for word in ["one ", "two ", "three"] {
            server.write_all(word.as_bytes()).await.unwrap();
        }
        assert_eq!(client.read_u8().await.unwrap(), b'o');
        client.write_u8(7).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 7);
        // The socket ends without `close_notify`.
        drop(server);
        let mut rest = String::new();
        client.read_to_string(&mut rest).await.unwrap();
        assert_eq!(rest, "ne two three");
    }
}

#[tokio::test]
async fn traffic_continues_after_key_updates() {
    let (mut client, mut server) = pair(TlsVersion::Tls13, 1 << 16, None).await;
    for round in 0..100 {
        server.get_mut().1.refresh_traffic_keys().unwrap();
        server.write_u8(round).await.unwrap();
        server.flush().await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), round);
        client.write_u8(round).await.unwrap();
        client.flush().await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), round);
    }
}

#[tokio::test]
async fn close_notify_ends_the_stream_while_the_socket_stays_open() {
    for version in VERSIONS {
        let (mut client, mut server) = pair(version, 1 << 16, None).await;
        server.write_all(b"last").await.unwrap();
        server.get_mut().1.send_close_notify();
        server.flush().await.unwrap();
        let mut received = String::new();
        client.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "last");
        client.shutdown().await.unwrap();
        // The server's read would fail if the socket ended without `close_notify`.
        assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
        assert!(client.write_u8(0).await.is_err());
    }
}

#[tokio::test]
async fn a_corrupt_record_fails_all_later_calls_and_is_reported_to_the_broker() {
    for version in VERSIONS {
        let (mut client, mut server) = pair(version, 1 << 16, None).await;
        let mut records =
            ["valid", "corrupt", "later"].map(|text| sealed(&mut server, text.as_bytes()));
        *records[1].last_mut().unwrap() ^= 1;
        server
            .get_mut()
            .0
            .write_all(&records.concat())
            .await
            .unwrap();
        let mut received = Vec::new();
        let first = client.read_to_end(&mut received).await.unwrap_err();
        assert_eq!(received, b"valid");
        let second = client.read_u8().await.unwrap_err();
        for error in [first, second, client.write_u8(0).await.unwrap_err()] {
            assert_eq!(error.to_string(), "TLS: cannot decrypt peer's message");
        }
        let alert = server.read_u8().await.unwrap_err().into_inner().unwrap();
        let expected = rustls::Error::AlertReceived(AlertDescription::BadRecordMac);
        assert_eq!(alert.downcast_ref(), Some(&expected));
    }
}

#[tokio::test]
async fn a_handshake_message_in_tiny_records_cannot_exceed_the_buffer() {
    let (once, mut server) = Once::new();
    let connect = TlsConnect::new(Arc::new(once), trusting(&authority().pem())).unwrap();
    let server_hello = [2, 0, 0xff, 0].into_iter().chain([0; 0xfe00]);
    let records: Vec<u8> = server_hello
        .flat_map(|byte| [0x16, 3, 3, 0, 1, byte])
        .collect();
    let (opened, sent) = tokio::join!(connect.connect("b", 1), server.write_all(&records));
    let error = opened.err().unwrap().to_string();
    assert!(error.contains("more than 131072 bytes"), "{error}");
    assert!(sent.is_err());
}

#[tokio::test]
async fn a_tls_1_2_session_is_resumed_until_a_handshake_fails() {
    let authority = authority();
    let certificate = authority.issue(&["b"], Validity::Now).unwrap();
    let acceptor = TlsAcceptor::from(certificate.server().unwrap());
    let options = TlsOptions {
        versions: vec![TlsVersion::Tls12],
        ..trusting(&authority.pem())
    };
    let below = Arc::new(Once(Mutex::new(None)));
    let connect = TlsConnect::new(Arc::<Once>::clone(&below), options).unwrap();
    let pipe = || {
        let (ours, theirs) = duplex(1 << 16);
        *below.0.lock().unwrap() = Some(Box::new(ours));
        theirs
    };
    let handshake = async || {
        let accept = acceptor.accept(pipe());
        let (client, server) = tokio::join!(connect.connect("b", 1), accept);
        assert!(client.is_ok());
        server.unwrap().get_ref().1.handshake_kind().unwrap()
    };
    assert_eq!(handshake().await, HandshakeKind::Full);
    assert_eq!(handshake().await, HandshakeKind::Resumed);
    drop(pipe());
    assert!(connect.connect("b", 1).await.is_err());
    assert_eq!(handshake().await, HandshakeKind::Full);
}

#[tokio::test]
async fn the_sending_key_is_renewed_after_its_share_of_bytes() {
    /// The header, the content type and the tag.
    const RECORD_OVERHEAD: usize = 5 + 1 + 16;
    const KEY_UPDATE: usize = RECORD_OVERHEAD + 5;
    let (mut client, mut server) = pair(TlsVersion::Tls13, 1 << 20, None).await;
    let (piece, mut room) = (
        pattern(session::BYTES_PER_KEY as usize / 4),
        vec![0; 1 << 20],
    );
    let mut updates = Vec::new();
    for _ in 0..9 {
        client.write_all(&piece).await.unwrap();
        client.flush().await.unwrap();
        let sent = server.get_mut().0.read(&mut room).await.unwrap();
        updates.push((sent - piece.len() - RECORD_OVERHEAD) / KEY_UPDATE);
    }
    assert_eq!(updates, [0, 0, 0, 0, 1, 0, 0, 0, 1]);
}
