//! Logs why brokers reject the renewal of locks. No call reports that for an automatic renewal.

use std::collections::{BTreeMap, BTreeSet};

use kafka_types::{ErrorCode, NodeId};
use kafka_wire::share::{PartitionKey, ShareRequest, ShareResponse};
use tracing::warn;

use super::LOG;

#[derive(Default)]
pub(super) struct RenewalLog {
    /// The partitions in which the latest request to each broker renews locks.
    renewed: BTreeMap<NodeId, BTreeSet<PartitionKey>>,
    /// The error and the broker's text in the latest warning.
    logged: Option<(ErrorCode, Option<String>)>,
}

impl RenewalLog {
    pub(super) fn sent(&mut self, node: NodeId, request: &ShareRequest) {
        self.renewed
            .insert(node, request.renewed_partitions().collect());
    }

    /// Warns about a rejected renewal, unless the latest warning had the same reason. A group that
    /// forbids renewals rejects every one.
    pub(super) fn responded(&mut self, node: NodeId, response: &ShareResponse, group: &str) {
        let Some(renewed) = self.renewed.get(&node) else {
            return;
        };
        for partition in &response.partitions {
            let error = partition.acknowledge_error;
            // Brokers return retriable errors whenever a leader or a coordinator moves.
            if error.is_ok() || error.is_retried() || !renewed.contains(&partition.key) {
                continue;
            }
            let reason = Some((error, partition.acknowledge_message.clone()));
            if reason != self.logged {
                warn!(
                    target: LOG, group, broker = node.0, %error, reason = partition.acknowledge_message,
                    "the broker rejected the renewal of locks, so records are redelivered unless they finish within \
                     share.record.lock.duration.ms; check the group's share.renew.acknowledge.enable"
                );
                self.logged = reason;
            }
        }
    }
}
