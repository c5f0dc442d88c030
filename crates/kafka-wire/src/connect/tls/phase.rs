//! Decides whether a TLS error would recur on a new connection.
//!
//! During a handshake, an error in the certificates or the TLS settings is a rejection, and
//! `connect/logins.rs` decides whether that is final. On an established connection, every TLS error
//! is an ordinary disconnect, as in the Java client.

use rustls::{AlertDescription, Error, InvalidMessage};

/// How far a connection has come. The same error can mean a wrong setting early, and damage in
/// transit later.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Phase {
    /// Nothing shows yet that the server uses TLS.
    Opening,
    /// The server uses TLS, and may still reject the client. In TLS 1.3 that lasts until the first
    /// plaintext.
    Handshake,
    /// Both sides have accepted the certificates and the settings.
    Established,
}

impl Phase {
    /// The phase after the server's first bytes. One damaged byte leaves either the content type or
    /// the version of a record.
    pub(super) const fn after_first_bytes(bytes: &[u8]) -> Self {
        match bytes {
            [20..=23, ..] | [_, 3, 1..=4, ..] => Self::Handshake,
            _ => Self::Opening,
        }
    }

    /// Whether a retry would fail again. Problems with certificates or settings are permanent;
    /// damage in transit, a shutdown and a server's internal errors are not.
    pub fn is_permanent(self, error: &Error) -> bool {
        match error {
            // The Java client treats these as an ordinary disconnect too
            // (`SslTransportLayer.read`).
            _ if self == Self::Established => false,
            Error::InvalidCertificate(_) | Error::PeerIncompatible(_) => true,
            // The content type is not encrypted, so damage to it does not surface as a decryption
            // error (RFC 8446, section 5.1).
            Error::InvalidMessage(InvalidMessage::InvalidContentType) => self == Self::Opening,
            Error::AlertReceived(alert) => is_rejection(*alert),
            _ => false,
        }
    }
}

const fn is_rejection(alert: AlertDescription) -> bool {
    !matches!(
        alert,
        // A broker that shuts down sends these two, also during a handshake (KAFKA-7168).
        AlertDescription::CloseNotify
            | AlertDescription::UserCanceled
            | AlertDescription::InternalError
            // The server has received a damaged record, or its alert is damaged.
            | AlertDescription::BadRecordMac
            | AlertDescription::DecodeError
            | AlertDescription::DecompressionFailure
            | AlertDescription::DecryptionFailed
            | AlertDescription::RecordOverflow
            | AlertDescription::UnexpectedMessage
            | AlertDescription::Unknown(_)
    )
}
