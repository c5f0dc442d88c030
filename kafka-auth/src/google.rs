//! Google Cloud Managed Service for Apache Kafka. The token has the shape of a JWT, with an access
//! token as its signature.

mod key_file;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use google_cloud_auth::credentials::{AccessTokenCredentials, Builder};
use google_cloud_auth::errors::CredentialsError;
use google_cloud_auth::signer::Signer;
use serde_json::json;
use tokio::sync::Mutex;

use self::key_file::KeyFile;
use crate::oidc::{Endpoint, Granted, blocking};
use crate::provider::{causes, with_causes};
use crate::{FetchError, FetchFuture, Issued, Provider};

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
const PRINCIPAL_VARIABLE: &str = "GOOGLE_MANAGED_KAFKA_AUTH_PRINCIPAL";
/// The SDK does not expose an access token's expiry, but refreshes the token four minutes before
/// it.
const SDK_LIFETIME: Duration = Duration::from_secs(180);

/// Issues tokens from Application Default Credentials. The principal is
/// `GOOGLE_MANAGED_KAFKA_AUTH_PRINCIPAL` if that is set, and otherwise the service account's
/// address.
#[derive(Default)]
pub struct Google {
    account: Mutex<Option<Account>>,
}

struct Account {
    principal: String,
    source: Source,
}

/// The origin of access tokens.
enum Source {
    Sdk(AccessTokenCredentials),
    /// The token endpoint of a service account key.
    Exchange(Box<Endpoint>),
}

impl Account {
    async fn application_default() -> Result<Self, FetchError> {
        let principal = std::env::var(PRINCIPAL_VARIABLE)
            .ok()
            .filter(|principal| !principal.is_empty());
        if let Some(key) = blocking(KeyFile::application_default).await? {
            return Ok(Self::of_key(key, principal));
        }
        let builder = || Builder::default().with_scopes([SCOPE]);
        let principal = match principal {
            Some(principal) => principal,
            None => {
                let signer = builder()
                    .build_signer()
                    .map_err(|error| no_principal(&error))?;
                address(&signer).await?
            }
        };
        let credentials = builder()
            .build_access_token_credentials()
            .map_err(|error| FetchError::Invalid(describe(&error)))?;
        Ok(Self {
            principal,
            source: Source::Sdk(credentials),
        })
    }

    fn of_key(key: KeyFile, principal: Option<String>) -> Self {
        Self {
            principal: principal.unwrap_or(key.address),
            source: Source::Exchange(Box::new(key.endpoint)),
        }
    }

    async fn issue(&self, now: Duration) -> Result<Issued, FetchError> {
        let Granted { token, lifetime } = self.source.access_token().await?;
        let header = r#"{"typ":"JWT","alg":"GOOG_OAUTH2_TOKEN"}"#;
        let expiry = now.saturating_add(lifetime);
        let claims = json!({"exp": expiry.as_secs(), "iat": now.as_secs(), "scope": "kafka", "sub": self.principal});
        let parts =
            [header, &claims.to_string(), &token].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
        Issued::new(&parts.join("."), lifetime)
    }
}

impl Source {
    async fn access_token(&self) -> Result<Granted, FetchError> {
        match self {
            Self::Exchange(endpoint) => endpoint.exchange().await,
            Self::Sdk(credentials) => match credentials.access_token().await {
                Ok(access) => Ok(Granted {
                    token: access.token,
                    lifetime: SDK_LIFETIME,
                }),
                Err(error) if error.is_transient() => {
                    Err(FetchError::Unavailable(describe(&error)))
                }
                Err(error) => Err(FetchError::Denied(describe(&error))),
            },
        }
    }
}

impl Provider for Google {
    fn fetch(&self) -> FetchFuture<'_> {
        Box::pin(async {
            let mut slot = self.account.lock().await;
            let account = match &mut *slot {
                Some(account) => account,
                empty => empty.insert(Account::application_default().await?),
            };
            let result = account.issue(crate::unix_time()).await;
            // Reload the credentials for the next attempt: they may have been replaced.
            if matches!(result, Err(FetchError::Denied(_) | FetchError::Invalid(_))) {
                *slot = None;
            }
            result
        })
    }
}

/// The service account's address. On Google Cloud, the SDK requests it from the metadata server.
async fn address(signer: &Signer) -> Result<String, FetchError> {
    signer.client_email().await.map_err(|error| {
        let is_transient = causes(&error)
            .filter_map(|cause| cause.downcast_ref())
            .any(CredentialsError::is_transient);
        if is_transient {
            FetchError::Unavailable(
                describe(&error) + "; outside Google Cloud, set GOOGLE_APPLICATION_CREDENTIALS",
            )
        } else {
            no_principal(&error)
        }
    })
}

fn no_principal(error: &(dyn Error + 'static)) -> FetchError {
    FetchError::Invalid(format!(
        "{}; use a service account or set {PRINCIPAL_VARIABLE}",
        describe(error)
    ))
}

fn describe(error: &(dyn Error + 'static)) -> String {
    format!(
        "Google Application Default Credentials: {}",
        with_causes(error)
    )
}
