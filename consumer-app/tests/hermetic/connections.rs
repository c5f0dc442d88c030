//! The number of connections, reconnection, and brokers that are slow, moved or down.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use consumer_app::{Consumer, Error};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use test_broker::{ApiKey, Fault, TestBroker};

use crate::support::crafted;
use crate::support::delivered::Delivered;
use crate::support::pipes::{MortalPipe, Pipe};
use crate::support::traffic::{sessions, wait_for_fetch_at};
use crate::support::{
    broker, broker_of, broker_with, builder, offsets_of, older_broker, partitions, poll,
    poll_error, produce, read, reader_of, run, settle, tp,
};

/// A connector with a changeable host table. It counts attempts per host, and refuses connections
/// to unknown hosts.
struct Directory {
    broker: TestBroker,
    nodes: Mutex<BTreeMap<String, i32>>,
    attempts: Mutex<BTreeMap<String, usize>>,
}

impl Directory {
    fn new(broker: &TestBroker, nodes: &[(&str, i32)]) -> Arc<Self> {
        let known = nodes.iter().map(|&(host, node)| (host.to_owned(), node));
        Arc::new(Self {
            broker: broker.clone(),
            nodes: Mutex::new(known.collect()),
            attempts: Mutex::default(),
        })
    }

    fn set(&self, nodes: &[(&str, i32)]) {
        let known = nodes.iter().map(|&(host, node)| (host.to_owned(), node));
        *self.nodes.lock().unwrap() = known.collect();
    }

    fn attempts(&self) -> BTreeMap<String, usize> {
        self.attempts.lock().unwrap().clone()
    }
}

impl Connect for Directory {
    fn connect<'a>(&'a self, host: &'a str, _port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            *self
                .attempts
                .lock()
                .unwrap()
                .entry(host.to_owned())
                .or_default() += 1;
            let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
            let node = self.nodes.lock().unwrap().get(host).copied();
            let stream = self.broker.connect(node.ok_or_else(refused)?);
            Ok(Box::new(stream.map_err(|_| refused())?) as Stream)
        })
    }
}

fn consumer_via(broker: &TestBroker, connector: Arc<dyn Connect>) -> Consumer {
    builder(broker).connector(connector).spawn_local().unwrap()
}

/// KIP-899: all brokers have moved to new addresses, which the consumer can find only through the
/// bootstrap servers.
#[test]
fn the_consumer_rebootstraps_when_every_known_address_fails() {
    run(async {
        const VERSION: i16 = 9;
        let broker = older_broker(1, ApiKey::Metadata, 0..=VERSION);
        let directory = Directory::new(&broker, &[("boot", 1), ("node-1", 1)]);
        let mut consumer = builder(&broker)
            .set("bootstrap.servers", "boot:9092")
            .connector(Arc::<Directory>::clone(&directory))
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        let moved = MetadataResponse::default()
            .with_brokers(vec![
                MetadataResponseBroker::default()
                    .with_node_id(BrokerId(1))
                    .with_host(StrBytes::from_static_str("moved"))
                    .with_port(9092),
            ])
            .with_topics(vec![
                MetadataResponseTopic::default()
                    .with_name(Some(crafted::topic_name("t")))
                    .with_partitions(vec![
                        MetadataResponsePartition::default()
                            .with_partition_index(0)
                            .with_leader_id(BrokerId(1))
                            // The epoch rises once when the node stops and once when it restarts.
                            .with_leader_epoch(2),
                    ]),
            ]);
        broker.inject(Fault::answer_body(crafted::body(&moved, VERSION)).on(ApiKey::Metadata));
        broker.kill_node(1).await.unwrap();
        directory.set(&[]);
        tokio::time::sleep(Duration::from_secs(30)).await;
        broker.restart_node(1).await.unwrap();
        directory.set(&[("boot", 1), ("moved", 1)]);
        produce(&broker, 0, 3);
        let begun = tokio::time::Instant::now();
        assert_eq!(read(&mut consumer, 3).await, [1, 2, 3]);
        // Metadata and Fetch may each wait for `reconnect.backoff.max.ms`.
        assert!(
            begun.elapsed() <= Duration::from_millis(3000),
            "{:?}",
            begun.elapsed()
        );
        assert!(directory.attempts()["moved"] >= 1);
    });
}

#[test]
fn a_slow_node_does_not_delay_other_nodes() {
    run(async {
        let broker = broker_of(2, 4);
        let mut consumer = reader_of(&broker, 4, &[]).await;
        assert!(poll(&mut consumer).await.is_empty());
        broker.inject(
            Fault::delay(Duration::from_secs(20))
                .on(ApiKey::Fetch)
                .node(1),
        );
        let mut delivered = Delivered::default();
        for round in 1..=60 {
            // Partitions 1 and 3 are on node 2.
            produce(&broker, 0, 1);
            produce(&broker, 1, 1);
            let begun = tokio::time::Instant::now();
            while delivered.next(&tp(1)) < round {
                delivered.take(&poll(&mut consumer).await);
            }
            assert!(begun.elapsed() <= Duration::from_millis(500));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert!(delivered.next(&tp(0)) > 0);
        while delivered.next(&tp(0)) < 60 {
            delivered.take(&poll(&mut consumer).await);
        }
    });
}

#[test]
fn connections_do_not_grow_with_restarts() {
    run(async {
        let broker = broker_of(2, 2);
        let directory = Directory::new(&broker, &[("boot", 1), ("node-1", 1), ("node-2", 2)]);
        let mut consumer = builder(&broker)
            .set("bootstrap.servers", "boot:1234")
            .connector(Arc::<Directory>::clone(&directory))
            .spawn_local()
            .unwrap();
        consumer.assign(partitions(2)).await.unwrap();
        let mut delivered = Delivered::default();
        let mut open = Vec::new();
        for restart in 1..=200 {
            let node = 1 + restart % 2;
            broker.kill_node(node).await.unwrap();
            tokio::time::sleep(Duration::from_millis(200)).await;
            broker.restart_node(node).await.unwrap();
            produce(&broker, 0, 1);
            produce(&broker, 1, 1);
            let all = usize::try_from(2 * restart).unwrap();
            delivered.read_to(&mut consumer, all).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            open.push(broker.counters().connections_open);
        }
        assert!(open.iter().all(|&count| count <= 2 * 2 + 1), "{open:?}");
        assert!(
            open[100..].iter().max() <= open[..100].iter().max(),
            "{open:?}"
        );
    });
}

/// An outage that ends between two polls is not reported.
#[test]
fn an_outage_that_has_ended_is_not_reported() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[("default.api.timeout.ms", "20000")]).await;
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        broker.kill_node(1).await.unwrap();
        tokio::time::sleep(Duration::from_secs(50)).await;
        broker.restart_node(1).await.unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        for _ in 0..3 {
            consumer.poll(Duration::from_secs(1)).await.unwrap();
        }
    });
}

#[test]
fn brokers_that_are_down_are_retried_with_backoff() {
    run(async {
        let broker = broker_of(2, 2);
        let directory = Directory::new(&broker, &[("node-1", 1), ("node-2", 2)]);
        let mut consumer = builder(&broker)
            .set("default.api.timeout.ms", "20000")
            .connector(Arc::<Directory>::clone(&directory))
            .spawn_local()
            .unwrap();
        consumer.assign(partitions(2)).await.unwrap();
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        for node in 1..3 {
            broker.kill_node(node).await.unwrap();
        }
        let before: usize = directory.attempts().values().sum();
        let begun = tokio::time::Instant::now();
        let mut errors = 0;
        while begun.elapsed() < Duration::from_secs(60) {
            match consumer.poll(Duration::from_secs(1)).await {
                Ok(records) => assert!(records.is_empty()),
                Err(error) => {
                    assert!(matches!(error, Error::Unreachable { .. }), "{error}");
                    assert!(error.is_retriable());
                    errors += 1;
                }
            }
        }
        // The error is returned once per `default.api.timeout.ms`, which is 20 s.
        assert!((2..=3).contains(&errors), "{errors}");
        let attempts = directory.attempts().values().sum::<usize>() - before;
        // The metadata and fetch connections to each of the two nodes are retried about once a
        // second.
        assert!((60..=300).contains(&attempts), "{attempts}");
        for node in 1..3 {
            broker.restart_node(node).await.unwrap();
        }
        produce(&broker, 0, 2);
        let mut returned = Vec::new();
        while returned.len() < 2 {
            if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                returned.extend(offsets_of(&records, 0));
            }
        }
        assert_eq!(returned, [1, 2]);
    });
}

#[test]
fn an_idle_connection_closed_by_the_broker_is_reopened_without_delay() {
    run(async {
        let broker = TestBroker::builder()
            .topic("t", 1)
            .connections_max_idle(Duration::from_secs(5))
            .start_in_memory()
            .unwrap();
        let mut consumer = reader_of(&broker, 1, &[]).await;
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        for round in 1..=12 {
            consumer.pause([&tp(0)]).await.unwrap();
            tokio::time::sleep(Duration::from_secs(10)).await;
            assert_eq!(broker.counters().connections_open, 0);
            produce(&broker, 0, 1);
            consumer.resume([&tp(0)]).await.unwrap();
            let begun = tokio::time::Instant::now();
            assert_eq!(read(&mut consumer, 1).await, [round]);
            assert!(begun.elapsed() <= Duration::from_millis(5));
        }
        // A fetch session outlives the connection that created it.
        assert_eq!(sessions(&broker)[&1].ids.len(), 1);
        assert_eq!(consumer.metrics().await.unwrap().sessions_lost, 0);
    });
}

actor_kit::long_test!(connection_resets_every_second_lose_no_record);
fn connection_resets_every_second_lose_no_record() {
    run(async {
        let broker = broker_of(2, 4);
        let pipe = MortalPipe {
            pipe: Pipe::new(&broker),
            seed: AtomicU64::new(38),
        };
        let mut consumer = consumer_via(&broker, Arc::new(pipe));
        consumer.assign(partitions(4)).await.unwrap();
        let mut random = fastrand::Rng::with_seed(38);
        let begun = tokio::time::Instant::now();
        let mut delivered = Delivered::default();
        let mut produced = 0;
        while begun.elapsed() < Duration::from_secs(60) {
            let count = random.usize(1..50);
            produce(&broker, random.i32(0..4), count);
            produced += count;
            delivered.take(
                &consumer
                    .poll(Duration::from_millis(random.u64(0..200)))
                    .await
                    .unwrap(),
            );
            tokio::time::sleep(Duration::from_millis(random.u64(0..50))).await;
        }
        delivered.read_to(&mut consumer, produced).await;
        assert!(broker.counters().connections_accepted > 100);
    });
}

sweep!(a_response_truncated_at_any_byte_is_retried);
/// The connection closes in the middle of a response, at every possible byte.
fn a_response_truncated_at_any_byte_is_retried(sweep: &Sweep) {
    for api in [
        ApiKey::ApiVersions,
        ApiKey::Metadata,
        ApiKey::ListOffsets,
        ApiKey::Fetch,
    ] {
        for cut in sweep.one_in(9, (0..200).chain([500, 1000])) {
            run(async {
                let broker = broker_with(&[3, 3]);
                broker.inject(Fault::truncate(cut).on(api).times(2));
                let mut consumer = reader_of(&broker, 2, &[]).await;
                let mut delivered = Delivered::default();
                let mut errors = 0;
                while delivered.records < 6 {
                    match consumer.poll(Duration::from_secs(5)).await {
                        Ok(records) => delivered.take(&records),
                        Err(error) => {
                            assert!(
                                matches!(error, Error::Unreachable { .. }),
                                "{api:?} {cut}: {error}"
                            );
                            errors += 1;
                        }
                    }
                    assert!(errors <= 2, "{api:?} {cut}");
                }
            });
        }
    }
}

/// The broker receives a request and keeps the connection open, but never responds.
#[test]
fn a_request_without_a_response_is_retried_after_its_timeout() {
    for api in [
        ApiKey::ApiVersions,
        ApiKey::Metadata,
        ApiKey::ListOffsets,
        ApiKey::Fetch,
    ] {
        run(async {
            let broker = broker_with(&[3]);
            let silence = broker.inject(Fault::silence().on(api).times(1));
            let settings = [
                ("request.timeout.ms", "5000"),
                ("socket.connection.setup.timeout.ms", "5000"),
            ];
            let mut consumer = reader_of(&broker, 1, &settings).await;
            let begun = tokio::time::Instant::now();
            assert_eq!(read(&mut consumer, 3).await, [0, 1, 2], "{api:?}");
            assert!(
                begun.elapsed() <= Duration::from_millis(5500),
                "{api:?}: {:?}",
                begun.elapsed()
            );
            assert_eq!(broker.fault_hits(silence), 1);
        });
    }
}

/// Whatever the application calls, each node has at most one control connection and two fetch
/// connections.
#[test]
fn a_node_has_three_connections_at_most() {
    run(async {
        let broker = broker_of(2, 8);
        let mut consumer = reader_of(&broker, 8, &[]).await;
        let mut random = fastrand::Rng::with_seed(195);
        for _ in 0..300 {
            let partition = tp(random.i32(0..8));
            produce(&broker, partition.partition(), 5);
            match random.u8(0..4) {
                0 => consumer.seek(&partition, 0).await.unwrap(),
                1 => consumer.pause([&partition]).await.unwrap(),
                2 => consumer.resume(&partitions(8)).await.unwrap(),
                _ => drop(consumer.seek_to_beginning(&partition).await.unwrap()),
            }
            consumer.poll(Duration::from_millis(3)).await.unwrap();
            for node in 1..3 {
                let open = broker.node_counters(node).unwrap().connections_open;
                assert!(open <= 3, "{open}");
            }
        }
        let accepted = broker.counters().connections_accepted;
        // The seventh connection is the bootstrap connection, which is used once.
        assert!(accepted <= 7, "{accepted}");
    });
}

#[test]
fn a_paused_partition_with_buffered_records_does_not_delay_others() {
    run(async {
        let broker = broker_with(&[1000, 0]);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 1000).await;
        consumer.pause([&tp(0)]).await.unwrap();
        for round in 0..100 {
            produce(&broker, 0, 100);
            produce(&broker, 1, 1);
            let records = poll(&mut consumer).await;
            assert_eq!(offsets_of(&records, 1), [round]);
            assert!(offsets_of(&records, 0).is_empty());
        }
        settle().await;
        consumer.resume([&tp(0)]).await.unwrap();
        assert_eq!(
            read(&mut consumer, 11_000).await,
            (0..11_000).collect::<Vec<_>>()
        );
    });
}

/// If the port belongs to an HTTP or TLS server, the error names that protocol.
#[test]
fn other_protocols_are_recognized_by_their_first_bytes() {
    let cases: [(&[u8], &str); 3] = [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "HTTP"),
        (&[0x15, 3, 3, 0, 2, 2, 70], "TLS"),
        (&[0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0], "2147483647"),
    ];
    for (bytes, named) in cases {
        run(async {
            let broker = broker(1);
            broker.inject(Fault::answer_raw(bytes));
            let mut consumer = reader_of(&broker, 1, &[]).await;
            let begun = tokio::time::Instant::now();
            let error = poll_error(&mut consumer).await;
            assert!(matches!(error, Error::Unreachable { .. }), "{error}");
            assert!(error.to_string().contains(named), "{error}");
            // The error is returned promptly, because retrying would not help.
            assert!(
                begun.elapsed() < Duration::from_secs(6),
                "{named}: {:?}",
                begun.elapsed()
            );
        });
    }
}

/// The broker repeatedly closes connections, before or after it handles a request of a random API.
#[test]
fn a_disconnect_during_any_api_loses_no_record() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        let mut random = fastrand::Rng::with_seed(44);
        let mut delivered = Delivered::default();
        let hits = AtomicU64::new(0);
        for round in 1..=200 {
            let api = [ApiKey::ApiVersions, ApiKey::Metadata, ApiKey::Fetch][random.usize(0..3)];
            let fault = Fault::close().on(api).times(1);
            let fault = if random.bool() {
                fault.after_applying()
            } else {
                fault
            };
            let injected = broker.inject(fault);
            produce(&broker, 0, 1);
            produce(&broker, 1, 1);
            delivered.read_to(&mut consumer, 2 * round).await;
            hits.fetch_add(broker.fault_hits(injected), Ordering::Relaxed);
        }
        assert!(hits.into_inner() > 40);
    });
}

#[test]
fn failed_connections_and_requests_are_counted_for_their_broker() {
    run(async {
        let broker = crate::support::broker_of(2, 1);
        broker.move_leader("t", 0, 2).unwrap();
        broker.inject(
            test_broker::Fault::close()
                .on(test_broker::ApiKey::Fetch)
                .times(1),
        );
        let mut consumer = crate::support::reader_of(&broker, 1, &[]).await;
        crate::support::poll(&mut consumer).await;
        let node = consumer.metrics().await.unwrap().nodes[&2];
        assert_eq!((node.requests_failed, node.connections_failed), (1, 0));
        broker.kill_node(2).await.unwrap();
        crate::support::poll(&mut consumer).await;
        let metrics = consumer.metrics().await.unwrap();
        assert!(metrics.nodes[&2].connections_failed > 0);
        assert_eq!(metrics.nodes[&1].connections_failed, 0);
    });
}
