//! Who this client is, from `sasl.mechanism` and `sasl.jaas.config`.

use std::sync::Arc;

use kafka_wire::sasl::{Credentials, Login, TokenSource};

use super::jaas::LoginModule;
use super::unusable;
use crate::config::{ConfigError, ConsumerConfig, SaslMechanism};

const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";

pub(super) fn credentials(
    config: &ConsumerConfig,
    tokens: Option<Arc<dyn TokenSource>>,
) -> Result<Credentials, ConfigError> {
    Ok(match config.sasl_mechanism() {
        SaslMechanism::Plain => Credentials::Plain(login(config)?),
        SaslMechanism::ScramSha256 => Credentials::ScramSha256(login(config)?),
        SaslMechanism::ScramSha512 => Credentials::ScramSha512(login(config)?),
        SaslMechanism::OauthBearer => {
            check_token_module(config)?;
            let source = tokens.ok_or_else(|| {
                let reason =
                    "OAUTHBEARER needs tokens; supply them with ConsumerBuilder::token_source";
                unusable(MECHANISM, reason)
            })?;
            Credentials::OAuthBearer(source)
        }
        // the rules of the configuration have refused it
        SaslMechanism::Gssapi => return Err(unusable(MECHANISM, "GSSAPI is not supported")),
    })
}

fn login(config: &ConsumerConfig) -> Result<Login, ConfigError> {
    let Some(module) = module(config)? else {
        return Err(ConfigError::Missing {
            key: JAAS,
            advice: "set the username and password: org.apache.kafka.common.security.scram.ScramLoginModule required username=\"...\" password=\"...\";",
        });
    };
    // it is the mechanism that decides; both hold the same
    if !matches!(module.class(), "PlainLoginModule" | "ScramLoginModule") {
        return Err(unusable(
            JAAS,
            format!(
                "{} is not the login module of {}; use org.apache.kafka.common.security.plain.PlainLoginModule or \
                 org.apache.kafka.common.security.scram.ScramLoginModule",
                module.name,
                config.sasl_mechanism()
            ),
        ));
    }
    let by_token = module.option("tokenauth");
    if by_token.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        let reason = "delegation tokens (tokenauth) are not supported";
        return Err(unusable(JAAS, reason));
    }
    let option = |name: &str| {
        let value = module.option(name);
        value.ok_or_else(|| unusable(JAAS, format!("the option {name} is missing")))
    };
    Login::new(option("username")?, option("password")?).ok_or_else(|| {
        unusable(
            JAAS,
            "username and password must not contain a NUL character",
        )
    })
}

/// Java wants it with OAUTHBEARER too. Its options would say how to get a token, and here the source alone does.
fn check_token_module(config: &ConsumerConfig) -> Result<(), ConfigError> {
    match module(config)? {
        Some(module) if module.class() != "OAuthBearerLoginModule" => Err(unusable(
            JAAS,
            format!(
                "{} is not the login module of OAUTHBEARER; use \
                 org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
                module.name
            ),
        )),
        Some(module) if module.has_options() => Err(unusable(
            JAAS,
            "the options of OAuthBearerLoginModule have no effect; supply tokens and extensions with ConsumerBuilder::token_source",
        )),
        _ => Ok(()),
    }
}

fn module(config: &ConsumerConfig) -> Result<Option<LoginModule>, ConfigError> {
    let text = config.sasl_jaas_config();
    let module = text.map(|text| LoginModule::parse(text.expose()));
    module.transpose().map_err(|reason| unusable(JAAS, reason))
}
