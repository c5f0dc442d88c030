//! Headers, proxies, client certificates and OAuth, and the `check` of them.

use std::process::Command;
use std::sync::Arc;

use consumer_app::schema::{ErrorKind, SchemaRegistry, TokenFuture, TokenSource};
use consumer_app::{Consumer, ConsumerConfig};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};
use test_broker::TestBroker;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::support::{ID_ONLY, Registry, SEVEN, configured, output, to_json, with_guid};

#[tokio::test]
async fn headers_are_layered_expanded_and_sent() {
    let (registry, file) = (Registry::start(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&file, "key=secret").unwrap();
    let earlier = ConsumerConfig::from_pairs([
        ("schema.registry.url", registry.url.as_str()),
        ("request.header.X-Tenant", "old"),
        (
            "request.header.X-Api-Key",
            &format!("${{file:{}:key}}", file.path().display()),
        ),
        ("config.providers", "file"),
        (
            "config.providers.file.class",
            "org.apache.kafka.common.config.provider.FileConfigProvider",
        ),
    ]);
    let later = ConsumerConfig::from_pairs([("schema.registry.request.header.X-Tenant", "new")]);
    let config = earlier.unwrap().overridden_by(&later.unwrap());
    let client = SchemaRegistry::builder(&config).unwrap().build().unwrap();
    to_json(&client, SEVEN).await.unwrap();
    let headers = registry.state().requests.pop().unwrap();
    assert_eq!(
        [&headers["x-tenant"], &headers["x-api-key"]],
        ["new", "secret"]
    );
}

#[tokio::test]
async fn requests_go_through_the_proxy() {
    let (registry, proxy) = (Registry::start(), Registry::start());
    let port = proxy.url.rsplit(':').next().unwrap();
    for (settings, credentials) in [
        (format!("proxy.host=127.0.0.1\nproxy.port={port}"), None),
        (
            format!("schema.registry.proxy=http://u:secret@127.0.0.1:{port}"),
            Some("Basic dTpzZWNyZXQ="),
        ),
    ] {
        let client = configured(&format!("schema.registry.url={}\n{settings}", registry.url));
        to_json(&client, SEVEN).await.unwrap();
        let state = &mut *proxy.state();
        assert_eq!(
            state.uris.pop(),
            Some(format!("{}/schemas/ids/1", registry.url))
        );
        let headers = state.requests.pop().unwrap();
        let sent = headers.get("proxy-authorization");
        assert_eq!(sent.map(String::as_str), credentials);
    }
    assert!(registry.state().requests.is_empty());
}

#[test]
fn settings_that_cannot_be_applied_are_rejected() {
    for (settings, named) in [
        ("proxy.host=localhost", "proxy.port"),
        ("proxy.host=u:secret@localhost\nproxy.port=1", "proxy.host"),
        (
            "schema.registry.proxy=socks5://u:secret@localhost",
            "schema.registry.proxy",
        ),
        ("request.header.a/b=secret", "request.header."),
        ("request.header.a=secret\\u0001x", "request.header."),
        ("schema.registry.ssl.provider=BCJSSE", "ssl.provider"),
        (
            "schema.registry.ssl.enabled.protocols=TLSv9",
            "ssl.enabled.protocols",
        ),
        ("context.name.strategy=com.example.Contexts", "/contexts/"),
        (
            "bearer.auth.credentials.source=OAUTHBEARER",
            "bearer.auth.issuer.endpoint.url",
        ),
        (
            "bearer.auth.credentials.source=SASL_OAUTHBEARER_INHERIT",
            "sasl.oauthbearer.token.endpoint.url",
        ),
    ] {
        let text = format!("schema.registry.url=https://localhost\n{settings}");
        let config = ConsumerConfig::from_properties(&text).unwrap();
        let error = SchemaRegistry::from_config(&config)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(named) && !error.contains("secret"),
            "{error}"
        );
    }
    assert!(ConsumerConfig::from_pairs([("schema.registry.ssl.keystore.kye", "x")]).is_err());
}

/// Responds to every request with `body`. Returns the URL.
pub(crate) async fn serve_https(tls: rustls::ServerConfig, body: Value) -> String {
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let body = body.to_string();
        let response = format!(
            "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        while let Ok((socket, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(socket).await {
                let mut lines = BufReader::new(stream).lines();
                while !lines.next_line().await.unwrap().unwrap().is_empty() {}
                let stream = lines.get_mut();
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.shutdown().await.unwrap();
            }
        }
    });
    url
}

/// Only one server of each case has TLS. It accepts one cipher suite, so the supplied provider
/// decides the outcome.
#[tokio::test]
async fn supplied_crypto_provider_serves_the_registry_and_its_token_endpoint() {
    let with_only = |suite| CryptoProvider {
        cipher_suites: vec![suite],
        ..aws_lc_rs::default_provider()
    };
    let (accepted, other) = (
        aws_lc_rs::cipher_suite::TLS13_AES_256_GCM_SHA384,
        aws_lc_rs::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    );
    let server = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = server.signing_key.serialize_der().try_into().unwrap();
    let tls = rustls::ServerConfig::builder_with_provider(with_only(accepted).into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![server.cert.der().clone()], key);
    let body = json!({"schema": ID_ONLY, "access_token": "abc", "expires_in": 3600});
    let https = serve_https(tls.unwrap(), body).await;
    let (plain, broker) = (
        Registry::start(),
        TestBroker::builder().start().await.unwrap(),
    );
    let oauth = cfg!(feature = "oidc").then(|| {
        format!(
            "schema.registry.url={}\nbearer.auth.credentials.source=OAUTHBEARER\n\
             bearer.auth.issuer.endpoint.url={https}\nbearer.auth.client.id=u\nbearer.auth.client.secret=secret",
            plain.url
        )
    });
    for settings in oauth
        .into_iter()
        .chain([format!("schema.registry.url={https}")])
    {
        for (suite, is_accepted) in [(accepted, true), (other, false)] {
            let consumer = Consumer::builder()
                .bootstrap_servers(&broker.bootstrap_servers())
                .config(&ConsumerConfig::from_properties(&settings).unwrap())
                .set(
                    "schema.registry.ssl.truststore.certificates",
                    server.cert.pem().as_str(),
                )
                .tls_crypto_provider(with_only(suite))
                .set("security.protocol", "PLAINTEXT");
            let consumer = consumer.build().await.unwrap();
            let client = SchemaRegistry::builder(consumer.config()).unwrap();
            let result = to_json(&client.build().unwrap(), SEVEN).await;
            assert_eq!(result.is_ok(), is_accepted, "{settings}: {result:?}");
        }
    }
}

#[tokio::test]
async fn a_pem_client_key_and_the_hostname_setting_apply() {
    let [server, user] = ["registry.test", "user.test"]
        .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut users = rustls::RootCertStore::empty();
    users.add(user.cert.der().clone()).unwrap();
    let users = WebPkiClientVerifier::builder_with_provider(users.into(), Arc::clone(&provider));
    let key = server.signing_key.serialize_der().try_into().unwrap();
    let tls = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(users.build().unwrap())
        .with_single_cert(vec![server.cert.der().clone()], key);
    let url = serve_https(tls.unwrap(), json!({"schema": ID_ONLY})).await;
    let settings = [
        ("SSL_ENDPOINT_IDENTIFICATION_ALGORITHM", "none".to_owned()),
        ("URL", url),
        ("SSL_TRUSTSTORE_CERTIFICATES", server.cert.pem()),
        ("SSL_KEYSTORE_KEY", user.signing_key.serialize_pem()),
        ("SSL_KEYSTORE_CERTIFICATE_CHAIN", user.cert.pem()),
    ];
    for (range, is_accepted) in [(0..5, true), (1..5, false), (0..3, false)] {
        let variables = settings[range.clone()].iter();
        let variables = variables.map(|(name, value)| (format!("K_SCHEMA_REGISTRY_{name}"), value));
        let mut config = ConsumerConfig::from_env("K_", variables).unwrap();
        if is_accepted {
            // Java's way to turn the verification off.
            let key = "schema.registry.ssl.endpoint.identification.algorithm";
            config.set(key, "").unwrap();
        }
        let client = SchemaRegistry::builder(&config).unwrap().build().unwrap();
        let result = to_json(&client, SEVEN).await;
        assert_eq!(result.is_ok(), is_accepted, "{range:?}: {result:?}");
    }
}

#[cfg(feature = "oidc")]
#[tokio::test]
async fn one_oauth_token_serves_many_lookups() {
    for settings in [
        "bearer.auth.credentials.source=OAUTHBEARER\nbearer.auth.issuer.endpoint.url=ISSUER\n\
         bearer.auth.client.id=u\nschema.registry.bearer.auth.client.secret=secret\nbearer.auth.scope=read",
        "bearer.auth.credentials.source=SASL_OAUTHBEARER_INHERIT\nsasl.oauthbearer.token.endpoint.url=ISSUER\n\
         sasl.oauthbearer.client.id=kafka\nsasl.oauthbearer.client.secret=secret\nbearer.auth.client.id=u",
    ] {
        let (registry, issuer) = (Registry::start(), Registry::start());
        let token = json!({"access_token": "abc", "token_type": "Bearer", "expires_in": 3600});
        issuer.state().routes.insert("/token".to_owned(), token);
        let settings = settings.replace("ISSUER", &format!("{}/token", issuer.url));
        let text = format!("schema.registry.url={}\n{settings}", registry.url);
        let config = ConsumerConfig::from_properties(&text).unwrap();
        let build = || SchemaRegistry::builder(&config).unwrap().build().unwrap();
        let client = build();
        for bytes in [SEVEN, &with_guid(1, b"\x0e")] {
            to_json(&client, bytes).await.unwrap();
            let request = registry.state().requests.pop().unwrap();
            assert_eq!(request["authorization"], "Bearer abc");
        }
        let requests = std::mem::take(&mut issuer.state().requests);
        let sent = Vec::from_iter(requests.iter().map(|request| &request["authorization"]));
        assert_eq!(sent, ["Basic dTpzZWNyZXQ="]);

        issuer.state().failures = vec![(401, r#"{"error":"invalid_client"}"#)];
        let error = to_json(&build(), SEVEN).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(error.to_string().contains("invalid_client"), "{error}");
    }
}

#[tokio::test]
async fn a_token_source_learns_of_a_rejected_token() {
    struct Source(UnboundedSender<String>);
    impl TokenSource for Source {
        fn token(&self) -> TokenFuture<'_> {
            Box::pin(async { Ok("abc".to_owned()) })
        }

        fn rejected(&self, token: &str) {
            self.0.send(token.to_owned()).unwrap();
        }
    }
    let (registry, (sender, mut rejected)) = (Registry::start(), unbounded_channel());
    let builder = consumer_app::schema::Client::builder(&registry.url);
    let client = builder.token_source(Source(sender)).build().unwrap();
    for (id, status, expected) in [(1, 503, None), (2, 401, Some("abc"))] {
        registry.state().failures = vec![(status, "")];
        let error = to_json(&client, &with_guid(id, b"")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert_eq!(rejected.try_recv().ok().as_deref(), expected);
    }
}

#[tokio::test]
async fn check_tests_each_registry_url() {
    let broker = TestBroker::builder().start().await.unwrap();
    let (registry, other) = (Registry::start(), Registry::start());
    registry
        .state()
        .routes
        .insert("/subjects".to_owned(), json!([]));
    let one = registry.url.replace("//", "//u:secret@");
    let two = format!("{one},{}", other.url);
    for (urls, failure, code, statuses, detail) in [
        (one.as_str(), None, 0, ["ok"].as_slice(), "accepts"),
        (&one, Some((403, "")), 0, &["ok"], "accepts"),
        (&one, Some((401, "")), 1, &["failed"], "credentials"),
        (
            &one,
            Some((200, "<html>")),
            1,
            &["failed"],
            "schema.registry.url",
        ),
        (&two, Some((503, "")), 0, &["warning", "ok"], "503"),
        ("u:secret@localhost", None, 2, &[], "schema.registry.url"),
    ] {
        registry.state().failures = Vec::from_iter(failure);
        let mut command = Command::new(env!("CARGO_BIN_EXE_consumer-app"));
        command
            .args(["check", "--json", "--timeout-ms", "60000"])
            .args(["-b", &broker.bootstrap_servers()])
            .args(["-X", &format!("schema.registry.url={urls}")]);
        let output = output(command).await;
        let text = String::from_utf8_lossy(&output.stdout);
        let findings = text.lines().map(|line| line.parse::<Value>().unwrap());
        let found = findings
            .filter(|finding| {
                finding["subject"]
                    .as_str()
                    .unwrap()
                    .starts_with("registry ")
            })
            .map(|finding| finding["status"].clone());
        assert_eq!(Vec::from_iter(found), statuses, "{text}");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(text.contains(detail) && !text.contains("secret"), "{text}");
    }
}
