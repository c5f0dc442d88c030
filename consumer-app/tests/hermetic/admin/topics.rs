//! Topics and their settings.

use consumer_app::admin::ConfigSource;
use kafka_protocol::messages::DescribeConfigsResponse;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use test_broker::{Fault, ResponseError};
use tracing::Level;

use super::*;
use crate::support::crafted::body;
use crate::support::log::logged_from;

async fn setting(admin: &Admin, topic: &str, key: &str) -> (String, ConfigSource) {
    let entry = admin
        .topic_config(topic)
        .await
        .unwrap()
        .remove(key)
        .unwrap();
    (entry.value.unwrap(), entry.source)
}

#[test]
fn a_topic_is_created_and_deleted_once_in_every_version() {
    for version in 1..=6 {
        run(async {
            let broker = TestBroker::builder().api_versions(ApiKey::DeleteTopics, 1..=version);
            let broker = broker.start_in_memory().unwrap();
            let admin = start(&broker);
            let topic = NewTopic::new("new", 2).set("retention.ms", "5000");
            assert!(admin.create_topic(topic.clone()).await.unwrap());
            assert!(!admin.create_topic(topic).await.unwrap());
            assert!(broker.offsets("new", 1).is_ok() && broker.offsets("new", 2).is_err());
            assert_eq!(
                setting(&admin, "new", "retention.ms").await,
                ("5000".into(), ConfigSource::Topic)
            );
            assert!(admin.delete_topic("new").await.unwrap());
            assert!(broker.topic_id("new").is_err());
            assert!(!admin.delete_topic("new").await.unwrap());
        });
    }
}

#[test]
fn a_changed_setting_takes_effect() {
    run(async {
        let broker = broker(1);
        let (admin, key) = (start(&broker), String::from("max.message.bytes"));
        assert_eq!(
            setting(&admin, "t", &key).await,
            ("1048588".into(), ConfigSource::Default)
        );
        let changed = admin.set_topic_config("t", [(&key, 500.to_string())]);
        changed.await.unwrap();
        assert_eq!(
            setting(&admin, "t", &key).await,
            ("500".into(), ConfigSource::Topic)
        );
        let producer = builder(&broker).spawn_producer_local().unwrap();
        let output = consumer_app::producer::Output::to("t").value(vec![0; 501]);
        let error = producer.send(output).await.unwrap_err();
        assert!(error.to_string().contains("MESSAGE_TOO_LARGE"), "{error}");
    });
}

#[test]
fn an_invalid_setting_is_named_and_changes_nothing() {
    run(async {
        let broker = broker(1);
        let admin = start(&broker);
        for (key, value) in [("retention.ms", "a week"), ("retention", "1")] {
            let settings = [("cleanup.policy", "compact"), (key, value)];
            let changed = admin.set_topic_config("t", settings).await.map(drop);
            let created = admin.create_topic(NewTopic::new("new", 1).set(key, value));
            for (error, start) in [
                (
                    changed.unwrap_err(),
                    "cannot change the settings of the topic t: ",
                ),
                (created.await.unwrap_err(), "cannot create the topic new: "),
            ] {
                let text = error.to_string();
                assert!(text.starts_with(start) && text.contains(key), "{text}");
                assert_eq!(code(&error), Some(ErrorCode::INVALID_CONFIG));
                assert!(!error.is_retriable());
            }
        }
        assert_eq!(setting(&admin, "t", "cleanup.policy").await.0, "delete");
        assert_eq!(receivers(&broker, ApiKey::IncrementalAlterConfigs).len(), 2);
    });
}

#[test]
fn a_missing_topic_is_named_within_seconds() {
    run(async {
        let broker = broker(1);
        let (admin, began) = (start(&broker), Instant::now());
        let (read, changed) = tokio::join!(
            admin.topic_config("absent"),
            admin.set_topic_config("absent", [("retention.ms", "1")])
        );
        assert!(began.elapsed() < 6 * SECOND);
        for error in [read.unwrap_err(), changed.unwrap_err()] {
            let text = error.to_string();
            assert!(
                text.contains("the settings of the topic absent: "),
                "{text}"
            );
            assert!(
                text.ends_with("create the topic, or check its name"),
                "{text}"
            );
            assert_eq!(code(&error), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        }
    });
}

#[test]
fn a_missing_acl_is_named_at_once() {
    run(async {
        let broker = broker(1);
        broker.deny_topic("t");
        for api in [ApiKey::CreateTopics, ApiKey::DeleteTopics] {
            broker.inject(Fault::error(ResponseError::TopicAuthorizationFailed).on(api));
        }
        let (admin, began) = (start(&broker), Instant::now());
        for (acl, result) in [
            (
                "Create",
                admin.create_topic(NewTopic::new("t", 1)).await.map(drop),
            ),
            ("Delete", admin.delete_topic("t").await.map(drop)),
            ("DescribeConfigs", admin.topic_config("t").await.map(drop)),
            (
                "AlterConfigs",
                admin.set_topic_config("t", [("retention.ms", "1")]).await,
            ),
        ] {
            let error = result.unwrap_err();
            let text = error.to_string();
            assert!(text.contains("the topic t: "), "{text}");
            assert!(
                text.contains(&format!("grant the {acl} ACL on the topic")),
                "{text}"
            );
            assert_eq!(code(&error), Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
            assert!(error.needs_operator());
        }
        assert_eq!(began.elapsed(), Duration::ZERO);
        assert!(broker.topic_id("t").is_ok());
    });
}

#[test]
fn names_and_values_that_no_broker_accepts_send_no_request() {
    run(async {
        let broker = broker(1);
        let (admin, long) = (start(&broker), "x".repeat(40_000));
        let setting = [("retention.ms", "1")];
        for name in ["", " ", "a b", "..", "orders.*", &long] {
            for result in [
                admin.create_topic(NewTopic::new(name, 1)).await.map(drop),
                admin.delete_topic(name).await.map(drop),
                admin.topic_config(name).await.map(drop),
                admin.set_topic_config(name, setting).await,
            ] {
                assert!(matches!(
                    result,
                    Err(Error::BlankTopic | Error::InvalidTopicName { .. })
                ));
            }
        }
        for result in [
            admin.set_topic_config("t", [("retention.ms", &long)]).await,
            admin
                .create_topic(NewTopic::new("new", 1).set(&long, "1"))
                .await
                .map(drop),
            admin.describe_group(&long).await.map(drop),
        ] {
            let text = result.unwrap_err().to_string();
            assert!(text.len() < 400 && text.ends_with("has 40000 bytes, and Kafka allows 32767"));
        }
        assert_eq!(broker.counters().requests, 0);
    });
}

#[test]
fn a_sensitive_value_is_neither_returned_nor_logged() {
    let (log, config) = logged_from(Level::TRACE, || {
        run(async {
            let broker = broker(1);
            let admin = start(&broker);
            let entry = DescribeConfigsResourceResult::default()
                .with_name("sink.password".into())
                .with_value(Some("hunter2".into()))
                .with_is_sensitive(true);
            let result = DescribeConfigsResult::default().with_configs(vec![entry]);
            let response = DescribeConfigsResponse::default().with_results(vec![result]);
            broker.inject(Fault::answer_body(body(&response, 4)).on(ApiKey::DescribeConfigs));
            // The broker repeats the invalid value in its message, after a retry.
            broker.inject(Fault::close().on(ApiKey::IncrementalAlterConfigs).times(1));
            let changed = admin.set_topic_config("t", [("retention.ms", "hunter2")]);
            assert_eq!(
                code(&changed.await.unwrap_err()),
                Some(ErrorCode::INVALID_CONFIG)
            );
            admin.topic_config("t").await.unwrap()
        })
    });
    let entry = &config["sink.password"];
    assert!(entry.is_sensitive && entry.value.is_none());
    assert!(!log.is_empty() && !log.contains("hunter2"), "{log}");
}

/// confluent-kafka-python#1132 and kafka-python#1503: calls failed with NOT_CONTROLLER whenever
/// they reached another broker.
#[test]
fn topics_are_created_and_deleted_at_the_controller() {
    run(async {
        let broker = broker_of(3, 1);
        for api in [ApiKey::CreateTopics, ApiKey::DeleteTopics] {
            let rejection = Fault::error(ResponseError::NotController).on(api);
            // The controller is still taking over at the first request.
            broker.inject(rejection.clone().node(1).times(1));
            broker.inject(rejection.clone().node(2));
            broker.inject(rejection.node(3));
        }
        let servers = broker.bootstrap_servers();
        let last = builder(&broker).bootstrap_servers(servers.rsplit(',').next().unwrap());
        let admin = last.spawn_admin_local().unwrap();
        assert!(admin.create_topic(NewTopic::new("new", 1)).await.unwrap());
        assert!(admin.delete_topic("new").await.unwrap());
        assert_eq!(receivers(&broker, ApiKey::CreateTopics), [1, 1]);
        assert_eq!(receivers(&broker, ApiKey::DeleteTopics), [1, 1]);
    });
}

/// kaf#188 and redpanda#1502: changing one setting reset all others, so a compacted topic began to
/// delete its records.
#[test]
fn changing_one_setting_keeps_the_others() {
    for is_supported in [true, false] {
        run(async {
            let broker = match is_supported {
                true => TestBroker::builder(),
                false => TestBroker::builder().without_api(ApiKey::IncrementalAlterConfigs),
            };
            let admin = start(&broker.start_in_memory().unwrap());
            let topic = NewTopic::new("t", 1).set("cleanup.policy", "compact");
            admin.create_topic(topic).await.unwrap();
            match admin
                .set_topic_config("t", [("retention.ms", "1000")])
                .await
            {
                Ok(()) => assert!(is_supported),
                Err(error) => {
                    assert!(!is_supported && error.to_string().ends_with("upgrade the broker"))
                }
            }
            assert_eq!(
                setting(&admin, "t", "cleanup.policy").await,
                ("compact".into(), ConfigSource::Topic)
            );
        });
    }
}

/// confluent-kafka-python#459: the call after a creation failed, because its broker did not know
/// the topic yet.
#[test]
fn a_new_topic_can_be_configured_before_every_broker_knows_it() {
    run(async {
        let broker = broker_of(3, 1);
        let admin = start(&broker);
        admin.create_topic(NewTopic::new("new", 1)).await.unwrap();
        for api in [ApiKey::IncrementalAlterConfigs, ApiKey::DescribeConfigs] {
            broker.inject(
                Fault::error(ResponseError::UnknownTopicOrPartition)
                    .on(api)
                    .times(3),
            );
        }
        admin
            .set_topic_config("new", [("retention.ms", "7")])
            .await
            .unwrap();
        assert_eq!(setting(&admin, "new", "retention.ms").await.0, "7");
    });
}

/// confluent-kafka-dotnet#2001: the admin client's Metadata request created a topic that it had
/// just deleted.
#[test]
fn no_call_recreates_a_deleted_topic() {
    run(async {
        let broker = TestBroker::builder().auto_create_topics(true).topic("t", 1);
        let broker = broker.start_in_memory().unwrap();
        let admin = builder(&broker).set("allow.auto.create.topics", "true");
        let admin = admin.spawn_admin_local().unwrap();
        assert!(admin.delete_topic("t").await.unwrap());
        assert!(!admin.delete_topic("t").await.unwrap());
        admin.topic_config("t").await.unwrap_err();
        admin.cluster().await.unwrap();
        assert!(broker.topic_id("t").is_err());
    });
}

#[test]
fn a_topic_that_is_being_deleted_is_created_afterwards() {
    use kafka_protocol::messages::CreateTopicsResponse;
    use kafka_protocol::messages::create_topics_response::CreatableTopicResult;

    // The metadata lists only `t`.
    for (topic, message) in [
        ("t", "Topic 't' is marked for deletion."),
        ("u", "Topic 'u' already exists."),
    ] {
        run(async {
            let broker = broker(1);
            let result = CreatableTopicResult::default()
                .with_error_code(ErrorCode::TOPIC_ALREADY_EXISTS.0)
                .with_error_message(Some(message.into()));
            let response = CreateTopicsResponse::default().with_topics(vec![result]);
            let fault =
                broker.inject(Fault::answer_body(body(&response, 7)).on(ApiKey::CreateTopics));
            let create = || start(&broker).create_topic(NewTopic::new(topic, 1));
            let error = create().await.unwrap_err().to_string();
            assert!(error.contains("wait for its deletion"), "{error}");
            let created = create();
            sleep(2 * SECOND).await;
            broker.delete_topic("t").unwrap();
            broker.remove_fault(fault);
            assert!(created.await.unwrap());
        });
    }
}

#[test]
fn the_permitted_topics_are_listed_as_by_a_consumer() {
    run(async {
        let broker = broker_of(3, 4);
        broker.create_topic("secret", 1).unwrap();
        broker.deny_topic("secret");
        broker.remove_leader("t", 2).unwrap();
        let listed = start(&broker).list_topics().await.unwrap();
        assert_eq!((listed.len(), listed["t"].partitions.len()), (1, 4));
        assert_eq!(listed["t"].partitions[&2].leader, None);
        let consumer = builder(&broker).spawn_local().unwrap();
        assert_eq!(listed, consumer.list_topics().await.unwrap());
    });
}
