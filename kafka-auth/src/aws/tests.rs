//! These tests use fixed credentials. The SDK's default chains would contact metadata addresses.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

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
    let sts = axum::Router::new().fallback(move |body: String| async move {
        sender.send(body).unwrap();
        RESPONSE
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, sts).into_future());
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
        ("proxy.eu-west-1.elb.amazonaws.com", None),
        ("kafka.example.com", None),
    ] {
        assert_eq!(region_of(host), region);
    }
}
