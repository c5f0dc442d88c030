//! The producer that writes a processor's outputs and dead letters.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use producer_actor::Producer;
use producer_actor::UnwritableTopic;

use crate::error::Result;
use crate::facade::GetProducer;
use crate::handle::ConsumerHandle;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writes {
    DeadLetters,
    /// Outputs too.
    Outputs,
    /// Both, in transactions.
    Transactions,
}

/// What the producer does with the records for a missing or denied topic.
#[derive(Debug)]
pub(crate) struct TopicPolicy {
    pub(crate) unwritable: UnwritableTopic,
    /// The records for these topics wait instead.
    pub(crate) awaited: Vec<Arc<str>>,
}

impl ConsumerHandle {
    /// Returns the consumer's producer, which the first call starts for `writes`. It shares the consumer's thread, connector and
    /// configuration, and stops after the consumer has left its group.
    pub(crate) async fn producer(&self, writes: Writes, topics: TopicPolicy) -> Result<Producer> {
        let producer = self.ports.facade.send(GetProducer(writes, topics)).await;
        producer.map_err(|_| self.ports.status.gone())
    }
}
