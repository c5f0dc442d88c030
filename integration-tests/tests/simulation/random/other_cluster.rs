//! Another cluster with the same topics, which has a broker's address while that broker restarts.
//!
//! The rule: it receives only the requests that identify it, so no record goes to it or comes from
//! it.
//!
//! A process that started at a reused address could not know its cluster, and one whose brokers are
//! all down would rightly take it for a standby. So in these runs, the bootstrap servers have names
//! of their own, which are never reused.

use std::collections::BTreeSet;
use std::sync::Mutex;

use anyhow::{Result, ensure};
use test_broker::{ApiKey, RequestSummary, TestBroker};
use tokio::io::DuplexStream;

use super::draw::one_of;

/// Turns a broker's host into the name of a bootstrap server.
pub(super) const BOOTSTRAP_PREFIX: &str = "bootstrap-";

pub(super) struct OtherCluster {
    pub(super) broker: TestBroker,
    /// The nodes whose addresses lead to this cluster.
    taken: Mutex<BTreeSet<i32>>,
}

impl OtherCluster {
    pub(super) fn start(nodes: i32) -> Self {
        // Before version 5, a broker leaves the check to the client.
        let newest = one_of([4, 5]);
        let builder = TestBroker::builder()
            .nodes(nodes)
            .api_versions(ApiKey::ApiVersions, 0..=newest)
            .seed(fastrand::u64(..))
            .request_log(usize::MAX);
        Self {
            broker: builder.start_in_memory().unwrap(),
            taken: Mutex::default(),
        }
    }

    pub(super) fn take_address(&self, node: i32) {
        self.taken.lock().unwrap().insert(node);
    }

    pub(super) fn release_address(&self, node: i32) {
        self.taken.lock().unwrap().remove(&node);
    }

    /// Returns `None` unless this cluster has the address of `node`.
    pub(super) fn connect(&self, node: i32) -> Option<DuplexStream> {
        let is_taken = self.taken.lock().unwrap().contains(&node);
        is_taken.then(|| self.broker.connect(node).unwrap())
    }

    pub(super) fn check_requests(&self) -> Result<()> {
        for request in self.broker.requests() {
            let only_identifies = match &request.summary {
                RequestSummary::Metadata { topics, .. } => {
                    topics.as_ref().is_some_and(Vec::is_empty)
                }
                _ => request.api_key == ApiKey::ApiVersions,
            };
            ensure!(only_identifies, "another cluster has received {request:?}");
        }
        Ok(())
    }
}
