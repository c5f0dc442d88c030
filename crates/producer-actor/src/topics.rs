//! Creates a topic.

use std::time::Duration;

use actor_kit::Backoff;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, MetadataRequest};
use kafka_types::{ErrorCode, Peer};
use kafka_wire::WireError;
use kafka_wire::control::{Link, LinkOptions};
use tokio::time::{sleep, timeout};

use crate::codec::{METADATA_VERSIONS, broker, call, millis, text, topic_name, versions};
use crate::error::suffix;

/// A topic to create.
///
/// ```
/// # use producer_actor::NewTopic;
/// let topic = NewTopic::new("orders", 12).replication_factor(3).set("min.insync.replicas", "2");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewTopic {
    name: String,
    partitions: i32,
    replication_factor: i16,
    configs: std::collections::BTreeMap<String, String>,
}

impl NewTopic {
    /// A topic with the broker's default replication factor and settings. -1 selects its default partition count too.
    pub fn new(name: &str, partitions: i32) -> Self {
        Self {
            name: name.to_owned(),
            partitions,
            replication_factor: -1,
            configs: Default::default(),
        }
    }

    /// The number of replicas. Brokers before Kafka 2.4 have no default.
    #[must_use]
    pub const fn replication_factor(mut self, factor: i16) -> Self {
        self.replication_factor = factor;
        self
    }

    /// Sets a topic configuration, such as `retention.ms`.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.configs.insert(key.to_owned(), value.to_owned());
        self
    }

    /// The topic's name.
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// Why a topic was not created.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum CreateError {
    /// The broker has rejected the topic.
    #[error("CreateTopics failed: {code}{}", suffix(": ", reason.as_ref()))]
    #[non_exhaustive]
    Rejected {
        /// The broker's error code.
        code: ErrorCode,
        /// The broker's message.
        reason: Option<String>,
    },
    /// There was no usable response.
    #[error(transparent)]
    Connection(#[from] WireError),
    /// No attempt has ended in time.
    #[error("no broker has responded within default.api.timeout.ms")]
    TimedOut,
}

impl CreateError {
    /// Whether another attempt may succeed without an operator's action.
    pub fn is_retriable(&self) -> bool {
        match self {
            // Here POLICY_VIOLATION is a final decision about the topic.
            Self::Rejected { code, .. } => {
                code.is_retriable() || code.is_unexplained() && *code != ErrorCode::POLICY_VIOLATION
            }
            Self::Connection(source) => source.is_retriable(),
            Self::TimedOut => true,
        }
    }
}

/// Tries the brokers in turn, for at most `limit`. Returns `false` if the topic exists.
pub(crate) async fn create(
    topic: NewTopic,
    peers: Vec<Peer>,
    options: LinkOptions,
    backoff: Backoff,
    limit: Duration,
) -> Result<bool, CreateError> {
    let mut result = Err(CreateError::TimedOut);
    let attempts = async {
        for (failures, peer) in (0..).zip(peers.into_iter().cycle()) {
            result = attempt(&topic, peer, &options, limit / 2).await;
            if !result.as_ref().is_err_and(CreateError::is_retriable) {
                return;
            }
            sleep(backoff.delay(failures, failures.into())).await;
        }
    };
    // After a timeout, the last failure names the cause.
    let _ = timeout(limit, attempts).await;
    result
}

async fn attempt(
    topic: &NewTopic,
    peer: Peer,
    options: &LinkOptions,
    limit: Duration,
) -> Result<bool, CreateError> {
    // A cluster with ZooKeeper accepts the request only at its controller.
    let first = Link::new(peer, options.clone());
    let api = (ApiKey::Metadata, METADATA_VERSIONS);
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let cluster = call(first.client().await?, api, request, limit).await?;
    let controller = (cluster
        .brokers
        .iter()
        .find(|it| it.node_id == cluster.controller_id))
    .and_then(|it| broker(it.node_id, &it.host, it.port))
    .filter(|(_, address)| *address != first.peer().address);
    let link = controller.map_or(first, |(node, address)| {
        let node = Some(node.0);
        Link::new(Peer { node, address }, options.clone())
    });

    let configs = topic.configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)))
    });
    let entry = CreatableTopic::default()
        .with_name(topic_name(&topic.name))
        .with_num_partitions(topic.partitions)
        .with_replication_factor(topic.replication_factor)
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![entry])
        .with_timeout_ms(millis(limit));
    let api = (ApiKey::CreateTopics, versions(2, 4));
    let mut response = call(link.client().await?, api, request, limit).await?;
    let result = response.topics.pop();
    let code = result.as_ref().map(|result| ErrorCode(result.error_code));
    match code.unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR) {
        ErrorCode::NONE => Ok(true),
        ErrorCode::TOPIC_ALREADY_EXISTS => Ok(false),
        code => Err(CreateError::Rejected {
            code,
            reason: result
                .and_then(|result| Some(result.error_message?.escape_debug().to_string())),
        }),
    }
}
