//! The token requests that each dialect's settings produce, against an endpoint on loopback.

use std::net::SocketAddr;

use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use consumer_app::inspector::Inspector;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::LocalSet;
use tokio_rustls::TlsAcceptor;
use tower_service::Service;

use super::credentials::{assert_invalid, assert_reads, with_properties};
use super::crypto_provider::CountedRandom;
use super::*;
use crate::support::log::logged_from;

const ASSERTION_TYPE: &str =
    "client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer";

/// In these settings `~` abbreviates `sasl.oauthbearer.`.
fn keys(settings: &str) -> String {
    format!("sasl.mechanism=OAUTHBEARER\n~token.endpoint.url=$URL\n{settings}")
        .replace('~', "sasl.oauthbearer.")
}

fn java(options: &str) -> String {
    keys(&format!(
        "sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
        sasl.jaas.config=OAuthBearerLoginModule required {options};"
    ))
}

fn strimzi(options: &str) -> String {
    format!(
        "sasl.mechanism=OAUTHBEARER
        sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler
        sasl.jaas.config=OAuthBearerLoginModule required oauth.token.endpoint.uri='$URL' oauth.client.id=app {options};"
    )
}

struct Https(TcpListener, TlsAcceptor);

impl axum::serve::Listener for Https {
    type Io = tokio_rustls::server::TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            let (stream, address) = TcpListener::accept(&self.0).await.unwrap();
            if let Ok(stream) = self.1.accept(stream).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

struct Setup {
    broker: TestBroker,
    url: String,
    file: tempfile::NamedTempFile,
    /// The decoded Basic credentials and the body of each request.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Setup {
    async fn run(certificate: Option<Certificate>, test: impl AsyncFnOnce(Self)) {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&requests);
        let router = axum::Router::new().fallback(
            move |uri: Uri, headers: HeaderMap, body: String| async move {
                let basic = headers.get("authorization").map(|value| {
                    BASE64_STANDARD
                        .decode(&value.as_bytes()["Basic ".len()..])
                        .unwrap()
                });
                log.lock().unwrap().push(format!(
                    "[{}] {body}",
                    String::from_utf8(basic.unwrap_or_default()).unwrap()
                ));
                match uri.path() {
                    "/" => r#"{"access_token":"token-1","expires_in":3600}"#.into_response(),
                    "/denied" => {
                        (StatusCode::UNAUTHORIZED, r#"{"error":"invalid_client"}"#).into_response()
                    }
                    "/echo" => {
                        let query = uri.query().unwrap_or_default();
                        let key = query.rsplit(['=', '&']).next().unwrap_or_default();
                        let reason = format!("no key {key} in version 2 for {uri}");
                        let body = serde_json::json!({"error": reason}).to_string();
                        (StatusCode::UNAUTHORIZED, body).into_response()
                    }
                    "/moved" => Redirect::temporary("/").into_response(),
                    "/large" => " ".repeat(2 << 20).into_response(),
                    _ => StatusCode::NOT_FOUND.into_response(),
                }
            },
        );
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = if certificate.is_some() {
            "https"
        } else {
            "http"
        };
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        tokio::spawn(async {
            match certificate {
                Some(certificate) => {
                    axum::serve(
                        Https(listener, certificate.server().unwrap().into()),
                        router,
                    )
                    .await
                }
                None => axum::serve(listener, router).await,
            }
        });
        let test = async {
            let broker = sasl_broker(false, |settings| settings);
            produce(&broker, 0, 1);
            test(Self {
                broker,
                url,
                file: tempfile::NamedTempFile::new().unwrap(),
                requests,
            })
            .await;
        };
        LocalSet::new().run_until(test).await;
    }

    fn write(&self, content: &str) {
        std::fs::write(&self.file, content).unwrap();
    }

    fn builder(&self, properties: &str) -> ConsumerBuilder {
        let properties = properties
            .replace("$URL", &self.url)
            .replace("$FILE", self.file.path().to_str().unwrap());
        with_properties(&self.broker, &properties)
            .set("fetch.max.wait.ms", "10")
            .set("retry.backoff.ms", "1")
            .set("reconnect.backoff.ms", "1")
    }

    /// Waits for a token request that begins with `prefix`.
    async fn await_request(&self, prefix: &str) {
        let has_arrived = || {
            let requests = self.requests.lock().unwrap();
            requests.iter().any(|request| request.starts_with(prefix))
        };
        let waiting = async {
            while !has_arrived() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(60), waiting).await;
        waited.expect(prefix);
    }

    /// Reads a record and returns the token requests of all connections.
    async fn read(&self, builder: ConsumerBuilder) -> Vec<String> {
        assert_reads(builder).await;
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}

async fn assert_denied(builder: ConsumerBuilder, expected: &str) {
    let mut consumer = builder.spawn_local().unwrap();
    consumer.assign([tp(0)]).await.unwrap();
    let error = poll_error(&mut consumer).await;
    assert!(
        matches!(&error, Error::Unreachable { source } if !source.is_retriable()),
        "{error}"
    );
    let error = error.to_string();
    assert!(
        error.contains(expected) && !error.contains("hunter2"),
        "{error}"
    );
}

#[tokio::test]
async fn every_dialect_and_flow_sends_one_request_for_all_connections() {
    let secret = "[app:s+t] grant_type=client_credentials&scope=a%20b";
    let audience = &*format!("{secret}&audience=k");
    let assertion = &*format!(
        "[] grant_type=client_credentials&{ASSERTION_TYPE}&client_assertion=a.b.c&client_id=app"
    );
    let bearer =
        "[] grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=a.b.c";
    let cases = [
        (java("clientId=app clientSecret='s+t' scope='a b'"), secret),
        (
            keys(
                "~client.credentials.client.id=app\n~client.credentials.client.secret=s+t\n~scope=a b",
            ),
            secret,
        ),
        (
            keys("~method=oidc\n~client.id=app\n~client.secret=s+t\n~scope=a%20b&audience=k"),
            audience,
        ),
        (
            keys("~client.id=app\n~client.secret=s+t\n~scope=a&b\n~header.urlencode=true"),
            "[app:s%2Bt] grant_type=client_credentials&scope=a%26b",
        ),
        (keys("~client.id=app\n~assertion.file=$FILE"), assertion),
        (
            keys("~assertion.file=$FILE\n~grant.type=urn:ietf:params:oauth:grant-type:jwt-bearer"),
            bearer,
        ),
        (
            keys(
                "~assertion.file=$FILE\n~jwt.retriever.class=org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever",
            ),
            bearer,
        ),
        (
            strimzi(
                "oauth.client.secret='s+t' oauth.scope='a b' oauth.audience=k oauth.username.claim=name",
            ),
            "[app:s%2Bt] grant_type=client_credentials&scope=a%20b&audience=k",
        ),
        (
            strimzi("oauth.client.assertion.location='$FILE'"),
            assertion,
        ),
        (
            strimzi("oauth.refresh.token=r"),
            "[] grant_type=refresh_token&refresh_token=r&client_id=app",
        ),
        (
            strimzi("oauth.password.grant.username=u oauth.password.grant.password=p"),
            "[] grant_type=password&username=u&password=p&client_id=app",
        ),
    ];
    Setup::run(None, async |setup| {
        setup.write("a.b.c\n");
        for (properties, expected) in cases {
            assert_eq!(
                setup.read(setup.builder(&properties)).await,
                [expected],
                "{properties}"
            );
        }
        let typed = setup
            .builder(&keys("~scope=a b\n~assertion.file=$FILE"))
            .sasl_oidc(&setup.url, "app", "s+t");
        assert_eq!(setup.read(typed).await, [secret]);
    })
    .await;
}

#[tokio::test]
async fn a_rotated_client_secret_serves_the_next_token_request() {
    let secret = "${file:$FILE:secret}";
    for properties in [
        keys(&format!("~client.id=app\n~client.secret={secret}")),
        java(&format!("clientId=app clientSecret='{secret}'")),
        strimzi(&format!("oauth.client.secret='{secret}'")),
    ] {
        Setup::run(None, async |setup| {
            setup.write("secret=first");
            // The endpoint denies every request, so the client keeps sending them.
            let properties = properties.replace("$URL", "$URL/denied");
            let builder = setup.builder(&format!("config.providers=file\n{properties}"));
            let builder = builder.set("sasl.login.retry.backoff.max.ms", "5");
            let builder = builder.set("sasl.login.retry.backoff.ms", "5");
            let consumer = builder.spawn_local().unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            setup.await_request("[app:first]").await;
            setup.write("secret=second");
            setup.await_request("[app:second]").await;

            // A request may have been prepared before the removal, but not two.
            std::fs::remove_file(&setup.file).unwrap();
            for _ in 0..2 {
                setup.requests.lock().unwrap().clear();
                setup.await_request("[app:second]").await;
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_client_secret_rotates_although_the_endpoints_ca_file_is_gone() {
    let secret = "${file:$FILE:secret}";
    for properties in [
        keys(&format!(
            "~client.id=app\n~client.secret={secret}\nhttps.ca.location=$CA"
        )),
        java(&format!(
            "clientId=app clientSecret='{secret}' ssl.truststore.location='$CA'"
        )),
    ] {
        let certificate = CA.issue(&["127.0.0.1"], Validity::Now).unwrap();
        Setup::run(Some(certificate), async |setup| {
            let ca_file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&ca_file, CA.pem()).unwrap();
            setup.write("secret=first");
            // The endpoint denies every request, so the client keeps sending them.
            let properties = properties.replace("$URL", "$URL/denied");
            let properties = properties.replace("$CA", ca_file.path().to_str().unwrap());
            let builder = setup.builder(&format!("config.providers=file\n{properties}"));
            let builder = builder.set("sasl.login.retry.backoff.max.ms", "5");
            let builder = builder.set("sasl.login.retry.backoff.ms", "5");
            let consumer = builder.spawn_local().unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            setup.await_request("[app:first]").await;
            ca_file.close().unwrap();
            setup.write("secret=second");
            setup.await_request("[app:second]").await;
        })
        .await;
    }
}

#[tokio::test]
async fn a_client_secret_rotates_although_the_endpoints_ca_text_is_invalid() {
    let certificate = CA.issue(&["127.0.0.1"], Validity::Now).unwrap();
    Setup::run(Some(certificate), async |setup| {
        let directory = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
        write("ca", &CA.pem());
        write("secret", "first");
        let properties = keys(
            "config.providers=directory
            ~client.id=app
            ~client.secret=${directory:$DIR:secret}
            https.ca.pem=${directory:$DIR:ca}
            sasl.login.retry.backoff.ms=5
            sasl.login.retry.backoff.max.ms=5",
        );
        // The endpoint denies every request, so the client keeps sending them.
        let properties = properties.replace("$URL", "$URL/denied");
        let properties = properties.replace("$DIR", directory.path().to_str().unwrap());
        let consumer = setup.builder(&properties).spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        setup.await_request("[app:first]").await;
        write("ca", &CA.pem()[..100]);
        write("secret", "second");
        setup.await_request("[app:second]").await;
    })
    .await;
}

#[tokio::test]
async fn a_jaas_line_with_another_store_is_not_applied_in_part() {
    let certificate = CA.issue(&["127.0.0.1"], Validity::Now).unwrap();
    Setup::run(Some(certificate), async |setup| {
        let directory = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
        let write_line = |secret, store, other| {
            let store = directory.path().join(store);
            let store = format!("ssl.truststore.location='{}'", store.display());
            let options = format!("clientId=app clientSecret={secret} {store} {other}");
            write("jaas", &format!("OAuthBearerLoginModule required {options};"));
        };
        write("ca", &CA.pem());
        write_line("first", "ca", "");
        let properties = keys(
            "config.providers=directory
            sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
            sasl.jaas.config=${directory:$DIR:jaas}
            sasl.login.retry.backoff.ms=5
            sasl.login.retry.backoff.max.ms=5",
        );
        // The endpoint denies every request, so the client keeps sending them.
        let properties = properties.replace("$URL", "$URL/denied");
        let properties = properties.replace("$DIR", directory.path().to_str().unwrap());
        let consumer = setup.builder(&properties).spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        setup.await_request("[app:first]").await;

        for (store, other) in [("other", ""), ("ca", "ssl.truststore.password=new")] {
            write_line("second", store, other);
            // A request may have been prepared before the change, but not two.
            for _ in 0..2 {
                setup.requests.lock().unwrap().clear();
                setup.await_request("[app:first]").await;
            }
        }
        write_line("third", "ca", "");
        setup.await_request("[app:third]").await;
    })
    .await;
}

#[tokio::test]
async fn a_client_starts_with_the_jaas_line_that_is_current_when_it_is_built() {
    let certificate = CA.issue(&["127.0.0.1"], Validity::Now).unwrap();
    Setup::run(Some(certificate), async |setup| {
        let directory = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
        let write_line = |store| {
            let store = directory.path().join(store);
            let store = format!("ssl.truststore.location='{}'", store.display());
            let options = format!("clientId=app clientSecret=hunter2 {store}");
            write("jaas", &format!("OAuthBearerLoginModule required {options};"));
        };
        write_line("old");
        let properties = keys(
            "config.providers=directory
            sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
            sasl.jaas.config=${directory:$DIR:jaas}",
        );
        let properties = properties.replace("$DIR", directory.path().to_str().unwrap());
        let builder = setup.builder(&properties);
        write("new", &CA.pem());
        write_line("new");
        let consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        setup.await_request("[app:hunter2]").await;
    })
    .await;
}

#[test]
fn a_secret_or_a_key_in_the_url_reaches_no_output() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let mut outputs = String::new();
    let test = Setup::run(None, async |setup| {
        let url = format!("{}/echo?version=2&key=hunter2-key", setup.url);
        let builder = setup.builder("").sasl_oidc(&url, "app", "hunter2-secret");
        outputs += &format!("{builder:?}");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        let error = poll_error(&mut consumer).await;
        let reason = "no key *** in version 2 for /echo?***";
        assert!(error.to_string().contains(reason), "{error}");
        outputs += &format!("{error:?} {consumer:?} {:?}", consumer.config());
        let mut router: axum::Router = Inspector::new(consumer.handle()).router();
        for path in [
            "/",
            "/snapshot",
            "/health/live",
            "/health/ready",
            "/metrics",
        ] {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let body = router.call(request).await.unwrap().into_body();
            outputs += &String::from_utf8_lossy(&to_bytes(body, usize::MAX).await.unwrap());
        }
    });
    let (log, ()) = logged_from(tracing::Level::TRACE, || runtime.block_on(test));
    assert!(log.contains("token request failed"), "{log}");
    for text in [log, outputs] {
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[tokio::test]
async fn a_quoted_key_is_hidden_however_the_url_has_it() {
    Setup::run(None, async |setup| {
        for parameter in [
            "key=hunter2+a/b",
            "key=hunter2%2fa",
            "hunter2",
            "key=hunter2-client-secret",
        ] {
            let url = format!("{}/echo?version=2&{parameter}", setup.url);
            let builder = setup.builder("").sasl_oidc(&url, "app", "client-secret");
            let mut consumer = builder.spawn_local().unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            let error = poll_error(&mut consumer).await.to_string();
            let reason = "no key *** in version 2 for /echo?***;";
            assert!(error.contains(reason), "{error}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_supplied_token_needs_no_request() {
    Setup::run(None, async |setup| {
        setup.write("token-1\n");
        for properties in [
            java("").replace("$URL", "file://$FILE"),
            strimzi("oauth.access.token=token-1"),
            strimzi("oauth.access.token.location='$FILE'"),
        ] {
            assert_eq!(setup.read(setup.builder(&properties)).await, [""; 0]);
        }
    })
    .await;
}

#[tokio::test]
async fn a_signed_assertion_has_the_configured_claims() {
    Setup::run(None, async |setup| {
        setup.write(r#"{"payload": {"sub": "template"}}"#);
let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        for (template, subject) in [("template", "template"), ("jwt.template", "key")] {
            let properties = keys(&format!("~assertion.algorithm=ES256\n~assertion.claim.iss=i\n~assertion.claim.aud=a\n~assertion.claim.sub=key\n~assertion.{template}.file=$FILE"));
            let builder = setup.builder(&properties).set("sasl.oauthbearer.assertion.private.key.pem", &key.serialize_pem());
            let requests = setup.read(builder).await;
            let claims = BASE64_URL_SAFE_NO_PAD.decode(requests[0].split('.').nth(1).unwrap()).unwrap();
            let claims: serde_json::Value = serde_json::from_slice(&claims).unwrap();
            assert_eq!([&claims["iss"], &claims["aud"], &claims["sub"]], ["i", "a", subject]);
        }
    })
    .await;
}

#[tokio::test]
async fn endpoint_failures_reach_poll_with_their_cause() {
    Setup::run(None, async |setup| {
        for (path, expected) in [
            ("denied", "401 Unauthorized: invalid_client"),
            ("moved", "redirects are not followed"),
            ("large", "more than 1 MiB"),
            ("wrong", "404"),
        ] {
            let url = format!("{}/{path}?key=hunter2", setup.url);
            assert_denied(
                setup.builder("").sasl_oidc(&url, "app", "hunter2"),
                expected,
            )
            .await;
        }
    })
    .await;
}

#[tokio::test]
async fn https_verifies_the_endpoint_with_each_dialects_trust_store() {
    let host = ["127.0.0.1"];
    let self_signed = Certificate::self_signed(&host).unwrap();
    let stranger = Authority::new("stranger").unwrap();
    for (certificate, is_valid) in [
        (CA.issue(&host, Validity::Now).unwrap(), true),
        (self_signed.clone(), true),
        (CA.issue(&host, Validity::Over).unwrap(), false),
        (CA.issue(&["other"], Validity::Now).unwrap(), false),
        (stranger.issue(&host, Validity::Now).unwrap(), false),
    ] {
        Setup::run(Some(certificate), async |setup| {
            setup.write(&(CA.pem() + &self_signed.certificate));
            for properties in [
                keys("~client.id=app\n~client.secret=hunter2\nhttps.ca.location=$FILE"),
                java("clientId=app clientSecret=hunter2 ssl.truststore.location='$FILE'"),
                strimzi("oauth.client.secret=hunter2 oauth.ssl.truststore.location='$FILE' oauth.ssl.truststore.type=PEM"),
            ] {
                if is_valid {
                    assert_reads(setup.builder(&properties)).await;
                } else {
                    assert_denied(setup.builder(&properties), "certificate").await;
                    assert!(setup.requests.lock().unwrap().is_empty());
                }
            }
        })
        .await;
    }
}

#[tokio::test]
async fn only_a_tls_error_that_would_recur_makes_a_token_request_fail_for_good() {
    // These are the fatal alerts `internal_error`, `record_overflow` and `handshake_failure`, and a
    // server without TLS.
    let cases: [(&[u8], bool); 4] = [
        (&[21, 3, 3, 0, 2, 2, 80], true),
        (&[21, 3, 3, 0, 2, 2, 22], true),
        (&[21, 3, 3, 0, 2, 2, 40], false),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", false),
    ];
    for (response, is_retriable) in cases {
        Setup::run(None, async |mut setup| {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            setup.url = format!("https://{}", listener.local_addr().unwrap());
            tokio::spawn(async move {
                while let Ok((mut stream, _)) = listener.accept().await {
                    let _ = stream.write_all(response).await;
                    let _ = stream.read_to_end(&mut Vec::new()).await;
                }
            });
            setup.write(&CA.pem());
            let properties =
                keys("~client.id=app\n~client.secret=hunter2\nhttps.ca.location=$FILE");
            let builder = setup
                .builder(&properties)
                .set("sasl.login.retry.backoff.max.ms", "100");
            let consumer = builder
                .set("default.api.timeout.ms", "1000")
                .spawn_local()
                .unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            let error = consumer.beginning_offsets(&[tp(0)]).await.unwrap_err();
            assert_eq!(!error.needs_operator(), is_retriable, "{error}");
        })
        .await;
    }
}

/// The broker has no TLS, so only the token endpoint's handshake can use the provider.
#[tokio::test]
async fn supplied_crypto_provider_serves_the_token_endpoint() {
    static RANDOM: CountedRandom = CountedRandom::new();
    let certificate = CA.issue(&["127.0.0.1"], Validity::Now).unwrap();
    Setup::run(Some(certificate), async |setup| {
        setup.write(&CA.pem());
        for properties in [
            keys("~client.id=app\n~client.secret=hunter2\nhttps.ca.location=$FILE"),
            java("clientId=app clientSecret=hunter2 ssl.truststore.location='$FILE'"),
            strimzi("oauth.client.secret=hunter2 oauth.ssl.truststore.location='$FILE' oauth.ssl.truststore.type=PEM"),
        ] {
            let builder = setup.builder(&properties);
            let builder = builder.tls_crypto_provider(RANDOM.provider());
            let requests = setup.read(builder.set("security.protocol", "SASL_PLAINTEXT")).await;
            assert!(!requests.is_empty() && RANDOM.take_use(), "{properties}");
        }
    })
    .await;
}

#[test]
fn invalid_settings_are_reported_before_any_request() {
    let valid = java("clientId=a clientSecret=hunter2");
    for (properties, expected) in [
        (java("clientId=a"), "client.secret: missing"),
        (java("clientSecret=hunter2"), "client.id: missing"),
        (
            java("clientId=a clientSecret=b scoope=hunter2"),
            "option scoope is unknown",
        ),
        (
            java("clientId=a clientSecret=b extension_auth=hunter2"),
            "SASL extension",
        ),
        (valid.replace("$URL", "localhost/hunter2"), "invalid URL"),
        (
            valid.replace("$URL", "http://a:hunter2@localhost"),
            "must not contain credentials",
        ),
        (
            valid.replace("$URL", "https://localhost\nhttps.ca.pem=x"),
            "https.ca.pem",
        ),
        (keys("~assertion.claim.iss=a"), "private.key.file: missing"),
        (keys("~assertion.file=absent.jwt"), "absent.jwt"),
        (keys("~assertion.file=eyJhunter2"), "not its content"),
        (
            keys("~assertion.private.key.pem=hunter2"),
            "private.key.pem",
        ),
        (
            keys("~assertion.file=LS0tLS1CRUdJTihunter2"),
            "not its content",
        ),
        (keys("~assertion.file=/dev/null"), "regular file"),
        (
            valid.replace("$URL", "http://localhost/ secret=hunter2"),
            "whitespace",
        ),
        (strimzi(""), "oauth.client.secret"),
        (
            strimzi("oauth.read.timeout.seconds=hunter2"),
            "must be an integer",
        ),
    ] {
        assert_invalid(&properties.replace("$URL", "http://localhost"), expected);
    }
}
