//! Selects the source of OAUTHBEARER tokens.

use std::sync::Arc;

use kafka_wire::sasl::TokenSource;
use tracing::warn;

use super::{JAAS, LoginModule, MECHANISM, module, unusable};
use crate::dialect::Dialect;
use crate::sasl::kinds::Handler;
use crate::{ConfigError, ConsumerConfig, SaslMechanism};

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::security::sasl::tokens";

pub(super) const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";

/// The provider, and the key that selects it.
pub(super) fn selected(config: &ConsumerConfig) -> Result<(&'static str, Handler), ConfigError> {
    let when = |condition, handler| if condition { handler } else { Handler::Default };
    let has_endpoint = config
        .sasl_oauthbearer_token_endpoint_url()
        .is_some_and(|url| !url.is_empty());
    let mut choices = [
        (
            MECHANISM,
            when(
                config.sasl_mechanism() == SaslMechanism::AwsMskIam,
                Handler::AwsMskIam,
            ),
        ),
        ("sasl.login.callback.handler.class", config.login_handler()),
        (
            "sasl.client.callback.handler.class",
            config.client_handler(),
        ),
        ("sasl.oauthbearer.method", config.oauthbearer_method()),
        (
            ENDPOINT,
            when(
                has_endpoint && config.login_handler() != Handler::Strimzi,
                Handler::Oidc,
            ),
        ),
    ]
    .into_iter()
    .filter(|(_, handler)| *handler != Handler::Default);
    let (key, handler) = choices.next().unwrap_or((MECHANISM, Handler::Default));
    match choices.find(|(_, other)| *other != handler) {
        Some((other, _)) => Err(ConfigError::Conflict {
            key,
            other,
            rule: "they select different token providers; remove one of them".to_owned(),
        }),
        None => Ok((key, handler)),
    }
}

pub(in crate::security) fn source(
    config: &ConsumerConfig,
    custom: Option<Arc<dyn TokenSource>>,
) -> Result<Arc<dyn TokenSource>, ConfigError> {
    let (key, handler) = selected(config)?;
    let module = module(config)?;
    if let Some(module) = &module {
        check_module(module, handler)?;
    }
    if config.sasl_username().is_some() || config.sasl_password().is_some() {
        warn!(
            target: LOG,
            "sasl.username and sasl.password have no effect, since sasl.mechanism is {}",
            config.sasl_mechanism()
        );
    }
    if handler != Handler::Oidc {
        warn_of_unused_credentials(config);
    }
    if let Some(custom) = custom {
        // librdkafka uses the endpoint only with `sasl.oauthbearer.method=oidc`.
        if key == ENDPOINT && config.source.dialect == Dialect::Librdkafka {
            warn!(target: LOG, "{key} has no effect on a custom token source");
        } else if handler != Handler::Default {
            return Err(unusable(
                key,
                "selects a built-in token provider; remove it, or the call to ConsumerBuilder::token_source",
            ));
        }
        if module.is_some_and(|module| module.options().next().is_some()) {
            return Err(unusable(
                JAAS,
                "the options of OAuthBearerLoginModule have no effect; supply tokens and extensions with ConsumerBuilder::token_source",
            ));
        }
        if config.oauthbearer_extensions().is_some() {
            warn!(
                target: LOG,
                "sasl.oauthbearer.extensions has no effect on a custom token source; use Token::with_extension"
            );
        }
        return Ok(custom);
    }
    let reason = match handler {
        #[cfg(feature = "oidc")]
        Handler::Oidc => {
            return Ok(Arc::new(super::renewed::cache(
                config,
                super::oidc::provider,
            )?));
        }
        #[cfg(feature = "oidc")]
        Handler::Strimzi => {
            return Ok(Arc::new(super::renewed::cache(
                config,
                super::strimzi::provider,
            )?));
        }
        #[cfg(not(feature = "oidc"))]
        Handler::Oidc | Handler::Strimzi => "OIDC requires the Cargo feature `oidc`",
        #[cfg(feature = "aws-msk-iam")]
        Handler::AwsMskIam => return Ok(Arc::new(super::cloud::aws(config, module.into())?)),
        #[cfg(not(feature = "aws-msk-iam"))]
        Handler::AwsMskIam => "AWS MSK IAM requires the Cargo feature `aws-msk-iam`",
        #[cfg(feature = "google")]
        Handler::Google => return Ok(Arc::new(super::cloud::google(config, module.into())?)),
        #[cfg(not(feature = "google"))]
        Handler::Google => {
            "Google Cloud Managed Service for Apache Kafka requires the Cargo feature `google`"
        }
        Handler::Default => {
            "OAUTHBEARER needs tokens; set sasl.oauthbearer.token.endpoint.url or sasl.login.callback.handler.class, or use \
             ConsumerBuilder::token_source"
        }
    };
    Err(unusable(key, reason))
}

fn warn_of_unused_credentials(config: &ConsumerConfig) {
    let prefixes = ["client.credentials.", "assertion.", "scope"];
    let is_credential = |name: &str| {
        name.strip_prefix("sasl.oauthbearer.")
            .is_some_and(|rest| prefixes.iter().any(|prefix| rest.starts_with(prefix)))
    };
    for name in ConsumerConfig::keys().map(|key| key.name()) {
        if is_credential(name) && config.is_given(name) {
            warn!(target: LOG, "{name} has no effect on the selected token provider");
        }
    }
}

fn check_module(module: &LoginModule, handler: Handler) -> Result<(), ConfigError> {
    match (module.class(), handler) {
        ("OAuthBearerLoginModule", _) | ("IAMLoginModule", Handler::AwsMskIam) => Ok(()),
        _ => Err(unusable(
            JAAS,
            format!(
                "{} is not the login module of OAUTHBEARER; use \
                 org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
                module.name
            ),
        )),
    }
}
