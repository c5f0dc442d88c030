//! Names the admin call that has failed.

use std::fmt;
use std::sync::Arc;

/// A call of an [`Admin`](crate::admin::Admin), with its topic or group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// `delete_topic`.
    DeleteTopic(Arc<str>),
    /// `topic_config`.
    TopicConfig(Arc<str>),
    /// `set_topic_config`.
    SetTopicConfig(Arc<str>),
    /// `list_groups`.
    ListGroups,
    /// `describe_group`.
    DescribeGroup(Arc<str>),
    /// `cluster`.
    Cluster,
    /// `list_topics`.
    ListTopics,
    /// `create_partitions`.
    CreatePartitions(Arc<str>),
    /// `delete_records` or `delete_records_of_topics`, with a topic for which it has failed.
    DeleteRecords(Arc<str>),
    /// `delete_group`.
    DeleteGroup(Arc<str>),
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DeleteTopic(topic) => write!(f, "delete the topic {topic}"),
            Self::TopicConfig(topic) => write!(f, "read the settings of the topic {topic}"),
            Self::SetTopicConfig(topic) => write!(f, "change the settings of the topic {topic}"),
            Self::ListGroups => f.write_str("list the groups"),
            Self::DescribeGroup(group) => write!(f, "describe the group {:?}", shown(group)),
            Self::ListTopics => f.write_str("list the topics"),
            Self::CreatePartitions(topic) => write!(f, "add partitions to the topic {topic}"),
            Self::DeleteRecords(topic) => write!(f, "delete records of the topic {topic}"),
            Self::DeleteGroup(group) => write!(f, "delete the group {:?}", shown(group)),
            Self::Cluster => f.write_str("describe the cluster"),
        }
    }
}

/// A group id may have any characters and any length.
fn shown(group: &str) -> String {
    group.chars().take(250).collect()
}
