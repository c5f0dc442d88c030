//! The differences between the dialects' token requests, against an endpoint on loopback.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use kafka_wire::sasl::Token;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::tokens;
use crate::ConsumerConfig;

/// Returns the token that the settings obtain from `response`, and the decoded Basic credentials of
/// the request.
async fn exchange(settings: &str, response: &str) -> (Token, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let text = format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=http://{address}\n{settings}"
    );
    let source = tokens::source(&ConsumerConfig::from_properties(&text).unwrap(), None).unwrap();
    let endpoint = async {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        let (mut basic, mut length) = (Vec::new(), 0);
        while let Some(line) = lines
            .next_line()
            .await
            .unwrap()
            .filter(|line| !line.is_empty())
        {
            if let Some(encoded) = line.strip_prefix("authorization: Basic ") {
                basic = BASE64_STANDARD.decode(encoded).unwrap();
            } else if let Some(number) = line.strip_prefix("content-length: ") {
                length = number.parse().unwrap();
            }
        }
        let mut stream = lines.into_inner();
        stream.read_exact(&mut vec![0; length]).await.unwrap();
        let message = format!(
            "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{response}",
            response.len()
        );
        stream.write_all(message.as_bytes()).await.unwrap();
        String::from_utf8(basic).unwrap()
    };
    tokio::join!(async { source.token().await.unwrap() }, endpoint)
}

#[tokio::test]
async fn strimzis_credentials_are_url_encoded_unless_the_key_is_false() {
    let encoded = "my%3Aapp:a%2Bb%25%7B%7C%3D%C3%A9";
    for (key, expected) in [
        ("", encoded),
        ("sasl.oauthbearer.header.urlencode=true", encoded),
        ("sasl.oauthbearer.header.urlencode=false", "my:app:a+b%{|=é"),
    ] {
        let settings = format!(
            "sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler
            sasl.jaas.config=OAuthBearerLoginModule required oauth.client.id='my:app' oauth.client.secret='a+b%{{|=é' \
                oauth.force.jsonpath.username.extraction=true;
            {key}"
        );
        assert_eq!(
            exchange(&settings, r#"{"access_token":"t"}"#).await.1,
            expected
        );
    }
}

#[tokio::test]
async fn only_librdkafkas_jwt_bearer_flow_falls_back_to_the_id_token() {
    let claims = BASE64_URL_SAFE_NO_PAD.encode(r#"{"sub":"app","exp":32503680000}"#);
    let id = format!("e30.{claims}.c2ln");
    let response = format!(r#"{{"access_token":"opaque","id_token":"{id}"}}"#);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "a.b.c").unwrap();
    for (flow, expected) in [
        (
            "grant.type=urn:ietf:params:oauth:grant-type:jwt-bearer",
            &*id,
        ),
        (
            "jwt.retriever.class=org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever",
            "opaque",
        ),
        ("method=oidc", "opaque"),
    ] {
        let path = file.path().display();
        let settings = format!("sasl.oauthbearer.assertion.file={path}\nsasl.oauthbearer.{flow}");
        let (token, _) = exchange(&settings, &response).await;
        assert_eq!(Some(token), Token::new(expected), "{flow}");
    }
}
