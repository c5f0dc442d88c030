//! Calls that meet a change of the controller or the coordinator, a lost response or an outage.

use test_broker::{Fault, ResponseError};

use super::*;

/// Makes the call that sends `api`, on a cluster with the topic `t` and the group `g`.
async fn call(admin: &Admin, api: ApiKey) -> consumer_app::Result<()> {
    match api {
        ApiKey::CreateTopics => assert!(admin.create_topic(NewTopic::new("new", 1)).await?),
        ApiKey::DeleteTopics => assert!(admin.delete_topic("t").await?),
        ApiKey::CreatePartitions => assert!(admin.create_partitions("t", 2).await?),
        ApiKey::DeleteRecords | ApiKey::ListOffsets => {
            admin.delete_records("t", [(0, DeleteBefore::End)]).await?;
        }
        ApiKey::DeleteGroups | ApiKey::OffsetFetch => admin.delete_group("g").await?,
        ApiKey::DescribeConfigs => assert!(!admin.topic_config("t").await?.is_empty()),
        ApiKey::IncrementalAlterConfigs => {
            admin.set_topic_config("t", [("segment.ms", "9")]).await?
        }
        ApiKey::ListGroups => assert_eq!(admin.list_groups().await?.len(), 1),
        ApiKey::Metadata => assert!(admin.cluster().await?.id.is_some()),
        _ => assert!(admin.describe_group("g").await?.members.is_empty()),
    }
    Ok(())
}

const APIS: [ApiKey; 14] = [
    ApiKey::DeleteGroups,
    ApiKey::OffsetFetch,
    ApiKey::DeleteRecords,
    ApiKey::ListOffsets,
    ApiKey::CreatePartitions,
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::DescribeConfigs,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::ListGroups,
    ApiKey::Metadata,
    ApiKey::FindCoordinator,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::DescribeGroups,
];

fn repeatable() -> impl Iterator<Item = ApiKey> {
    APIS.into_iter().filter(|api| *api != ApiKey::DeleteGroups)
}

fn cluster() -> TestBroker {
    let broker = TestBroker::builder().nodes(3).replication_factor(2);
    let broker = broker.topic("t", 1).start_in_memory().unwrap();
    broker.set_committed("g", "t", 0, 0).unwrap();
    broker
}

#[test]
fn every_request_is_retried_after_a_transient_failure() {
    for api in repeatable() {
        for fault in [
            Fault::close(),
            Fault::silence(),
            Fault::error(ResponseError::RequestTimedOut),
            Fault::error(ResponseError::UnknownServerError),
        ] {
            // The lookup of an end has less time than a request.
            let request_timeout = if api == ApiKey::ListOffsets {
                "5000"
            } else {
                "30000"
            };
            run(async {
                let broker = cluster();
                let injected = broker.inject(fault.clone().on(api).times(1));
                let admin = builder(&broker).set("request.timeout.ms", request_timeout);
                let result = call(&admin.spawn_admin_local().unwrap(), api).await;
                assert!(result.is_ok(), "{api:?}, {fault:?}: {result:?}");
                assert_eq!(broker.fault_hits(injected), 1);
            });
        }
    }
}

#[test]
fn a_lasting_failure_is_returned_at_the_deadline() {
    for api in repeatable() {
        run(async {
            let broker = cluster();
            broker.inject(Fault::error(ResponseError::RequestTimedOut).on(api));
            let admin = builder(&broker).set("default.api.timeout.ms", "5000");
            let (admin, began) = (admin.spawn_admin_local().unwrap(), Instant::now());
            let error = call(&admin, api).await.unwrap_err();
            assert_eq!(began.elapsed(), 5 * SECOND);
            assert_eq!(code(&error), Some(ErrorCode::REQUEST_TIMED_OUT));
            assert!(error.is_retriable() && error.to_string().contains(&format!("{api:?}")));
        });
    }
}

#[test]
fn a_call_follows_a_controller_that_dies_while_it_has_the_request() {
    for api in [
        ApiKey::CreateTopics,
        ApiKey::DeleteTopics,
        ApiKey::IncrementalAlterConfigs,
    ] {
        run(async {
            let broker = cluster();
            broker.inject(Fault::silence().on(api).node(1));
            let admin = start(&broker);
            let (result, ()) = tokio::join!(call(&admin, api), async {
                sleep(SECOND).await;
                broker.kill_node(1).await.unwrap();
            });
            result.unwrap();
            assert_eq!(receivers(&broker, api), [1, 2]);
        });
    }
}

#[test]
fn a_description_follows_a_coordinator_that_moves_and_loads() {
    run(async {
        let (broker, api) = (cluster(), ApiKey::ConsumerGroupDescribe);
        broker.move_coordinator("g", 2).unwrap();
        broker.inject(Fault::delay(2 * SECOND).on(api).times(1));
        let described = start(&broker).describe_group("g");
        sleep(SECOND).await;
        broker.move_coordinator("g", 3).unwrap();
        broker.set_coordinator_loading("g", true);
        sleep(3 * SECOND).await;
        broker.set_coordinator_loading("g", false);
        described.await.unwrap();
        let mut receivers = receivers(&broker, api);
        assert!(receivers.len() > 2);
        receivers.dedup();
        assert_eq!(receivers, [2, 3]);
    });
}

#[test]
fn a_retry_after_a_lost_response_finds_its_work_done() {
    run(async {
        let broker = cluster();
        for api in [ApiKey::CreateTopics, ApiKey::DeleteTopics] {
            broker.inject(Fault::close().on(api).after_applying().times(1));
        }
        let admin = start(&broker);
        assert!(!admin.create_topic(NewTopic::new("new", 1)).await.unwrap());
        assert!(!admin.delete_topic("t").await.unwrap());
        assert!(broker.topic_id("new").is_ok() && broker.topic_id("t").is_err());
    });
}

#[test]
fn a_retried_deletion_spares_a_new_topic_of_the_same_name() {
    run(async {
        let (broker, api) = (cluster(), ApiKey::DeleteTopics);
        broker.inject(Fault::silence().on(api).after_applying().times(1));
        let deleted = start(&broker).delete_topic("t");
        sleep(SECOND).await;
        broker.create_topic("t", 1).unwrap();
        assert!(!deleted.await.unwrap());
        assert_eq!(receivers(&broker, api).len(), 2);
        assert!(broker.topic_id("t").is_ok());
    });
}

#[test]
fn a_first_deletion_that_arrives_late_spares_a_new_topic_of_the_same_name() {
    run(async {
        let broker = cluster();
        broker.inject(Fault::delay(35 * SECOND).on(ApiKey::DeleteTopics).times(1));
        assert!(start(&broker).delete_topic("t").await.unwrap());
        broker.create_topic("t", 1).unwrap();
        sleep(10 * SECOND).await;
        assert!(broker.topic_id("t").is_ok());
    });
}

#[test]
fn the_deletion_of_a_missing_topic_is_not_left_with_a_frozen_controller() {
    run(async {
        let broker = cluster();
        let servers = broker.bootstrap_servers();
        let last = builder(&broker).bootstrap_servers(servers.rsplit(',').next().unwrap());
        let admin = last.spawn_admin_local().unwrap();
        assert!(admin.delete_topic("t").await.unwrap());
        broker.freeze_node(1).unwrap();
        admin.delete_topic("t").await.unwrap_err();
        broker.create_topic("t", 1).unwrap();
        broker.unfreeze_node(1).unwrap();
        sleep(SECOND).await;
        assert!(broker.topic_id("t").is_ok());
    });
}

#[test]
fn a_topic_is_deleted_although_the_metadata_has_the_id_of_its_predecessor() {
    use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
    use kafka_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponseTopic,
    };
    use kafka_protocol::messages::{DeleteTopicsResponse, MetadataResponse};

    use crate::support::crafted::{body, topic_name};

    for stale_responses in [1, 1000] {
        run(async {
            let broker = broker(1);
            let admin = start(&broker);
            let address = admin.cluster().await.unwrap().brokers[&1].address.clone();
            let node = MetadataResponseBroker::default()
                .with_node_id(1.into())
                .with_host(address.host().to_owned().into())
                .with_port(address.port().into());
            let topic = MetadataResponseTopic::default()
                .with_name(Some(topic_name("t")))
                .with_topic_id(broker.topic_id("t").unwrap());
            let stale = MetadataResponse::default()
                .with_brokers(vec![node])
                .with_topics(vec![topic]);
            broker.recreate_topic("t").unwrap();
            broker.inject(
                Fault::answer_body(body(&stale, 13))
                    .on(ApiKey::Metadata)
                    .times(stale_responses),
            );
            let moved =
                DeletableTopicResult::default().with_error_code(ErrorCode::NOT_CONTROLLER.0);
            let moved = DeleteTopicsResponse::default().with_responses(vec![moved]);
            broker.inject(
                Fault::answer_body(body(&moved, 6))
                    .on(ApiKey::DeleteTopics)
                    .times(1),
            );
            assert!(admin.delete_topic("t").await.unwrap());
            assert!(broker.topic_id("t").is_err());
        });
    }
}

#[test]
fn a_policy_violation_is_final_for_a_change_only() {
    for (api, attempts) in [
        (ApiKey::IncrementalAlterConfigs, 1),
        (ApiKey::DescribeConfigs, 2),
    ] {
        run(async {
            let broker = cluster();
            broker.inject(
                Fault::error(ResponseError::PolicyViolation)
                    .on(api)
                    .times(1),
            );
            assert_eq!(call(&start(&broker), api).await.is_ok(), attempts == 2);
            assert_eq!(receivers(&broker, api).len(), attempts);
        });
    }
}

#[test]
fn calls_outlast_the_only_bootstrap_server() {
    for api in APIS {
        run(async {
            let broker = cluster();
            let servers = broker.bootstrap_servers();
            let first = builder(&broker).bootstrap_servers(servers.split(',').next().unwrap());
            let admin = first.spawn_admin_local().unwrap();
            admin.topic_config("t").await.unwrap();
            broker.kill_node(1).await.unwrap();
            call(&admin, api).await.unwrap();
        });
    }
}

#[test]
fn a_frozen_broker_is_passed_over_even_if_it_outlasts_a_call() {
    run(async {
        let broker = cluster();
        broker.freeze_node(1).unwrap();
        let admin = builder(&broker).set("default.api.timeout.ms", "1000");
        let admin = admin.spawn_admin_local().unwrap();
        let error = admin.cluster().await.unwrap_err().to_string();
        assert!(error.ends_with("within default.api.timeout.ms"), "{error}");
        admin.cluster().await.unwrap();
    });
}

#[test]
fn an_outdated_broker_list_leads_back_to_the_bootstrap_servers() {
    run(async {
        let broker = cluster();
        let admin = start(&broker);
        admin.cluster().await.unwrap();
        let rebootstrap = ResponseError::Unknown(ErrorCode::REBOOTSTRAP_REQUIRED.0);
        let fault = broker.inject(Fault::error(rebootstrap).on(ApiKey::Metadata).times(1));
        assert_eq!(admin.cluster().await.unwrap().brokers.len(), 3);
        assert_eq!(broker.fault_hits(fault), 1);
    });
}

/// A client with the timeout of the example of `build_admin`.
fn impatient(broker: &TestBroker) -> Admin {
    let builder = builder(broker).set("default.api.timeout.ms", "10000");
    builder.spawn_admin_local().unwrap()
}

fn proxy_error() -> Fault {
    Fault::answer_raw("HTTP/1.1 503 Service Unavailable\r\n\r\n")
}

#[test]
fn one_working_address_of_three_suffices() {
    for fault in [Fault::silence(), proxy_error()] {
        for knows_brokers in [false, true] {
            run(async {
                let broker = cluster();
                let admin = impatient(&broker);
                if knows_brokers {
                    admin.cluster().await.unwrap();
                    sleep(SECOND).await;
                }
                let faults = [1, 2].map(|node| broker.inject(fault.clone().node(node)));
                for _ in 0..3 {
                    admin.topic_config("t").await.unwrap();
                }
                assert_eq!(faults.map(|fault| broker.fault_hits(fault)), [1, 1]);
            });
        }
    }
}

#[test]
fn an_unusable_address_fails_a_call_only_if_no_other_may_recover() {
    run(async {
        let broker = cluster();
        for node in [1, 3] {
            broker.inject(proxy_error().node(node));
        }
        broker.inject(Fault::close().node(2).times(2));
        start(&broker).cluster().await.unwrap();
        let last = broker.inject(proxy_error().node(2));
        let error = start(&broker).cluster().await.unwrap_err();
        assert!(error.to_string().contains("HTTP"), "{error}");
        assert_eq!(broker.fault_hits(last), 1);
    });
}

#[test]
fn a_slow_response_within_both_timeouts_is_accepted() {
    for (key, value, delay) in [
        ("default.api.timeout.ms", "10000", 6),
        ("request.timeout.ms", "120000", 70),
    ] {
        for api in APIS {
            run(async {
                let broker = cluster();
                broker.inject(Fault::delay(delay * SECOND).after_applying().on(api));
                let admin = builder(&broker).set(key, value).spawn_admin_local();
                let result = call(&admin.unwrap(), api).await;
                let end_is_late = api == ApiKey::ListOffsets && delay > 10;
                assert_eq!(result.is_err(), end_is_late, "{key}, {api:?}: {result:?}");
            });
        }
    }
}

#[test]
fn a_throttle_longer_than_the_request_timeout_keeps_the_connection() {
    for api in APIS {
        run(async {
            let broker = broker(1);
            broker.set_committed("g", "t", 0, 0).unwrap();
            broker.inject(Fault::throttle(40 * SECOND).on(api).times(1));
            let admin = start(&broker);
            call(&admin, api).await.unwrap();
            assert!(admin.create_topic(NewTopic::new("next", 1)).await.unwrap());
            let connections = match api {
                // A deletion of records has a connection of its own.
                ApiKey::DeleteRecords | ApiKey::ListOffsets => 2,
                _ => 1,
            };
            assert_eq!(
                broker.counters().connections_accepted,
                connections,
                "{api:?}"
            );
            // With an older version, the controller lets a client exceed its quota (KIP-599).
            assert!(broker.requests_of(ApiKey::CreateTopics)[0].api_version >= 6);
        });
    }
}
