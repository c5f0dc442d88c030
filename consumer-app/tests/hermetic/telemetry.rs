//! Client telemetry (KIP-714): what is pushed and when, the reactions to errors, and that it delays
//! nothing.

mod otlp;

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use consumer_app::{Consumer, testing};
use kafka_protocol::messages::GetTelemetrySubscriptionsResponse;
use kafka_protocol::protocol::Encodable;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::{Instant, sleep};

use self::otlp::{CUMULATIVE, DELTA, Push, pushes};
use crate::support::log::logged;
use crate::support::{broker, configured, produce, produce_each, read, reader_of, run, tp};

const INTERVAL: Duration = Duration::from_secs(10);
const GET: ApiKey = ApiKey::GetTelemetrySubscriptions;
const PUSH: ApiKey = ApiKey::PushTelemetry;
const RECORDS: &str = "org.apache.kafka.consumer.fetch.manager.records.consumed.total";

/// A cluster with a telemetry plugin that requests these metrics.
fn receiver(nodes: i32, partitions: i32, prefixes: &[&str]) -> TestBroker {
    let builder = TestBroker::builder().nodes(nodes).telemetry_receiver();
    let broker = builder.topic("t", partitions).start_in_memory().unwrap();
    broker.request_client_metrics(prefixes, INTERVAL);
    broker
}

async fn next_push(broker: &TestBroker) -> Push {
    let count = pushes(broker).len();
    for _ in 0..1_000 {
        sleep(INTERVAL / 20).await;
        if let Some(push) = pushes(broker).into_iter().nth(count) {
            return push;
        }
    }
    panic!("no push follows");
}

/// Makes the next GetTelemetrySubscriptions response one that the test broker would not send.
fn subscribe_with(
    broker: &TestBroker,
    change: impl FnOnce(&mut GetTelemetrySubscriptionsResponse),
) {
    let mut response = GetTelemetrySubscriptionsResponse::default()
        .with_client_instance_id(uuid::Uuid::from_u128(7))
        .with_subscription_id(1)
        .with_push_interval_ms(10_000)
        .with_telemetry_max_bytes(1 << 20)
        .with_delta_temporality(true)
        .with_requested_metrics(vec!["*".into()]);
    change(&mut response);
    let mut body = Vec::new();
    response.encode(&mut body, 0).unwrap();
    broker.inject(Fault::answer_body(body).on(GET).times(1));
}

fn telemetry_requests(broker: &TestBroker) -> Vec<ApiKey> {
    let apis = broker.requests().into_iter().map(|request| request.api_key);
    apis.filter(|api| [GET, PUSH].contains(api)).collect()
}

async fn time_to_close(mut consumer: Consumer) -> Duration {
    let begin = Instant::now();
    consumer.close(Duration::from_secs(30)).await.unwrap();
    begin.elapsed()
}

#[test]
fn without_a_plugin_or_with_the_key_off_no_request_or_connection_is_added() {
    let connections = |has_plugin, push| {
        run(async {
            let broker = if has_plugin {
                receiver(1, 1, &["*"])
            } else {
                broker(1)
            };
            let consumer = reader_of(&broker, 1, &[("enable.metrics.push", push)]).await;
            sleep(5 * INTERVAL).await;
            assert_eq!(consumer.client_instance_id(), None);
            time_to_close(consumer).await;
            assert_eq!(telemetry_requests(&broker), []);
            broker.counters().connections_accepted
        })
    };
    assert_eq!(connections(false, "true"), connections(true, "false"));
}

#[test]
fn nothing_is_pushed_until_metrics_are_requested() {
    run(async {
        let broker = receiver(1, 1, &[]);
        let consumer = reader_of(&broker, 1, &[]).await;
        sleep(INTERVAL * 5 / 2).await;
        assert_eq!(telemetry_requests(&broker), [GET; 3]);
        let idle = broker.counters().connections_open;
        let id = consumer.client_instance_id().unwrap().to_owned();

        broker.request_client_metrics(&["*"], INTERVAL);
        let push = next_push(&broker).await;
        assert_eq!(BASE64_URL_SAFE_NO_PAD.encode(push.instance_id), id);
        assert_eq!(broker.counters().connections_open, idle + 1);

        broker.request_client_metrics(&[], INTERVAL);
        sleep(2 * INTERVAL).await;
        broker.clear_requests();
        sleep(5 * INTERVAL).await;
        time_to_close(consumer).await;
        assert_eq!(telemetry_requests(&broker), [GET; 5]);
    });
}

#[test]
fn pushes_follow_the_interval_on_a_connection_of_their_own() {
    run(async {
        let broker = receiver(3, 3, &["*"]);
        let _consumer = reader_of(&broker, 3, &[]).await;
        sleep(6 * INTERVAL).await;
        let (get, all) = (broker.requests_of(GET).remove(0), broker.requests_of(PUSH));
        assert!((INTERVAL / 2..=INTERVAL * 3 / 2).contains(&(all[0].time - get.time)));
        assert!(all.len() >= 5);
        assert!(
            all.windows(2)
                .all(|pair| pair[1].time - pair[0].time == INTERVAL)
        );
        for request in broker.requests() {
            let is_telemetry = [GET, PUSH].contains(&request.api_key);
            assert!(
                request.api_key == ApiKey::ApiVersions
                    || is_telemetry == (request.connection == get.connection)
            );
        }
    });
}

#[test]
fn a_member_pushes_the_standard_metrics_with_its_identity() {
    run(async {
        let broker = receiver(
            1,
            1,
            &[
                "org.apache.kafka.consumer.",
                "org.apache.kafka.consumer.node.",
            ],
        );
        produce(&broker, 0, 3);
        let keys = [
            ("group.id", "g"),
            ("group.instance.id", "i"),
            ("client.rack", "r"),
        ];
        let mut consumer = configured(&broker, &keys);
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 3).await;
        for _ in 0..2 {
            consumer.poll(Duration::from_secs(1)).await.unwrap();
        }
        consumer.commit().await.unwrap();
        let push = next_push(&broker).await;
        let member = &broker.group("g").unwrap().members[0].member_id;
        assert_eq!(
            push.resource,
            format!("client_rack=r,group_id=g,group_instance_id=i,group_member_id={member}")
        );
        let standard = "connection.creation.total connection.creation.rate poll.idle.ratio.avg \
            fetch.manager.fetch.latency.avg fetch.manager.fetch.latency.max coordinator.assigned.partitions \
            coordinator.commit.latency.avg coordinator.commit.latency.max coordinator.rebalance.latency.avg \
            coordinator.rebalance.latency.max coordinator.rebalance.latency.total";
        for name in standard.split(' ') {
            let point = push.point(&format!("org.apache.kafka.consumer.{name}"), "");
            assert_eq!(
                point.temporality,
                name.ends_with("total").then_some(DELTA),
                "{name}"
            );
        }
        // Two prefixes match this name, and `point` requires that it is sent once.
        let latency = push.point(
            "org.apache.kafka.consumer.node.request.latency.max",
            "node_id=node-1",
        );
        assert_eq!(latency.value, 500.0);
        assert_eq!(
            push.point(
                "org.apache.kafka.consumer.fetch.manager.records.lead",
                "topic=t,partition=0"
            )
            .value,
            3.0
        );
        assert!(
            push.points
                .iter()
                .all(|point| point.name.starts_with("org.apache.kafka.consumer."))
        );
    });
}

#[test]
fn a_share_consumer_pushes_its_member_id() {
    run(async {
        let broker = receiver(1, 1, &["consumer_app.share."]);
        let mut consumer = testing::share_builder(&broker, "g")
            .spawn_share_local()
            .unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let push = next_push(&broker).await;
        assert!(
            push.resource.starts_with("group_id=g,group_member_id="),
            "{}",
            push.resource
        );
        assert_eq!(
            push.point("consumer_app.share.accepted.total", "").value,
            0.0
        );
    });
}

#[test]
fn deltas_add_up_to_the_total_across_a_rejection_a_new_subscription_and_the_close() {
    run(async {
        let broker = receiver(1, 1, &[RECORDS]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let mut push_after = async |records| {
            produce(&broker, 0, records);
            read(&mut consumer, records).await;
            next_push(&broker).await.point(RECORDS, "").clone()
        };
        let (first, second) = (push_after(3).await, push_after(4).await);
        assert_eq!((first.value, second.value), (3.0, 4.0));
        assert_eq!(second.since, first.at);
        broker.inject(
            Fault::error(ResponseError::ThrottlingQuotaExceeded)
                .on(PUSH)
                .times(1),
        );
        assert_eq!(push_after(5).await.value, 5.0);
        assert_eq!(push_after(1).await.value, 6.0);
        broker.request_client_metrics(&["*"], INTERVAL);
        assert_eq!(push_after(2).await.value, 2.0);
        assert_eq!(push_after(8).await.value, 10.0);
        assert_eq!(broker.requests_of(GET).len(), 2);

        produce(&broker, 0, 9);
        read(&mut consumer, 9).await;
        broker.clear_requests();
        time_to_close(consumer).await;
        let last = pushes(&broker).pop().unwrap();
        assert!(last.is_terminating);
        assert_eq!(last.point(RECORDS, "").value, 9.0);
    });
}

#[test]
fn a_cumulative_subscription_receives_totals_and_the_empty_prefix_selects_all() {
    run(async {
        let broker = receiver(1, 1, &["*"]);
        subscribe_with(&broker, |response| {
            response.delta_temporality = false;
            response.requested_metrics = vec!["".into()];
        });
        produce(&broker, 0, 3);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 3).await;
        let (first, second) = (next_push(&broker).await, next_push(&broker).await);
        let (first, second) = (first.point(RECORDS, ""), second.point(RECORDS, ""));
        assert_eq!((second.value, second.temporality), (3.0, Some(CUMULATIVE)));
        assert_eq!(first.since, second.since);
    });
}

/// librdkafka once sent a null payload for this, at which the broker disconnects.
#[test]
fn a_subscription_that_matches_nothing_receives_empty_pushes() {
    run(async {
        let broker = receiver(1, 1, &["org.apache.kafka.producer."]);
        let _consumer = reader_of(&broker, 1, &[]).await;
        assert_eq!(next_push(&broker).await.bytes, 0);
    });
}

#[test]
fn metrics_of_partitions_are_the_first_to_be_omitted_for_the_size_limit() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = receiver(1, 200, &["*"]);
            subscribe_with(&broker, |response| response.telemetry_max_bytes = 12_000);
            produce_each(&broker, 0..200, 1);
            let mut consumer = reader_of(&broker, 200, &[]).await;
            read(&mut consumer, 200).await;
            let first = next_push(&broker).await;
            assert!(first.bytes <= 12_000, "{}", first.bytes);
            assert_eq!(first.point(RECORDS, "topic=t").value, 200.0);
            assert!(
                first
                    .points
                    .iter()
                    .all(|point| !point.attributes.contains("partition"))
            );

            // Java repeats a payload that is too large (KAFKA-21077).
            broker.inject(
                Fault::error(ResponseError::TelemetryTooLarge)
                    .on(PUSH)
                    .times(1),
            );
            let (rejected, smaller) = (next_push(&broker).await, next_push(&broker).await);
            assert!((1..=rejected.bytes / 2).contains(&smaller.bytes));
        });
    });
    assert_eq!(log.matches("telemetry.max.bytes").count(), 1, "{log}");
}

#[test]
fn an_invalid_interval_or_limit_causes_no_flood() {
    for (interval, limit, most) in [(0, 0, 0), (-1, -1, 0), (1, 1, 600), (i32::MAX, i32::MAX, 0)] {
        run(async {
            let broker = receiver(1, 1, &["*"]);
            subscribe_with(&broker, |response| {
                (response.push_interval_ms, response.telemetry_max_bytes) = (interval, limit);
            });
            let _consumer = reader_of(&broker, 1, &[]).await;
            sleep(Duration::from_secs(60)).await;
            assert_eq!(broker.requests_of(GET).len(), 1);
            assert!(
                (most * 9 / 10..=most).contains(&pushes(&broker).len()),
                "{interval}"
            );
        });
    }
}

#[test]
fn each_error_has_the_reaction_of_the_java_client() {
    let cases: [(_, _, &[ApiKey]); 7] = [
        (
            PUSH,
            ResponseError::UnknownSubscriptionId,
            &[GET, PUSH, GET, PUSH],
        ),
        (
            PUSH,
            ResponseError::UnsupportedCompressionType,
            &[GET, PUSH, GET, PUSH],
        ),
        (PUSH, ResponseError::InvalidRecord, &[GET, PUSH]),
        (PUSH, ResponseError::InvalidRequest, &[GET, PUSH]),
        (GET, ResponseError::InvalidRequest, &[GET]),
        (GET, ResponseError::UnsupportedVersion, &[GET]),
        (
            GET,
            ResponseError::ThrottlingQuotaExceeded,
            &[GET, GET, PUSH, PUSH],
        ),
    ];
    for (api, error, expected) in cases {
        let (log, ()) = logged(|| {
            run(async {
                let broker = receiver(1, 1, &["*"]);
                broker.inject(Fault::error(error).on(api).times(1));
                let mut consumer = reader_of(&broker, 1, &[]).await;
                sleep(40 * INTERVAL).await;
                produce(&broker, 0, 1);
                read(&mut consumer, 1).await;
                time_to_close(consumer).await;
                let mut requests = telemetry_requests(&broker);
                requests.truncate(4);
                assert_eq!(requests, expected, "{error}");
            });
        });
        assert_eq!(
            log.contains("no more is sent"),
            expected.len() < 4,
            "{error}: {log}"
        );
    }
}

#[test]
fn pushes_continue_on_another_broker_under_the_same_id() {
    run(async {
        let broker = receiver(2, 2, &["*"]);
        let _consumer = reader_of(&broker, 2, &[]).await;
        let first = next_push(&broker).await;
        broker.kill_node(first.node).await.unwrap();
        let second = next_push(&broker).await;
        assert_ne!(second.node, first.node);
        assert_eq!(second.instance_id, first.instance_id);
    });
}

#[test]
fn a_broker_that_disconnects_at_telemetry_is_retried_with_backoff() {
    run(async {
        let broker = receiver(1, 1, &["*"]);
        broker.inject(Fault::close().on(GET));
        let _consumer = reader_of(&broker, 1, &[]).await;
        sleep(Duration::from_secs(90)).await;
        assert_eq!(broker.requests_of(GET).len(), 7);
    });
}

#[test]
fn a_silent_receiver_delays_neither_records_nor_the_close() {
    let times = |push, silent, silence_after| {
        run(async {
            let broker = receiver(1, 1, &["*"]);
            let mut consumer = reader_of(
                &broker,
                1,
                &[("group.id", "g"), ("enable.metrics.push", push)],
            )
            .await;
            if silence_after {
                sleep(2 * INTERVAL).await;
            }
            broker.inject(Fault::silence().on(silent));
            if !silence_after {
                sleep(2 * INTERVAL).await;
            }
            let begin = Instant::now();
            produce(&broker, 0, 1);
            read(&mut consumer, 1).await;
            let times = (begin.elapsed(), time_to_close(consumer).await);
            sleep(INTERVAL).await;
            assert_eq!(broker.requests_of(silent).is_empty(), push == "false");
            times
        })
    };
    // The last case silences only the terminating push.
    for (silent, silence_after) in [(GET, false), (PUSH, false), (PUSH, true)] {
        assert_eq!(
            times("true", silent, silence_after),
            times("false", silent, silence_after)
        );
    }
}

#[test]
fn the_connection_leads_to_a_known_broker_and_honours_the_idle_limit() {
    run(async {
        let broker = receiver(2, 2, &["*"]);
        let bootstrap = broker.bootstrap_servers();
        let first = bootstrap.split(',').next().unwrap();
        let consumer = configured(
            &broker,
            &[
                ("bootstrap.servers", first),
                ("connections.max.idle.ms", "3000"),
            ],
        );
        consumer.assign([tp(1)]).await.unwrap();
        sleep(4 * INTERVAL).await;
        let all = broker.requests_of(PUSH);
        assert_ne!(all[0].connection, all[1].connection);
        let get = &broker.requests_of(GET)[0];
        assert_eq!(Some(get.node), broker.leader("t", 1).unwrap().0);
    });
}
