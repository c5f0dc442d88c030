//! Lookups, credentials and the classes of failure.

use std::io::{BufRead, BufReader, Write};
use std::sync::Arc;
use std::time::Duration;

use consumer_app::ConsumerConfig;
use consumer_app::schema::{Client, ErrorKind, SchemaRegistry};
use futures_util::future::try_join_all;

use crate::support::{ID_ONLY, Registry, SEVEN, configured, framed, to_json, with_guid};

async fn failure(client: &Client, bytes: &[u8]) -> ErrorKind {
    to_json(client, bytes).await.unwrap_err().kind()
}

#[tokio::test]
async fn each_schema_and_reference_is_requested_once_until_evicted() {
    let registry = Registry::start();
    for id in 2..=4 {
        registry.add(id, "AVRO", r#"["R"]"#, &[("R", 1)]);
    }
    let client = Client::builder(&registry.url)
        .cache_capacity(2)
        .build()
        .unwrap();
    for (id, requests) in [(2, 2), (3, 3), (2, 3), (4, 4), (2, 4), (3, 5)] {
        let bytes = framed(id, b"\0\x0e");
        try_join_all((0..50).map(|_| to_json(&client, &bytes)))
            .await
            .unwrap();
        assert_eq!(registry.state().requests.len(), requests);
    }
}

#[tokio::test]
async fn only_the_registrys_own_404_means_an_unknown_schema() {
    let registry = Registry::start();
    assert_eq!(
        failure(&registry.client(), &framed(9, b"")).await,
        ErrorKind::UnknownSchema
    );
    for status in [200, 302, 401, 403, 404, 429, 500, 503] {
        for body in ["<html>", r#"{"error_code":404}"#] {
            for bytes in [SEVEN, &with_guid(1, b"\x0e")] {
                registry.state().failures = vec![(status, body); 2];
                assert_eq!(
                    failure(&registry.client(), bytes).await,
                    ErrorKind::Unavailable,
                    "{status} {body}"
                );
            }
        }
    }
}

/// Redpanda's registry responds with 403 to an id that does not exist.
#[tokio::test]
async fn a_403_means_an_unknown_schema_only_if_the_credentials_are_accepted() {
    const FORBIDDEN: (u16, &str) = (403, r#"{"error_code":403,"message":"missing ACLs"}"#);
    const SUBJECTS: (u16, &str) = (200, r#"["t-value"]"#);
    let registry = Registry::start();
    for bytes in [SEVEN, &with_guid(1, b"\x0e")] {
        for (responses, expected) in [
            (
                &[FORBIDDEN, SUBJECTS, FORBIDDEN][..],
                Some(ErrorKind::UnknownSchema),
            ),
            (&[FORBIDDEN, FORBIDDEN], Some(ErrorKind::Unavailable)),
            (&[FORBIDDEN, (503, "")], Some(ErrorKind::Unavailable)),
            (&[FORBIDDEN, (200, "<html>")], Some(ErrorKind::Unavailable)),
            // The registry rejected all requests, and has just recovered.
            (&[FORBIDDEN, SUBJECTS], None),
        ] {
            registry.state().failures = responses.iter().rev().copied().collect();
            let result = to_json(&registry.client(), bytes).await;
            assert_eq!(
                result.err().map(|error| error.kind()),
                expected,
                "{responses:?}"
            );
        }
    }
}

/// A grant or a rotated password reaches the replicas of a registry one after another.
#[tokio::test]
async fn a_schema_that_one_url_forbids_is_requested_from_the_others() {
    const FORBIDDEN: (u16, &str) = (403, r#"{"error_code":403,"message":"missing ACLs"}"#);
    const HIDDEN: &[(u16, &str)] = &[FORBIDDEN, (200, "[]"), FORBIDDEN];
    const DOWN: &[(u16, &str)] = &[(503, "")];
    let first = Registry::start();
    let second = Registry::start();
    let urls = format!("{},{}", first.url, second.url);
    for (of_first, of_second, expected) in [
        (HIDDEN, &[][..], None),
        (HIDDEN, HIDDEN, Some(ErrorKind::UnknownSchema)),
        // The replica that is down may be the only one with the grant.
        (HIDDEN, DOWN, Some(ErrorKind::Unavailable)),
        (DOWN, HIDDEN, Some(ErrorKind::Unavailable)),
    ] {
        first.state().failures = of_first.to_vec();
        second.state().failures = of_second.to_vec();
        let client = Client::builder(&urls).build().unwrap();
        let error = to_json(&client, SEVEN).await.err();
        assert_eq!(error.map(|error| error.kind()), expected, "{of_second:?}");
    }
}

#[tokio::test]
async fn an_error_code_counts_although_its_message_is_no_text() {
    let registry = Registry::start();
    registry.state().failures = vec![(404, r#"{"error_code":40403,"message":{"a":1}}"#)];
    let client = Client::builder(&registry.url).build().unwrap();
    let error = to_json(&client, SEVEN).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::UnknownSchema);
}

#[tokio::test]
async fn a_message_is_omitted_if_it_may_quote_a_proxys_credentials() {
    const BODY: &str = r#"{"error_code":40301,"message":"denied: dTpzZWNyZXQ="}"#;
    let registry = Registry::start();
    let proxy = Registry::start();
    for (credentials, shown) in [
        ("u:secret@", "(error code 40301)"),
        ("", "(error code 40301: denied: dTpzZWNyZXQ=)"),
    ] {
        proxy.state().failures = vec![(403, BODY); 2];
        let proxy_url = proxy.url.replace("//", &format!("//{credentials}"));
        let builder = Client::builder(&registry.url).proxy(&proxy_url);
        let error = to_json(&builder.build().unwrap(), SEVEN).await.unwrap_err();
        assert!(error.to_string().contains(shown), "{error}");
    }
}

#[tokio::test]
async fn an_error_has_the_subject_and_the_registrys_reason_without_secrets() {
    let registry = Registry::start();
    let url = &registry.url;
    let with_password = url.replace("//", "//u:se%63ret@");
    let long = format!("secret{}", "x".repeat(1000));
    for (settings, quoted, shown) in [
        (
            format!("{url}\nbasic.auth.user.info=u:secret"),
            "secret dTpzZWNyZXQ=",
            "*** ***",
        ),
        (with_password, "secret dTpzZWNyZXQ=", "*** ***"),
        (
            format!("{url}\nbearer.auth.token=secret"),
            "a\nsecret",
            "a ***",
        ),
        (
            format!("{url}\nrequest.header.X-Key=Key secret"),
            "secret",
            "***",
        ),
        (
            format!("{url}\nrequest.header.Cookie=session=secret; lang=en"),
            "session=secret; lang=en",
            "***",
        ),
        (
            format!("{url}/?v=2&key=a%2Fsecret"),
            "v=2&key=a%2Fsecret a%2Fsecret a/secret 2",
            "*** *** *** 2",
        ),
        (
            format!("{url}\nbearer.auth.token=secret"),
            &long,
            &format!("***{}", "x".repeat(289)),
        ),
    ] {
        let body = serde_json::json!({"error_code": 40301, "message": format!("denied: {quoted}")});
        registry.state().failures = vec![(403, &*body.to_string().leak()); 2];
        let client = configured(&format!("schema.registry.url={settings}"));
        let subject = consumer_app::schema::Subject::ValueOf("t");
        let error = client.payload_of(subject, SEVEN, None).await.err().unwrap();
        assert_eq!(
            error.to_string(),
            format!(
                "schema 1: subject \"t-value\": registry {url}: HTTP 403 Forbidden (error code 40301: \
                 denied: {shown}); check the registry credentials and their permissions"
            )
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_registry_is_an_outage() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client = configured(&format!(
        "schema.registry.url=http://u:secret@{}\nhttp.read.timeout.ms=60000",
        silent.local_addr().unwrap()
    ));
    let start = tokio::time::Instant::now();
    let error = to_json(&client, SEVEN).await.unwrap_err();
    assert_eq!(
        (error.kind(), start.elapsed()),
        (ErrorKind::Unavailable, Duration::from_secs(60))
    );
    assert!(!format!("{error:?}").contains("secret"));
}

#[tokio::test]
async fn the_client_fails_over_and_stays_with_the_working_url() {
    let (first, second) = (Registry::start(), Registry::start());
    first.state().failures.push((503, ""));
    let client = Client::builder(&format!("{}, {}/", first.url, second.url))
        .build()
        .unwrap();
    for bytes in [SEVEN, &with_guid(1, b"\x0e")] {
        to_json(&client, bytes).await.unwrap();
    }
    assert_eq!(
        (first.state().requests.len(), second.state().requests.len()),
        (1, 2)
    );
}

#[tokio::test]
async fn credentials_come_from_the_usual_keys() {
    let registry = Registry::start();
    let url = registry.url.replace("//", "//url:secret%2F@");
    // Encoded by coreutils' base64.
    for (settings, expected) in [
        ("", "Basic dXJsOnNlY3JldC8="),
        (
            "basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=u:secret",
            "Basic dTpzZWNyZXQ=",
        ),
        (
            "schema.registry.basic.auth.user.info=u:secret",
            "Basic dTpzZWNyZXQ=",
        ),
        ("bearer.auth.token=secret", "Bearer secret"),
    ] {
        to_json(
            &configured(&format!("schema.registry.url={url}\n{settings}")),
            SEVEN,
        )
        .await
        .unwrap();
        let request = registry.state().requests.pop().unwrap();
        assert_eq!(request["authorization"], expected);
    }
}

#[test]
fn invalid_settings_are_named_without_their_values() {
    for (key, value) in [
        ("schema.registry.url", ""),
        ("schema.registry.url", "u:secret@localhost"),
        ("schema.registry.url", "http://u:1/secret@localhost"),
        ("basic.auth.user.info", "secret"),
        ("bearer.auth.credentials.source", "CUSTOM"),
    ] {
        let config =
            ConsumerConfig::from_pairs([("schema.registry.url", "http://localhost"), (key, value)])
                .unwrap();
        let error = SchemaRegistry::from_config(&config)
            .unwrap_err()
            .to_string();
        assert!(error.contains(key) && !error.contains("secret"), "{error}");
    }
}

#[tokio::test]
async fn https_uses_the_registrys_own_ca() {
    let [identity, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
    let key = identity.signing_key.serialize_der().try_into().unwrap();
    let server = rustls::ServerConfig::builder_with_provider(
        rustls::crypto::aws_lc_rs::default_provider().into(),
    )
    .with_safe_default_protocol_versions()
    .unwrap()
    .with_no_client_auth()
    .with_single_cert(vec![identity.cert.der().clone()], key);
    let (server, listener) = (
        Arc::new(server.unwrap()),
        std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let body = serde_json::json!({"schema": ID_ONLY}).to_string();
        for socket in listener.incoming().take(2) {
            let mut stream = rustls::StreamOwned::new(
                rustls::ServerConnection::new(Arc::clone(&server)).unwrap(),
                socket.unwrap(),
            );
            if BufReader::new(&mut stream)
                .lines()
                .map_while(Result::ok)
                .any(|line| line.is_empty())
            {
                write!(
                    stream,
                    "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                )
                .unwrap();
            }
        }
    });
    for (ca, expected) in [(other, Some(ErrorKind::Unavailable)), (identity, None)] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, ca.cert.pem()).unwrap();
        let client = configured(&format!(
            "schema.registry.url=https://{address}\nschema.registry.ssl.truststore.location={}",
            file.path().display()
        ));
        assert_eq!(
            to_json(&client, SEVEN)
                .await
                .err()
                .map(|error| error.kind()),
            expected
        );
    }
}

#[tokio::test]
async fn invalid_and_oversized_schemas_are_unusable() {
    let registry = Registry::start();
    let names = Vec::from_iter((0..257).map(|index| index.to_string()));
    let many = Vec::from_iter(names.iter().map(|name| (name.as_str(), 1)));
    let remote = format!(r#"{{"$ref":"{}/schemas/ids/1"}}"#, registry.url);
    for (format, schema, references) in [
        ("AVRO", "{", [].as_slice()),
        ("AVRO", ID_ONLY, &[("missing", 9)]),
        ("AVRO", ID_ONLY, &many),
        ("AVRO", &(" ".repeat(8 << 20) + ID_ONLY), &[]),
        ("AVRO", &"[".repeat(10_000), &[]),
        ("PROTOBUF", &"message A {".repeat(10_000), &[]),
        ("PROTOBUF", "import \"cycle\";", &[("cycle", 2)]),
        (
            "PROTOBUF",
            &"message A { // }\n /* } **/ option a = '\\'}';".repeat(10_000),
            &[],
        ),
        ("JSON", &remote, &[]),
        ("XML", "", &[]),
    ] {
        registry.add(2, format, schema, references);
        assert_eq!(
            failure(&registry.client(), &framed(2, b"0")).await,
            ErrorKind::UnusableSchema,
            "{schema:.40}"
        );
    }
}

#[tokio::test]
async fn a_failed_lookup_evicts_no_schema() {
    let registry = Registry::start();
    let client = Client::builder(&registry.url)
        .cache_capacity(1)
        .build()
        .unwrap();
    for id in [1, 8, 9, 1] {
        assert_eq!(to_json(&client, &framed(id, &[2])).await.is_ok(), id == 1);
    }
    assert_eq!(registry.state().requests.len(), 3);
}
