//! Interprets the responses of a token endpoint.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use reqwest::StatusCode;
use serde_json::Value;

use super::request::Content;
use crate::FetchError;

/// For an opaque token without `expires_in`.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
const MAX_DETAIL_CHARS: usize = 300;
/// JSON pointers to the reason of a failure: RFC 6749's fields, those of an error object, and
/// Okta's.
const DETAILS: [&str; 6] = [
    "/error",
    "/error_description",
    "/error/code",
    "/error/message",
    "/errorCode",
    "/errorSummary",
];

/// The token in a successful response. Its syntax has not been checked.
pub(crate) struct Granted {
    pub(crate) token: String,
    pub(crate) lifetime: Duration,
}

/// Reads the token from a token endpoint's response. Errors quote only the known error fields,
/// because the rest of a body may hold tokens.
pub(super) fn parse(
    endpoint: &str,
    request: &Content,
    status: StatusCode,
    body: &[u8],
    id_token_fallback: bool,
    now: Duration,
) -> Result<Granted, FetchError> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = |field| {
        json[field]
            .as_str()
            .map(str::trim)
            .filter(|text| !text.is_empty())
    };
    let is_jwt = |token| expiry(token).is_some();
    let token = match (text("access_token"), text("id_token")) {
        (Some(access), Some(id)) if id_token_fallback && !is_jwt(access) && is_jwt(id) => Some(id),
        // Google's jwt-bearer grant returns only an ID token.
        (access, id) => access.or(id),
    };
    if status.is_success()
        && let Some(token) = token
    {
        return Ok(Granted {
            token: token.to_owned(),
            lifetime: lifetime(token, seconds(&json["expires_in"]), now),
        });
    }
    let mut message = format!("{endpoint} returned HTTP {status}");
    for detail in DETAILS.iter().filter_map(|path| json.pointer(path)) {
        let detail = match detail {
            Value::String(text) if !text.trim().is_empty() => text.trim().to_owned(),
            Value::Number(number) => number.to_string(),
            _ => continue,
        };
        let detail = request.redact(detail).replace(char::is_control, " ");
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

/// The lifetime is the shorter of `expires_in` and the time until the `exp` claim. Only the broker
/// verifies the token.
pub(super) fn lifetime(token: &str, expires_in: Option<Duration>, now: Duration) -> Duration {
    let remaining = expiry(token).map(|expiry| expiry.saturating_sub(now));
    match (expires_in, remaining) {
        // If a new token seems to have expired, the local clock is ahead.
        (Some(stated), None | Some(Duration::ZERO)) => stated,
        (Some(stated), Some(remaining)) => stated.min(remaining),
        (None, remaining) => remaining.unwrap_or(DEFAULT_LIFETIME),
    }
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
    use crate::Issued;
    use crate::oidc::{ClientAuth, Grant, TokenRequest};

    fn respond(status: u16, body: &str) -> Result<Issued, FetchError> {
        respond_with(status, body, false)
    }

    fn respond_with(
        status: u16,
        body: &str,
        id_token_fallback: bool,
    ) -> Result<Issued, FetchError> {
        let client = ClientAuth::Secret {
            id: "app".to_owned(),
            secret: "hunter/2".to_owned(),
            url_encoded: false,
        };
        let request = TokenRequest::new(Grant::ClientCredentials, client)
            .load()
            .unwrap();
        let granted = parse(
            "idp",
            &request,
            status.try_into().unwrap(),
            body.as_bytes(),
            id_token_fallback,
            Duration::from_secs(1000),
        )?;
        Issued::new(&granted.token, granted.lifetime)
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
    fn the_id_token_replaces_only_an_opaque_access_token_and_only_on_request() {
        let [access, id] = [1100, 1200].map(|exp| {
            let claims = json!({"exp": exp, "sub": "app"}).to_string();
            format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(claims))
        });
        let (access, id) = (access.as_str(), id.as_str());
        for (access_token, id_token, fallback, expected, seconds) in [
            ("opaque", id, true, id, 200),
            ("ya29.a.b", id, true, id, 200),
            ("opaque", id, false, "opaque", 300),
            (access, id, true, access, 100),
            ("opaque", "other", true, "opaque", 300),
            ("opaque", "", true, "opaque", 300),
        ] {
            let body =
                json!({"access_token": access_token, "id_token": id_token, "expires_in": 300});
            assert_eq!(
                respond_with(200, &body.to_string(), fallback),
                Issued::new(expected, Duration::from_secs(seconds)),
                "{body}"
            );
        }
    }

    #[test]
    fn a_failure_quotes_nothing_if_the_request_has_an_unknown_secret() {
        let mut request = Content::default();
        request.has_unknown_secret = true;
        let body = br#"{"error":"denied: dTpzZWNyZXQ="}"#;
        let status = StatusCode::FORBIDDEN;
        let parsed = parse("idp", &request, status, body, false, Duration::ZERO);
        let error = format!("{:?}", parsed.err().unwrap());
        assert!(error.contains("403 Forbidden: ***;"), "{error}");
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
            (
                400,
                r#"{"errorCode":"E0000011","errorSummary":"Invalid hunter/2","errorId":"hunter"}"#,
                "Denied",
                "Request: E0000011: Invalid ***;",
            ),
            (401, r#"{"errorCode":17}"#, "Denied", "Unauthorized: 17;"),
            (
                403,
                r#"{"error":{"code":403,"message":"not for hunter/2","token":"hunter"}}"#,
                "Invalid",
                "Forbidden: 403: not for ***;",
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
