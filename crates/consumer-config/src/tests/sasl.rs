//! The SASL rows of the tables in `keys` and `java`.

pub(super) const SUPPORTED: &str = "
sasl.mechanism | GSSAPI | PLAIN ~ SCRAM-SHA-256 ~ SCRAM-SHA-512 ~ OAUTHBEARER ~ AWS_MSK_IAM | plain ~ ∅
sasl.jaas.config | | x -> [hidden] |
sasl.login.refresh.window.factor | 0.8 | 0.5 ~ 1.0 -> 1 ~ 0.75 | 0.49 ~ 1.01 ~ NaN ~ inf ~ x
sasl.kerberos.service.name | | kafka |
sasl.kerberos.principal | | app@EXAMPLE.COM |
sasl.kerberos.keytab | | app.keytab |
sasl.kerberos.kinit.cmd | /usr/bin/kinit | /bin/kinit ~ login --password x -> [hidden command] |
sasl.login.refresh.window.jitter | 0.05 | 0 ~ 0.25 | 0.26 ~ -0.1 ~ NaN
sasl.login.refresh.min.period.seconds | 60 | 0 ~ 900 | 901 ~ -1
sasl.login.refresh.buffer.seconds | 300 | 0 ~ 3600 | 3601 ~ -1
sasl.login.connect.timeout.ms | | 0 ~ 2147483647 | -1
sasl.login.read.timeout.ms | | 0 ~ 2147483647 | -1
sasl.login.retry.backoff.ms | 100 | 0 ~ 9223372036854775807 | -1
sasl.login.retry.backoff.max.ms | 10000 | 0 ~ 9223372036854775807 | -1
sasl.oauthbearer.token.endpoint.url | | https://idp/token |
sasl.oauthbearer.scope | | kafka |
sasl.oauthbearer.client.credentials.client.id | | me |
sasl.oauthbearer.client.credentials.client.secret | | x -> [hidden] |
sasl.oauthbearer.header.urlencode | false | true | 1
sasl.oauthbearer.scope.claim.name | scope | scp |
sasl.oauthbearer.sub.claim.name | sub | client_id |
sasl.username | | x |
sasl.password | | x -> [hidden] |
sasl.login.callback.handler.class | ∅ | ∅ ~ org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler | com.example.Handler
sasl.client.callback.handler.class | ∅ | ∅ ~ software.amazon.msk.auth.iam.IAMClientCallbackHandler | com.example.Handler
sasl.oauthbearer.method | default | OIDC -> oidc | x
sasl.oauthbearer.extensions | | x |
sasl.oauthbearer.jwt.retriever.class | org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever | org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever | x
sasl.oauthbearer.grant.type | client_credentials | urn:ietf:params:oauth:grant-type:jwt-bearer | password
sasl.oauthbearer.assertion.file | | x |
sasl.oauthbearer.assertion.private.key.file | | x |
sasl.oauthbearer.assertion.private.key.pem | | x -> [hidden] |
sasl.oauthbearer.assertion.private.key.passphrase | | x -> [hidden] |
sasl.oauthbearer.assertion.algorithm | RS256 | rs256 -> RS256 ~ ES256 | none ~ HS256
sasl.oauthbearer.assertion.claim.iss | | x |
sasl.oauthbearer.assertion.claim.sub | | x |
sasl.oauthbearer.assertion.claim.aud | | x |
sasl.oauthbearer.assertion.claim.exp.seconds | 300 | 1 ~ 2147483647 | -1
sasl.oauthbearer.assertion.claim.nbf.seconds | 60 | 0 ~ 2147483647 | -1
sasl.oauthbearer.assertion.claim.jti.include | false | true ~ 1 -> true | x
sasl.oauthbearer.assertion.template.file | | x |
sasl.oauthbearer.assertion.jwt.template.file | | x |
https.ca.location | | x |
https.ca.pem | | x -> [hidden] |
";

pub(super) const WITHOUT_EFFECT: &str = "
sasl.oauthbearer.config | ∅ | principal=admin
enable.sasl.oauthbearer.unsecure.jwt | false | true
sasl.oauthbearer.metadata.authentication.type | none | azure_imds ~ aws_iam
sasl.login.class | ∅ | com.example.Login
sasl.oauthbearer.jwt.validator.class | org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator | x
sasl.oauthbearer.expected.audience | ∅ |
sasl.oauthbearer.expected.issuer | ∅ |
sasl.oauthbearer.allow.unverified.audience | false | true
sasl.oauthbearer.allow.unverified.issuer | false | true
sasl.oauthbearer.clock.skew.seconds | 30 | 1
sasl.oauthbearer.jwks.endpoint.url | ∅ |
sasl.oauthbearer.jwks.endpoint.refresh.ms | 3600000 |
sasl.oauthbearer.jwks.endpoint.retry.backoff.ms | 100 |
sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms | 10000 |
";

/// Keys that reject a value which Java's `ConfigDef` accepts, and why.
pub(super) const STRICTER: &[(&str, &str)] = &[
    ("sasl.mechanism", "only the known names are accepted"),
    (
        "sasl.login.connect.timeout.ms",
        "a duration cannot be negative",
    ),
    (
        "sasl.login.read.timeout.ms",
        "a duration cannot be negative",
    ),
    (
        "sasl.login.retry.backoff.ms",
        "a duration cannot be negative",
    ),
    (
        "sasl.login.retry.backoff.max.ms",
        "a duration cannot be negative",
    ),
];

/// Keys that accept a value which it rejects, and why.
pub(super) const LAXER: &[(&str, &str)] = &[
    ("sasl.client.callback.handler.class", "empty means unset"),
    ("sasl.login.callback.handler.class", "empty means unset"),
    (
        "sasl.oauthbearer.assertion.claim.exp.seconds",
        "librdkafka accepts more",
    ),
    (
        "sasl.oauthbearer.assertion.claim.nbf.seconds",
        "librdkafka accepts more",
    ),
    (
        "sasl.oauthbearer.assertion.claim.jti.include",
        "librdkafka accepts more",
    ),
];
