//! The embedded broker in the test's process, over TCP.

use std::ops::Deref;
use std::time::Duration;

use test_broker::{Builder, RequestRecord, TestBroker};
use tokio::runtime::{Builder as RuntimeBuilder, Runtime};

/// A wait that exceeds this limit fails the test.
const LIMIT: Duration = Duration::from_secs(60);

/// A broker and the threads it runs on.
pub(crate) struct Broker {
    broker: TestBroker,
    runtime: Runtime,
    pub(crate) address: String,
}

impl Broker {
    /// A topic with `count` records in partition 0.
    pub(crate) fn with_records(name: &str, partitions: i32, count: usize) -> Self {
        let broker = Self::with_topic(name, partitions);
        broker.fill(name, 0, count);
        broker
    }

    /// Starts one node with this topic.
    pub(crate) fn with_topic(name: &str, partitions: i32) -> Self {
        Self::start(TestBroker::builder().topic(name, partitions))
    }

    pub(crate) fn start(builder: Builder) -> Self {
        let runtime = RuntimeBuilder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let broker = runtime.block_on(builder.start()).expect("a broker");
        Self {
            address: broker.bootstrap_servers(),
            broker,
            runtime,
        }
    }

    /// Waits until the broker has received a request that matches the predicate.
    pub(crate) fn wait_for_request(&self, predicate: impl Fn(&RequestRecord) -> bool) {
        self.wait_for_requests(|requests| requests.iter().any(&predicate));
    }

    /// Waits until the broker's request log, oldest first, matches the predicate.
    pub(crate) fn wait_for_requests(&self, predicate: impl FnMut(&[RequestRecord]) -> bool) {
        let waiting = self.broker.wait_for_requests(predicate);
        let waited = self
            .runtime
            .block_on(async { tokio::time::timeout(LIMIT, waiting).await });
        assert!(waited.is_ok(), "{:?}", self.broker.requests());
    }

    /// Waits until no fetch session is left: all clients have closed theirs.
    pub(crate) fn wait_for_no_session(&self) {
        self.wait_until(|| self.counters().fetch_sessions == 0);
    }

    /// Waits until no connection is left.
    pub(crate) fn wait_for_no_connection(&self) {
        self.wait_until(|| self.counters().connections_open == 0);
    }

    /// Waits until the partition has no open transaction. The broker writes the markers after its
    /// response.
    pub(crate) fn wait_for_markers(&self, topic: &str, partition: i32) {
        self.wait_until(|| {
            let log = self.offsets(topic, partition).expect("the partition");
            log.last_stable_offset == log.high_watermark
        });
    }

    fn wait_until(&self, is_done: impl Fn() -> bool) {
        let waiting = async {
            while !is_done() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let waited = self
            .runtime
            .block_on(async { tokio::time::timeout(LIMIT, waiting).await });
        assert!(waited.is_ok(), "{:?}", self.broker.counters());
    }

    /// Appends `count` records with the values `0`, `1` and so on.
    pub(crate) fn fill(&self, topic: &str, partition: i32, count: usize) {
        let values: Vec<_> = (0..count).map(|value| value.to_string()).collect();
        for batch in values.chunks(10_000) {
            self.broker
                .produce(topic, partition, batch.iter().map(String::as_str))
                .expect("appended");
        }
    }
}

impl Deref for Broker {
    type Target = TestBroker;

    fn deref(&self) -> &TestBroker {
        &self.broker
    }
}
