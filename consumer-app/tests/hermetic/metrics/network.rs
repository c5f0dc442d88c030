//! The connection, traffic and latency metrics, compared with the counts of the broker and of the
//! transport.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::node_metric_definitions;
use consumer_app::producer::Output;
use consumer_app::testing::Pipe;
use test_broker::{ApiKey, Fault};

use crate::support::pipes::CountingPipe;
use crate::support::{
    broker_of, builder, consumer, partitions, produce_each, read, run, settle, tp,
};

#[test]
fn producer_totals_equal_those_of_the_broker() {
    run(async {
        let broker = broker_of(2, 2);
        broker.inject(Fault::close().on(ApiKey::Produce).times(1));
        let bytes_written = Arc::default();
        let pipe = CountingPipe {
            pipe: Pipe::new(&broker),
            calls: Arc::default(),
            bytes_written: Arc::clone(&bytes_written),
        };
        let builder = builder(&broker).connector(Arc::new(pipe));
        let producer = builder.spawn_producer_local().unwrap();
        for (partition, size) in [(0, 10), (1, 500_000)] {
            let output = Output::to("t").partition(partition).value(vec![7; size]);
            producer.clone().send(output).await.unwrap();
        }
        settle().await;
        let (metrics, counters) = (producer.metrics().await.unwrap(), broker.counters());
        assert_eq!(metrics.request_total, counters.requests);
        assert_eq!(metrics.response_total, counters.requests - 1);
        assert_eq!(metrics.outgoing_byte_total, *bytes_written.lock().unwrap());
        assert_eq!(metrics.incoming_byte_total, counters.bytes_sent);
    });
}

#[test]
fn network_totals_equal_those_of_the_broker() {
    run(async {
        let broker = broker_of(2, 2);
        produce_each(&broker, 0..2, 10);
        broker.inject(Fault::close().on(ApiKey::Fetch).times(1));
        let bytes_written = Arc::default();
        let pipe = CountingPipe {
            pipe: Pipe::new(&broker),
            calls: Arc::default(),
            bytes_written: Arc::clone(&bytes_written),
        };
        let builder = builder(&broker).group_id("g").connector(Arc::new(pipe));
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 20).await;
        consumer.commit().await.unwrap();
        settle().await;
        let (metrics, counters) = (consumer.metrics().await.unwrap(), broker.counters());
        let expected = [
            ("connection-creation-total", counters.connections_accepted),
            ("connection-count", counters.connections_open),
            (
                "connection-close-total",
                counters.connections_accepted - counters.connections_open,
            ),
            ("request-total", counters.requests),
            ("outgoing-byte-total", *bytes_written.lock().unwrap()),
            ("incoming-byte-total", counters.bytes_sent),
        ];
        for (name, count) in expected {
            assert!(count > 0, "{name}");
            assert_eq!(
                metrics.get("consumer-metrics", name),
                Some(count as f64),
                "{name}"
            );
        }
        // A rate covers at least 30 s.
        let rate = metrics.get("consumer-metrics", "request-rate").unwrap();
        assert!(
            (rate * 30.0 - counters.requests as f64).abs() < 0.001,
            "{rate}"
        );
        assert_eq!(
            metrics.iter_nodes().count(),
            2 * node_metric_definitions().len()
        );
        assert!(metrics.iter().all(|value| value.node.is_none()));
    });
}

#[test]
fn latency_is_attributed_to_its_node() {
    run(async {
        let broker = broker_of(2, 2);
        let consumer = consumer(&broker);
        // The first lookup uses the bootstrap connection, which belongs to no node.
        consumer.end_offsets(&partitions(2)).await.unwrap();
        let slow = Fault::delay(Duration::from_millis(300)).on(ApiKey::ListOffsets);
        broker.inject(slow.node(2));
        consumer.end_offsets(&partitions(2)).await.unwrap();
        consumer.end_offsets([&tp(1)]).await.unwrap();
        let nodes = consumer.metrics().await.unwrap().nodes;
        assert_eq!(
            (nodes[&1].latency.max, nodes[&2].latency.max),
            (Some(0.0), Some(300.0))
        );
        assert_eq!(nodes[&2].latency.sum, 600.0);
        assert_eq!(nodes[&2].latency.count, nodes[&2].responses);
    });
}
