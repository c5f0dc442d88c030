//! Checks the schema registry, if `schema.registry.url` is set.

use std::time::Duration;

use consumer_config::internal;

use super::{Finding, Status, Step, Subject};
use crate::ConsumerConfig;

#[cfg(feature = "schema-registry")]
pub(super) async fn check(config: &ConsumerConfig, timeout: Duration) -> Vec<Finding> {
    if !internal::has_registry(config) {
        return Vec::new();
    }
    let client = match internal::registry_builder(config)
        .and_then(|builder| internal::build_registry(builder.timeout(timeout)))
    {
        Ok(client) => client,
        Err(error) => return vec![Subject::Client.failed(Step::Config, error)],
    };
    let results = client.check().await;
    // One working URL is enough for a consumer.
    let failure = if results.iter().any(|(_, result)| result.is_ok()) {
        Status::Warning
    } else {
        Status::Failed
    };
    let findings = results.into_iter().map(|(origin, result)| {
        let registry = Subject::Registry(origin);
        match result {
            Ok(()) => registry.passed(Step::Access, "accepts schema lookups"),
            Err(error) => registry.finding(Step::Access, failure, error),
        }
    });
    findings.collect()
}

#[cfg(not(feature = "schema-registry"))]
pub(super) async fn check(config: &ConsumerConfig, _: Duration) -> Vec<Finding> {
    const SKIPPED: &str = "schema.registry.url is not checked; that requires the Cargo feature `avro`, `protobuf` or `json-schema`";
    let skipped = || Subject::Client.finding(Step::Config, Status::Warning, SKIPPED);
    Vec::from_iter(internal::has_registry(config).then(skipped))
}
