//! Each flow and dialect reads records; wrong credentials do not.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use consumer_app::{ConsumerConfig, TopicPartition};
use integration_tests::kafka::{Cluster, IdentityProvider, ProduceSpec};
use rcgen::{CertificateParams, KeyPair, PKCS_RSA_SHA256};
use serde_json::json;
use tempfile::TempDir;

use super::{SECRET, TOPIC, builder};

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";

struct Setup {
    kafka: Cluster,
    provider: IdentityProvider,
    files: TempDir,
    scope: &'static str,
}

impl Setup {
    fn start(provider: IdentityProvider, scope: &'static str) -> Result<Self> {
        let kafka = Cluster::builder()
            .oidc_listener("SASL_PLAINTEXT", &provider)
            .start()?;
        kafka.create_topic(TOPIC, 1, 1, &[])?;
        kafka.produce(ProduceSpec::new(TOPIC, 1))?;
        Ok(Self {
            kafka,
            provider,
            files: TempDir::new()?,
            scope,
        })
    }

    /// Java's, librdkafka's and Strimzi's settings.
    fn with_secret(&self, secret: &str) -> [String; 3] {
        let (url, scope) = (self.provider.token_endpoint(), self.scope);
        [
            format!(
                "sasl.oauthbearer.token.endpoint.url={url}
                sasl.login.callback.handler.class={PACKAGE}.OAuthBearerLoginCallbackHandler
                sasl.jaas.config={PACKAGE}.OAuthBearerLoginModule required clientId='app' clientSecret='{secret}' \
                scope='{scope}' extension_logicalCluster='lkc-1';"
            ),
            format!(
                "sasl.oauthbearer.method=oidc
                sasl.oauthbearer.token.endpoint.url={url}
                sasl.oauthbearer.client.id=app
                sasl.oauthbearer.client.secret={secret}
                sasl.oauthbearer.scope={scope}
                sasl.oauthbearer.extensions=logicalCluster=lkc-1,identityPoolId=pool-1"
            ),
            format!(
                "sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler
                sasl.jaas.config={PACKAGE}.OAuthBearerLoginModule required oauth.client.id='app' \
                oauth.client.secret='{secret}' oauth.scope='{scope}' oauth.token.endpoint.uri='{url}';"
            ),
        ]
    }

    fn with_assertion(&self, key: &KeyPair) -> Result<String> {
        let path = self.files.path().join("key.pem");
        std::fs::write(&path, key.serialize_pem())?;
        Ok(format!(
            "sasl.oauthbearer.token.endpoint.url={}
            sasl.oauthbearer.scope={}
            sasl.oauthbearer.assertion.claim.aud={}
            sasl.oauthbearer.assertion.private.key.file={}
            sasl.oauthbearer.client.credentials.client.id=signer
            sasl.oauthbearer.assertion.claim.iss=signer
            sasl.oauthbearer.assertion.claim.sub=signer
            sasl.oauthbearer.assertion.claim.jti.include=true",
            self.provider.token_endpoint(),
            self.scope,
            self.provider.issuer(),
            path.display(),
        ))
    }

    async fn read(&self, properties: &str) -> Result<()> {
        let mut consumer = builder(&self.kafka)?
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", "OAUTHBEARER")
            .config(&ConsumerConfig::from_properties(properties)?)
            .build()
            .await?;
        consumer.assign([TopicPartition::new(TOPIC, 0)]).await?;
        ensure!(
            consumer.poll(Duration::from_secs(90)).await?.len() == 1,
            "no record was delivered"
        );
        Ok(())
    }

    async fn fails(&self, properties: &str, expected: &str) -> Result<()> {
        let error = self
            .read(properties)
            .await
            .err()
            .context("the read succeeded")?
            .to_string();
        println!("{error}");
        ensure!(
            error.contains(expected) && !error.contains(SECRET),
            "{error}"
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keycloak_accepts_only_the_registered_secret_and_key() -> Result<()> {
    let key = KeyPair::generate_for(&PKCS_RSA_SHA256)?;
    let certificate = BASE64_STANDARD.encode(CertificateParams::default().self_signed(&key)?.der());
    let provider = IdentityProvider::keycloak(vec![
        json!({"clientId": "app", "secret": SECRET}),
        json!({"clientId": "signer", "clientAuthenticatorType": "client-jwt", "attributes": {"jwt.credential.certificate": certificate}}),
    ])?;
    let setup = Setup::start(provider, "profile email")?;
    for properties in setup.with_secret(SECRET) {
        setup.read(&properties).await.context(properties)?;
    }
    setup.read(&setup.with_assertion(&key)?).await?;
    for properties in setup.with_secret(&format!("{SECRET}-old")) {
        setup.fails(&properties, "HTTP 401").await?;
    }
    let other = KeyPair::generate_for(&PKCS_RSA_SHA256)?;
    setup
        .fails(&setup.with_assertion(&other)?, "invalid_client")
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn mock_oauth2_server_serves_all_three_flows() -> Result<()> {
    let mut setup = Setup::start(IdentityProvider::mock()?, "kafka")?;
    for properties in setup.with_secret(SECRET) {
        setup.read(&properties).await.context(properties)?;
    }
    for (algorithm, key) in [
        ("RS256", KeyPair::generate_for(&PKCS_RSA_SHA256)?),
        (
            "ES256",
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        ),
    ] {
        for grant in [
            "",
            "sasl.oauthbearer.grant.type=urn:ietf:params:oauth:grant-type:jwt-bearer",
            &format!("sasl.oauthbearer.jwt.retriever.class={PACKAGE}.JwtBearerJwtRetriever"),
        ] {
            let properties = format!(
                "{}\nsasl.oauthbearer.assertion.algorithm={algorithm}\n{grant}",
                setup.with_assertion(&key)?
            );
            setup.read(&properties).await.context(properties)?;
        }
    }
    setup.scope = "another-audience";
    setup
        .fails(&setup.with_secret(SECRET)[0], "invalid_token")
        .await
}
