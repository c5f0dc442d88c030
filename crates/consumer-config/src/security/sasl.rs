//! SASL credentials from the configuration, in Java's or librdkafka's dialect.

#[cfg(feature = "oidc")]
mod assertion;
#[cfg(any(feature = "aws-msk-iam", feature = "google"))]
mod cloud;
#[cfg(feature = "oidc")]
pub(super) mod oidc;
#[cfg(any(feature = "aws-msk-iam", feature = "google", feature = "oidc"))]
pub(super) mod options;
mod passwords;
#[cfg(feature = "oidc")]
pub(super) mod renewed;
#[cfg(feature = "oidc")]
mod strimzi;
#[cfg(all(test, feature = "oidc"))]
mod tests;
pub(super) mod tokens;

use std::sync::Arc;

use kafka_wire::connect::{Authenticated, Connect};
use kafka_wire::sasl::{Credentials, Login, PasswordProvider};
use tracing::warn;

use super::jaas::LoginModule;
use super::{Sources, unusable};
use crate::sasl::kinds::Handler;
use crate::{ConfigError, ConsumerConfig, SaslMechanism, Secret};

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::security::sasl";

const MECHANISM: &str = "sasl.mechanism";
pub(super) const JAAS: &str = "sasl.jaas.config";

pub(super) fn authenticated(
    below: Arc<dyn Connect>,
    config: &ConsumerConfig,
    sources: Sources,
) -> Result<Authenticated, ConfigError> {
    let uses_tokens = matches!(
        config.sasl_mechanism(),
        SaslMechanism::OauthBearer | SaslMechanism::AwsMskIam
    );
    if sources.tokens.is_some() && !uses_tokens {
        return Err(unusable(
            MECHANISM,
            "ConsumerBuilder::token_source requires OAUTHBEARER",
        ));
    }
    let (fixed, renewed): (fn(_) -> _, fn(_) -> _) = match config.sasl_mechanism() {
        SaslMechanism::Plain => (Credentials::Plain, PasswordProvider::plain),
        SaslMechanism::ScramSha256 => (Credentials::ScramSha256, PasswordProvider::scram_sha_256),
        SaslMechanism::ScramSha512 => (Credentials::ScramSha512, PasswordProvider::scram_sha_512),
        _ if sources.passwords.is_some() => {
            return Err(unusable(
                MECHANISM,
                "ConsumerBuilder::password_source requires PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512",
            ));
        }
        // MSK's IAM listeners offer both mechanisms.
        SaslMechanism::OauthBearer | SaslMechanism::AwsMskIam => {
            let tokens = tokens::source(config, sources.tokens)?;
            return Ok(Authenticated::new(below, Credentials::OAuthBearer(tokens)));
        }
        #[cfg(feature = "kerberos")]
        SaslMechanism::Gssapi => {
            let provider = Arc::new(super::kerberos::provider(config)?);
            return Ok(Authenticated::with_provider(below, provider));
        }
        #[cfg(not(feature = "kerberos"))]
        SaslMechanism::Gssapi => {
            return Err(unusable(MECHANISM, "GSSAPI uses Kerberos credentials"));
        }
    };
    passwords::authenticated(below, config, sources.passwords, fixed, renewed)
}

fn login(config: &ConsumerConfig) -> Result<Login, ConfigError> {
    let mechanism = config.sasl_mechanism();
    let (key, handler) = tokens::selected(config)?;
    if handler != Handler::Default {
        warn!(target: LOG, "{key} has no effect, since sasl.mechanism is {mechanism}");
    }
    let username = config.sasl_username();
    let password = config.sasl_password().map(Secret::expose);
    let module = module(config)?;
    match &module {
        Some(module) => check_login_module(module, mechanism)?,
        None if username.or(password).is_none() => {
            return Err(ConfigError::Missing {
                key: JAAS,
                advice: "set it, or sasl.username and sasl.password, or call a method such as ConsumerBuilder::sasl_plain",
            });
        }
        None => {}
    }
    let jaas_option = |name| module.as_ref()?.option(name);
    let resolve = |key, value, name| match (value, jaas_option(name)) {
        // The values of keys are trimmed; quoted options are not.
        (Some(value), Some(option)) if str::trim(value) != option.trim() => {
            Err(ConfigError::Conflict {
                key,
                other: JAAS,
                rule: format!("the {name}s differ; remove one of them"),
            })
        }
        (_, Some(value)) | (Some(value), None) => Ok(value),
        (None, None) if module.is_some() => {
            Err(unusable(JAAS, format!("the option {name} is missing")))
        }
        (None, None) => Err(ConfigError::Missing {
            key,
            advice: "set both sasl.username and sasl.password",
        }),
    };
    Login::new(
        resolve("sasl.username", username, "username")?,
        resolve("sasl.password", password, "password")?,
    )
    .ok_or_else(|| {
        let key = if module.is_some() {
            JAAS
        } else {
            "sasl.password"
        };
        unusable(
            key,
            "username and password must not contain a NUL character",
        )
    })
}

fn check_login_module(module: &LoginModule, mechanism: SaslMechanism) -> Result<(), ConfigError> {
    // The two login modules have the same options; the mechanism decides how they are used.
    if !matches!(module.class(), "PlainLoginModule" | "ScramLoginModule") {
        return Err(unusable(
            JAAS,
            format!(
                "{} is not the login module of {mechanism}; use org.apache.kafka.common.security.plain.PlainLoginModule or \
                 org.apache.kafka.common.security.scram.ScramLoginModule",
                module.name
            ),
        ));
    }
    if module
        .option("tokenauth")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return Err(unusable(
            JAAS,
            "delegation tokens (tokenauth) are not supported",
        ));
    }
    Ok(())
}

pub(super) fn module(config: &ConsumerConfig) -> Result<Option<LoginModule>, ConfigError> {
    let text = config
        .sasl_jaas_config()
        .map(Secret::expose)
        .filter(|text| !text.is_empty());
    text.map(LoginModule::parse)
        .transpose()
        .map_err(|reason| unusable(JAAS, reason))
}
