use std::collections::HashMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use super::{RequestContext, apply_unless, text};
use crate::cluster::{Cluster, TopicError};

/// Adds partitions to topics. Every node accepts the request, because KRaft brokers forward it to
/// the controller.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let mut times_named: HashMap<&str, usize> = HashMap::new();
    for topic in &request.topics {
        *times_named.entry(topic.name.as_str()).or_default() += 1;
    }
    let results = request.topics.iter().filter_map(|topic| {
        // A name has one result, at its first entry.
        let grown = match times_named.remove(topic.name.as_str())? {
            1 => apply_unless(context.forced_at_topic(&topic.name), || {
                grow(cluster, topic, request.validate_only)
            }),
            _ => Err(TopicError::new(
                ResponseError::InvalidRequest,
                "The request names the topic twice.",
            )),
        };
        let result = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
        Some(match grown {
            Ok(()) => result,
            Err(TopicError { error, message }) => result
                .with_error_code(error.code())
                .with_error_message((!message.is_empty()).then(|| text(&message))),
        })
    });
    CreatePartitionsResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_results(results.collect())
}

fn grow(
    cluster: &mut Cluster,
    topic: &CreatePartitionsTopic,
    validate_only: bool,
) -> Result<(), TopicError> {
    let live: Vec<i32> = cluster.live_nodes().map(|node| node.id).collect();
    let topics = &mut cluster.topics;
    topics.authorize(&topic.name)?;
    let nodes = |it: &CreatePartitionsAssignment| it.broker_ids.iter().map(|id| id.0).collect();
    let assignment = (topic.assignments.as_ref()).map(|all| Vec::from_iter(all.iter().map(nodes)));
    let replicas = topics.plan_growth(&topic.name, topic.count, assignment.as_deref(), &live)?;
    if !validate_only {
        topics.grow(&topic.name, replicas);
    }
    Ok(())
}
