//! OIDC with Apache Kafka, against Keycloak and mock-oauth2-server.

mod endurance;
mod flows;

use anyhow::{Context, Result};
use consumer_app::{Consumer, ConsumerBuilder, OffsetReset};
use integration_tests::kafka::Cluster;

const SECRET: &str = "client-secret-4f1c";
const TOPIC: &str = "orders";

fn builder(kafka: &Cluster) -> Result<ConsumerBuilder> {
    let address = kafka
        .listener_address(1, "OIDC")?
        .context("no OIDC listener")?;
    Ok(Consumer::builder()
        .bootstrap_servers(&address.to_string())
        .auto_offset_reset(OffsetReset::Earliest))
}
