//! These tests use fixed credentials and loopback servers. The SDK's default chains would contact
//! metadata addresses.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use aws_config::ecs::EcsCredentialsProvider;
use aws_config::imds;
use aws_config::meta::credentials::CredentialsProviderChain;
use aws_config::retry::RetryConfig;
use aws_credential_types::credential_fn::provide_credentials_fn;
use aws_credential_types::provider::error::CredentialsError;
use axum::Router;
use axum::http::StatusCode;
use test_broker::ClosedPort;
use tokio::net::TcpListener;

use super::*;

fn credentials(session: Option<&str>, expiry: Option<SystemTime>) -> Credentials {
    Credentials::new(
        "AKIDEXAMPLE",
        "fake/secret+key",
        session.map(str::to_owned),
        expiry,
        "test",
    )
}

fn fixed(credentials: Credentials) -> MskIam {
    MskIam {
        region: Some("eu-west-1".to_owned()),
        credentials: Some(credentials),
        ..MskIam::default()
    }
}

/// Takes nothing from the environment.
fn sdk(iam: &MskIam) -> SdkConfig {
    SdkConfig::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(iam.region.clone().map(Region::new))
        .credentials_provider(SharedCredentialsProvider::new(
            iam.credentials.clone().unwrap(),
        ))
        .time_source(aws_smithy_async::time::SystemTimeSource::new())
        .build()
}

async fn serve(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}

fn responding(status: u16, body: String) -> Router {
    Router::new().fallback(move || async move { (StatusCode::from_u16(status).unwrap(), body) })
}

/// A port that refuses connections, and its URL.
fn closed_port() -> (ClosedPort, String) {
    let port = ClosedPort::bind().unwrap();
    let url = format!("http://{}", port.address());
    (port, url)
}

/// The failure of a signer with these credentials, which assumes a role if `sts` is the URL of a
/// server.
async fn failure(provider: impl ProvideCredentials + 'static, sts: Option<&str>) -> String {
    let mut iam = fixed(credentials(None, None));
    let mut sdk = sdk(&iam)
        .into_builder()
        .credentials_provider(SharedCredentialsProvider::new(provider));
    if let Some(url) = sts {
        iam.role = Some(Role::new("reader".to_owned()));
        sdk = sdk.endpoint_url(url).retry_config(RetryConfig::disabled());
    }
    format!("{:?}", iam.issue(&sdk.build()).await.unwrap_err())
}

#[test]
fn tokens_match_the_python_signer() {
    let parts = |token: &str| -> BTreeSet<String> {
        let url = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(token).unwrap()).unwrap();
        let (signed, _) = url.split_once("&User-Agent=").unwrap();
        signed.split('&').map(str::to_owned).collect()
    };
    let words: Vec<_> = include_str!("vectors.txt").split_whitespace().collect();
    assert_eq!(words.len(), 9);
    for &[region, session, expected] in words.as_chunks().0 {
        let credentials = credentials((session != "-").then_some(session), None);
        let token = presign(
            region,
            credentials,
            UNIX_EPOCH + Duration::from_secs(1_704_067_200),
        );
        assert_eq!(parts(&token.unwrap()), parts(expected));
    }
}

#[tokio::test]
async fn a_token_does_not_outlive_its_credentials() {
    let now = SystemTime::now();
    for (expiry, expected) in [
        (None, 900..=900),
        (Some(now + LIFETIME / 2), 1..=450),
        (Some(UNIX_EPOCH), 0..=0),
    ] {
        let iam = fixed(credentials(None, expiry));
        let issued = iam.issue(&sdk(&iam)).await.unwrap();
        assert!(expected.contains(&issued.lifetime.as_secs()), "{issued:?}");
    }
}

#[tokio::test]
async fn a_role_is_assumed_with_a_fixed_session_name() {
    const RESPONSE: &str = "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>a</AccessKeyId>\
        <SecretAccessKey>b</SecretAccessKey><SessionToken>c</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>\
        </Credentials></AssumeRoleResult></AssumeRoleResponse>";
    let (sender, requests) = std::sync::mpsc::channel();
    let sts = Router::new().fallback(move |body: String| async move {
        sender.send(body).unwrap();
        RESPONSE
    });
    let url = serve(sts).await;
    let mut iam = fixed(credentials(None, Some(SystemTime::now() + LIFETIME / 2)));
    iam.role = Some(Role {
        external_id: Some("e1".to_owned()),
        ..Role::new("reader".to_owned())
    });
    let sdk = sdk(&iam).into_builder().endpoint_url(url).build();
    assert_eq!(iam.issue(&sdk).await.unwrap().lifetime, LIFETIME);
    let request = requests.try_recv().unwrap();
    assert!(
        request.ends_with("RoleArn=reader&RoleSessionName=aws-msk-iam-auth&ExternalId=e1"),
        "{request}"
    );
}

#[tokio::test]
async fn only_an_outage_of_sts_is_retriable() {
    let (_port, closed) = closed_port();
    let mut cases = vec![(closed, "Unavailable")];
    for (status, code, kind) in [
        (500, "InternalFailure", "Unavailable"),
        (400, "Throttling", "Unavailable"),
        (403, "AccessDenied", "Invalid"),
        (403, "InvalidClientTokenId", "Invalid"),
        (400, "ValidationError", "Invalid"),
    ] {
        let body = format!("<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>");
        cases.push((serve(responding(status, body)).await, kind));
    }
    cases.push((
        serve(responding(502, "<html>".to_owned())).await,
        "Unavailable",
    ));
    for (url, kind) in cases {
        let error = failure(credentials(None, None), Some(&url)).await;
        assert!(
            error.starts_with(kind) && !error.contains("fake/secret"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_role_inherits_the_failure_of_its_source_credentials() {
    let (_port, closed) = closed_port();
    for sts in [None, Some(&*closed)] {
        let absent =
            provide_credentials_fn(|| async { Err(CredentialsError::not_loaded("no profile")) });
        let error = failure(CredentialsProviderChain::first_try("absent", absent), sts).await;
        assert!(
            error.starts_with("Invalid") && error.contains("no profile"),
            "{error}"
        );

        let slow = provide_credentials_fn(|| async {
            Err(CredentialsError::provider_timed_out(LIFETIME))
        });
        let error = failure(slow, sts).await;
        assert!(error.starts_with("Unavailable"), "{error}");
    }
}

#[tokio::test]
async fn only_an_outage_of_the_instance_metadata_service_is_retriable() {
    let (_port, closed) = closed_port();
    let mut cases = vec![(closed, "Unavailable")];
    for (status, kind) in [
        (503, "Unavailable"),
        (429, "Unavailable"),
        (403, "Invalid"),
        (404, "Invalid"),
    ] {
        let session = || async { ([("x-aws-ec2-metadata-token-ttl-seconds", "21600")], "token") };
        let without_session = responding(status, String::new());
        let with_session = without_session
            .clone()
            .route("/latest/api/token", axum::routing::put(session));
        cases.extend([
            (serve(without_session).await, kind),
            (serve(with_session).await, kind),
        ]);
    }
    for (url, kind) in cases {
        let client = imds::Client::builder()
            .endpoint(url)
            .unwrap()
            .max_attempts(1)
            .build();
        let provider = imds::credentials::ImdsCredentialsProvider::builder()
            .imds_client(client)
            .build();
        let error = failure(CredentialsProviderChain::first_try("mock", provider), None).await;
        assert!(error.starts_with(kind), "{error}");
    }
}

/// The provider takes its URL only from the environment, so the test runs itself in a process that
/// has no other variables.
#[tokio::test]
async fn only_an_outage_of_the_container_agent_is_retriable() {
    const NAME: &str = "aws::tests::only_an_outage_of_the_container_agent_is_retriable";
    const CHILD: &str = "KAFKA_AUTH_TEST_CHILD";
    if std::env::var_os(CHILD).is_some() {
        let provider = EcsCredentialsProvider::builder().build();
        println!("result: {}", failure(provider, None).await);
        return;
    }
    for (status, kind) in [(429, "Unavailable"), (401, "Invalid")] {
        let url = serve(responding(status, String::new())).await;
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "--nocapture", NAME]).env_clear();
        child.envs([(CHILD, "1"), ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url)]);
        let output = tokio::task::spawn_blocking(move || child.output()).await;
        let output = output.unwrap().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            text.contains(&format!("result: {kind}")) && text.contains(&format!("({status})")),
            "{output:?}"
        );
    }
}

#[test]
fn the_region_is_read_from_broker_names() {
    for (host, region) in [
        (
            "b-1.demo.abc.c2.kafka.eu-west-1.amazonaws.com",
            Some("eu-west-1"),
        ),
        (
            "boot-abc.c1.kafka-serverless.us-east-2.amazonaws.com.",
            Some("us-east-2"),
        ),
        (
            "b-1.demo.abc.c2.kafka.cn-north-1.amazonaws.com.cn",
            Some("cn-north-1"),
        ),
        ("b-1.a.kafka.xy-north-9.amazonaws.com", Some("xy-north-9")),
        (
            "b-1.demo-us-west-1.c2.kafka.eu-west-1.amazonaws.com",
            Some("eu-west-1"),
        ),
        ("proxy.eu-west-1.elb.amazonaws.com", Some("eu-west-1")),
        ("b-1.eu-west-1.kafka.example.com", Some("eu-west-1")),
        ("msk-us-gov-west-1.example.com", Some("us-gov-west-1")),
        (
            "copy-of-us-west-1.ap-southeast-2.example.com",
            Some("ap-southeast-2"),
        ),
        ("kafka.eu-east-1.example.com", None),
        ("kafka.example.com", None),
    ] {
        assert_eq!(region_of(host), region);
    }
}
