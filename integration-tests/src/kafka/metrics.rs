//! Reads broker metrics over JMX.

use std::collections::BTreeMap;

use serde_json::json;

use super::cluster::Cluster;
use super::error::Result;
use super::helper::QUICK;

/// # Metrics
impl Cluster {
    /// Reads an attribute of each of a node's MBeans that match an object name pattern, and returns
    /// the values by bean name. The beans of a request type or topic exist only after its first
    /// use. Non-finite values, such as the mean of no samples, are omitted.
    ///
    /// Useful metrics are `Count` of
    /// `kafka.network:type=RequestMetrics,name=RequestsPerSec,request=Fetch,version=*`, of `kafka.server:type=FetchSessionCache,name=IncrementalFetchSessionEvictionsPerSec*,*` (one per shard) and of `kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec,topic=T`; and `Value` of `kafka.server:type=FetchSessionCache,name=NumIncrementalFetchSessions*,*`.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) if the node is down, the pattern is malformed, or
    /// the attribute is not numeric.
    pub fn metric(
        &self,
        node: i32,
        pattern: &str,
        attribute: &str,
    ) -> Result<BTreeMap<String, f64>> {
        let arguments = json!({"port": self.node(node)?.jmx.number(), "pattern": pattern, "attribute": attribute});
        self.helper.call(
            "metrics",
            &format!("{attribute} of {pattern} at node {node}"),
            arguments,
            QUICK,
        )
    }

    /// The sum of [`metric`](Self::metric); 0 if no bean matches.
    ///
    /// # Errors
    ///
    /// As [`metric`](Self::metric).
    pub fn metric_sum(&self, node: i32, pattern: &str, attribute: &str) -> Result<f64> {
        Ok(self.metric(node, pattern, attribute)?.values().sum())
    }
}
