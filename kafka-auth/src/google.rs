//! Google Cloud Managed Service for Apache Kafka. The token has the shape of a JWT, with an access token as its signature.

use std::error::Error;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use google_cloud_auth::credentials::{AccessTokenCredentials, Builder};
use serde_json::json;
use tokio::sync::Mutex;

use crate::provider::with_causes;
use crate::{FetchError, FetchFuture, Issued, Provider};

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
const PRINCIPAL_VARIABLE: &str = "GOOGLE_MANAGED_KAFKA_AUTH_PRINCIPAL";
/// The SDK does not expose an access token's expiry, but refreshes the token four minutes before it.
const LIFETIME: Duration = Duration::from_secs(180);

/// Issues tokens from Application Default Credentials. The principal is `GOOGLE_MANAGED_KAFKA_AUTH_PRINCIPAL` if that is set,
/// and otherwise the service account's address.
#[derive(Default)]
pub struct Google {
    account: Mutex<Option<Account>>,
}

struct Account {
    principal: String,
    credentials: AccessTokenCredentials,
}

impl Account {
    async fn application_default() -> Result<Self, FetchError> {
        let builder = || Builder::default().with_scopes([SCOPE]);
        let unknown = |error: &dyn Error| {
            FetchError::Invalid(format!(
                "{}; use a service account or set {PRINCIPAL_VARIABLE}",
                describe(error)
            ))
        };
        let principal = match std::env::var(PRINCIPAL_VARIABLE) {
            Ok(principal) if !principal.is_empty() => principal,
            _ => {
                let signer = builder().build_signer().map_err(|error| unknown(&error))?;
                signer
                    .client_email()
                    .await
                    .map_err(|error| unknown(&error))?
            }
        };
        let credentials = builder()
            .build_access_token_credentials()
            .map_err(|error| FetchError::Invalid(describe(&error)))?;
        Ok(Self {
            principal,
            credentials,
        })
    }

    async fn issue(&self, now: Duration) -> Result<Issued, FetchError> {
        let access = self.credentials.access_token().await.map_err(|error| {
            if error.is_transient() {
                FetchError::Unavailable(describe(&error))
            } else {
                FetchError::Denied(describe(&error))
            }
        })?;
        let header = r#"{"typ":"JWT","alg":"GOOG_OAUTH2_TOKEN"}"#;
        let claims = json!({"exp": (now + LIFETIME).as_secs(), "iat": now.as_secs(), "scope": "kafka", "sub": self.principal});
        let parts = [header, &claims.to_string(), &access.token]
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
        Issued::new(&parts.join("."), LIFETIME)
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
            if matches!(result, Err(FetchError::Denied(_))) {
                *slot = None;
            }
            result
        })
    }
}

fn describe(error: &dyn Error) -> String {
    format!(
        "Google Application Default Credentials: {}",
        with_causes(error)
    )
}

/// These tests use fixed credentials. The SDK's default chain would contact a metadata address.
#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use google_cloud_auth::credentials::user_account;

    use super::*;

    async fn issue(status: StatusCode, body: &'static str) -> Result<Issued, FetchError> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let endpoint = axum::Router::new().fallback(move || async move { (status, body) });
        tokio::spawn(axum::serve(listener, endpoint).into_future());
        let user = json!({"type": "authorized_user", "client_id": "a", "client_secret": "hunter2", "refresh_token": "hunter2"});
        let account = Account {
            principal: "app@example.com".to_owned(),
            credentials: user_account::Builder::new(user)
                .with_token_uri(url)
                .build_access_token_credentials()
                .unwrap(),
        };
        account.issue(Duration::from_secs(1000)).await
    }

    /// The layout is that of `GcpLoginCallbackHandler` in managed-kafka-auth-login-handler 1.0.6.
    #[tokio::test]
    async fn the_token_wraps_the_access_token() {
        let issued = issue(
            StatusCode::OK,
            r#"{"access_token":"ya29.a","token_type":"Bearer","expires_in":3600}"#,
        )
        .await;
        let expected = [
            r#"{"typ":"JWT","alg":"GOOG_OAUTH2_TOKEN"}"#,
            r#"{"exp":1180,"iat":1000,"scope":"kafka","sub":"app@example.com"}"#,
            "ya29.a",
        ]
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
        assert_eq!(issued, Issued::new(&expected.join("."), LIFETIME));
    }

    #[tokio::test]
    async fn revoked_credentials_are_denied() {
        let result = issue(StatusCode::BAD_REQUEST, r#"{"error":"invalid_grant"}"#).await;
        assert!(
            matches!(&result, Err(FetchError::Denied(text)) if text.contains("invalid_grant") && !text.contains("hunter2")),
            "{result:?}"
        );
    }
}
