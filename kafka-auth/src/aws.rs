//! Amazon MSK IAM over OAUTHBEARER. The token is a URL presigned with Signature Version 4.
//!
//! AWS's signers for other languages also use OAUTHBEARER. That avoids a second mechanism, which no
//! local broker could test.

mod failure;
mod region;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::time::{Duration, SystemTime};

use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_config::sts::AssumeRoleProvider;
use aws_config::{BehaviorVersion, Region, SdkConfig};
pub use aws_credential_types::Credentials;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider};
use aws_sigv4::http_request::{
    SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

pub use self::region::region_of;
use crate::provider::with_causes;
use crate::{FetchError, FetchFuture, Issued, Provider, url_encode};

const LIFETIME: Duration = Duration::from_secs(900);
const USER_AGENT: &str = concat!(env!("CARGO_PKG_NAME"), "/", env!("CARGO_PKG_VERSION"));

/// Signs MSK tokens. Whatever is not set comes from the AWS SDK's default chains.
#[derive(Default)]
#[non_exhaustive]
pub struct MskIam {
    /// The cluster's region; see [`region_of`].
    pub region: Option<String>,
    /// A profile of the shared AWS configuration files.
    pub profile: Option<String>,
    /// Fixed credentials, which take precedence over the profile.
    pub credentials: Option<Credentials>,
    /// A role to assume with the credentials.
    pub role: Option<Role>,
}

/// An IAM role to assume through STS.
#[non_exhaustive]
pub struct Role {
    /// The role's ARN.
    pub arn: String,
    /// Part of the principal, which must not change when a connection re-authenticates.
    pub session_name: String,
    /// The external id that the role's trust policy requires.
    pub external_id: Option<String>,
    /// The region of the STS endpoint; the cluster's by default.
    pub sts_region: Option<String>,
}

impl Role {
    /// Uses the default session name of AWS's Java library.
    pub fn new(arn: String) -> Self {
        Self {
            arn,
            session_name: "aws-msk-iam-auth".to_owned(),
            external_id: None,
            sts_region: None,
        }
    }

    async fn provider(&self, sdk: &SdkConfig) -> SharedCredentialsProvider {
        let mut builder = AssumeRoleProvider::builder(&self.arn)
            .configure(sdk)
            .session_name(&self.session_name);
        if let Some(id) = &self.external_id {
            builder = builder.external_id(id);
        }
        if let Some(region) = &self.sts_region {
            builder = builder.region(Region::new(region.clone()));
        }
        SharedCredentialsProvider::new(builder.build().await)
    }
}

impl MskIam {
    /// Runs for each token, because the SDK reads the credentials file only once per configuration.
    async fn load_sdk(&self) -> SdkConfig {
        let mut loader = aws_config::defaults(BehaviorVersion::latest());
        let region = self.region.clone().map(Region::new);
        if let Some(region) = &region {
            loader = loader.region(region.clone());
        }
        if let Some(name) = &self.profile {
            // The default chain would prefer keys in the environment to the named profile.
            let profile = ProfileFileCredentialsProvider::builder()
                .configure(&ProviderConfig::without_region().with_region(region))
                .profile_name(name);
            loader = loader
                .profile_name(name)
                .credentials_provider(profile.build());
        }
        if let Some(credentials) = &self.credentials {
            loader = loader.credentials_provider(credentials.clone());
        }
        loader.load().await
    }

    async fn issue(&self, sdk: &SdkConfig) -> Result<Issued, FetchError> {
        let invalid = |reason: &str| FetchError::Invalid(format!("AWS MSK IAM: {reason}"));
        let region = sdk
            .region()
            .ok_or_else(|| invalid("the region is unknown; set AWS_REGION"))?;
        let provider = match &self.role {
            Some(role) => role.provider(sdk).await,
            None => sdk
                .credentials_provider()
                .ok_or_else(|| invalid("no credentials are configured"))?,
        };
        let credentials = provider.provide_credentials().await.map_err(|error| {
            let message = format!("AWS MSK IAM: {}", with_causes(&error));
            if failure::is_transient(&error) {
                FetchError::Unavailable(message)
            } else {
                FetchError::Invalid(message)
            }
        })?;
        let now = SystemTime::now();
        let lifetime = credentials.expiry().map_or(LIFETIME, |expiry| {
            expiry.duration_since(now).unwrap_or_default().min(LIFETIME)
        });
        let token = presign(region.as_ref(), credentials, now)
            .map_err(|error| invalid(&with_causes(&*error)))?;
        Issued::new(&token, lifetime)
    }
}

impl Provider for MskIam {
    fn fetch(&self) -> FetchFuture<'_> {
        Box::pin(async { self.issue(&self.load_sdk().await).await })
    }
}

fn presign(
    region: &str,
    credentials: Credentials,
    now: SystemTime,
) -> Result<String, Box<dyn Error>> {
    let mut url = format!("https://kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect");
    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(LIFETIME);
    let identity = credentials.into();
    let params = SigningParams::builder()
        .identity(&identity)
        .region(region)
        .name("kafka-cluster")
        .time(now)
        .settings(settings)
        .build()?;
    let request = SignableRequest::new("GET", &url, std::iter::empty(), SignableBody::Bytes(&[]))?;
    let signed = sign(request, &params.into())?;
    for (name, value) in signed.output().params() {
        url.extend(["&", name, "=", &url_encode(value)]);
    }
    url.extend(["&User-Agent=", &url_encode(USER_AGENT)]);
    Ok(BASE64_URL_SAFE_NO_PAD.encode(url))
}
