//! The JAAS options of AWS's and Google's Java login handlers.

use kafka_auth::TokenCache;

use super::options::Options;
use crate::{ConfigError, ConsumerConfig};

#[cfg(feature = "aws-msk-iam")]
pub(super) fn aws(
    config: &ConsumerConfig,
    mut options: Options,
) -> Result<TokenCache, ConfigError> {
    use kafka_auth::aws::{Credentials, MskIam, Role, region_of};

    use super::{JAAS, unusable};

    let mut iam = MskIam::default();
    iam.region = config
        .bootstrap_servers()
        .iter()
        .find_map(|server| region_of(server.host()))
        .map(str::to_owned);
    iam.profile = options.take("awsProfileName");
    let sts_region = options.take("awsStsRegion");
    if let Some(arn) = options.take("awsRoleArn") {
        let role = iam.role.insert(Role::new(arn));
        role.external_id = options.take("awsRoleExternalId");
        role.sts_region = sts_region;
        if let Some(name) = options.take("awsRoleSessionName") {
            role.session_name = name;
        }
        iam.credentials = match (
            options.take("awsRoleAccessKeyId"),
            options.take("awsRoleSecretAccessKey"),
        ) {
            (Some(id), Some(key)) => Some(Credentials::new(
                id,
                key,
                options.take("awsRoleSessionToken"),
                None,
                JAAS,
            )),
            (None, None) => None,
            _ => {
                return Err(unusable(
                    JAAS,
                    "set both awsRoleAccessKeyId and awsRoleSecretAccessKey",
                ));
            }
        };
    }
    if options
        .take("awsShouldUseFips")
        .is_some_and(|value| !value.eq_ignore_ascii_case("false"))
    {
        return Err(unusable(
            JAAS,
            "awsShouldUseFips is not supported; set AWS_USE_FIPS_ENDPOINT=true",
        ));
    }
    // `sasl.login.retry.*` governs retries.
    for ignored in ["awsDebugCreds", "awsMaxRetries", "awsMaxBackOffTimeMs"] {
        options.take(ignored);
    }
    options.into_cache(config, iam)
}

#[cfg(feature = "google")]
pub(super) fn google(config: &ConsumerConfig, options: Options) -> Result<TokenCache, ConfigError> {
    options.into_cache(config, kafka_auth::google::Google::default())
}
