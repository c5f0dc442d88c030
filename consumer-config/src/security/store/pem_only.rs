//! Takes the place of `all_formats` without the feature `tls`, and names that feature.

use kafka_wire::connect::tls::{CertificateDer, Identity, PrivateKeyDer};

use super::{Binary, Passwords};

fn needs_feature(format: Binary) -> String {
    let name = match format {
        Binary::Pkcs12 => "PKCS12",
        Binary::Jks => "JKS",
    };
    format!(
        "a {name} store requires the Cargo feature `tls`; enable it, or convert the store to PEM"
    )
}

pub(super) fn trusted(
    format: Binary,
    _store: &[u8],
    _passwords: Passwords<'_>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    Err(needs_feature(format))
}

pub(super) fn identities(
    format: Binary,
    _store: &[u8],
    _passwords: Passwords<'_>,
) -> Result<Vec<Identity>, String> {
    Err(needs_feature(format))
}

pub(super) fn decrypt(
    text: &str,
    _password: Option<&str>,
) -> Result<Option<PrivateKeyDer<'static>>, String> {
    if text.contains("-----BEGIN ENCRYPTED PRIVATE KEY-----") || text.contains("DEK-Info:") {
        return Err("an encrypted key requires the Cargo feature `tls`; enable it, or decrypt the key: openssl pkey -in OLD -out NEW".to_owned());
    }
    Ok(None)
}
