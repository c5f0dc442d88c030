//! These tests use fixed credentials and loopback servers. The SDK's default chain would contact a
//! metadata address.

use std::sync::mpsc::{Receiver, channel};

use axum::http::StatusCode;
use google_cloud_auth::credentials::{mds, user_account};
use jsonwebtoken::{Algorithm::RS256, DecodingKey, Validation};
use rcgen::KeyPair;
use serde_json::Value;
use test_broker::ClosedPort;
use tokio::net::TcpListener;

use super::*;

const GRANTED: &str = r#"{"access_token":"ya29.a","token_type":"Bearer","expires_in":3600}"#;
const NOW: Duration = Duration::from_secs(1000);

/// Returns the server's URL and the bodies of its requests.
async fn serve(status: u16, body: &'static str) -> (String, Receiver<String>) {
    let (sender, requests) = channel();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = axum::Router::new().fallback(move |request: String| async move {
        let _ = sender.send(request);
        // The SDK rejects a metadata server's response without this header.
        let headers = [("Metadata-Flavor", "Google")];
        (StatusCode::from_u16(status).unwrap(), headers, body)
    });
    tokio::spawn(axum::serve(listener, router).into_future());
    (url, requests)
}

async fn issue_for_user(status: u16, body: &'static str) -> Result<Issued, FetchError> {
    let user = json!({"type": "authorized_user", "client_id": "a", "client_secret": "hunter2", "refresh_token": "hunter2"});
    let credentials = user_account::Builder::new(user)
        .with_token_uri(serve(status, body).await.0)
        .build_access_token_credentials();
    let account = Account {
        principal: "app@example.com".to_owned(),
        source: Source::Sdk(credentials.unwrap()),
    };
    account.issue(NOW).await
}

/// The layout is that of `GcpLoginCallbackHandler` in managed-kafka-auth-login-handler 1.0.6.
fn wrapped(principal: &str, seconds: u64) -> Result<Issued, FetchError> {
    let expiry = NOW.as_secs() + seconds;
    let parts = [
        r#"{"typ":"JWT","alg":"GOOG_OAUTH2_TOKEN"}"#,
        &format!(r#"{{"exp":{expiry},"iat":1000,"scope":"kafka","sub":"{principal}"}}"#),
        "ya29.a",
    ]
    .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
    Issued::new(&parts.join("."), Duration::from_secs(seconds))
}

fn key_file(private_key: &str, url: &str) -> Value {
    json!({
        "type": "service_account", "client_email": "app@example.com", "private_key_id": "k1",
        "private_key": private_key, "token_uri": url, "universe_domain": "googleapis.com",
    })
}

fn parse(file: &Value) -> Result<Option<KeyFile>, String> {
    KeyFile::parse(file.to_string().as_bytes())
}

#[tokio::test]
async fn the_token_wraps_the_access_token() {
    assert_eq!(
        issue_for_user(200, GRANTED).await,
        wrapped("app@example.com", 180)
    );
}

#[tokio::test]
async fn revoked_credentials_are_denied() {
    let result = issue_for_user(400, r#"{"error":"invalid_grant"}"#).await;
    assert!(
        matches!(&result, Err(FetchError::Denied(text)) if text.contains("invalid_grant") && !text.contains("hunter2")),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_key_file_is_exchanged_for_an_access_token() {
    let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let account = |url: &str, principal: Option<&str>| {
        let file = parse(&key_file(&key.serialize_pem(), url))
            .unwrap()
            .unwrap();
        Account::of_key(file, principal.map(str::to_owned))
    };
    let (url, requests) = serve(200, GRANTED).await;
    for (principal, expected) in [(None, "app@example.com"), (Some("other"), "other")] {
        assert_eq!(
            account(&url, principal).issue(NOW).await,
            wrapped(expected, 3600)
        );
        let request = requests.try_recv().unwrap();
        let jwt = request
            .strip_prefix(
                "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=",
            )
            .unwrap();
        let mut validation = Validation::new(RS256);
        validation.set_audience(&["https://oauth2.googleapis.com/token"]);
        let public = DecodingKey::from_rsa_der(key.public_key_raw());
        let jwt = jsonwebtoken::decode::<Value>(jwt, &public, &validation).unwrap();
        assert_eq!(jwt.header.kid.as_deref(), Some("k1"));
        assert_eq!(jwt.claims["iss"], "app@example.com");
        assert_eq!(
            jwt.claims["scope"],
            "https://www.googleapis.com/auth/cloud-platform"
        );
        // A subject would request domain-wide delegation.
        assert!(jwt.claims.get("sub").is_none());
    }
    for (status, kind) in [(400, "Denied"), (503, "Unavailable")] {
        let (url, _) = serve(status, r#"{"error":"reason"}"#).await;
        let error = format!("{:?}", account(&url, None).issue(NOW).await.unwrap_err());
        assert!(
            error.starts_with(kind) && error.contains("reason"),
            "{error}"
        );
    }
}

#[test]
fn other_credentials_are_left_to_the_sdk_and_a_broken_key_is_reported() {
    let broken = "-----BEGIN hunter2\nhunter2";
    for (field, value, expected) in [
        ("type", "authorized_user", None),
        ("universe_domain", "example.com", None),
        ("universe_domain", "", Some("private_key is not a PEM key")),
        ("private_key", "", Some("private_key is missing")),
        ("client_email", "", Some("client_email is missing")),
    ] {
        let mut file = key_file(broken, "http://127.0.0.1");
        file[field] = value.into();
        let is_handled = parse(&file).map(|key| key.is_some());
        assert_eq!(
            is_handled,
            expected.map_or(Ok(false), |text| Err(text.to_owned()))
        );
    }
    assert!(matches!(KeyFile::parse(b"[1"), Ok(None)));
}

#[tokio::test]
async fn an_outage_of_the_metadata_server_is_retriable() {
    assert!(
        std::env::var_os("GCE_METADATA_HOST").is_none(),
        "unset GCE_METADATA_HOST, which would replace this test's server"
    );
    let closed = ClosedPort::bind().unwrap();
    let mut cases = vec![(format!("http://{}", closed.address()), "Err(Unavailable")];
    for (status, expected) in [
        (200, r#"Ok("app@example.com")"#),
        (404, "Err(Invalid"),
        (429, "Err(Unavailable"),
        (503, "Err(Unavailable"),
    ] {
        cases.push((serve(status, "app@example.com").await.0, expected));
    }
    for (url, expected) in cases {
        let signer = mds::Builder::default()
            .with_endpoint(url)
            .build_signer()
            .unwrap();
        let result = format!("{:?}", address(&signer).await);
        assert!(result.starts_with(expected), "{result}");
    }
}
