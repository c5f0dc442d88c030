//! The configuration: the keys of the Java client and of librdkafka.
//!
//! [`ConsumerConfig`] holds the settings, and [`crate::guide::configuration`] lists every key.

/// The name of a built-in assignor. A custom one implements
/// [`assign::Assignor`](crate::assign::Assignor).
///
pub use consumer_config::Assignor;
/// The protocol that this consumer uses. An admin client reports a group's protocol as an
/// [`admin::GroupProtocol`](crate::admin::GroupProtocol).
///
pub use consumer_config::GroupProtocol;
pub use consumer_config::{
    BootstrapServers, ConfigError, ConfigErrors, ConfigKey, ConfigWarning, ConsumerConfig,
    EndpointIdentification, HostPort, IgnoredServer, IsolationLevel, KeyStatus,
    MetadataRecoveryStrategy, OffsetReset, SaslMechanism, Secret, SecurityProtocol,
    ShareAcknowledgementMode, ShareAcquireMode, StoreType, TlsVersion,
};
// These serve the command line, but their paths are released.
#[doc(hidden)]
pub use consumer_config::{MAX_FILE_BYTES, read_text};

/// Ends a match on an enum of `consumer-config`, which has our exact version. A test starts a
/// consumer with every value.
pub(crate) fn unmapped(value: impl std::fmt::Debug) -> ! {
    unreachable!("{value:?} is not mapped to the actors' settings")
}
