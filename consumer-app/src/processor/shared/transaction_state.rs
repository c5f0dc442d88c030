//! What the loop of transactions shares with the rebalance listener, the handlers and the health.

use tokio::sync::{Mutex, Notify, watch};

use super::awaited::AwaitedRecords;
use crate::TopicPartition;
use crate::health::TransactionWait;

#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// Held during the producer's start and during each round.
    pub(crate) turn: Mutex<()>,
    /// The next round should begin at once.
    pub(crate) wanted: Notify,
    pub(crate) rounds: watch::Sender<Rounds>,
    wait: watch::Sender<Option<TransactionWait>>,
    pub(crate) awaited: AwaitedRecords,
}

impl Transactions {
    pub(crate) fn wait(&self) -> Option<TransactionWait> {
        *self.wait.borrow()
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

#[derive(Debug, Default)]
pub(crate) struct Rounds {
    pub(crate) begun: u64,
    /// The latest round that left nothing to commit of what was staged when it began, except in `held`.
    pub(crate) complete: u64,
    /// The partitions whose records that round has left for a retry.
    pub(crate) held: Vec<TopicPartition>,
    pub(crate) has_failed: bool,
}
