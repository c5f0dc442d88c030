//! The client's messages (RFC 4752, section 3.1).

use kafka_wire::sasl::AuthenticationError;
use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext};
use libgssapi::credential::Cred;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE};

use super::error::explain;

/// Kafka uses GSSAPI only to authenticate; encryption is left to TLS.
const NO_SECURITY_LAYER: u8 = 1;

pub(super) enum Exchange {
    Started(ClientCtx),
    /// The last message has been sent.
    Finished,
}

impl Exchange {
    pub(super) fn start(
        credential: Cred,
        service: &str,
        host: &str,
    ) -> Result<(Self, Vec<u8>), AuthenticationError> {
        let failed = |error| {
            let operation = format!("obtain a ticket for {service}/{host}");
            let remedy = "check sasl.kerberos.service.name, and connect by the host name in the broker's principal";
            explain(&operation, error, remedy)
        };
        let target = format!("{service}@{host}");
        let target =
            Name::new(target.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)).map_err(failed)?;
        let flags = CtxFlags::GSS_C_MUTUAL_FLAG
            | CtxFlags::GSS_C_SEQUENCE_FLAG
            | CtxFlags::GSS_C_INTEG_FLAG;
        let mut context = ClientCtx::new(Some(credential), target, flags, Some(GSS_MECH_KRB5));
        let token = context.step(None, None).map_err(failed)?;
        Ok((
            Self::Started(context),
            token.as_deref().unwrap_or_default().to_vec(),
        ))
    }

    /// Returns the next state and message, or `None` when authentication is complete.
    pub(super) fn respond(
        self,
        challenge: &[u8],
    ) -> Result<Option<(Self, Vec<u8>)>, AuthenticationError> {
        let Self::Started(mut context) = self else {
            return Ok(None);
        };
        let failed = |error| {
            explain(
                "verify the broker's identity",
                error,
                "check the broker's keytab and log",
            )
        };
        if !context.is_complete() {
            let token = context.step(Some(challenge), None).map_err(failed)?;
            return Ok(Some((
                Self::Started(context),
                token.as_deref().unwrap_or_default().to_vec(),
            )));
        }
        // The offer is a bit mask of security layers and a three-byte buffer size.
        let offer = context.unwrap(challenge).map_err(failed)?;
        if !matches!(offer[..], [layers, _, _, _] if layers & NO_SECURITY_LAYER != 0) {
            let reason = "the broker requires a GSSAPI security layer, which is not supported; use SASL_SSL for encryption";
            return Err(AuthenticationError::Provider(reason.to_owned()));
        }
        // Like the Java client and librdkafka, send the principal as the authorization id.
        let principal = context
            .source_name()
            .and_then(|name| name.display_name())
            .map_err(failed)?;
        let choice = [&[NO_SECURITY_LAYER, 0, 0, 0], &principal[..]].concat();
        Ok(Some((
            Self::Finished,
            context.wrap(false, &choice).map_err(failed)?.to_vec(),
        )))
    }
}
