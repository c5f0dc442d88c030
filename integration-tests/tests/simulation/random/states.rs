//! The rare states in which faults have hidden. A suite that no longer reaches one has stopped
//! testing it, and fails.

use super::Workload;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RareState {
    /// One partition has five batches on a connection.
    FiveBatchesInFlight,
    /// The broker acknowledges a batch that was in flight when an earlier one of its partition
    /// failed.
    SuccessBehindFailure,
    /// A sequence number is sent again with another number of records.
    RebuiltBatch,
    /// A record waits for the producer's memory, or is rejected for the lack of it.
    FullMemory,
    ExpiredRecord,
    /// A record or a commit ends with an unknown outcome.
    UnknownOutcome,
    /// Records without a key are sent for over a second of an outage, while a leader responds.
    KeylessBesideSilentBroker,
    /// A partition's leader moves away and back within 400 ms.
    ReturnedLeader,
    /// A client connects to a broker's address, and reaches another cluster.
    ReusedAddress,
    /// A commit returns `Aborted`.
    AbortedCommit,
    /// A process is killed.
    Crash,
    /// An unclean election removes records that the group has committed.
    TruncatedCommit,
    RepeatedRecord,
    /// The application stores the offset of a record after its partition was revoked.
    StoreAfterRevocation,
    /// The application stores the offset of a record after a seek has moved the position before it.
    StoreAfterSeek,
    /// A loop seeks back to a failed record that a truncation has removed.
    RetryOfRemovedRecord,
    /// A loop seeks back to a failed record while its partition has no leader.
    RetryWithoutLeader,
    /// The health reports that the commit metadata is full.
    FullMetadata,
    /// The operator skips a record whose handler has already returned its outputs.
    WithdrawnOutputs,
    /// The processor drops the future of a handler.
    CancelledCall,
    /// A handler, an actor or a task of a stream panics.
    PanickedCall,
    /// With `give_up_when_full`, an outage is too short to cost a record.
    OutageWithinGrace,
    DeadLetter,
    /// `give_up_when_full` ends the retries of a record.
    EarlyLetter,
    /// A partition is added while the group reads its topic.
    AddedPartition,
    /// Retention deletes a record that no handler has finished.
    DeletedUnfinishedRecord,
    /// A takeover meets a partition without a leader, whose committed offset retention has passed.
    DeletedCommitWithoutLeader,
    /// The same, with a leader that does not respond.
    DeletedCommitWithSilentLeader,
    /// A share group reads a batch of about 1 MB.
    MegabyteBatch,
    /// A member acquires a record for the last time that the broker permits.
    LastDelivery,
    /// The broker drops a record at its delivery limit.
    DroppedRecord,
    /// A stopping processor makes the first call for a last delivery.
    LastDeliveryDuringStop,
    SlowLeader,
    SilentLeader,
}

impl RareState {
    /// Whether only a rule about times notes the state. Those rules do not apply on real threads.
    pub(super) const fn needs_paused_clock(self) -> bool {
        matches!(
            self,
            Self::KeylessBesideSilentBroker | Self::LastDeliveryDuringStop
        )
    }

    pub(super) const fn expected_of(workload: Workload) -> &'static [Self] {
        match workload {
            Workload::Producer => &[
                Self::ReusedAddress,
                Self::FiveBatchesInFlight,
                Self::SuccessBehindFailure,
                Self::RebuiltBatch,
                Self::FullMemory,
                Self::ExpiredRecord,
                Self::UnknownOutcome,
            ],
            Workload::SteadyProducer => &[
                Self::FullMemory,
                Self::ExpiredRecord,
                Self::KeylessBesideSilentBroker,
                Self::ReturnedLeader,
            ],
            Workload::SteadyProcessor => &[
                Self::CancelledCall,
                Self::PanickedCall,
                Self::OutageWithinGrace,
            ],
            Workload::Shares => &[
                Self::Crash,
                Self::RepeatedRecord,
                Self::DeadLetter,
                Self::MegabyteBatch,
                Self::LastDelivery,
                Self::LastDeliveryDuringStop,
                Self::DroppedRecord,
            ],
            Workload::SteadyShares => &[Self::SlowLeader, Self::SilentLeader],
            Workload::Transactions => &[
                Self::FiveBatchesInFlight,
                Self::SuccessBehindFailure,
                Self::FullMemory,
                Self::UnknownOutcome,
                Self::AbortedCommit,
                Self::Crash,
            ],
            Workload::Copies => &[Self::AbortedCommit, Self::Crash, Self::RepeatedRecord],
            Workload::Loops => &[
                Self::ReusedAddress,
                Self::Crash,
                Self::TruncatedCommit,
                Self::RepeatedRecord,
                Self::StoreAfterRevocation,
                Self::StoreAfterSeek,
                Self::RetryOfRemovedRecord,
                Self::RetryWithoutLeader,
                Self::AddedPartition,
                Self::DeletedUnfinishedRecord,
            ],
            Workload::Processor => &[
                Self::FiveBatchesInFlight,
                Self::SuccessBehindFailure,
                Self::Crash,
                Self::RepeatedRecord,
                Self::FullMetadata,
                Self::WithdrawnOutputs,
                Self::CancelledCall,
                Self::DeadLetter,
                Self::EarlyLetter,
                Self::AddedPartition,
                Self::DeletedUnfinishedRecord,
                Self::DeletedCommitWithoutLeader,
                Self::DeletedCommitWithSilentLeader,
            ],
        }
    }
}
