//! The producer that writes a processor's outputs and dead letters.

#[cfg(test)]
mod tests;

use producer_actor::Producer;

use crate::error::Result;
use crate::facade::{GetProducer, TopicPolicy};
use crate::handle::ConsumerHandle;
use crate::producer_keys::Writes;

impl ConsumerHandle {
    /// Returns the consumer's producer, which the first call starts for `writes`. It shares the
    /// consumer's thread, connector and configuration, and stops after the consumer has left its
    /// group.
    pub(crate) async fn producer(&self, writes: Writes, topics: TopicPolicy) -> Result<Producer> {
        let producer = self.ports.facade.send(GetProducer(writes, topics)).await;
        producer.map_err(|_| self.ports.status.gone())
    }
}
