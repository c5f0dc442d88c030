use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;

use record_batch::TopicPartition;

use super::{TestBroker, find};
use crate::error::Error;
use crate::share::{ShareGroupConfig, ShareRecord, ShareRecordState};

/// A snapshot of a member's share session with one node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareSession {
    /// The member id.
    pub member_id: String,
    /// The node.
    pub node: i32,
    /// The connection that opened it, numbered as in the request log.
    pub connection: u64,
    /// The epoch that the next request must carry.
    pub next_epoch: i32,
    /// The partitions, sorted. An unknown topic id appears as the topic name.
    pub partitions: Vec<TopicPartition>,
}

/// A snapshot of a share group's progress in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareProgress {
    /// The first unfinished offset; `None` before the group's first ShareFetch of the partition.
    /// As in Kafka, it passes aborted records only with the next acknowledgement.
    pub start_offset: Option<i64>,
    /// Every offset that the group has reached, including the finished ones.
    pub records: BTreeMap<i64, ShareRecord>,
}

impl ShareProgress {
    /// The offsets in a state, ascending.
    pub fn offsets(&self, state: ShareRecordState) -> Vec<i64> {
        let matching = self
            .records
            .iter()
            .filter(|(_, record)| record.state == state);
        matching.map(|(offset, _)| *offset).collect()
    }
}

impl TestBroker {
    /// Replaces the settings of a share group (KIP-932), which need not exist yet. Existing locks
    /// keep their expiry.
    ///
    /// As in Kafka, a group starts at the end of each partition by default. [`group`](Self::group)
    /// lists its members.
    ///
    /// ```
    /// use test_broker::{ShareGroupConfig, ShareOffsetReset, ShareRecordState, TestBroker};
    ///
    /// # async fn run_worker(_bootstrap_servers: &str) {}
    /// # async fn example() -> Result<(), test_broker::Error> {
    /// let broker = TestBroker::builder().topic("payouts", 1).start().await?;
    /// let config = ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest);
    /// broker.configure_share_group("workers", config.delivery_limit(2));
    /// broker.produce("payouts", 0, [("a", "valid"), ("b", "malformed")])?;
    ///
    /// run_worker(&broker.bootstrap_servers()).await;
    ///
    /// let progress = broker.share_progress("workers", "payouts", 0)?;
    /// assert_eq!(progress.offsets(ShareRecordState::Accepted), [0]);
    /// assert_eq!(progress.offsets(ShareRecordState::Rejected), [1]);
    /// assert_eq!(progress.records[&1].delivery_count, 1);
    /// assert!(broker.share_sessions("workers").is_empty());
    /// # Ok(())
    /// # }
    /// ```
    pub fn configure_share_group(&self, group: &str, config: ShareGroupConfig) {
        self.current_cluster().shares.configure(group, config);
    }

    /// Limits the ShareFetch responses of each node, for all clients together, like Kafka's
    /// `consumer_byte_rate`; 0 removes the limit.
    ///
    /// As in Kafka, the rate is averaged over 10 s, and a response that exceeds it is emptied after
    /// its records were acquired. Unlike Kafka, the node does not mute the connection.
    pub fn set_share_fetch_quota(&self, bytes_per_second: u64) {
        self.current_cluster().shares.quota.bytes_per_second = NonZeroU64::new(bytes_per_second);
    }

    /// Like [`set_share_fetch_quota`](Self::set_share_fetch_quota), for Fetch responses.
    #[doc(hidden)]
    pub fn set_fetch_quota(&self, bytes_per_second: u64) {
        self.current_cluster().fetch_quota.bytes_per_second = NonZeroU64::new(bytes_per_second);
    }

    /// The state and delivery count of each offset that a share group has reached in a partition.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn share_progress(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> Result<ShareProgress, Error> {
        let mut cluster = self.current_cluster();
        let id = find(&mut cluster, topic, partition)?;
        let state = cluster.shares.partitions.get(&(Arc::from(group), id));
        let progress = state.map(|state| ShareProgress {
            start_offset: Some(state.start_offset()),
            records: state.reached(),
        });
        Ok(progress.unwrap_or_default())
    }

    /// A share group's open sessions, sorted by member and node.
    pub fn share_sessions(&self, group: &str) -> Vec<ShareSession> {
        let cluster = self.shared().cluster();
        let sessions = cluster
            .shares
            .sessions
            .iter()
            .filter(|(key, _)| *key.group == *group);
        let sessions = sessions.map(|(key, session)| {
            let mut partitions: Vec<_> = session
                .partitions()
                .map(|id| cluster.topics.label(id))
                .collect();
            partitions.sort();
            ShareSession {
                member_id: key.member.to_string(),
                node: key.node,
                connection: session.connection,
                next_epoch: session.next_epoch,
                partitions,
            }
        });
        sessions.collect()
    }
}
