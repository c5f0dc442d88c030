//! Stores that change under a running consumer.

use consumer_app::Consumer;

use super::*;

/// Closes the consumer's connections, and requests an offset over a new one.
async fn reconnect(broker: &TestBroker, consumer: &Consumer) -> Result<(), String> {
    broker.kill_node(1).await.unwrap();
    broker.restart_node(1).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    let offsets = consumer.end_offsets(&[TopicPartition::new("t", 0)]).await;
    offsets.map(drop).map_err(|error| error.to_string())
}

#[test]
fn a_renewed_store_applies_to_the_next_connection() {
    for (key, listener, accepted, rejected, reason) in [
        (
            "ssl.truststore.location",
            "san",
            "ca.crt",
            "other-ca.crt",
            "untrusted CA",
        ),
        (
            "ssl.keystore.location",
            "required",
            "client.pem",
            "stranger.pem",
            "client certificate",
        ),
        (
            "ssl.crl.location",
            "san",
            "ca.crl",
            "expired.crl",
            "CRL has expired",
        ),
    ] {
        run(async {
            let broker = broker("localhost", listener::named(listener));
            let store = tempfile::NamedTempFile::new().unwrap();
            fs::copy(fixture(accepted), &store).unwrap();
            let paths = [
                ("ssl.truststore.location", &*fixture("ca.crt")),
                (key, store.path()),
            ];
            let consumer = client(&broker, &paths).spawn_local().unwrap();
            reconnect(&broker, &consumer).await.unwrap();
            fs::copy(fixture(rejected), &store).unwrap();
            let error = reconnect(&broker, &consumer).await.unwrap_err();
            assert!(error.contains(reason), "{error}");
            fs::copy(fixture(accepted), &store).unwrap();
            reconnect(&broker, &consumer).await.unwrap();
        });
    }
}

#[test]
fn incomplete_files_leave_the_previous_stores_in_use() {
    run(async {
        let broker = broker("localhost", listener::named("required"));
        let directory = tempfile::tempdir().unwrap();
        let [ca, certificate, key] = ["ca.crt", "client.crt", "client.key"].map(|name| {
            let path = directory.path().join(name);
            fs::copy(fixture(name), &path).unwrap();
            path
        });
        let paths = [
            ("ssl.ca.location", &*ca),
            ("ssl.certificate.location", &certificate),
            ("ssl.key.location", &key),
        ];
        let consumer = client(&broker, &paths).spawn_local().unwrap();

        let [first, second] =
            ["other-ca.crt", "ca.crt"].map(|name| fs::read(fixture(name)).unwrap());
        let bundle = [&*first, &second].concat();
        for length in [
            0,
            100,
            first.len() + 3,
            first.len() + 15,
            first.len() + 100,
            bundle.len() - 8,
        ] {
            fs::write(&ca, &bundle[..length]).unwrap();
            assert_eq!(
                reconnect(&broker, &consumer).await,
                Ok(()),
                "{length} bytes"
            );
        }
        fs::remove_file(&ca).unwrap();
        reconnect(&broker, &consumer).await.unwrap();
        fs::write(&ca, bundle).unwrap();

        // The new certificate takes effect only once its key has arrived.
        fs::copy(fixture("stranger.pem"), certificate).unwrap();
        reconnect(&broker, &consumer).await.unwrap();
        fs::copy(fixture("stranger.pem"), key).unwrap();
        let error = reconnect(&broker, &consumer).await.unwrap_err();
        assert!(error.contains("issued by CN=other-ca"), "{error}");
    });
}

/// The broker rejects the first key, so a connection proves that the second one is in use.
#[test]
fn a_key_and_its_password_are_read_again_in_either_order() {
    for key in ["ssl.keystore.location", "ssl.keystore.key"] {
        for is_password_first in [true, false] {
            run(async {
                let broker = broker("localhost", listener::named("required"));
                let directory = tempfile::tempdir().unwrap();
                let store = directory.path().join("store");
                let password = directory.path().join("password");
                let placeholder =
                    |name| format!("${{directory:{}:{name}}}", directory.path().display());
                fs::copy(fixture("stranger.pem"), &store).unwrap();
                fs::write(&password, "earlier").unwrap();
                let builder = client(&broker, &[("ssl.truststore.location", &fixture("ca.crt"))])
                    .set("config.providers", "directory")
                    .set("ssl.key.password", &placeholder("password"));
                let builder = match key {
                    "ssl.keystore.location" => builder.set(key, store.to_str().unwrap()),
                    _ => builder
                        .set(key, &placeholder("store"))
                        .set("ssl.keystore.certificate.chain", &placeholder("store")),
                };
                let consumer = builder.spawn_local().unwrap();
                let mut changes = [
                    (store, fs::read(fixture("pbe-sha1-3des.pem")).unwrap()),
                    (password, b"changeit\n".to_vec()),
                ];
                if is_password_first {
                    changes.reverse();
                }
                for (path, content) in changes {
                    let error = reconnect(&broker, &consumer).await.unwrap_err();
                    assert!(error.contains("client certificate"), "{error}");
                    fs::write(path, content).unwrap();
                }
                reconnect(&broker, &consumer).await.unwrap();
            });
        }
    }
}

#[test]
fn a_missing_password_file_does_not_prevent_a_renewal() {
    run(async {
        let broker = broker("localhost", listener::named("required"));
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("store");
        let password = directory.path().join("password");
        fs::copy(fixture("stranger.pem"), &store).unwrap();
        fs::write(&password, "changeit").unwrap();
        let paths = [
            ("ssl.truststore.location", &*fixture("ca.crt")),
            ("ssl.keystore.location", &store),
        ];
        let placeholder = format!("${{directory:{}:password}}", directory.path().display());
        let consumer = client(&broker, &paths)
            .set("config.providers", "directory")
            .set("ssl.key.password", &placeholder)
            .spawn_local()
            .unwrap();
        fs::remove_file(password).unwrap();
        fs::copy(fixture("pbe-sha1-3des.pem"), &store).unwrap();
        reconnect(&broker, &consumer).await.unwrap();
    });
}

/// As with `ssl.keystore.location=<(vault read ...)` in a shell.
#[cfg(target_os = "linux")]
#[test]
fn a_pipe_is_read_once_while_other_stores_reload() {
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;
    run(async {
        let broker = broker("localhost", listener::named("required"));
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer
            .write_all(&fs::read(fixture("client.pem")).unwrap())
            .unwrap();
        drop(writer);
        let ca = tempfile::NamedTempFile::new().unwrap();
        fs::copy(fixture("other-ca.crt"), &ca).unwrap();
        let consumer = client(&broker, &[("ssl.truststore.location", ca.path())])
            .set(
                "ssl.keystore.location",
                &format!("/dev/fd/{}", reader.as_raw_fd()),
            )
            .spawn_local()
            .unwrap();
        fs::copy(fixture("ca.crt"), &ca).unwrap();
        reconnect(&broker, &consumer).await.unwrap();
    });
}
