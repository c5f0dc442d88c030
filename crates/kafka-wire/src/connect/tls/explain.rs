//! Rewrites TLS errors into messages that name the cause and the remedy.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, OtherError};

use super::client_keys::Withheld;
use super::phase::Phase;
use super::rejection::Rejection;
use crate::connect::Refusal;

/// Explains a failed handshake.
pub(super) fn handshake(error: io::Error, phase: Phase, withheld: Option<&Withheld>) -> io::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        // A plaintext listener reads the ClientHello as an oversized frame and disconnects.
        let text = "the broker closed the connection during the TLS handshake; is it the port of a plaintext listener \
                    (security.protocol)?";
        return io::Error::new(error.kind(), text);
    }
    rustls_error(error, phase, withheld)
}

/// Explains a rustls error, and marks a permanent one as a [`Refusal`]. Other I/O errors pass
/// unchanged.
pub(super) fn rustls_error(
    error: io::Error,
    phase: Phase,
    withheld: Option<&Withheld>,
) -> io::Error {
    let source = error.get_ref().and_then(|source| source.downcast_ref());
    let Some(source) = source else {
        return error;
    };
    let is_permanent = phase.is_permanent(source);
    let text = match (source, withheld) {
        (Error::AlertReceived(alert), Some(withheld)) if is_permanent => {
            format!(
                "TLS: the broker requires a client certificate ({alert:?}), and none was sent: {withheld}"
            )
        }
        _ if is_permanent => format!("TLS: {}", reason(source)),
        // No setting is at fault, so the message names no remedy.
        (Error::AlertReceived(alert), _) => format!("TLS: {}", ended_with(*alert)),
        _ => format!("TLS: {source}"),
    };
    if is_permanent {
        Refusal::error(text)
    } else {
        io::Error::new(error.kind(), text)
    }
}

fn reason(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => certificate(error),
        Error::AlertReceived(alert) => explain_alert(*alert),
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the listener does not use TLS; check the port and security.protocol".to_owned()
        }
        Error::PeerIncompatible(_) => format!(
            "{error}; broker and client have no version or cipher suite in common (ssl.enabled.protocols, ssl.cipher.suites)"
        ),
        error => error.to_string(),
    }
}

fn certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => "the broker's certificate is signed by an untrusted CA; add the CA certificate \
                                            to ssl.truststore.location or ssl.truststore.certificates"
            .to_owned(),
        CertificateError::BadSignature => "the signature of the broker's certificate does not match the trusted CA of that name; if \
                                           the CA was regenerated, update its certificate in ssl.truststore.*"
            .to_owned(),
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => {
            let expected = expected.to_str();
            let names = if presented.is_empty() {
                "for no name or address (it has no subjectAltName)".to_owned()
            } else {
                let names: Vec<_> = presented.iter().map(|name| bare_name(name)).collect();
                format!("for {}", listed(&names))
            };
            format!(
                "hostname verification failed: the broker's certificate is {names}, and not for {expected}; connect to a \
                 name that it lists (bootstrap.servers, advertised.listeners), or reissue it"
            )
        }
        CertificateError::ExpiredContext { time, not_after } => format!(
            "the broker's certificate expired {} ago; renew it, or check this machine's clock",
            span(time.as_secs().saturating_sub(not_after.as_secs()))
        ),
        CertificateError::NotValidYetContext { time, not_before } => format!(
            "the broker's certificate is not valid before {} from now; is this machine's clock right?",
            span(not_before.as_secs().saturating_sub(time.as_secs()))
        ),
        CertificateError::InvalidPurpose => {
            "the broker's certificate is issued for another purpose; reissue it with extendedKeyUsage=serverAuth".to_owned()
        }
        CertificateError::Revoked => "the broker's certificate is revoked (ssl.crl.location); replace it".to_owned(),
        CertificateError::UnknownRevocationStatus => {
            "ssl.crl.location has no CRL from the issuer of the broker's certificate; add one".to_owned()
        }
        CertificateError::Other(OtherError(error)) if error.is::<Rejection>() => error.to_string(),
        CertificateError::Other(error) => format!("the broker's certificate is invalid: {error}"),
        error => format!("the broker's certificate is invalid: {error}"),
    }
}

/// Abbreviates a list of names; a broker may send thousands.
pub(super) fn listed(presented: &[impl AsRef<str>]) -> String {
    const SHOWN: usize = 10;
    let names = presented.iter().take(SHOWN).map(AsRef::as_ref);
    let mut text = names.collect::<Vec<_>>().join(", ");
    if let Some(more) = presented.len().checked_sub(SHOWN).filter(|more| *more > 0) {
        text.push_str(&format!(" and {more} more"));
    }
    text
}

/// Extracts the name from webpki's notation, such as `DnsName("b1.test")`.
fn bare_name(listed: &str) -> &str {
    let inner = listed
        .split_once('(')
        .and_then(|(_, rest)| rest.strip_suffix(')'));
    inner.unwrap_or(listed).trim_matches('"')
}

fn span(seconds: u64) -> String {
    const UNITS: [(u64, &str); 3] = [(86_400, "days"), (3_600, "hours"), (60, "minutes")];
    let unit = UNITS.iter().find(|(length, _)| seconds >= 2 * length);
    match unit {
        Some((length, name)) => format!("{} {name}", seconds / length),
        None => format!("{seconds} seconds"),
    }
}

/// Explains an alert from the broker.
fn explain_alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired => "the broker requires a client certificate (mTLS); set \
                                                  ssl.keystore.location or ssl.keystore.key"
            .to_owned(),
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::CertificateExpired
        | AlertDescription::CertificateRevoked
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::AccessDenied
        // A different CA with the same name as the trusted one signed the certificate.
        | AlertDescription::DecryptError
        | AlertDescription::UnknownCA => format!(
            "the broker rejected the client certificate ({alert:?}); set ssl.keystore.location or ssl.keystore.key, or \
             check the certificate's validity period and CA"
        ),
        AlertDescription::ProtocolVersion
        | AlertDescription::HandshakeFailure
        | AlertDescription::InsufficientSecurity => format!(
            "the broker rejected the handshake ({alert:?}); it may have no version or cipher suite in common with this client \
             (ssl.enabled.protocols, ssl.cipher.suites), or require a client certificate (ssl.keystore.location)"
        ),
        alert => ended_with(alert),
    }
}

fn ended_with(alert: AlertDescription) -> String {
    format!("the broker ended the connection with the alert {alert:?}")
}
