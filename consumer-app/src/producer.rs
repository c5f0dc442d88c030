//! The producer that writes a processor's outputs and dead letters.

pub(crate) mod keys;
#[cfg(test)]
mod tests;

pub(crate) use producer_actor::Producer;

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

impl ConsumerHandle {
    /// Returns the consumer's producer, which the first call starts for `writes`. It shares the consumer's thread, connector and
    /// configuration, and stops after the consumer has left its group.
    pub(crate) async fn producer(&self, writes: Writes) -> Result<Producer> {
        let producer = self.ports.facade.send(GetProducer(writes)).await;
        producer.map_err(|_| self.ports.status.gone())
    }
}
