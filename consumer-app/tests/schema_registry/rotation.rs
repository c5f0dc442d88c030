//! Credentials and certificates whose files change while a client runs.

use std::fs;
use std::path::Path;
use std::pin::pin;

use consumer_app::schema::Client;
use futures_util::FutureExt;
use serde_json::json;
use test_broker::tls::{Authority, Validity};
use tokio::runtime::Builder;

use crate::connection::serve_https;
use crate::support::{ID_ONLY, Registry, configured, framed, to_json};

/// `@NAME` in the settings stands for the placeholder of that file in `directory`.
fn client_with_files(directory: &Path, settings: &str) -> Client {
    let directory = directory.to_str().unwrap().replace('\\', "/");
    let lines = settings.lines().map(|line| match line.split_once('@') {
        Some((key, file)) => format!("{key}${{directory:{directory}:{file}}}\n"),
        None => format!("{line}\n"),
    });
    configured(&format!(
        "config.providers=directory\n{}",
        String::from_iter(lines)
    ))
}

#[tokio::test]
async fn each_lookup_sends_the_current_credentials_or_else_the_last_ones() {
    for (key, contents, headers) in [
        (
            "basic.auth.user.info",
            ["me:old", "me:new\n"],
            ["Basic bWU6b2xk", "Basic bWU6bmV3"],
        ),
        (
            "bearer.auth.token",
            ["old", "new\n"],
            ["Bearer old", "Bearer new"],
        ),
    ] {
        let registry = Registry::start();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        fs::write(&file, contents[0]).unwrap();
        let settings = format!("schema.registry.url={}\n{key}=@file", registry.url);
        let client = client_with_files(directory.path(), &settings);
        let sent_for = async |id| {
            registry.add(id, "AVRO", ID_ONLY, &[]);
            to_json(&client, &framed(id, b"\x0e")).await.unwrap();
            registry.state().requests.pop().unwrap()["authorization"].clone()
        };
        assert_eq!(sent_for(1).await, headers[0]);
        fs::write(&file, contents[1]).unwrap();
        assert_eq!(sent_for(2).await, headers[1]);
        fs::remove_file(&file).unwrap();
        assert_eq!(sent_for(3).await, headers[1]);
    }
}

/// An application may stop polling a lookup, as a buffered stream does, and the lookup's runtime
/// may then stay idle.
#[test]
fn a_suspended_lookup_does_not_keep_others_from_reading_the_credentials() {
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let (active, idle) = (runtime(), runtime());
    for owner in [&active, &idle] {
        let registry = Registry::start();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        fs::write(&file, "old").unwrap();
        let url = &registry.url;
        let settings = format!("schema.registry.url={url}\nbearer.auth.token=@file");
        let client = client_with_files(directory.path(), &settings);
        let sent_for = async |id| {
            registry.add(id, "AVRO", ID_ONLY, &[]);
            to_json(&client, &framed(id, b"\x0e")).await.unwrap();
            registry.state().requests.pop().unwrap()["authorization"].clone()
        };
        let mut suspended = pin!(sent_for(1));
        let first_poll = owner.block_on(async { suspended.as_mut().now_or_never() });
        assert_eq!(first_poll, None);
        assert_eq!(active.block_on(sent_for(2)), "Bearer old");
        fs::write(&file, "new").unwrap();
        assert_eq!(active.block_on(sent_for(3)), "Bearer new");
    }
}

/// The configuration is loaded with the old secret, and the first token request follows the change.
#[cfg(feature = "oidc")]
#[tokio::test]
async fn a_token_request_sends_the_current_client_secret() {
    for source in ["OAUTHBEARER", "SASL_OAUTHBEARER_INHERIT"] {
        let registry = Registry::start();
        let issuer = Registry::start();
        let token = json!({"access_token": "abc", "expires_in": 3600});
        issuer.state().routes.insert("/".to_owned(), token);
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        fs::write(&file, "old").unwrap();
        let settings = format!(
            "config.providers=directory
            schema.registry.url={}
            bearer.auth.credentials.source={source}
            bearer.auth.issuer.endpoint.url={}
            bearer.auth.client.id=me
            bearer.auth.client.secret=${{directory:{}:file}}",
            registry.url,
            issuer.url,
            directory.path().to_str().unwrap().replace('\\', "/"),
        );
        let config = consumer_app::ConsumerConfig::from_properties(&settings).unwrap();
        let builder = consumer_app::schema::SchemaRegistry::builder(&config).unwrap();
        let client = builder.build().unwrap();
        fs::write(&file, "new").unwrap();
        to_json(&client, &framed(1, b"\x0e")).await.unwrap();
        let request = issuer.state().requests.pop().unwrap();
        assert_eq!(request["authorization"], "Basic bWU6bmV3", "{source}");
    }
}

#[tokio::test]
async fn a_renewed_client_certificate_serves_the_next_lookup() {
    let ca = Authority::new("ca").unwrap();
    let server = ca.issue(&["127.0.0.1"], Validity::Now).unwrap();
    let server = server.mutual_server(&ca).unwrap();
    let url = serve_https(
        rustls::ServerConfig::clone(&server),
        json!({"schema": ID_ONLY}),
    )
    .await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("client");
    fs::write(directory.path().join("ca"), ca.pem()).unwrap();
    let write_certificate = |validity| {
        let issued = ca.issue(&["client"], validity).unwrap();
        fs::write(&file, issued.key + &issued.certificate).unwrap();
    };
    let path = file.to_str().unwrap().replace('\\', "/");
    for keys in [
        &*format!("schema.registry.ssl.keystore.location={path}"),
        "schema.registry.ssl.keystore.key=@client
        schema.registry.ssl.keystore.certificate.chain=@client",
    ] {
        write_certificate(Validity::Over);
        let settings = format!(
            "schema.registry.url={url}\nschema.registry.ssl.truststore.certificates=@ca\n{keys}"
        );
        let client = client_with_files(directory.path(), &settings);
        to_json(&client, &framed(1, b"\x0e")).await.unwrap_err();
        write_certificate(Validity::Now);
        to_json(&client, &framed(2, b"\x0e")).await.unwrap();
        fs::remove_file(&file).unwrap();
        to_json(&client, &framed(3, b"\x0e")).await.unwrap();
    }
}
