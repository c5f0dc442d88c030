//! Topic access, from the authorized operations in a Metadata response (KIP-430).

use std::collections::BTreeSet;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, TopicName};
use kafka_wire::ErrorCode;
use kafka_wire::control::ControlClient;

use super::probe::Prober;
use super::{Finding, Status, Step, Subject};

const AUTO_CREATION_FLAG_SINCE: i16 = 4;
const OPERATIONS_SINCE: i16 = 8;

/// The bit of `topic_authorized_operations` for DESCRIBE. Each bit's position is an `AclOperation`
/// code.
const DESCRIBE: i32 = 1 << 8;

/// The operation that a topic must allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Read,
    Write,
}

impl Access {
    const fn bit(self) -> i32 {
        match self {
            Self::Read => 1 << 3,
            Self::Write => 1 << 4,
        }
    }

    const fn acl(self) -> &'static str {
        match self {
            Self::Read => "READ",
            Self::Write => "WRITE",
        }
    }

    const fn api(self) -> ApiKey {
        match self {
            Self::Read => ApiKey::Fetch,
            Self::Write => ApiKey::Produce,
        }
    }

    fn grant(self) -> String {
        format!("grant this principal the {} ACL on the topic", self.acl())
    }
}

pub(super) async fn check(
    prober: &Prober,
    client: &ControlClient,
    topics: &BTreeSet<(String, Access)>,
) -> Vec<Finding> {
    if topics.is_empty() {
        return Vec::new();
    }
    let version = client.version::<MetadataRequest>().unwrap_or(0);
    let names = topics.iter().map(|(name, _)| name).collect();
    let response = prober.call(client, &request(version, names)).await;
    let finding = |(name, access): &(String, Access)| {
        let is_named = |topic: &&MetadataResponseTopic| {
            topic
                .name
                .as_ref()
                .is_some_and(|found| found.as_str() == name)
        };
        let (status, detail) = match response
            .as_ref()
            .map(|response| response.topics.iter().find(is_named))
        {
            Ok(Some(topic)) => assess(topic, *access),
            Ok(None) => (
                Status::Failed,
                format!(
                    "the broker does not list the topic; check its name, or {}",
                    access.grant()
                ),
            ),
            Err(detail) => (Status::Failed, detail.clone()),
        };
        Subject::Topic(name.clone()).finding(Step::Access, status, detail)
    };
    topics.iter().map(finding).collect()
}

fn request(version: i16, topics: BTreeSet<&String>) -> MetadataRequest {
    if version < AUTO_CREATION_FLAG_SINCE {
        // Naming a topic could create it, so request all of them.
        return MetadataRequest::default().with_topics((version == 0).then(Vec::new));
    }
    let named = |name: &String| {
        MetadataRequestTopic::default().with_name(Some(TopicName(name.clone().into())))
    };
    MetadataRequest::default()
        .with_topics(Some(topics.into_iter().map(named).collect()))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(version >= OPERATIONS_SINCE)
}

fn assess(topic: &MetadataResponseTopic, access: Access) -> (Status, String) {
    let acl = access.acl();
    let api = access.api();
    let grant = access.grant();
    let code = ErrorCode(topic.error_code);
    if code != ErrorCode::NONE {
        let remedy = match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => grant.as_str(),
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                "the topic does not exist: check its name, or create it"
            }
            ErrorCode::INVALID_TOPIC_EXCEPTION => {
                "a topic name has 1 to 249 ASCII letters, digits, '.', '_' or '-'"
            }
            _ => "try again, or check the broker's log",
        };
        return (Status::Failed, format!("{code}; {remedy}"));
    }
    let operations = topic.topic_authorized_operations & (access.bit() | DESCRIBE);
    if operations == DESCRIBE {
        let code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        return (
            Status::Failed,
            format!("DESCRIBE is allowed, but {api:?} would fail with {code}; {grant}"),
        );
    }
    let partitions = topic.partitions.len();
    let offline = topic
        .partitions
        .iter()
        .filter(|partition| partition.leader_id.0 < 0)
        .count();
    if offline > 0 {
        (
            Status::Failed,
            format!(
                "no leader for {offline} of {partitions} partitions; start the brokers that hold their replicas"
            ),
        )
    } else if operations == 0 {
        // DESCRIBE was evidently allowed, so the field is not filled in.
        (
            Status::Warning,
            format!(
                "{acl} is not verified, because the broker does not report ACLs (KIP-430); partitions: {partitions}"
            ),
        )
    } else {
        (
            Status::Passed,
            format!("{acl} allowed, partitions: {partitions}"),
        )
    }
}
