//! Signatures that a release had, and that nothing in this workspace calls. They keep programs for
//! that release compiling.

use std::sync::Arc;

use kafka_wire::connect::Connect;
use kafka_wire::sasl::TokenSource;

use crate::security::{Sources, secure};
use crate::{ConfigErrors, ConsumerConfig};

/// Calls [`secure`] without a password source.
pub fn secured(
    connector: Arc<dyn Connect>,
    config: &ConsumerConfig,
    tokens: Option<Arc<dyn TokenSource>>,
) -> Result<Arc<dyn Connect>, ConfigErrors> {
    let sources = Sources {
        tokens,
        passwords: None,
    };
    secure(connector, config, sources)
}
