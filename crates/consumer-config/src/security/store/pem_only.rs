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

/// `.ci/lean` runs these with the feature `tls-core` alone.
#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kafka_wire::connect::{TcpConnect, TcpOptions};

    use crate::ConsumerConfig;
    use crate::security::{Sources, secure};

    fn error(key: &str, fixture: &str) -> String {
        let path = |name| {
            format!(
                "{}/src/security/store/fixtures/{name}",
                env!("CARGO_MANIFEST_DIR")
            )
        };
        let mut config = ConsumerConfig::from_properties("security.protocol=SSL").unwrap();
        config
            .set("ssl.truststore.location", &path("ca.pem"))
            .unwrap();
        config.set(key, &path(fixture)).unwrap();
        let tcp = Arc::new(TcpConnect::new(TcpOptions::default()));
        secure(tcp, &config, Sources::default())
            .err()
            .expect(fixture)
            .to_string()
    }

    #[test]
    fn other_formats_name_the_missing_feature() {
        for (key, fixture) in [
            ("ssl.truststore.location", "keytool-trust.jks"),
            ("ssl.truststore.location", "keytool-trust.p12"),
            ("ssl.keystore.location", "keytool.jks"),
            ("ssl.keystore.location", "openssl.p12"),
            ("ssl.keystore.location", "encrypted.pem"),
            ("ssl.keystore.location", "old-encrypted.pem"),
        ] {
            let error = error(key, fixture);
            assert!(
                error.contains(key) && error.contains("requires the Cargo feature `tls`"),
                "{error}"
            );
        }
    }

    #[test]
    fn valid_pem_stores_lack_only_a_crypto_provider() {
        let error = error("ssl.keystore.location", "plain.pem");
        assert!(
            error.contains("security.protocol: TLS needs a rustls CryptoProvider"),
            "{error}"
        );
    }
}
