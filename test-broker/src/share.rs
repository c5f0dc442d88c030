//! The partition leaders' half of share groups (KIP-932): share sessions and record states.
//! Membership is in [`groups`](crate::groups); as in Kafka, a leader does not check it.
//!
//! No task keeps time. Every reader calls [`Shares::advance`] first, which expires locks and
//! applies leader changes.

mod acknowledgement;
mod acquire;
mod config;
mod partition;
mod record;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use acknowledgement::{AcknowledgeType, AcknowledgementBatch};
pub use acquire::ShareAcquireMode;
pub(crate) use acquire::{AcquiredRange, Acquisition, Demand};
pub use config::{ShareGroupConfig, ShareOffsetReset};
pub(crate) use partition::SharePartition;
pub use record::{ShareRecord, ShareRecordState};
pub(crate) use session::{CLOSE_EPOCH, OPEN_EPOCH, Session, SessionKey};

use crate::cluster::{PartitionId, Purgatory, Topics};

/// The share state of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    configs: BTreeMap<String, ShareGroupConfig>,
    pub(crate) sessions: BTreeMap<SessionKey, Session>,
    /// The record states, by group and partition.
    pub(crate) partitions: BTreeMap<(Arc<str>, PartitionId), SharePartition>,
    pub(crate) quota: crate::quota::Quota,
}

impl Shares {
    pub(crate) fn config(&self, group: &str) -> ShareGroupConfig {
        self.configs.get(group).copied().unwrap_or_default()
    }

    pub(crate) fn configure(&mut self, group: &str, config: ShareGroupConfig) {
        self.configs.insert(group.to_owned(), config);
        for ((owner, _), partition) in &mut self.partitions {
            if **owner == *group {
                partition.config = config;
            }
        }
    }

    /// Applies lock expiry, leader changes, retention and topic deletion.
    pub(crate) fn advance(&mut self, topics: &Topics, now: Duration) {
        self.partitions.retain(|(_, id), state| {
            let found = topics.partition_by_id(*id);
            found
                .map(|(_, partition)| state.advance(partition, now))
                .is_ok()
        });
    }

    /// Ends a session and releases the member's records. Those of forgotten partitions stay locked.
    pub(crate) fn close(&mut self, key: &SessionKey, topics: &Topics, purgatory: &mut Purgatory) {
        let Some(session) = self.sessions.remove(key) else {
            return;
        };
        for id in session.partitions() {
            if topics.led_by(id, key.node).is_ok()
                && let Some(state) = self.partitions.get_mut(&key.share_partition(id))
            {
                let start = state.start_offset();
                state.release_all(&key.member);
                if state.start_offset() > start {
                    purgatory.wake(id);
                }
            }
        }
    }

    /// Ends the sessions that were opened on a connection.
    pub(crate) fn disconnected(
        &mut self,
        connection: u64,
        topics: &Topics,
        purgatory: &mut Purgatory,
        now: Duration,
    ) {
        self.advance(topics, now);
        let sessions = self.sessions.iter();
        let opened = sessions.filter(|(_, session)| session.connection == connection);
        for key in opened.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.close(&key, topics, purgatory);
        }
    }

    /// Drops a killed node's sessions. It has no chance to release their records.
    pub(crate) fn node_killed(&mut self, node: i32) {
        self.sessions.retain(|key, _| key.node != node);
    }
}
