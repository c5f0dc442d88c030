//! Separates outages of AWS's credential services from wrong settings. The SDK returns the same
//! variants for both.

use std::error::Error;

use aws_config::imds::client::error::{ImdsError, TokenError};
use aws_config::meta::ProviderChainError;
use aws_credential_types::provider::error::CredentialsError;
use aws_sdk_sts::error::{ConnectorError, ErrorMetadata, SdkError};
use aws_sdk_sts::operation::assume_role::AssumeRoleError;
use aws_sdk_sts::operation::assume_role_with_web_identity::AssumeRoleWithWebIdentityError;
use aws_sdk_sts::types::error::IdpCommunicationErrorException;

use crate::provider::causes;

/// Whether a timeout, a connection error, throttling or a server error caused the failure.
pub(super) fn is_transient(error: &CredentialsError) -> bool {
    causes(error).any(is_transient_cause)
}

fn is_transient_cause(cause: &(dyn Error + 'static)) -> bool {
    if let Some(chain) = cause.downcast_ref::<ProviderChainError<CredentialsError>>() {
        // The chain treats an unreachable instance metadata service as a provider that is not
        // configured.
        return chain
            .attempts()
            .iter()
            .any(|attempt| is_transient(attempt.error()));
    }
    if let Some(error) = cause.downcast_ref::<ConnectorError>() {
        // Without a kind, it wraps an error from before the request, such as missing credentials.
        return error.is_io() || error.is_timeout() || error.as_other().is_some();
    }
    if let Some(ImdsError::ErrorResponse(error)) = cause.downcast_ref() {
        return is_transient_status(error.response().status().as_u16());
    }
    // STS throttles with HTTP 400.
    let code = cause.downcast_ref().and_then(ErrorMetadata::code);
    matches!(
        code,
        Some("Throttling" | "ThrottlingException" | "RequestLimitExceeded")
    ) || matches!(
        cause.downcast_ref(),
        Some(CredentialsError::ProviderTimedOut(_))
    ) || cause.is::<IdpCommunicationErrorException>()
        || is_transient_request::<AssumeRoleError>(cause)
        || is_transient_request::<AssumeRoleWithWebIdentityError>(cause)
        || is_transient_request::<TokenError>(cause)
        || is_transient_request::<CredentialsError>(cause)
        || container_status(&cause.to_string()).is_some_and(is_transient_status)
}

/// `E` is the error type of one operation.
fn is_transient_request<E: Error + 'static>(cause: &(dyn Error + 'static)) -> bool {
    match cause.downcast_ref::<SdkError<E>>() {
        Some(SdkError::TimeoutError(_) | SdkError::ResponseError(_)) => true,
        Some(SdkError::ServiceError(error)) => is_transient_status(error.raw().status().as_u16()),
        _ => false,
    }
}

/// The provider for ECS and EKS Pod Identity reports a response's status only as text.
fn container_status(message: &str) -> Option<u16> {
    let status = message.strip_prefix("Non-success status from HTTP credential provider")?;
    status
        .trim_matches(|character: char| !character.is_ascii_digit())
        .parse()
        .ok()
}

const fn is_transient_status(status: u16) -> bool {
    matches!(status, 408 | 429 | 500..)
}
