//! Decides which batches `read_committed` skips.

use std::collections::HashSet;

use crate::{BatchHeader, ControlType};

/// An aborted transaction that a Fetch response lists for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The transaction's producer id.
    pub producer_id: i64,
    /// The offset of the transaction's first record in the partition.
    pub first_offset: i64,
}

/// What to do with a batch; see [`TransactionFilter::judge`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Deliver the batch's records to the application.
    Deliver,
    /// Skip the batch, and continue at its [`next_offset`](BatchHeader::next_offset).
    Skip,
    /// Decode the control batch, pass its type to [`TransactionFilter::marker`], and then
    /// [skip](Self::Skip) it.
    ReadMarker,
}

/// A state machine that decides from batch headers alone which batches are delivered
/// (`isolation.level`, KIP-98).
///
/// Create one for each partition of each Fetch response, from that partition's aborted
/// transactions. Pass every batch header to [`judge`](Self::judge) in order, and act on the
/// [`Verdict`]. After [`Verdict::ReadMarker`], call [`marker`](Self::marker) before the next batch,
/// or the producer's later transactions are skipped too.
///
/// ```
/// use record_batch::{AbortedTransaction, TransactionFilter};
///
/// // read_committed: pass the response's list, in any order; a null list is empty.
/// let aborted = [AbortedTransaction { producer_id: 5, first_offset: 4 }];
/// let mut filter = TransactionFilter::read_committed(aborted);
/// # let _ = &mut filter;
///
/// // read_uncommitted: any list in the response is ignored.
/// let mut filter = TransactionFilter::read_uncommitted();
/// # let _ = &mut filter;
/// ```
#[derive(Clone, Debug)]
pub struct TransactionFilter {
    /// The aborted transactions that have not begun yet, sorted so that the next one is last.
    ahead: Vec<AbortedTransaction>,
    /// The producers whose current transaction is aborted.
    aborting: HashSet<i64>,
}

impl TransactionFilter {
    /// Delivers aborted data too; control batches are never delivered.
    pub fn read_uncommitted() -> Self {
        Self::read_committed([])
    }

    /// Skips the batches of the `aborted` transactions. Open transactions need no handling, because
    /// the broker sends nothing beyond the last stable offset.
    pub fn read_committed(aborted: impl IntoIterator<Item = AbortedTransaction>) -> Self {
        let mut ahead: Vec<_> = aborted.into_iter().collect();
        // Apache Kafka sorts this list, but other implementations may not.
        ahead.sort_unstable_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self {
            ahead,
            aborting: HashSet::new(),
        }
    }

    /// Decides what to do with the next batch.
    #[doc(alias = "classify")]
    pub fn judge(&mut self, header: &BatchHeader) -> Verdict {
        let Some(producer) = header.producer_id() else {
            return match header.is_control() {
                true => Verdict::Skip,
                false => Verdict::Deliver,
            };
        };
        while let Some(next) = self.ahead.last()
            && next.first_offset <= header.last_offset()
        {
            self.aborting.insert(next.producer_id);
            self.ahead.pop();
        }
        let aborting = self.aborting.contains(&producer);
        match (header.is_control(), header.is_transactional()) {
            // A marker matters only if it can end an aborted transaction.
            (true, _) if aborting => Verdict::ReadMarker,
            (true, _) => Verdict::Skip,
            (false, true) if aborting => Verdict::Skip,
            (false, _) => Verdict::Deliver,
        }
    }

    /// Reports the type of a control batch for which [`judge`](Self::judge) returned
    /// [`Verdict::ReadMarker`]. After an abort marker, the producer's next transaction is delivered
    /// unless it is also listed as aborted.
    pub fn marker(&mut self, header: &BatchHeader, control_type: Option<ControlType>) {
        if control_type == Some(ControlType::Abort)
            && let Some(producer) = header.producer_id()
        {
            self.aborting.remove(&producer);
        }
    }
}
