//! The JAAS options of AWS's and Google's Java login handlers.

use kafka_auth::TokenCache;

use super::options::Options;
use crate::{ConfigError, ConsumerConfig};

#[cfg(feature = "aws-msk-iam")]
pub(super) fn aws(
    config: &ConsumerConfig,
    mut options: Options,
) -> Result<TokenCache, ConfigError> {
    let iam = msk_iam(config, &mut options)?;
    options.into_cache(config, iam)
}

#[cfg(feature = "aws-msk-iam")]
fn msk_iam(
    config: &ConsumerConfig,
    options: &mut Options,
) -> Result<kafka_auth::aws::MskIam, ConfigError> {
    use kafka_auth::aws::{Credentials, MskIam, Role, region_of};

    use super::{JAAS, unusable};

    let mut iam = MskIam::default();
    iam.region = config
        .bootstrap_servers()
        .iter()
        .find_map(|server| region_of(&server.host().to_ascii_lowercase()).map(str::to_owned));
    iam.profile = options.take("awsProfileName");
    let sts_region = options.take("awsStsRegion");
    if let Some(arn) = options.take("awsRoleArn") {
        // Java uses the role only if the profile fails, so the identity would depend on the
        // machine.
        if iam.profile.is_some() {
            return Err(unusable(
                JAAS,
                "awsProfileName and awsRoleArn select different identities; remove awsRoleArn to connect as the profile, as Java \
                 does, or replace awsProfileName with the variable AWS_PROFILE to assume the role",
            ));
        }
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
    // `sasl.login.retry.*` governs retries, and a profile or role that fails never falls back to
    // the default chain.
    for ignored in [
        "awsAddDefaultProviders",
        "awsDebugCreds",
        "awsMaxRetries",
        "awsMaxBackOffTimeMs",
    ] {
        options.take(ignored);
    }
    Ok(iam)
}

#[cfg(feature = "google")]
pub(super) fn google(config: &ConsumerConfig, options: Options) -> Result<TokenCache, ConfigError> {
    options.into_cache(config, kafka_auth::google::Google::default())
}

/// These tests request no token, because the SDK's default chain would contact a metadata address.
#[cfg(all(test, feature = "aws-msk-iam"))]
mod aws {
    use kafka_auth::aws::MskIam;

    use super::*;
    use crate::security::jaas::LoginModule;

    fn signer(servers: &str, options: &str) -> Result<MskIam, ConfigError> {
        let config = ConsumerConfig::from_pairs([("bootstrap.servers", servers)]).unwrap();
        let module = LoginModule::parse(&format!("IAMLoginModule required {options};")).unwrap();
        let mut options = Options::from(Some(module));
        let iam = msk_iam(&config, &mut options)?;
        assert!(options.0.is_empty(), "{:?}", options.0);
        Ok(iam)
    }

    #[test]
    fn the_region_is_found_in_a_custom_host_name_of_any_case() {
        let iam = signer("a:1,B-1.EU-West-1.kafka.example.com:9098", "").unwrap();
        assert_eq!(iam.region.as_deref(), Some("eu-west-1"));
    }

    #[test]
    fn a_profile_or_a_role_is_selected_but_not_both() {
        let iam = signer("a:1", "awsProfileName=p awsAddDefaultProviders=true").unwrap();
        assert!(iam.profile.as_deref() == Some("p") && iam.role.is_none());
        let iam = signer("a:1", "awsRoleArn=r awsAddDefaultProviders='false'").unwrap();
        assert!(iam.profile.is_none() && iam.role.is_some_and(|role| role.arn == "r"));
        let error = signer("a:1", "awsRoleArn=r awsProfileName=p")
            .err()
            .unwrap();
        assert!(
            error.to_string().contains("select different identities"),
            "{error}"
        );
    }
}
