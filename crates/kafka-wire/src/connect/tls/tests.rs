mod reads;
mod records;

use std::sync::Mutex;
use std::time::Duration;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::{ServerConfig, version};
use test_broker::TestBroker;
use test_broker::tls::{Authority, Certificate, Validity};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::*;
use crate::connect::Refusal;
use crate::connection::Connection;
use crate::{Address, Peer, WireError};

/// Connects every host and port to node 1 of a test broker.
struct Pipe(TestBroker);

impl Connect for Pipe {
    fn connect<'a>(&'a self, _host: &'a str, _port: u16) -> ConnectFuture<'a> {
        Box::pin(async move { Ok(Box::new(self.0.connect(1).unwrap()) as Stream) })
    }
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    let all = CertificateDer::pem_slice_iter(pem.as_bytes());
    all.collect::<Result<_, _>>().unwrap()
}

/// The default options, with `pem` as the trust store.
fn trusting(pem: &str) -> TlsOptions {
    TlsOptions {
        trusted: certificates(pem),
        identity: None,
        versions: vec![TlsVersion::Tls12, TlsVersion::Tls13],
        cipher_suites: Vec::new(),
        checks_names: true,
    }
}

fn identity(certificate: &Certificate) -> Identity {
    Identity {
        chain: certificates(&certificate.certificate),
        key: PrivateKeyDer::from_pem_slice(certificate.key.as_bytes()).unwrap(),
    }
}

/// Opens a connection to `host`, which a test broker serves with the TLS settings `server`.
async fn open_to(
    server: Arc<ServerConfig>,
    options: TlsOptions,
    host: &str,
) -> Result<Connection, WireError> {
    let broker = TestBroker::builder().tls(server).start_in_memory().unwrap();
    let connect = TlsConnect::new(Arc::new(Pipe(broker)), options).unwrap();
    open(&connect, host).await
}

async fn open(connect: &dyn Connect, host: &str) -> Result<Connection, WireError> {
    let peer = Peer {
        node: Some(1),
        address: Address::new(host, 9093),
    };
    Connection::open(connect, peer, "tests", 1 << 20, Duration::from_secs(10)).await
}

fn authority() -> Authority {
    Authority::new("tests").unwrap()
}

/// Asserts that the connection failed with a non-retriable error, and returns the message.
#[track_caller]
fn permanent_error(opened: Result<Connection, WireError>) -> String {
    let error = opened.err().expect("no connection");
    assert!(!error.is_retriable(), "{error}");
    error.to_string()
}

#[tokio::test]
async fn hostname_verification_uses_the_configured_host_without_a_trailing_dot() {
    let authority = authority();
    let certificate = authority.issue(&["broker.test", "*.example.test", "::1"], Validity::Now);
    let server = certificate.unwrap().server().unwrap();
    for host in [
        "broker.test",
        "broker.test.",
        "BROKER.test",
        "b-1.example.test",
        "::1",
    ] {
        let opened = open_to(Arc::clone(&server), trusting(&authority.pem()), host).await;
        assert!(opened.is_ok(), "{host}: {}", opened.err().unwrap());
    }
}

#[tokio::test]
async fn an_ip_address_needs_an_ip_entry_in_the_certificate() {
    let authority = authority();
    let by_address = authority.issue(&["127.0.0.1"], Validity::Now).unwrap();
    let by_name = authority.issue(&["broker.test"], Validity::Now).unwrap();
    let opened = open_to(
        by_address.server().unwrap(),
        trusting(&authority.pem()),
        "127.0.0.1",
    );
    assert!(opened.await.is_ok());
    let opened = open_to(
        by_name.server().unwrap(),
        trusting(&authority.pem()),
        "127.0.0.1",
    );
    let error = permanent_error(opened.await);
    assert!(
        error.contains("is for broker.test, and not for 127.0.0.1"),
        "{error}"
    );
}

#[tokio::test]
async fn a_hostname_mismatch_lists_the_names_in_the_certificate() {
    let authority = authority();
    let names = ["b1.test", "b2.test"];
    let server = authority
        .issue(&names, Validity::Now)
        .unwrap()
        .server()
        .unwrap();
    let opened = open_to(Arc::clone(&server), trusting(&authority.pem()), "b3.test").await;
    let error = permanent_error(opened);
    assert!(error.contains("broker 1 at b3.test:9093"), "{error}");
    assert!(
        error.contains("is for b1.test, b2.test, and not for b3.test"),
        "{error}"
    );
    let many: Vec<_> = (0..1_000).map(|n| format!("n{n}.test")).collect();
    let many: Vec<_> = many.iter().map(String::as_str).collect();
    let many = authority
        .issue(&many, Validity::Now)
        .unwrap()
        .server()
        .unwrap();
    let error = permanent_error(open_to(many, trusting(&authority.pem()), "b3.test").await);
    assert!(error.contains("n9.test and 990 more, and not"), "{error}");
    let nameless = authority
        .issue(&[], Validity::Now)
        .unwrap()
        .server()
        .unwrap();
    let error = permanent_error(open_to(nameless, trusting(&authority.pem()), "b3.test").await);
    assert!(error.contains("it has no subjectAltName"), "{error}");
    let unverified = TlsOptions {
        checks_names: false,
        ..trusting(&authority.pem())
    };
    assert!(open_to(server, unverified, "b3.test").await.is_ok());
}

#[tokio::test]
async fn an_untrusted_ca_is_rejected_even_without_hostname_verification() {
    let authority = authority();
    // The second case is a CA that was regenerated under the same name.
    for (name, expected) in [
        ("another", "signed by an untrusted CA"),
        ("tests", "does not match the trusted CA"),
    ] {
        for checks_names in [true, false] {
            let other_ca = Authority::new(name).unwrap();
            let server = other_ca
                .issue(&["b1.test"], Validity::Now)
                .unwrap()
                .server();
            let options = TlsOptions {
                checks_names,
                ..trusting(&authority.pem())
            };
            let error = permanent_error(open_to(server.unwrap(), options, "b1.test").await);
            assert!(
                error.contains(expected) && error.contains("ssl.truststore."),
                "{error}"
            );
        }
    }
}

#[tokio::test]
async fn an_expired_certificate_is_rejected_with_the_time_since_expiry() {
    let authority = authority();
    let server = authority
        .issue(&["b1.test"], Validity::Over)
        .unwrap()
        .server()
        .unwrap();
    let error = permanent_error(open_to(server, trusting(&authority.pem()), "b1.test").await);
    assert!(
        error.contains("expired") && error.contains("days ago"),
        "{error}"
    );
}

/// The Java client accepts such a certificate, and `openssl req -x509` creates one.
#[tokio::test]
async fn a_self_signed_certificate_in_the_trust_store_is_accepted() {
    let (trusted, other) = (
        Certificate::self_signed(&["b1.test"]).unwrap(),
        Certificate::self_signed(&["b1.test"]).unwrap(),
    );
    let options = || trusting(&trusted.certificate);
    let opened = open_to(trusted.server().unwrap(), options(), "b1.test").await;
    assert!(opened.is_ok(), "{}", opened.err().unwrap());
    permanent_error(open_to(other.server().unwrap(), options(), "b1.test").await);
    permanent_error(open_to(trusted.server().unwrap(), options(), "b2.test").await);
}

#[tokio::test]
async fn mtls_needs_a_client_certificate_from_an_accepted_ca() {
    let authority = authority();
    let server = authority.issue(&["b1.test"], Validity::Now).unwrap();
    let server = server.mutual_server(&authority).unwrap();
    let with = |identity| TlsOptions {
        identity,
        ..trusting(&authority.pem())
    };
    let ours = authority.issue(&["client"], Validity::Now).unwrap();
    let opened = open_to(Arc::clone(&server), with(Some(identity(&ours))), "b1.test").await;
    assert!(opened.is_ok(), "{}", opened.err().unwrap());

    let error = permanent_error(open_to(Arc::clone(&server), with(None), "b1.test").await);
    assert!(error.contains("requires a client certificate"), "{error}");
    assert!(error.contains("ssl.keystore.location"), "{error}");

    for (name, expected) in [
        (
            "another",
            "issued by CN=another, and the broker accepts only CN=tests",
        ),
        ("tests", "rejected the client certificate"),
    ] {
        let other_ca = Authority::new(name).unwrap();
        let theirs = other_ca.issue(&["client"], Validity::Now).unwrap();
        let opened = open_to(
            Arc::clone(&server),
            with(Some(identity(&theirs))),
            "b1.test",
        );
        let error = permanent_error(opened.await);
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn expired_and_unusable_client_keys_are_skipped() {
    let authority = authority();
    let server = authority.issue(&["b1.test"], Validity::Now).unwrap();
    let broker = TestBroker::builder().tls(server.mutual_server(&authority).unwrap());
    let [mut mismatched, expired, valid] = [Validity::Now, Validity::Over, Validity::Now]
        .map(|validity| identity(&authority.issue(&["client"], validity).unwrap()));
    mismatched.key = valid.key.clone_key();
    let connect = TlsConnect::builder(trusting(&authority.pem()))
        .identities([mismatched, expired, valid])
        .build(Arc::new(Pipe(broker.start_in_memory().unwrap())));
    let opened = open(&connect.unwrap(), "b1.test").await;
    assert!(opened.is_ok(), "{}", opened.err().unwrap());
}

#[tokio::test]
async fn only_enabled_versions_and_cipher_suites_are_negotiated() {
    let authority = authority();
    let certificate = authority.issue(&["b1.test"], Validity::Now).unwrap();
    let chain = certificates(&certificate.certificate);
    let old = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&version::TLS12])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, identity(&certificate).key);
    let old = Arc::new(old.unwrap());
    let with = |versions: &[TlsVersion], suites: &[&str]| TlsOptions {
        versions: versions.to_vec(),
        cipher_suites: suites.iter().map(ToString::to_string).collect(),
        ..trusting(&authority.pem())
    };
    use TlsVersion::{Tls12, Tls13};
    let ecdsa = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    for allowed in [with(&[Tls12], &[]), with(&[Tls12, Tls13], &[ecdsa])] {
        let opened = open_to(Arc::clone(&old), allowed, "b1.test").await;
        assert!(opened.is_ok(), "{}", opened.err().unwrap());
    }
    let rsa = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
    for forbidden in [with(&[Tls13], &[]), with(&[Tls12], &[rsa])] {
        let error = permanent_error(open_to(Arc::clone(&old), forbidden, "b1.test").await);
        assert!(error.contains("ssl.enabled.protocols"), "{error}");
    }
}

#[test]
fn invalid_tls_options_report_the_cause() {
    let trusted = authority().pem();
    let error = |options| {
        let broker = Arc::new(Unreachable);
        TlsConnect::new(broker, options)
            .err()
            .expect("an error")
            .to_string()
    };
    let unknown = TlsOptions {
        cipher_suites: vec!["TLS_RSA_WITH_AES_128_CBC_SHA".to_owned()],
        ..trusting(&trusted)
    };
    let text = error(unknown);
    assert!(
        text.starts_with("TLS_RSA_WITH_AES_128_CBC_SHA is not one of"),
        "{text}"
    );
    assert!(text.contains("TLS_AES_256_GCM_SHA384, "), "{text}");
    let apart = TlsOptions {
        versions: vec![TlsVersion::Tls12],
        cipher_suites: vec!["TLS_AES_256_GCM_SHA384".to_owned()],
        ..trusting(&trusted)
    };
    assert!(error(apart).contains("no enabled cipher suite"));
    assert!(error(trusting("")).contains("no usable certificate"));
    let (one, other) = (
        Certificate::self_signed(&["a"]).unwrap(),
        Certificate::self_signed(&["a"]).unwrap(),
    );
    let mixed = Certificate {
        certificate: one.certificate,
        key: other.key,
    };
    let mixed = TlsOptions {
        identity: Some(identity(&mixed)),
        ..trusting(&trusted)
    };
    assert!(error(mixed).contains("cannot be used together"));
}

struct Unreachable;

impl Connect for Unreachable {
    fn connect<'a>(&'a self, _host: &'a str, _port: u16) -> ConnectFuture<'a> {
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }
}

/// Connects once, to a pipe whose other end the test controls.
struct Once(Mutex<Option<Stream>>);

impl Once {
    fn new() -> (Self, DuplexStream) {
        let (ours, theirs) = duplex(1 << 16);
        (Self(Mutex::new(Some(Box::new(ours)))), theirs)
    }
}

impl Connect for Once {
    fn connect<'a>(&'a self, _host: &'a str, _port: u16) -> ConnectFuture<'a> {
        let stream = self.0.lock().unwrap().take().unwrap();
        Box::pin(async move { Ok(stream) })
    }
}

#[tokio::test]
async fn tls_to_a_plaintext_port_points_to_security_protocol() {
    let trusted = authority().pem();
    // A plaintext Kafka listener reads the ClientHello as an oversized frame and disconnects. Other
    // servers respond in their own protocol.
    let responses: [(&[u8], &str); 3] = [
        (b"", "plaintext listener"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "does not use TLS"),
        (b"\0\0\0\x0a\0\0\0\0\0\x23\0\0\0\0", "does not use TLS"),
    ];
    for (response, expected) in responses {
        let (once, mut other) = Once::new();
        let connect = TlsConnect::new(Arc::new(once), trusting(&trusted)).unwrap();
        let responding = async move {
            let mut client_hello = [0; 5];
            other.read_exact(&mut client_hello).await.unwrap();
            assert_eq!(client_hello[..2], [0x16, 0x03]);
            other.write_all(response).await.unwrap();
            other.shutdown().await.unwrap();
            other
        };
        let (opened, _other) = tokio::join!(open(&connect, "b1.test"), responding);
        let error = opened.err().unwrap().to_string();
        assert!(
            error.contains(expected) && error.contains("security.protocol"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn plaintext_to_a_tls_port_reports_a_tls_server() {
    let authority = authority();
    let server = authority
        .issue(&["b1.test"], Validity::Now)
        .unwrap()
        .server()
        .unwrap();
    let broker = TestBroker::builder().tls(server).start_in_memory().unwrap();
    let error = open(&Pipe(broker), "b1.test").await.err().unwrap();
    assert!(matches!(error, WireError::TlsServer { .. }), "{error}");
}

#[test]
fn corruption_is_retriable_and_certificate_errors_are_not() {
    use rustls::{AlertDescription, CertificateError, Error};
    let found_in = |phase, error: Error| {
        explain::rustls_error(
            io::Error::new(io::ErrorKind::InvalidData, error),
            phase,
            None,
        )
    };
    let found = |error| found_in(Phase::Handshake, error);
    for transient in [
        Error::DecryptError,
        Error::AlertReceived(AlertDescription::BadRecordMac),
        Error::AlertReceived(AlertDescription::InternalError),
        Error::AlertReceived(AlertDescription::CloseNotify),
        Error::AlertReceived(AlertDescription::RecordOverflow),
        rustls::InvalidMessage::InvalidContentType.into(),
    ] {
        let error = found(transient);
        assert!(!Refusal::is(&error), "{error}");
        assert!(error.to_string().starts_with("TLS: "), "{error}");
    }
    for permanent in [
        Error::InvalidCertificate(CertificateError::UnknownIssuer),
        Error::AlertReceived(AlertDescription::CertificateRequired),
        Error::AlertReceived(AlertDescription::HandshakeFailure),
    ] {
        let late = found_in(Phase::Established, permanent.clone());
        assert!(!Refusal::is(&late), "{late}");
        let error = found(permanent);
        assert!(Refusal::is(&error), "{error}");
    }
    let other = explain::rustls_error(io::ErrorKind::ConnectionReset.into(), Phase::Opening, None);
    assert_eq!(other.kind(), io::ErrorKind::ConnectionReset);
}

#[test]
fn invalid_tls_server_names_are_rejected() {
    for host in ["", ".", "a b", "\u{fc}ber.test", "a..b", &"a".repeat(300)] {
        let error = server_name(host).unwrap_err();
        assert!(Refusal::is(&error), "{host}");
    }
    let zoned = server_name("fe80::1%eth0").unwrap();
    assert!(matches!(zoned, ServerName::IpAddress(_)));
}
