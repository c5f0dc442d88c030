//! DescribeConfigs and IncrementalAlterConfigs, for topics.

use std::collections::HashSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use super::{RequestContext, text};
use crate::cluster::{Cluster, TopicError, check_name};
use crate::topic_config::{KEYS, Key, TopicConfig, items};

/// The resource type of a topic.
const TOPIC: i8 = 2;
/// The sources of a value that was set for the topic, and of a default.
pub(super) const DYNAMIC_TOPIC_CONFIG: i8 = 1;
const DEFAULT_CONFIG: i8 = 5;
/// The operations on a value. The last two apply to lists.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

pub(super) fn describe(
    cluster: &Cluster,
    context: &RequestContext,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let results = request.resources.iter().map(|resource| {
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        match entries(cluster, context, resource) {
            Ok(entries) => result.with_configs(entries),
            Err(error) => result
                .with_error_code(error.error.code())
                .with_error_message(Some(text(&error.message))),
        }
    });
    DescribeConfigsResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_results(results.collect())
}

fn entries(
    cluster: &Cluster,
    context: &RequestContext,
    resource: &DescribeConfigsResource,
) -> Result<Vec<DescribeConfigsResourceResult>, TopicError> {
    let name = resource.resource_name.as_str();
    if let Some(forced) = context.forced_at_topic(name) {
        return Err(TopicError::new(forced.error, "Injected."));
    }
    authorize(cluster, resource.resource_type, name)?;
    check_name(name)?;
    let config = config_of(cluster, name)?;
    let wanted = resource.configuration_keys.as_deref().unwrap_or_default();
    let keys = (KEYS.iter())
        .filter(|key| wanted.is_empty() || wanted.iter().any(|name| name.as_str() == key.name));
    let entries = keys.map(|key| {
        DescribeConfigsResourceResult::default()
            .with_name(text(key.name))
            .with_value(Some(text(config.get(key.name))))
            .with_config_source(match config.entries.contains_key(key.name) {
                true => DYNAMIC_TOPIC_CONFIG,
                false => DEFAULT_CONFIG,
            })
            .with_config_type(key.type_code())
            .with_documentation(None)
    });
    Ok(entries.collect())
}

fn authorize(cluster: &Cluster, resource_type: i8, name: &str) -> Result<(), TopicError> {
    if resource_type != TOPIC {
        return Err(invalid_request("The test broker configures only topics."));
    }
    let denied = |error| TopicError::new(error, "Topic authorization failed.");
    cluster.topics.authorize(name).map_err(denied)
}

fn config_of<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a TopicConfig, TopicError> {
    let topic = cluster.topics.get(name).ok_or_else(|| {
        let message = format!("The topic '{name}' does not exist.");
        TopicError::new(ResponseError::UnknownTopicOrPartition, message)
    })?;
    Ok(&topic.config)
}

fn invalid_request(message: &str) -> TopicError {
    TopicError::new(ResponseError::InvalidRequest, message)
}

/// Applies all changes of a topic, or none.
pub(super) fn alter(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let id =
        |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let mut seen = HashSet::new();
    let ids = request.resources.iter().map(id);
    let repeated: HashSet<_> = ids.filter(|id| !seen.insert(id.clone())).collect();
    let responses = request.resources.iter().map(|resource| {
        let result = match repeated.contains(&id(resource)) {
            true => Err(invalid_request("The request names the resource twice.")),
            false => alter_one(cluster, context, resource, request.validate_only),
        };
        let error = result.err();
        AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(error.as_ref().map_or(0, |error| error.error.code()))
            .with_error_message(error.map(|error| text(&error.message)))
    });
    IncrementalAlterConfigsResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_responses(responses.collect())
}

fn alter_one(
    cluster: &mut Cluster,
    context: &RequestContext,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), TopicError> {
    let name = resource.resource_name.as_str();
    let forced = context.forced_at_topic(name);
    let injected = forced.map_or(Ok(()), |it| Err(TopicError::new(it.error, "Injected.")));
    if forced.is_some_and(|forced| !forced.after_applying) {
        return injected;
    }
    let mut keys = HashSet::new();
    for change in &resource.configs {
        if !keys.insert(&change.name) {
            return Err(invalid_request("The request names a config twice."));
        }
        if change.value.is_none() && change.config_operation != DELETE {
            return Err(invalid_request("A config has no value."));
        }
    }
    authorize(cluster, resource.resource_type, name)?;
    check_name(name)?;
    let mut config = config_of(cluster, name)?.clone();
    for change in &resource.configs {
        apply(&mut config, change)?;
    }
    if !validate_only {
        cluster.topics.configure(name, config);
    }
    injected
}

fn apply(config: &mut TopicConfig, change: &AlterableConfig) -> Result<(), TopicError> {
    let (name, value) = (&*change.name, change.value.as_deref().unwrap_or_default());
    let mut list = Vec::from_iter(items(config.get(name)));
    match change.config_operation {
        SET => return config.set(name, value),
        DELETE => {
            config.unset(name);
            return Ok(());
        }
        APPEND | SUBTRACT if !Key::named(name).is_some_and(Key::is_list) => {
            let message = format!("The config {name} is not a list.");
            return Err(TopicError::new(ResponseError::InvalidConfig, message));
        }
        APPEND => {
            let added = Vec::from_iter(items(value).filter(|item| !list.contains(item)));
            list.extend(added);
        }
        SUBTRACT => list.retain(|kept| items(value).all(|item| item != *kept)),
        _ => return Err(invalid_request("The operation is unknown.")),
    }
    config.set(name, &list.join(","))
}
