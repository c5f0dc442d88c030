use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use super::TestBroker;
use crate::counters::NodeCounters;
use crate::error::Error;
use crate::request_log::RequestRecord;

impl TestBroker {
    /// The requests received, oldest first.
    pub fn requests(&self) -> Vec<RequestRecord> {
        self.shared().cluster().requests.records().to_vec()
    }

    /// The requests of one API, oldest first.
    pub fn requests_of(&self, api: ApiKey) -> Vec<RequestRecord> {
        let mut cluster = self.shared().cluster();
        let all = cluster.requests.records().iter();
        all.filter(|request| request.api_key == api)
            .cloned()
            .collect()
    }

    /// Clears the request log.
    pub fn clear_requests(&self) {
        self.shared().cluster().requests.clear();
    }

    /// Waits until the request log meets a condition.
    ///
    /// ```
    /// use test_broker::{ApiKey, TestBroker};
    ///
    /// # async fn two_fetches(broker: &TestBroker) {
    /// broker
    ///     .wait_for_requests(|requests| {
    ///         requests.iter().filter(|request| request.api_key == ApiKey::Fetch).count() >= 2
    ///     })
    ///     .await;
    /// # }
    /// ```
    pub async fn wait_for_requests(&self, mut condition: impl FnMut(&[RequestRecord]) -> bool) {
        let mut arrived = self.shared().arrived.subscribe();
        loop {
            arrived.mark_unchanged();
            if condition(self.shared().cluster().requests.records()) {
                return;
            }
            // This cannot fail, because `self` keeps the sender alive.
            let _ = arrived.changed().await;
        }
    }

    /// Replaces the client metrics subscription (KIP-714): clients push the metrics whose names
    /// begin with one of `prefixes`, or all for `*`. The pushes appear in
    /// [`requests`](Self::requests). Needs
    /// [`Builder::telemetry_receiver`](crate::Builder::telemetry_receiver).
    pub fn request_client_metrics(&self, prefixes: &[&str], interval: Duration) {
        let subscription = &mut self.shared().cluster().metrics_subscription;
        subscription.id += 1;
        subscription.prefixes = prefixes.iter().map(|&prefix| prefix.to_owned()).collect();
        subscription.interval = interval;
    }

    /// One node's counters.
    ///
    /// # Errors
    /// [`Error::UnknownNode`].
    pub fn node_counters(&self, node: i32) -> Result<NodeCounters, Error> {
        let counted = self
            .shared()
            .cluster()
            .nodes
            .get(&node)
            .map(|n| n.counted());
        counted.ok_or_else(|| self.unknown_node(node))
    }

    /// The sum of all nodes' counters.
    pub fn counters(&self) -> NodeCounters {
        let cluster = self.shared().cluster();
        let mut sum = NodeCounters::default();
        for node in cluster.nodes.values() {
            sum.add(&node.counted());
        }
        sum
    }
}
