/// A transactional id, as its coordinator sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    /// `transactional.id`.
    pub transactional_id: String,
    /// The current producer id.
    pub producer_id: i64,
    /// The current producer epoch.
    pub producer_epoch: i16,
    /// The state of the latest transaction.
    pub state: TransactionState,
    /// The number of transactions that committed, counted when the coordinator decides.
    pub commits: u64,
    /// The number of transactions that were aborted: by the producer, by a timeout or by
    /// InitProducerId. An abort without a transaction, which version 2 allows, is not counted.
    pub aborts: u64,
}

/// The state of a transactional id, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionState {
    /// No transaction has begun since InitProducerId.
    Empty,
    /// A transaction has begun, and its outcome is undecided.
    Ongoing,
    /// The transaction commits, but its markers are not written yet.
    PrepareCommit,
    /// The transaction aborts, but its markers are not written yet.
    PrepareAbort,
    /// The latest transaction has committed.
    CompleteCommit,
    /// The latest transaction was aborted.
    CompleteAbort,
}

impl TransactionState {
    /// Whether a transaction has begun and has no markers yet, so that it holds back
    /// `read_committed` consumers.
    ///
    /// ```
    /// use test_broker::TransactionState;
    ///
    /// assert!(TransactionState::PrepareCommit.is_open());
    /// assert!(!TransactionState::CompleteCommit.is_open());
    /// ```
    pub fn is_open(self) -> bool {
        matches!(
            self,
            Self::Ongoing | Self::PrepareCommit | Self::PrepareAbort
        )
    }
}
