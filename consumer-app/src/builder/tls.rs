//! Typed TLS settings.

use std::path::Path;
use std::sync::Arc;

use consumer_config::internal::{ConfigExt, use_tls};
use kafka_wire::connect::tls::{CryptoProvider, SuppliedProvider};

use super::ConsumerBuilder;
use crate::config::ConfigError;

/// # TLS
///
/// Each method enables TLS. A trust store or client certificate replaces one that was configured
/// earlier, under any key. Renewed files apply to the next connection.
///
/// ```no_run
/// # async fn example(password: &str) -> consumer_app::Result<()> {
/// let consumer = consumer_app::Consumer::builder()
///     .bootstrap_servers("kafka.example.com:9093")
///     .tls_trust_store("/etc/kafka/ca.pem", None)
///     .tls_key_store("/etc/kafka/billing.p12", Some(password))
///     .build()
///     .await?;
/// # Ok(())
/// # }
/// ```
impl ConsumerBuilder {
    /// Sets `security.protocol` to `SSL`, or to `SASL_SSL` if it uses SASL. The system trust store
    /// is the default.
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() {
    /// let builder = Consumer::builder()
    ///     .bootstrap_servers("kafka.example.com:9093")
    ///     .tls();
    /// # }
    /// ```
    #[must_use]
    pub fn tls(mut self) -> Self {
        self.errors.extend(use_tls(&mut self.config).err());
        self
    }

    /// Trusts the certificates in a PEM, PKCS12 or JKS file, or in a directory of PEM files.
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example(password: &str) {
    /// let pem = Consumer::builder().tls_trust_store("/etc/kafka/ca.pem", None);
    /// let jks = Consumer::builder().tls_trust_store("/etc/kafka/truststore.jks", Some(password));
    /// # }
    /// ```
    #[must_use]
    pub fn tls_trust_store(mut self, path: impl AsRef<Path>, password: Option<&str>) -> Self {
        self.config.reset_trust_store(password);
        self.tls_path("ssl.truststore.location", path.as_ref())
    }

    /// Trusts the certificates in a PEM text.
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let builder = Consumer::builder().tls_ca_pem(&std::env::var("CLUSTER_CA_PEM")?);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn tls_ca_pem(mut self, certificates: &str) -> Self {
        self.config.reset_trust_store(None);
        self.tls().set("ssl.truststore.certificates", certificates)
    }

    /// Authenticates with a key and certificate chain from one PEM, PKCS12 or JKS file (mTLS).
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example(password: &str) {
    /// let builder = Consumer::builder().tls_key_store("/etc/kafka/billing.p12", Some(password));
    /// # }
    /// ```
    #[must_use]
    pub fn tls_key_store(mut self, path: impl AsRef<Path>, password: Option<&str>) -> Self {
        self.config.reset_key_store(password);
        self.tls_path("ssl.keystore.location", path.as_ref())
    }

    /// Authenticates with a certificate chain and a key from two PEM files (mTLS).
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() {
    /// let builder = Consumer::builder()
    ///     .tls_trust_store("/etc/kafka/ca.crt", None)
    ///     .tls_client_certificate("/etc/kafka/tls.crt", "/etc/kafka/tls.key");
    /// # }
    /// ```
    #[must_use]
    pub fn tls_client_certificate(
        mut self,
        chain: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Self {
        self.config.reset_key_store(None);
        self.tls_path("ssl.certificate.location", chain.as_ref())
            .tls_path("ssl.key.location", key.as_ref())
    }

    /// Authenticates with a certificate chain and a key given as PEM texts (mTLS).
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    #[must_use]
    pub fn tls_client_certificate_pem(mut self, chain: &str, key: &str) -> Self {
        self.config.reset_key_store(None);
        self.tls()
            .set("ssl.keystore.certificate.chain", chain)
            .set("ssl.keystore.key", key)
    }

    /// The password of an encrypted PEM key, or of a JKS key if it differs from the store's.
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    #[must_use]
    pub fn tls_key_password(mut self, password: &str) -> Self {
        self.config.set_key_password(password);
        self.tls()
    }

    /// Checks brokers' certificates against the certificate revocation lists in a PEM or DER file.
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    #[must_use]
    pub fn tls_revocation_list(self, path: impl AsRef<Path>) -> Self {
        self.tls_path("ssl.crl.location", path.as_ref())
    }

    /// Takes the cryptography of TLS from a rustls 0.23 provider, such as a FIPS-validated one. It
    /// applies to brokers, to the OIDC token endpoint, and to a schema registry that is configured
    /// from [`config`](crate::ConsumerHandle::config).
    ///
    /// The default is the provider that is installed for the process, or else aws-lc-rs, which the
    /// feature `tls-core` lacks.
    ///
    /// Requires the feature `tls`, `tls-pem` or `tls-core`.
    ///
    /// ```
    /// let provider = rustls::crypto::aws_lc_rs::default_provider();
    /// let builder = consumer_app::Consumer::builder().tls_crypto_provider(provider);
    /// ```
    #[must_use]
    pub fn tls_crypto_provider(mut self, provider: impl Into<Arc<CryptoProvider>>) -> Self {
        self.config
            .set_crypto_provider(SuppliedProvider::new(provider.into()));
        self.tls()
    }

    fn tls_path(mut self, key: &'static str, path: &Path) -> Self {
        if let Some(path) = path.to_str().filter(|path| !path.trim().is_empty()) {
            self.errors.extend(self.config.set_typed(key, path).err());
            return self.tls();
        }
        let reason = "the path is empty or not UTF-8".to_owned();
        self.errors.extend([ConfigError::Unusable { key, reason }]);
        self
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn typed_methods_select_no_dialect_and_replace_placeholders() {
        let builder = crate::Consumer::builder()
            .set("ssl.truststore.certificates", "${env:CA}")
            .tls_trust_store("ca.pem", None)
            .tls_revocation_list("crl.pem")
            .client_id("a");
        let shown = format!("{builder:?}");
        assert!(
            shown.contains("crl.pem")
                && !shown.contains("isolation.level")
                && !shown.contains("certificates"),
            "{shown}"
        );
    }
}
