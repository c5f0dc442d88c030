//! Files in the shapes that providers and other clients use, with fake secrets. Only their ports
//! are replaced.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use test_broker::TestBroker;
use test_broker::tls::{Authority, Validity};

use crate::broker::Broker;
use crate::process::reports_a_delay;

/// Each file, and part of each line that it causes on stderr.
const READABLE: &[(&str, &[&str])] = &[
    ("aiven-java.properties", &[]),
    ("aiven-kcat.conf", &[]),
    ("confluent-java.properties", &[]),
    ("confluent-librdkafka.properties", &[]),
    ("confluent-python.ini", &[NO_GROUP]),
    ("domain-user-kcat.conf", &[]),
    ("eventhubs-java.config", &[NO_GROUP]),
    (
        "eventhubs-librdkafka.properties",
        &[": socket.keepalive.enable"],
    ),
    ("eventhubs-tuned.conf", &["log.connection.close"]),
    ("group-in-file.properties", &[NO_GROUP]),
    ("heroku-rdkafka.conf", &[]),
    ("ibm-java.properties", &["TLSv1.1"]),
    ("latin1-comment.properties", &[]),
    ("oidc-java.properties", &[]),
    (
        "rdkafka-at-least-once.properties",
        &[NO_GROUP, ": queued.min.messages, statistics.interval.ms"],
    ),
    ("rdkafka-sasl.properties", &["unencrypted"]),
    ("redpanda-kcat.conf", &[]),
    (
        "shared-avro.properties",
        &[BYTES, ": key.serializer, linger.ms, retries"],
    ),
    ("spring-client.properties", &[BYTES, "spring.json.*"]),
    ("strimzi-keycloak.properties", &[]),
    ("strimzi-providers.properties", &[]),
];
const NO_GROUP: &str = "group.id is ignored";
const BYTES: &str = "value.deserializer is not applied";

fn path_of(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/command_line/config/files")
        .join(name)
}

fn pkcs12(entry: KeyStoreEntry) -> Vec<u8> {
    let mut store = KeyStore::new();
    store.add_entry("entry", entry);
    store
        .writer("fake-store")
        .encryption_iterations(1)
        .mac_iterations(1)
        .write()
        .unwrap()
}

/// A directory with the certificates and stores that the files name.
fn stores(ca: &Authority) -> tempfile::TempDir {
    let der = |pem: &str| {
        Certificate::from_der(&CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()).unwrap()
    };
    let client = ca.issue(&["billing"], Validity::Now).unwrap();
    let key = PrivateKeyDer::from_pem_slice(client.key.as_bytes()).unwrap();
    let chain = PrivateKeyChain::new(
        vec![1],
        PrivateKey::from_der(key.secret_der()).unwrap(),
        [der(&client.certificate)],
    );
    let folder = tempfile::tempdir().unwrap();
    for (name, bytes) in [
        ("ca.pem", ca.pem().into_bytes()),
        ("service.cert", client.certificate.into_bytes()),
        ("service.key", client.key.into_bytes()),
        ("service.p12", pkcs12(KeyStoreEntry::PrivateKeyChain(chain))),
        // Since Java 9, keytool writes PKCS #12 whatever the file name.
        (
            "truststore.jks",
            pkcs12(KeyStoreEntry::Certificate(der(&ca.pem()))),
        ),
    ] {
        std::fs::write(folder.path().join(name), bytes).unwrap();
    }
    folder
}

/// A broker with three records for each port in the files.
fn brokers(ca: &Authority) -> [(u16, Broker); 4] {
    let certificate = ca.issue(&["127.0.0.1"], Validity::Now).unwrap();
    let plain = || TestBroker::builder().topic("orders", 1);
    let sasl = || plain().sasl(["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]);
    [
        (43100, plain()),
        (43102, sasl().tls(certificate.server().unwrap())),
        (43103, plain().tls(certificate.mutual_server(ca).unwrap())),
        (43104, sasl()),
    ]
    .map(|(port, builder)| {
        let broker = Broker::start(builder);
        let connection_string = format!(
            "Endpoint=sb://{}/;SharedAccessKeyName=listen;SharedAccessKey=fake-secret=",
            broker.address
        );
        broker.set_user("$ConnectionString", &connection_string);
        broker.set_user("billing", "fake-secret");
        broker.set_user(r"CORP\ursula", r##"fake\n"#secret\"##);
        broker.accept_token("token");
        broker.fill("orders", 0, 3);
        (port, broker)
    })
}

#[test]
fn provider_files_read_records_through_a_pipe() {
    let ca = Authority::new("tests").unwrap();
    let (folder, brokers) = (stores(&ca), brokers(&ca));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime
        .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
        .unwrap();
    let http = listener.local_addr().unwrap().to_string();
    let tokens = axum::Router::new()
        .fallback(async |_: String| r#"{"access_token":"token","expires_in":3600}"#);
    runtime.spawn(axum::serve(listener, tokens).into_future());
    let mut addresses = vec![(43180, &http), (43181, &http)];
    addresses.extend(
        brokers
            .iter()
            .map(|(port, broker)| (*port, &broker.address)),
    );
    let address = regex::bytes::Regex::new(r"127\.0\.0\.1\\?:(\d+)").unwrap();

    let mut failures = Vec::new();
    for (name, notes) in READABLE {
        let bytes = std::fs::read(path_of(name)).unwrap();
        let bytes = address.replace_all(&bytes, |found: &regex::bytes::Captures| {
            addresses
                .iter()
                .find(|(port, _)| *port.to_string().as_bytes() == found[1])
                .unwrap()
                .1
        });
        let mut child = Command::new(env!("CARGO_BIN_EXE_consumer-app"))
            .args(["consume", "-F", "/dev/stdin", "-t", "orders", "-e"])
            .current_dir(&folder)
            .env_clear()
            .envs([
                ("SSL_CERT_FILE", "ca.pem"),
                ("BILLING_PASSWORD", "fake-secret"),
            ])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(&bytes).unwrap();
        let output = child.wait_with_output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let lines: Vec<_> = stderr
            .lines()
            .filter(|line| !reports_a_delay(line))
            .collect();
        let has_notes = lines.len() == notes.len()
            && lines
                .iter()
                .zip(*notes)
                .all(|(line, note)| line.contains(note));
        if !output.status.success()
            || output.stdout != b"0\n1\n2\n"
            || !has_notes
            || stderr.contains("fake")
        {
            failures.push(format!("{name}: {output:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    for (_, broker) in &brokers {
        assert!(broker.committed("billing", "orders", 0).is_none());
    }
}

/// With these features, the files would run the vendors' default credential chains.
#[cfg(not(any(feature = "aws-msk-iam", feature = "google")))]
#[test]
fn cloud_files_name_the_feature_that_they_need() {
    let broker = Broker::with_topic("orders", 1);
    for (name, feature) in [
        ("msk-iam.properties", "`aws-msk-iam`"),
        ("google-oauth.properties", "`google`"),
    ] {
        let path = path_of(name);
        let ended = crate::process::run(&[
            "consume",
            "-F",
            path.to_str().unwrap(),
            "-b",
            &broker.address,
            "-t",
            "orders",
        ]);
        assert_eq!(ended.code, Some(2));
        assert!(ended.stderr.contains(feature), "{}", ended.stderr);
    }
}
