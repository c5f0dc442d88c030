//! Interprets the responses of a token endpoint.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use reqwest::StatusCode;
use serde_json::Value;

use super::request::Content;
use crate::{FetchError, Issued};

/// For an opaque token without `expires_in`.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
const MAX_DETAIL_CHARS: usize = 300;

/// Errors quote only the standard error fields, because the rest of a body may hold tokens.
pub(super) fn parse(
    endpoint: &str,
    request: &Content,
    status: StatusCode,
    body: &[u8],
    now: Duration,
) -> Result<Issued, FetchError> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = |field| {
        json[field]
            .as_str()
            .map(str::trim)
            .filter(|text| !text.is_empty())
    };
    // Google's jwt-bearer grant returns only an ID token.
    if status.is_success()
        && let Some(token) = text("access_token").or_else(|| text("id_token"))
    {
        return issued(token, seconds(&json["expires_in"]), now);
    }
    let mut message = format!("{endpoint} returned HTTP {status}");
    for detail in ["error", "error_description"].into_iter().filter_map(text) {
        let detail = request
            .redact(detail.to_owned())
            .replace(char::is_control, " ");
        message.push_str(": ");
        message.extend(detail.chars().take(MAX_DETAIL_CHARS));
    }
    Err(match status {
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => {
            FetchError::Unavailable(message)
        }
        _ if status.is_server_error() || text("error") == Some("temporarily_unavailable") => {
            FetchError::Unavailable(message)
        }
        StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED => {
            FetchError::Denied(message + "; check the client's credentials and scope")
        }
        _ if status.is_success() => {
            FetchError::Invalid(message + " without an access_token; check the URL")
        }
        _ if status.is_redirection() => FetchError::Invalid(
            message + "; redirects are not followed, so configure the final URL",
        ),
        _ => FetchError::Invalid(message + "; check the URL and the client's permissions"),
    })
}

/// The lifetime is the shorter of `expires_in` and the time until the `exp` claim. Only the broker verifies the token.
pub(super) fn issued(
    token: &str,
    expires_in: Option<Duration>,
    now: Duration,
) -> Result<Issued, FetchError> {
    let remaining = expiry(token).map(|expiry| expiry.saturating_sub(now));
    let lifetime = match (expires_in, remaining) {
        // If a new token seems to have expired, the local clock is ahead.
        (Some(stated), None | Some(Duration::ZERO)) => stated,
        (Some(stated), Some(remaining)) => stated.min(remaining),
        (None, remaining) => remaining.unwrap_or(DEFAULT_LIFETIME),
    };
    Issued::new(token, lifetime)
}

fn expiry(jwt: &str) -> Option<Duration> {
    let claims = jwt.split('.').nth(1)?.trim_end_matches('=');
    let claims: Value =
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()?;
    seconds(&claims["exp"])
}

/// Some providers send a string, or zero for a token that does not expire.
fn seconds(value: &Value) -> Option<Duration> {
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok())?;
    Duration::try_from_secs_f64(number)
        .ok()
        .filter(|time| !time.is_zero())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::oidc::{ClientAuth, Grant, TokenRequest};

    fn respond(status: u16, body: &str) -> Result<Issued, FetchError> {
        let client = ClientAuth::Secret {
            id: "app".to_owned(),
            secret: "hunter/2".to_owned(),
            url_encoded: false,
        };
        let request = TokenRequest::new(Grant::ClientCredentials, client)
            .load()
            .unwrap();
        parse(
            "idp",
            &request,
            status.try_into().unwrap(),
            body.as_bytes(),
            Duration::from_secs(1000),
        )
    }

    #[test]
    fn the_lifetime_comes_from_expires_in_and_exp() {
        for (expires_in, exp, expected) in [
            (json!(300), None, 300),
            (json!("300"), None, 300),
            (json!(300), Some(1030), 30),
            (json!(300), Some(9000), 300),
            (json!(300), Some(900), 300),
            (json!(null), Some(900), 0),
            (json!(0), Some(1030), 30),
            (json!(-1), None, 60),
            (json!(1e300), None, 60),
        ] {
            let token = format!(
                "e30.{}.",
                BASE64_URL_SAFE_NO_PAD.encode(json!({"exp": exp}).to_string())
            );
            for field in ["access_token", "id_token"] {
                let body = json!({field: token, "expires_in": expires_in}).to_string();
                assert_eq!(
                    respond(200, &body),
                    Issued::new(&token, Duration::from_secs(expected)),
                    "{body}"
                );
            }
        }
    }

    #[test]
    fn failures_are_classified_and_quote_no_secret() {
        let echo = r#"{"error":"invalid_client","error_description":"hunter/2\nhunter%2F2 YXBwOmh1bnRlci8y"}"#;
        for (status, body, kind, text) in [
            (401, echo, "Denied", "invalid_client: *** *** ***;"),
            (
                400,
                r#"{"error":"temporarily_unavailable"}"#,
                "Unavailable",
                "400",
            ),
            (429, "", "Unavailable", "429"),
            (503, r#"{"access_token":"hunter"}"#, "Unavailable", "503"),
            (404, "<html>hunter", "Invalid", "check the URL"),
            (
                200,
                "access_token=hunter",
                "Invalid",
                "without an access_token",
            ),
            (200, "[1]", "Invalid", "without an access_token"),
            (
                200,
                r#"{"access_token":"hunter\u0001"}"#,
                "Invalid",
                "RFC 6750",
            ),
        ] {
            let error = format!("{:?}", respond(status, body).unwrap_err());
            assert!(
                error.starts_with(kind) && error.contains(text) && !error.contains("hunter"),
                "{error}"
            );
        }
    }
}
