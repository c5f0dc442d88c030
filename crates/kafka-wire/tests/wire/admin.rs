//! Generates random responses to the admin requests.

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Message;
use kafka_wire::guard;

use crate::random::Random;
use crate::responses::{Case, decoded, encoded};

/// The schemas are private, so they are looked up.
macro_rules! case {
    ($api:ident, $message:ty, $make:ident) => {
        Case {
            schema: guard::response(ApiKey::$api).expect("a schema"),
            versions: <$message>::VERSIONS,
            encode: |random, version| encoded(&$make(random), version),
            decode: decoded::<$message>,
        }
    };
}

pub(crate) fn cases() -> [Case; 9] {
    [
        case!(CreateTopics, CreateTopicsResponse, create_topics),
        case!(DeleteTopics, DeleteTopicsResponse, delete_topics),
        case!(
            CreatePartitions,
            CreatePartitionsResponse,
            create_partitions
        ),
        case!(DeleteRecords, DeleteRecordsResponse, delete_records),
        case!(DeleteGroups, DeleteGroupsResponse, delete_groups),
        case!(DescribeConfigs, DescribeConfigsResponse, describe_configs),
        case!(
            IncrementalAlterConfigs,
            IncrementalAlterConfigsResponse,
            alter_configs
        ),
        case!(
            ConsumerGroupDescribe,
            ConsumerGroupDescribeResponse,
            consumer_groups
        ),
        case!(ShareGroupDescribe, ShareGroupDescribeResponse, share_groups),
    ]
}

fn create_topics(random: &mut Random) -> CreateTopicsResponse {
    use create_topics_response::*;
    let config = |random: &mut Random| {
        CreatableTopicConfigs::default()
            .with_name(random.text())
            .with_value(random.maybe(Random::text))
    };
    CreateTopicsResponse::default().with_topics(random.list(|random| {
        CreatableTopicResult::default()
            .with_name(random.text().into())
            .with_error_code(random.i16())
            .with_error_message(random.maybe(Random::text))
            .with_configs(random.maybe(|random| random.list(config)))
            .with_topic_config_error_code(random.i16())
    }))
}

fn delete_topics(random: &mut Random) -> DeleteTopicsResponse {
    DeleteTopicsResponse::default().with_responses(random.list(|random| {
        delete_topics_response::DeletableTopicResult::default()
            .with_name(Some(random.text().into()))
            .with_error_code(random.i16())
            .with_error_message(random.maybe(Random::text))
            .with_unknown_tagged_fields(random.tags())
    }))
}

fn create_partitions(random: &mut Random) -> CreatePartitionsResponse {
    CreatePartitionsResponse::default().with_results(random.list(|random| {
        create_partitions_response::CreatePartitionsTopicResult::default()
            .with_name(random.text().into())
            .with_error_message(random.maybe(Random::text))
            .with_unknown_tagged_fields(random.tags())
    }))
}

fn delete_records(random: &mut Random) -> DeleteRecordsResponse {
    use delete_records_response::*;
    let partition = |random: &mut Random| {
        DeleteRecordsPartitionResult::default()
            .with_low_watermark(random.i64())
            .with_unknown_tagged_fields(random.tags())
    };
    DeleteRecordsResponse::default().with_topics(random.list(|random| {
        DeleteRecordsTopicResult::default()
            .with_name(random.text().into())
            .with_partitions(random.list(partition))
    }))
}

fn delete_groups(random: &mut Random) -> DeleteGroupsResponse {
    DeleteGroupsResponse::default().with_results(random.list(|random| {
        delete_groups_response::DeletableGroupResult::default()
            .with_group_id(random.text().into())
            .with_error_code(random.i16())
            .with_unknown_tagged_fields(random.tags())
    }))
}

fn describe_configs(random: &mut Random) -> DescribeConfigsResponse {
    use describe_configs_response::*;
    let synonym = |random: &mut Random| {
        DescribeConfigsSynonym::default()
            .with_name(random.text())
            .with_value(random.maybe(Random::text))
    };
    let config = |random: &mut Random| {
        DescribeConfigsResourceResult::default()
            .with_name(random.text())
            .with_value(random.maybe(Random::text))
            .with_is_sensitive(random.bool())
            .with_synonyms(random.list(synonym))
            .with_documentation(random.maybe(Random::text))
            .with_unknown_tagged_fields(random.tags())
    };
    DescribeConfigsResponse::default().with_results(random.list(|random| {
        DescribeConfigsResult::default()
            .with_error_message(random.maybe(Random::text))
            .with_resource_name(random.text())
            .with_configs(random.list(config))
    }))
}

fn alter_configs(random: &mut Random) -> IncrementalAlterConfigsResponse {
    IncrementalAlterConfigsResponse::default().with_responses(random.list(|random| {
        incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_error_code(random.i16())
            .with_error_message(random.maybe(Random::text))
            .with_resource_name(random.text())
            .with_unknown_tagged_fields(random.tags())
    }))
}

fn consumer_groups(random: &mut Random) -> ConsumerGroupDescribeResponse {
    use consumer_group_describe_response::*;
    let assignment = |random: &mut Random| {
        Assignment::default().with_topic_partitions(random.list(|random| {
            TopicPartitions::default()
                .with_topic_name(random.text().into())
                .with_partitions(random.list(Random::i32))
        }))
    };
    let member = |random: &mut Random| {
        Member::default()
            .with_member_id(random.text())
            .with_instance_id(random.maybe(Random::text))
            .with_subscribed_topic_names(random.list(|random| random.text().into()))
            .with_subscribed_topic_regex(random.maybe(Random::text))
            .with_assignment(assignment(random))
            .with_unknown_tagged_fields(random.tags())
    };
    ConsumerGroupDescribeResponse::default().with_groups(random.list(|random| {
        DescribedGroup::default()
            .with_error_message(random.maybe(Random::text))
            .with_members(random.list(member))
    }))
}

fn share_groups(random: &mut Random) -> ShareGroupDescribeResponse {
    use share_group_describe_response::*;
    let topic = |random: &mut Random| {
        TopicPartitions::default()
            .with_topic_name(random.text().into())
            .with_partitions(random.list(Random::i32))
    };
    let member = |random: &mut Random| {
        Member::default()
            .with_member_id(random.text())
            .with_rack_id(random.maybe(Random::text))
            .with_subscribed_topic_names(random.list(|random| random.text().into()))
            .with_assignment(Assignment::default().with_topic_partitions(random.list(topic)))
            .with_unknown_tagged_fields(random.tags())
    };
    ShareGroupDescribeResponse::default().with_groups(random.list(|random| {
        DescribedGroup::default()
            .with_error_message(random.maybe(Random::text))
            .with_members(random.list(member))
    }))
}
