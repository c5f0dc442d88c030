//! Reads and changes the settings of a topic.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{ApiKey, DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use metadata_actor::admin::{ClusterClient, RequestError, text};

/// Kafka's code for the resource type of a topic.
const TOPIC: i8 = 2;
/// Kafka's code for the operation that replaces a value.
const SET: i8 = 0;

/// A setting of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigEntry {
    /// The value in effect; `None` if there is none, or if it is sensitive.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether the broker marks the value as a secret.
    pub is_sensitive: bool,
}

/// Where a topic's setting comes from, in the order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ConfigSource {
    /// It was set for this topic: `DYNAMIC_TOPIC_CONFIG`.
    Topic,
    /// It was set for the responding broker while that ran: `DYNAMIC_BROKER_CONFIG`.
    Broker,
    /// It was set for all brokers: `DYNAMIC_DEFAULT_BROKER_CONFIG`.
    Cluster,
    /// It is in the responding broker's properties file: `STATIC_BROKER_CONFIG`.
    BrokerFile,
    /// It is Kafka's default: `DEFAULT_CONFIG`.
    Default,
    /// The broker has named another source.
    Unknown,
}

pub(super) async fn describe(
    client: &ClusterClient,
    topic: &str,
) -> Result<BTreeMap<String, ConfigEntry>, RequestError> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(topic)?)
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let api = ApiKey::DescribeConfigs;
    let attempt = async || {
        let broker = client.any_broker().await?;
        let response = broker.call(request.clone()).await?;
        let result = RequestError::only(api, response.results)?;
        RequestError::check(api, result.error_code, result.error_message.as_ref())?;
        Ok(result.configs.iter().map(entry).collect())
    };
    client.retry(attempt).await
}

fn entry(config: &DescribeConfigsResourceResult) -> (String, ConfigEntry) {
    // Kafka withholds a secret itself, but a compatible service might not, and applications log
    // these entries.
    let value = if config.is_sensitive {
        None
    } else {
        config.value.as_deref()
    };
    let entry = ConfigEntry {
        value: value.map(str::to_owned),
        source: match config.config_source {
            1 => ConfigSource::Topic,
            2 => ConfigSource::Broker,
            3 => ConfigSource::Cluster,
            4 => ConfigSource::BrokerFile,
            5 => ConfigSource::Default,
            _ => ConfigSource::Unknown,
        },
        is_sensitive: config.is_sensitive,
    };
    (config.name.to_string(), entry)
}

/// There is no fallback to AlterConfigs for older brokers, because that request resets every
/// setting that it does not list.
pub(super) async fn set(
    client: &ClusterClient,
    topic: &str,
    settings: &BTreeMap<String, String>,
) -> Result<(), RequestError> {
    let configs = settings.iter().map(|(key, value)| {
        Ok(AlterableConfig::default()
            .with_name(text(key)?)
            .with_config_operation(SET)
            .with_value(Some(text(value)?)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(topic)?)
        .with_configs(configs.collect::<Result<_, RequestError>>()?);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let api = ApiKey::IncrementalAlterConfigs;
    let attempt = async || {
        let broker = client.any_broker().await?;
        let response = broker.call(request.clone()).await?;
        let result = RequestError::only(api, response.responses)?;
        RequestError::check(api, result.error_code, result.error_message.as_ref())
    };
    client.retry(attempt).await
}
