//! Topic access, from the authorized operations in a Metadata response (KIP-430).

use std::collections::BTreeSet;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};
use kafka_wire::ErrorCode;
use kafka_wire::control::ControlClient;

use super::probe::Prober;
use super::{Finding, Status, Step, Subject};

const AUTO_CREATION_FLAG_SINCE: i16 = 4;
const OPERATIONS_SINCE: i16 = 8;

/// Bits of `topic_authorized_operations`, by `AclOperation` code.
const READ: i32 = 1 << 3;
const DESCRIBE: i32 = 1 << 8;

const GRANT: &str = "grant this principal the READ ACL on the topic";

pub(super) async fn check(
    prober: &Prober,
    client: &ControlClient,
    topics: &BTreeSet<String>,
) -> Vec<Finding> {
    if topics.is_empty() {
        return Vec::new();
    }
    let version = client.version::<MetadataRequest>().unwrap_or(0);
    let response = prober.call(client, &request(version, topics)).await;
    let finding = |name: &String| {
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
            Ok(Some(topic)) => assess(topic),
            Ok(None) => (
                Status::Failed,
                format!("the broker does not list the topic; check its name, or {GRANT}"),
            ),
            Err(detail) => (Status::Failed, detail.clone()),
        };
        Subject::Topic(name.clone()).finding(Step::Access, status, detail)
    };
    topics.iter().map(finding).collect()
}

fn request(version: i16, topics: &BTreeSet<String>) -> MetadataRequest {
    if version < AUTO_CREATION_FLAG_SINCE {
        // Naming a topic could create it, so request all of them.
        return MetadataRequest::default().with_topics((version == 0).then(Vec::new));
    }
    let named = |name: &String| {
        MetadataRequestTopic::default().with_name(Some(TopicName(name.clone().into())))
    };
    MetadataRequest::default()
        .with_topics(Some(topics.iter().map(named).collect()))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(version >= OPERATIONS_SINCE)
}

fn assess(topic: &MetadataResponseTopic) -> (Status, String) {
    let code = ErrorCode(topic.error_code);
    if code != ErrorCode::NONE {
        let remedy = match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => GRANT,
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
    let operations = topic.topic_authorized_operations & (READ | DESCRIBE);
    if operations == DESCRIBE {
        let code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        return (
            Status::Failed,
            format!("DESCRIBE is allowed, but Fetch would fail with {code}; {GRANT}"),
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
                "READ is not verified, because the broker does not report ACLs (KIP-430); partitions: {partitions}"
            ),
        )
    } else {
        (
            Status::Passed,
            format!("READ allowed, partitions: {partitions}"),
        )
    }
}
