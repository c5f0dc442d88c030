mod reads;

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

/// Leads to node 1 of a broker whatever is called, and notes what was.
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

/// As the configuration has it by default.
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

/// Opens a connection to `host` and does something with it.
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

/// The text of the error, which must be one that waiting does not cure.
#[track_caller]
fn refused(opened: Result<Connection, WireError>) -> String {
    let error = opened.err().expect("no connection");
    assert!(!error.is_retriable(), "{error}");
    error.to_string()
}

#[tokio::test]
async fn f057_the_name_is_the_one_that_was_given_without_the_dot_that_ends_it() {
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
async fn f057_an_address_must_be_in_the_certificate_as_one() {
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
    let error = refused(opened.await);
    assert!(
        error.contains("is for broker.test, and not for 127.0.0.1"),
        "{error}"
    );
}

#[tokio::test]
async fn f057_a_wrong_name_is_told_with_the_right_ones() {
    let authority = authority();
    let names = ["b1.test", "b2.test"];
    let server = authority
        .issue(&names, Validity::Now)
        .unwrap()
        .server()
        .unwrap();
    let opened = open_to(Arc::clone(&server), trusting(&authority.pem()), "b3.test").await;
    let error = refused(opened);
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
    let error = refused(open_to(many, trusting(&authority.pem()), "b3.test").await);
    assert!(error.contains("n9.test and 990 more, and not"), "{error}");
    let nameless = authority
        .issue(&[], Validity::Now)
        .unwrap()
        .server()
        .unwrap();
    let error = refused(open_to(nameless, trusting(&authority.pem()), "b3.test").await);
    assert!(error.contains("it has no subjectAltName"), "{error}");
    let careless = TlsOptions {
        checks_names: false,
        ..trusting(&authority.pem())
    };
    assert!(open_to(server, careless, "b3.test").await.is_ok());
}

#[tokio::test]
async fn who_is_not_trusted_is_refused_also_where_names_are_not_checked() {
    let authority = authority();
    // the second is what is left when an authority is made anew
    for (name, expected) in [
        ("another", "signed by an untrusted CA"),
        ("tests", "does not match the trusted CA"),
    ] {
        for checks_names in [true, false] {
            let stranger = Authority::new(name).unwrap();
            let server = stranger
                .issue(&["b1.test"], Validity::Now)
                .unwrap()
                .server();
            let options = TlsOptions {
                checks_names,
                ..trusting(&authority.pem())
            };
            let error = refused(open_to(server.unwrap(), options, "b1.test").await);
            assert!(
                error.contains(expected) && error.contains("ssl.truststore."),
                "{error}"
            );
        }
    }
}

#[tokio::test]
async fn a_certificate_that_is_over_is_refused_with_its_age() {
    let authority = authority();
    let server = authority
        .issue(&["b1.test"], Validity::Over)
        .unwrap()
        .server()
        .unwrap();
    let error = refused(open_to(server, trusting(&authority.pem()), "b1.test").await);
    assert!(
        error.contains("expired") && error.contains("days ago"),
        "{error}"
    );
}

/// Java takes it, and `openssl req -x509` makes it.
#[tokio::test]
async fn a_self_signed_certificate_is_taken_if_it_is_itself_trusted() {
    let (trusted, other) = (
        Certificate::self_signed(&["b1.test"]).unwrap(),
        Certificate::self_signed(&["b1.test"]).unwrap(),
    );
    let options = || trusting(&trusted.certificate);
    let opened = open_to(trusted.server().unwrap(), options(), "b1.test").await;
    assert!(opened.is_ok(), "{}", opened.err().unwrap());
    refused(open_to(other.server().unwrap(), options(), "b1.test").await);
    refused(open_to(trusted.server().unwrap(), options(), "b2.test").await);
}

#[tokio::test]
async fn a_broker_that_wants_a_certificate_is_given_ours() {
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

    let error = refused(open_to(Arc::clone(&server), with(None), "b1.test").await);
    assert!(error.contains("requires a client certificate"), "{error}");
    assert!(error.contains("ssl.keystore.location"), "{error}");

    for (name, expected) in [
        (
            "another",
            "issued by CN=another, and the broker accepts only CN=tests",
        ),
        ("tests", "rejected the client certificate"),
    ] {
        let stranger = Authority::new(name).unwrap();
        let theirs = stranger.issue(&["client"], Validity::Now).unwrap();
        let opened = open_to(
            Arc::clone(&server),
            with(Some(identity(&theirs))),
            "b1.test",
        );
        let error = refused(opened.await);
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn expired_and_unusable_client_keys_are_passed_over() {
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
async fn only_versions_and_suites_that_are_allowed_are_spoken() {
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
        let error = refused(open_to(Arc::clone(&old), forbidden, "b1.test").await);
        assert!(error.contains("ssl.enabled.protocols"), "{error}");
    }
}

#[test]
fn options_that_cannot_work_say_why() {
    let trusted = authority().pem();
    let error = |options| {
        let broker = Arc::new(Nobody);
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

struct Nobody;

impl Connect for Nobody {
    fn connect<'a>(&'a self, _host: &'a str, _port: u16) -> ConnectFuture<'a> {
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }
}

/// Connects once, to whatever a test does at the other end.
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
async fn what_does_not_speak_tls_is_told_so() {
    let trusted = authority().pem();
    // a plaintext listener of Kafka takes the greeting for a frame that is too long, and closes; HTTP answers in its own way
    let answers: [(&[u8], &str); 3] = [
        (b"", "plaintext listener"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "does not use TLS"),
        (b"\0\0\0\x0a\0\0\0\0\0\x23\0\0\0\0", "does not use TLS"),
    ];
    for (answer, expected) in answers {
        let (once, mut other) = Once::new();
        let connect = TlsConnect::new(Arc::new(once), trusting(&trusted)).unwrap();
        let answering = async move {
            let mut greeting = [0; 5];
            other.read_exact(&mut greeting).await.unwrap();
            assert_eq!(greeting[..2], [0x16, 0x03]);
            other.write_all(answer).await.unwrap();
            other.shutdown().await.unwrap();
            other
        };
        let (opened, _other) = tokio::join!(open(&connect, "b1.test"), answering);
        let error = opened.err().unwrap().to_string();
        assert!(
            error.contains(expected) && error.contains("security.protocol"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn plain_spoken_to_a_tls_port_is_told_so() {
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
fn what_is_spoilt_on_the_way_is_tried_again_and_what_a_side_lacks_is_not() {
    use rustls::{AlertDescription, CertificateError, Error};
    let found =
        |error: Error| explain::later(io::Error::new(io::ErrorKind::InvalidData, error), None);
    for passing in [
        Error::DecryptError,
        Error::AlertReceived(AlertDescription::BadRecordMac),
        Error::AlertReceived(AlertDescription::InternalError),
    ] {
        let error = found(passing);
        assert!(!Refusal::is(&error), "{error}");
        assert!(error.to_string().starts_with("TLS: "), "{error}");
    }
    for lasting in [
        Error::InvalidCertificate(CertificateError::UnknownIssuer),
        Error::AlertReceived(AlertDescription::CertificateRequired),
    ] {
        let error = found(lasting);
        assert!(Refusal::is(&error), "{error}");
    }
    let other = explain::later(io::ErrorKind::ConnectionReset.into(), None);
    assert_eq!(other.kind(), io::ErrorKind::ConnectionReset);
}

#[test]
fn hosts_that_no_certificate_can_be_for_are_refused() {
    for host in ["", ".", "a b", "\u{fc}ber.test", "a..b", &"a".repeat(300)] {
        let error = server_name(host).unwrap_err();
        assert!(Refusal::is(&error), "{host}");
    }
    let zoned = server_name("fe80::1%eth0").unwrap();
    assert!(matches!(zoned, ServerName::IpAddress(_)));
}
