//! The inspector's routes. `integration-tests/inspector` tests the page in a browser and the
//! metrics in Prometheus.

use std::io::ErrorKind;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use consumer_app::health::PartitionStatus;
use consumer_app::inspector::Inspector;
use consumer_app::producer::Output;
use test_broker::{ApiKey, Fault, ProducerRecord, TestBroker};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::LocalSet;
use tower_service::Service;

use super::{SECOND, poll_for};
use crate::support::{broker, broker_with, builder, consumer, read, reader_of, run, tp};

pub(super) const ROUTES: [&str; 5] = [
    "/",
    "/snapshot",
    "/health/live",
    "/health/ready",
    "/metrics",
];

pub(super) async fn send(router: &Router, method: &str, path: &str) -> (u16, String) {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .body(Body::empty())
        .unwrap();
    let (head, body) = router.clone().call(request).await.unwrap().into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    (
        head.status.as_u16(),
        String::from_utf8(body.into()).unwrap(),
    )
}

#[test]
fn producer_metrics_follow_a_send_an_outage_and_a_close() {
    run(async {
        let broker = consumer_app::testing::broker("invoices", 1);
        let client = || consumer_app::testing::builder(&broker).client_id("test");
        let consumer = client().spawn_local().unwrap();
        let producer = client().spawn_producer_local().unwrap();
        let inspector = Inspector::new(consumer.handle()).producer_metrics(producer.clone());
        let app = inspector.router();
        let value = async |name: &str| {
            let (_, metrics) = send(&app, "GET", "/metrics").await;
            let series = format!("kafka_producer_{name}{{client_id=\"test\"}} ");
            metrics
                .lines()
                .find_map(|line| line.strip_prefix(&series)?.parse::<f64>().ok())
        };
        producer.send(Output::to("invoices")).await.unwrap();
        assert_eq!(value("metrics_record_send_total").await, Some(1.0));
        assert_eq!(value("problems").await, Some(0.0));
        let metrics = producer.metrics().await.unwrap();
        for (name, total) in [
            ("metrics_request_total", metrics.request_total),
            ("metrics_response_total", metrics.response_total),
            ("metrics_outgoing_byte_total", metrics.outgoing_byte_total),
            ("metrics_incoming_byte_total", metrics.incoming_byte_total),
        ] {
            assert_eq!(value(name).await, Some(total as f64), "{name}");
        }

        broker.kill_node(1).await.unwrap();
        let _receipt = producer.enqueue(Output::to("invoices")).await.unwrap();
        tokio::time::sleep(10 * SECOND).await;
        assert!(value("metrics_oldest_record_seconds").await > Some(9.0));
        assert!(value("problems").await > Some(0.0));

        producer.close(SECOND).await.unwrap_err();
        assert_eq!(value("problems").await, Some(1.0));
    });
}

#[test]
fn a_producers_probes_and_series_follow_an_outage_and_a_close() {
    run(async {
        let broker = broker(1);
        let producer = builder(&broker).spawn_producer_local().unwrap();
        let app = Inspector::for_producer(producer.clone()).router();
        let check = async |live: bool, ready: bool, samples: &[&str]| {
            let (_, metrics) = send(&app, "GET", "/metrics").await;
            assert!(!metrics.contains("kafka_consumer"), "{metrics}");
            for (probe, passes) in [("live", live), ("ready", ready)] {
                let (status, body) = send(&app, "GET", &format!("/health/{probe}")).await;
                assert_eq!(status, if passes { 200 } else { 503 }, "{body}");
                let value = u8::from(passes);
                let sample = format!("kafka_producer_{probe}{{client_id=\"test\"}} {value}\n");
                assert!(metrics.contains(&sample), "{metrics}");
            }
            for sample in samples {
                let line = format!("kafka_producer_{sample}\n");
                assert!(metrics.contains(&line), "{line} in {metrics}");
            }
        };
        let throttle = Fault::throttle(SECOND).on(ApiKey::Produce).times(1);
        broker.inject(throttle);
        let secret = Output::to("t").key("s3cret").value("s3cret");
        producer.send(secret.clone()).await.unwrap();
        let samples = [
            r#"topic_metrics_record_send_total{client_id="test",topic="t"} 1"#,
            r#"node_metrics_produce_throttle_time_ms_total{client_id="test",node_id="node-1"} 1000"#,
            r#"metrics_queued_records{client_id="test"} 0"#,
        ];
        check(true, true, &samples).await;

        broker.kill_node(1).await.unwrap();
        producer.enqueue(secret).await.unwrap();
        tokio::time::sleep(10 * SECOND).await;
        let samples = [
            r#"problems{client_id="test"} 1"#,
            r#"metrics_queued_records{client_id="test"} 1"#,
        ];
        check(true, true, &samples).await;
        for route in ROUTES {
            let (status, body) = send(&app, "GET", route).await;
            assert!(status == 200 && !body.contains("s3cret"), "{body}");
        }
        let (_, snapshot) = send(&app, "GET", "/snapshot").await;
        let snapshot: serde_json::Value = serde_json::from_str(&snapshot).unwrap();
        assert_eq!(snapshot["health"]["status"], "degraded");
        assert_eq!(snapshot["topics"][0]["record_send_total"], 1);

        let closed = producer.close(SECOND);
        check(true, false, &[]).await;
        closed.await.unwrap_err();
        check(false, false, &[r#"problems{client_id="test"} 1"#]).await;
        assert_eq!(send(&app, "GET", "/snapshot").await.0, 503);
    });
}

#[test]
fn a_producer_that_does_not_run_fails_liveness() {
    run(async {
        let broker = broker(1);
        let suspended = LocalSet::new();
        let start = async { builder(&broker).spawn_producer_local().unwrap() };
        let app = Inspector::for_producer(suspended.run_until(start).await).router();
        for route in ["/health/live", "/snapshot"] {
            let (status, body) = send(&app, "GET", route).await;
            assert_eq!(status, 503);
            assert!(body.contains("does not respond"), "{body}");
        }
    });
}

#[test]
fn nested_probes_follow_an_outage_and_a_close() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let app = Router::new().nest("/kafka", Inspector::new(consumer.handle()).router());
        let check = async |live: bool, ready: bool| {
            let (_, metrics) = send(&app, "GET", "/kafka/metrics").await;
            for (probe, passes) in [("live", live), ("ready", ready)] {
                let (status, body) = send(&app, "GET", &format!("/kafka/health/{probe}")).await;
                assert_eq!(status, if passes { 200 } else { 503 }, "{body}");
                let sample = format!(
                    "kafka_consumer_{probe}{{client_id=\"test\"}} {}\n",
                    u8::from(passes)
                );
                assert!(metrics.contains(&sample), "{metrics}");
            }
        };
        poll_for(&mut consumer, 1).await;
        check(true, true).await;
        broker.kill_node(1).await.unwrap();
        poll_for(&mut consumer, 6).await;
        check(true, false).await;
        consumer.close(SECOND).await.unwrap();
        check(false, false).await;
        let (_, page) = send(&app, "GET", "/kafka").await;
        for status in PartitionStatus::ALL {
            assert!(
                page.contains(&format!("{status}: {{ tone")),
                "the page lacks {status}"
            );
        }
    });
}

#[test]
fn a_nested_service_has_its_page_with_and_without_a_trailing_slash() {
    run(async {
        let consumer = reader_of(&broker(1), 1, &[]).await;
        let app = Router::new().nest_service("/kafka", Inspector::new(consumer.handle()).router());
        let page = send(&app, "GET", "/kafka").await;
        assert!(page.1.starts_with("<!doctype html>"), "{page:?}");
        assert_eq!(send(&app, "GET", "/kafka/").await, page);
        assert_eq!(send(&app, "GET", "/kafka/snapshot").await.0, 200);
        assert_eq!(send(&app, "GET", "/kafka/other").await.0, 404);
    });
}

#[test]
fn actors_that_do_not_run_fail_liveness() {
    run(async {
        let (broker, suspended) = (broker(1), LocalSet::new());
        let consumer = suspended.run_until(async { consumer(&broker) }).await;
        let (status, body) = send(
            &Inspector::new(consumer.handle()).router(),
            "GET",
            "/health/live",
        )
        .await;
        assert_eq!(status, 503);
        assert!(body.contains("do not respond"), "{body}");
    });
}

#[test]
fn routes_are_read_only_and_show_no_password_or_record() {
    run(async {
        let broker = TestBroker::builder()
            .topic("t", 1)
            .sasl(["PLAIN"])
            .start_in_memory()
            .unwrap();
        let record = ProducerRecord::new("s3cret")
            .key("s3cret")
            .header("s3cret", "s3cret");
        broker.produce("t", 0, [record]).unwrap();
        let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="s3cret";"#;
        let keys = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", jaas),
        ];
        let mut consumer = reader_of(&broker, 1, &keys).await;
        let router = Inspector::new(consumer.handle()).router();
        for (password, records) in [("other", 0), ("s3cret", 1)] {
            broker.set_user("a", password);
            poll_for(&mut consumer, 10).await;
            assert_eq!(consumer.snapshot().await.unwrap().records_consumed, records);
            for route in ROUTES {
                let (_, body) = send(&router, "GET", route).await;
                assert!(!body.is_empty() && !body.contains("s3cret"), "{body}");
                assert_eq!(send(&router, "POST", route).await.0, 405);
            }
        }
    });
}

#[test]
fn series_are_escaped_and_end_with_the_assignment() {
    run(async {
        let broker = broker_with(&[5]);
        let mut consumer = reader_of(
            &broker,
            2,
            &[("client.id", "a\"\\\nb"), ("max.poll.records", "2")],
        )
        .await;
        read(&mut consumer, 2).await;
        let router = Inspector::new(consumer.handle()).router();
        let (_, text) = send(&router, "GET", "/metrics").await;
        for line in [
            r#"kafka_consumer_fetch_manager_metrics_records_lag{client_id="a\"\\\nb",topic="t",partition="0"} 3"#,
            r#"kafka_consumer_partition_stalled{client_id="a\"\\\nb",topic="t",partition="1",status="unknown_partition"} 1"#,
            "# TYPE kafka_consumer_fetch_manager_metrics_records_consumed_total counter",
        ] {
            assert_eq!(
                text.lines().filter(|actual| *actual == line).count(),
                1,
                "{line} in {text}"
            );
        }
        consumer.assign([tp(1)]).await.unwrap();
        assert!(
            !send(&router, "GET", "/metrics")
                .await
                .1
                .contains(r#"partition="0""#)
        );
    });
}

#[test]
fn a_name_with_several_scopes_states_selectors_that_count_each_record_once() {
    run(async {
        let broker = broker_with(&[2, 3]);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        read(&mut consumer, 5).await;
        let router = Inspector::new(consumer.handle()).router();
        let (_, text) = send(&router, "GET", "/metrics").await;
        // The values of the series that `{topic!=""}` selects, or else `{topic=""}`.
        let select = |name: &str, has_topic: bool| -> Vec<&str> {
            let start = format!("{name}{{");
            text.lines()
                .filter(|line| line.starts_with(&start) && line.contains(",topic=") == has_topic)
                .map(|line| line.rsplit_once(' ').unwrap().1)
                .collect()
        };
        let records = "kafka_consumer_fetch_manager_metrics_records_consumed_total";
        assert_eq!(select(records, false), ["5"], "{text}");
        assert_eq!(select(records, true), ["5"], "{text}");

        let mut shared = Vec::new();
        for line in text.lines().filter_map(|line| line.strip_prefix("# HELP ")) {
            let (name, help) = line.split_once(' ').unwrap();
            if !select(name, false).is_empty() && !select(name, true).is_empty() {
                assert!(help.contains(r#"{topic=""}"#), "{line}");
                shared.push(name);
            } else if name.ends_with("_fetch_total") || name.ends_with("_records_lag") {
                assert!(!help.contains("Select"), "{line}");
            }
        }
        assert!(shared.contains(&records), "{text}");
    });
}

#[tokio::test]
async fn the_server_checks_the_host_reports_a_busy_port_and_stops_on_drop() {
    let broker = broker(1);
    let consumer = builder(&broker).build().await.unwrap();
    let inspector = Inspector::new(consumer.handle());
    let server = inspector
        .clone()
        .start_on(([127, 0, 0, 1], 0).into())
        .unwrap();
    let address = server.local_addr();
    let mut idle = TcpStream::connect(address).await.unwrap();
    for (host, status) in [
        ("localhost:1", 200),
        ("127.0.0.1", 200),
        ("[::1]:1", 200),
        ("localhost.example", 403),
        ("a b", 403),
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET /snapshot HTTP/1.0\r\nHost: {host}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(
            response.starts_with(&format!("HTTP/1.0 {status}")),
            "{host}: {response}"
        );
    }
    let error = inspector.start_on(address).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AddrInUse);
    assert!(error.to_string().contains(&address.to_string()));
    drop(server);
    assert_eq!(idle.read(&mut [0]).await.unwrap(), 0);
}
