//! What the loop of transactions shares with the rebalance listener, the handlers and the health.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! *round* is one pass of the loop, which runs at most one transaction of staged records. A
//! *dismissal* is an operator's `skip` or `dead_letter`.

use tokio::sync::{Mutex, Notify, watch};

use crate::TopicPartition;
use crate::reports::TransactionWait;

#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// Held during the producer's start and during each round, so that one transaction runs at a
    /// time.
    pub(crate) round_lock: Mutex<()>,
    /// The next round should begin at once.
    pub(crate) wanted: Notify,
    pub(crate) rounds: watch::Sender<Rounds>,
    /// The call of the producer for which the loop is waiting, if any.
    wait: watch::Sender<Option<TransactionWait>>,
}

impl Transactions {
    pub(crate) fn wait(&self) -> Option<TransactionWait> {
        *self.wait.borrow()
    }

    /// Announces an operator's `skip` or `dead_letter`, before its record is withdrawn. The
    /// partition's last transaction waits until the result is dropped.
    pub(crate) fn begin_dismissal(&self, partition: &TopicPartition) -> Dismissal {
        self.rounds
            .send_modify(|rounds| rounds.dismissing.push(partition.clone()));
        Dismissal {
            rounds: self.rounds.clone(),
            partition: partition.clone(),
        }
    }

    /// Shows a call of the producer in the health while it lasts.
    pub(crate) async fn wait_for<T>(
        &self,
        wait: TransactionWait,
        call: impl Future<Output = T>,
    ) -> T {
        self.wait.send_replace(Some(wait));
        let result = call.await;
        self.wait.send_replace(None);
        result
    }
}

/// The progress of the loop of transactions. A round is one pass of that loop, numbered from 1.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    /// The latest round that has begun.
    pub(crate) begun: u64,
    /// The latest round that left nothing to commit of what was staged when it began, except in
    /// `held`.
    pub(crate) complete: u64,
    /// The partitions whose records the round `complete` has left for a retry.
    pub(crate) held: Vec<TopicPartition>,
    /// The partition of each record that an operator is giving up.
    pub(crate) dismissing: Vec<TopicPartition>,
    /// The first round that includes all records that have been given up.
    pub(crate) after_dismissals: u64,
    /// A fatal error has ended the loop, so no further round will begin.
    pub(crate) has_failed: bool,
}

/// An operator's `skip` or `dead_letter`, until its record is staged or the request has failed.
pub(crate) struct Dismissal {
    rounds: watch::Sender<Rounds>,
    partition: TopicPartition,
}

impl Drop for Dismissal {
    fn drop(&mut self) {
        self.rounds.send_modify(|rounds| {
            let is_own = |name: &TopicPartition| *name == self.partition;
            if let Some(index) = rounds.dismissing.iter().position(is_own) {
                rounds.dismissing.swap_remove(index);
            }
            // The current round may have selected its records before this one was staged.
            rounds.after_dismissals = rounds.begun + 1;
        });
    }
}
