//! Typed SASL settings.

use consumer_config::internal::{ConfigExt, Sources};

use super::ConsumerBuilder;
use crate::config::SaslMechanism;

/// # SASL
///
/// Each of these methods replaces the mechanism and credentials set before it, including
/// `sasl.jaas.config`. It sets `security.protocol` to `SASL_SSL` unless that is `SASL_PLAINTEXT`.
/// Secrets are used verbatim and need no escaping.
impl ConsumerBuilder {
    /// Authenticates with SASL/PLAIN.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example(api_key: &str, api_secret: &str) {
    /// let builder = Consumer::builder()
    ///     .bootstrap_servers("kafka.example.com:9093")
    ///     .sasl_plain(api_key, api_secret);
    /// # }
    /// ```
    #[must_use]
    pub fn sasl_plain(self, username: &str, password: &str) -> Self {
        self.sasl_login(SaslMechanism::Plain, username, password)
    }

    /// Authenticates with SCRAM-SHA-256.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example(password: &str) {
    /// let builder = Consumer::builder().sasl_scram_sha_256("billing", password);
    /// # }
    /// ```
    #[must_use]
    pub fn sasl_scram_sha_256(self, username: &str, password: &str) -> Self {
        self.sasl_login(SaslMechanism::ScramSha256, username, password)
    }

    /// Authenticates with SCRAM-SHA-512.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example(password: &str) {
    /// let builder = Consumer::builder().sasl_scram_sha_512("billing", password);
    /// # }
    /// ```
    #[must_use]
    pub fn sasl_scram_sha_512(self, username: &str, password: &str) -> Self {
        self.sasl_login(SaslMechanism::ScramSha512, username, password)
    }

    /// Authenticates with tokens from an OIDC provider, using the client credentials grant. Set
    /// `sasl.oauthbearer.scope` if the provider requires a scope.
    ///
    /// Requires the feature `oidc`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example(client_secret: &str) {
    /// let builder = Consumer::builder()
    ///     .sasl_oidc("https://login.example.com/token", "billing", client_secret)
    ///     .set("sasl.oauthbearer.scope", "kafka");
    /// # }
    /// ```
    #[cfg(feature = "oidc")]
    #[must_use]
    pub fn sasl_oidc(self, token_endpoint: &str, client_id: &str, client_secret: &str) -> Self {
        let mut builder = self.sasl(SaslMechanism::OauthBearer);
        builder
            .config
            .use_oidc(token_endpoint, client_id, client_secret);
        builder
    }

    /// Authenticates to Amazon MSK with the AWS SDK's default credentials.
    ///
    /// Requires the feature `aws-msk-iam`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example(msk_servers: &str) {
    /// let builder = Consumer::builder()
    ///     .bootstrap_servers(msk_servers)
    ///     .sasl_aws_msk_iam();
    /// # }
    /// ```
    #[cfg(feature = "aws-msk-iam")]
    #[must_use]
    pub fn sasl_aws_msk_iam(self) -> Self {
        self.sasl(SaslMechanism::AwsMskIam)
    }

    /// Authenticates to Google Cloud Managed Service for Apache Kafka with Application Default
    /// Credentials.
    ///
    /// Requires the feature `google`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example(cluster_address: &str) {
    /// let builder = Consumer::builder()
    ///     .bootstrap_servers(cluster_address)
    ///     .sasl_google();
    /// # }
    /// ```
    #[cfg(feature = "google")]
    #[must_use]
    pub fn sasl_google(self) -> Self {
        let mut builder = self.sasl(SaslMechanism::OauthBearer);
        builder.config.use_google();
        builder
    }

    fn sasl_login(self, mechanism: SaslMechanism, username: &str, password: &str) -> Self {
        let mut builder = self.sasl(mechanism);
        builder.config.set_login(username, password);
        builder
    }

    fn sasl(mut self, mechanism: SaslMechanism) -> Self {
        self.sources = Sources::default();
        self.config.clear_credentials();
        if !self.config.security_protocol().uses_sasl() {
            self = self.set("security.protocol", "SASL_SSL");
        }
        self.set("sasl.mechanism", mechanism.as_str())
    }
}
