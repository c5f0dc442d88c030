use super::{TestBroker, change, find, out_of_range};
use crate::error::Error;

/// A partition's start and end offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionOffsets {
    /// The first offset.
    pub log_start_offset: i64,
    /// The offset up to which `read_committed` consumers may read.
    pub last_stable_offset: i64,
    /// The offset up to which `read_uncommitted` consumers may read.
    pub high_watermark: i64,
    /// The next offset to be written.
    pub log_end_offset: i64,
}

impl TestBroker {
    /// A partition's start and end offsets.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn offsets(&self, topic: &str, partition: i32) -> Result<PartitionOffsets, Error> {
        let mut cluster = self.shared().cluster();
        change(&mut cluster, topic, partition, |found, _| {
            Ok(PartitionOffsets {
                log_start_offset: found.log.log_start_offset(),
                last_stable_offset: found.log.last_stable_offset(),
                high_watermark: found.log.high_watermark(),
                log_end_offset: found.log.log_end_offset(),
            })
        })
    }

    /// A partition's leader (`None` during an election) and epoch.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn leader(&self, topic: &str, partition: i32) -> Result<(Option<i32>, i32), Error> {
        let mut cluster = self.shared().cluster();
        change(&mut cluster, topic, partition, |found, _| {
            Ok((found.leader, found.leader_epoch))
        })
    }

    /// Makes `node` the leader, with a new epoch even if it already leads. If it is a replica, the
    /// old leader becomes a follower and can still serve fetches (KIP-392). Otherwise it replaces
    /// the old leader, which returns NOT_LEADER_OR_FOLLOWER.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`], [`Error::UnknownNode`];
    /// [`Error::NodeDown`].
    pub fn move_leader(&self, topic: &str, partition: i32, node: i32) -> Result<(), Error> {
        self.check_up(node)?;
        let mut cluster = self.current_cluster();
        change(&mut cluster, topic, partition, |found, _| {
            found.move_to(node);
            Ok(())
        })
    }

    /// Removes the leader until [`move_leader`](Self::move_leader). Metadata reports
    /// LEADER_NOT_AVAILABLE, and every node returns NOT_LEADER_OR_FOLLOWER.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn remove_leader(&self, topic: &str, partition: i32) -> Result<(), Error> {
        let mut cluster = self.current_cluster();
        change(&mut cluster, topic, partition, |found, _| {
            found.elect(None);
            Ok(())
        })
    }

    /// Increments the leader epoch, as a re-election does, and returns it.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn bump_leader_epoch(&self, topic: &str, partition: i32) -> Result<i32, Error> {
        let mut cluster = self.current_cluster();
        change(&mut cluster, topic, partition, |found, _| {
            found.elect(found.leader);
            Ok(found.leader_epoch)
        })
    }

    /// Holds the high watermark during appends, as lagging followers would. Releasing it moves it
    /// to the log end. Producers do not wait for it.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn hold_high_watermark(
        &self,
        topic: &str,
        partition: i32,
        hold: bool,
    ) -> Result<(), Error> {
        let mut cluster = self.shared().cluster();
        change(&mut cluster, topic, partition, |found, _| {
            found.log.hold_high_watermark(hold);
            Ok(())
        })
    }

    /// Holds a follower's log end at `end`. It catches up on `None` or when it becomes the leader.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`]; [`Error::OffsetOutOfRange`] if `end`
    /// is outside the log.
    pub fn hold_follower(
        &self,
        topic: &str,
        partition: i32,
        node: i32,
        end: Option<i64>,
    ) -> Result<(), Error> {
        let mut cluster = self.shared().cluster();
        find(&mut cluster, topic, partition)?;
        change(&mut cluster, topic, partition, |found, _| {
            let Some(end) = end else {
                found.follower_ends.remove(&node);
                return Ok(());
            };
            if !(found.log.log_start_offset()..=found.log.log_end_offset()).contains(&end) {
                return Err(out_of_range(topic, partition, end, found));
            }
            found.follower_ends.insert(node, end);
            Ok(())
        })
    }
}
