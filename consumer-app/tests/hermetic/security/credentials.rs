//! Credentials from librdkafka's keys and from the typed methods, and the selection of token
//! providers.

use consumer_app::ConsumerConfig;

use super::*;

const AWS: &str = "sasl.mechanism=AWS_MSK_IAM
    sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler";
const GOOGLE: &str = "sasl.mechanism=OAUTHBEARER
    sasl.login.callback.handler.class=com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler";

pub(super) fn with_properties(broker: &TestBroker, properties: &str) -> ConsumerBuilder {
    builder(broker)
        .set("security.protocol", "SASL_PLAINTEXT")
        .config(&ConsumerConfig::from_properties(properties).unwrap())
}

/// Expects one record in partition 0.
pub(super) async fn assert_reads(builder: ConsumerBuilder) {
    let mut consumer = builder.spawn_local().unwrap();
    consumer.assign([tp(0)]).await.unwrap();
    assert_eq!(read(&mut consumer, 1).await, [0]);
    consumer.close(Duration::from_secs(5)).await.unwrap();
}

/// The broker does not offer SASL, so no token provider can run.
pub(super) fn assert_invalid(properties: &str, expected: &str) {
    let result =
        run(async { with_properties(&crate::support::broker(1), properties).spawn_local() });
    let error = result.expect_err(properties).to_string();
    assert!(
        error.contains(expected) && !error.contains("hunter2"),
        "{properties}: {error}"
    );
}

#[test]
fn librdkafka_keys_authenticate_alone_or_with_an_equal_jaas_entry() {
    run(async {
        let broker = sasl_broker(false, |settings| settings);
        produce(&broker, 0, 1);
        for mechanism in &MECHANISMS[..3] {
            let properties = format!(
                "sasl.mechanisms={mechanism}\nsasl.username=alice\nsasl.password={PASSWORD}"
            );
            assert_reads(with_properties(&broker, &properties)).await;
            assert_reads(with_password(
                with_properties(&broker, &properties),
                PASSWORD,
            ))
            .await;
        }
    });
}

#[test]
fn typed_methods_enable_tls_and_replace_earlier_credentials_verbatim() {
    const AWKWARD: &str = " hunter2 \\\"';\n${env:X} ";
    for (method, mechanism) in [
        ConsumerBuilder::sasl_plain,
        ConsumerBuilder::sasl_scram_sha_256,
        ConsumerBuilder::sasl_scram_sha_512,
    ]
    .into_iter()
    .zip(MECHANISMS)
    {
        run(async {
            let broker = sasl_broker(true, |settings| settings);
            broker.set_user("bob", AWKWARD);
            produce(&broker, 0, 1);
            let earlier = with_password(builder(&broker), "stale")
                .set("ssl.truststore.certificates", &CA.pem());
            let builder = method(earlier, "bob", AWKWARD);
            let debug = format!("{builder:?}");
            assert!(
                debug.contains(mechanism) && !debug.contains("hunter2"),
                "{debug}"
            );
            assert_reads(builder).await;
        });
    }
}

#[test]
fn incomplete_or_conflicting_credentials_are_configuration_errors() {
    for (properties, expected) in [
        ("sasl.username=a", "sasl.password: missing"),
        ("sasl.password=hunter2", "sasl.username: missing"),
        ("sasl.username=a\nsasl.password=hunter2\0x", "NUL"),
        (
            "sasl.password=hunter2\nsasl.jaas.config=PlainLoginModule required username=a password=b;",
            "passwords differ",
        ),
    ] {
        assert_invalid(&format!("sasl.mechanism=PLAIN\n{properties}"), expected);
    }
    assert_invalid(
        &format!("{GOOGLE}\nsasl.oauthbearer.method=oidc"),
        "different token providers",
    );
}

/// The misspelt option keeps a build with the feature from creating the provider.
#[test]
fn a_cloud_provider_names_its_missing_feature_or_checks_its_options() {
    for (properties, module, is_built, missing) in [
        (
            AWS,
            "IAMLoginModule required awsRoleArn=r awsStsRegion=s",
            cfg!(feature = "aws-msk-iam"),
            "AWS MSK IAM requires the Cargo feature `aws-msk-iam`",
        ),
        (
            GOOGLE,
            "OAuthBearerLoginModule required",
            cfg!(feature = "google"),
            "requires the Cargo feature `google`",
        ),
    ] {
        let expected = if is_built {
            "option misspelt is unknown"
        } else {
            missing
        };
        assert_invalid(
            &format!("{properties}\nsasl.jaas.config={module} misspelt=hunter2;"),
            expected,
        );
    }
}

/// MSK rejects a re-authentication when the role session name has changed, but accepts a new
/// connection.
#[test]
fn a_rejected_reauthentication_is_followed_by_a_new_connection() {
    struct Replaced(Tokens);
    impl TokenSource for Replaced {
        fn token(&self) -> TokenFuture<'_> {
            self.0.token()
        }

        fn rejected(&self, _: &Token) {
            self.0.set(Ok("token-1"));
        }
    }
    run(async {
        let broker = sasl_broker(false, |settings| {
            settings.connections_max_reauth(Duration::from_secs(10))
        });
        let tokens = Tokens::new("token-1");
        let builder = alice(&broker, "SASL_PLAINTEXT", "OAUTHBEARER").group_id("g");
        let mut consumer = builder
            .token_source(Replaced(tokens.clone()))
            .spawn_local()
            .unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        for offset in 0..10 {
            produce(&broker, 0, 1);
            assert_eq!(read(&mut consumer, 1).await, [offset]);
            consumer.commit().await.unwrap();
            tokens.set(Ok("stale"));
            tokio::time::sleep(Duration::from_secs(12)).await;
            assert_eq!(tokens.token().await.ok(), Token::new("token-1"));
        }
    });
}
