//! Path validation by OpenSSL. The handshake, hostname verification and encryption stay with
//! rustls.
//!
//! Using OpenSSL for the whole connection would duplicate key selection, cipher settings and
//! errors, and enabling the feature would change connections that already work.

use std::ffi::c_int;

use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{X509, X509PurposeId, X509StoreContext, X509VerifyResult};
use openssl_sys as sys;
use rustls::CertificateError;
use x509_cert::ext::pkix::KeyUsages;

use super::{Certificate, Path, Presented, Rejection, TrustedCertificates, may_constrain_names};

/// 112 bits of security. Like webpki, this excludes SHA-1 signatures and RSA keys below 2048 bits.
const SECURITY_LEVEL: c_int = 2;

impl TrustedCertificates {
    pub(super) fn verify_with_openssl(
        &self,
        chain: &Presented<'_>,
        leaf: &Certificate,
    ) -> Result<Path, CertificateError> {
        // OpenSSL settles for keyEncipherment, but the broker signs the handshake in every
        // supported cipher suite.
        if !leaf.allows(KeyUsages::DigitalSignature) {
            return Err(invalid("its keyUsage lacks digitalSignature"));
        }
        let verdict = self.store().and_then(|store| validate(&store, chain));
        verdict.map_err(invalid)?.map_err(rejection)
    }

    /// Holds only the configured CAs: OpenSSL's default locations are not loaded.
    fn store(&self) -> Result<X509Store, ErrorStack> {
        let mut parameters = X509VerifyParam::new()?;
        parameters.set_auth_level(SECURITY_LEVEL);
        parameters.set_purpose(X509PurposeId::SSL_SERVER)?;
        // As in Java and webpki, a trusted intermediate CA ends the path.
        parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        let mut store = X509StoreBuilder::new()?;
        store.set_param(&parameters)?;
        for (der, parsed) in &self.certificates {
            if parsed.may_issue()
                && let Ok(ca) = X509::from_der(der)
            {
                store.add_cert(ca)?;
            }
        }
        Ok(store.build())
    }
}

fn validate(
    store: &X509Store,
    chain: &Presented<'_>,
) -> Result<Result<Path, X509VerifyResult>, ErrorStack> {
    let leaf = X509::from_der(chain.leaf)?;
    let mut intermediates = Stack::new()?;
    for der in chain.intermediates {
        intermediates.push(X509::from_der(der)?)?;
    }
    X509StoreContext::new()?.init(store, &leaf, &intermediates, |context| {
        if !context.verify_cert()? {
            // Clears the thread's error queue for other users of OpenSSL.
            drop(ErrorStack::get());
            return Ok(Err(context.error()));
        }
        let mut has_name_constraints = false;
        for ca in context.chain().into_iter().flatten().skip(1) {
            has_name_constraints |= may_constrain_names(&ca.to_der()?.into());
        }
        Ok(Ok(Path {
            has_name_constraints,
        }))
    })
}

fn rejection(result: X509VerifyResult) -> CertificateError {
    match result.as_raw() {
        sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
        | sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => CertificateError::UnknownIssuer,
        sys::X509_V_ERR_CERT_SIGNATURE_FAILURE => CertificateError::BadSignature,
        sys::X509_V_ERR_INVALID_PURPOSE => CertificateError::InvalidPurpose,
        sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT => invalid(
            "the certificate is self-signed or has the same subject as its CA; add it to the trust store, or reissue it",
        ),
        _ => invalid(result.error_string()),
    }
}

fn invalid(reason: impl ToString) -> CertificateError {
    Rejection::Chain(reason.to_string()).into()
}
