//! Certificates, stores and TLS settings, from the configuration to the first record. Also runs
//! with `tls-openssl`.
#![cfg(feature = "tls")]

mod cases;
mod listener;
mod reload;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use consumer_app::testing::{builder, run};
use consumer_app::{ConsumerBuilder, TopicPartition};
use rustls::ServerConfig;
use test_broker::TestBroker;

use self::cases::Case;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/certificates/fixtures")
        .join(name)
}

/// A broker with one record in topic `t`.
fn broker(host: &str, listener: Arc<ServerConfig>) -> TestBroker {
    let broker = TestBroker::builder()
        .topic("t", 1)
        .advertised(1, host, 9093);
    let broker = broker.tls(listener).start_in_memory().unwrap();
    broker.produce("t", 0, ["value"]).unwrap();
    broker
}

fn client(broker: &TestBroker, paths: &[(&str, &Path)]) -> ConsumerBuilder {
    let client = builder(broker).set("security.protocol", "SSL");
    paths.iter().fold(client, |client, (key, path)| {
        client.set(key, path.to_str().unwrap())
    })
}

async fn read(builder: ConsumerBuilder) -> Result<(), String> {
    let reading = async {
        let mut consumer = builder.spawn_local()?;
        consumer.assign([TopicPartition::new("t", 0)]).await?;
        consumer.poll(Duration::from_secs(10)).await
    };
    let records = reading.await.map_err(|error| error.to_string())?;
    (records.len() == 1)
        .then_some(())
        .ok_or_else(|| "no record".to_owned())
}

#[test]
fn every_case_has_its_expected_result() {
    let mismatch = |case: &Case| {
        case.mismatch(&run(async {
            let broker = broker(case.host(), listener::named(case.broker));
            let settings = case.settings.iter();
            read(settings.fold(builder(&broker), |all, (key, value)| all.set(key, value))).await
        }))
    };
    let mismatches: Vec<_> = Case::all(&fixture(""))
        .iter()
        .filter_map(mismatch)
        .collect();
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn a_broker_without_the_key_of_a_pinned_certificate_is_rejected() {
    for certificate in ["san.pem", "v1.pem", "ca-true.pem"] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            run(async {
                let broker = broker("localhost", listener::serving(certificate, "stranger.pem"));
                let client = client(
                    &broker,
                    &[("ssl.truststore.location", &fixture(certificate))],
                );
                let error = read(client.set("ssl.enabled.protocols", version))
                    .await
                    .unwrap_err();
                assert!(error.contains("handshake signature"), "{error}");
            });
        }
    }
}

#[test]
fn a_ca_directory_with_hashed_names_is_limited_to_them() {
    run(async {
        let broker = broker("localhost", listener::named("san"));
        let directory = tempfile::tempdir().unwrap();
        let add = |from, to| fs::copy(fixture(from), directory.path().join(to)).unwrap();
        let connect = || read(client(&broker, &[("ssl.ca.location", directory.path())]));
        add("three.jks", "unrelated");
        assert!(
            connect()
                .await
                .unwrap_err()
                .contains("no certificate found")
        );
        add("ca.crt", "ca.crt");
        connect().await.unwrap();
        add("other-ca.crt", "0123abcd.0");
        assert!(connect().await.unwrap_err().contains("untrusted CA"));
        add("ca.crt", "0123abcd.1");
        connect().await.unwrap();
    });
}

#[test]
fn probe_selects_the_system_trust_store() {
    run(async {
        let broker = broker("localhost", listener::named("san"));
        let probed = read(client(&broker, &[]).set("ssl.ca.location", "probe")).await;
        assert_eq!(
            probed.unwrap_err(),
            read(client(&broker, &[])).await.unwrap_err()
        );
    });
}

#[test]
fn typed_methods_enable_tls_and_replace_earlier_stores() {
    run(async {
        let broker = broker("localhost", listener::named("required"));
        let text = |name| fs::read_to_string(fixture(name)).unwrap();
        let earlier = || {
            builder(&broker)
                .set("ssl.ca.location", "missing")
                .set("ssl.key.pem", "invalid")
                .tls_trust_store(fixture("ca.crt"), None)
        };
        let store = |password| earlier().tls_key_store(fixture("three.jks"), Some(password));
        for client in [
            store("changeit"),
            store("wrong")
                .tls_client_certificate(fixture("client.crt"), fixture("dek-aes128.pem"))
                .tls_key_password("changeit"),
            store("wrong")
                .tls_ca_pem(&text("ca.crt"))
                .tls_client_certificate_pem(&text("client.crt"), &text("client.key")),
        ] {
            read(client).await.unwrap();
        }
        for (client, expected) in [
            (store("changeit "), "the configured password"),
            (
                store("changeit").tls_revocation_list(fixture("expired.crl")),
                "CRL has expired",
            ),
            (
                store("changeit").tls_revocation_list(""),
                "the path is empty",
            ),
            (
                store("changeit")
                    .set("security.protocol", "SASL_PLAINTEXT")
                    .set("sasl.mechanism", "PLAIN")
                    .tls(),
                "sasl.",
            ),
            (
                earlier().tls_key_store(text("client.pem"), None),
                "expected a path",
            ),
        ] {
            let error = read(client).await.unwrap_err();
            assert!(
                error.contains(expected) && !error.contains("PRIVATE KEY"),
                "{error}"
            );
        }
    });
}
