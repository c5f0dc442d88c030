//! The producer that writes dead letters.

#[cfg(test)]
mod tests;

pub(crate) use producer_actor::Producer;

use crate::error::Result;
use crate::facade::GetProducer;
use crate::handle::ConsumerHandle;

impl ConsumerHandle {
    /// Returns the consumer's producer, which the first call starts. It shares the consumer's thread, connector and
    /// configuration, and stops after the consumer has left its group.
    pub(crate) async fn producer(&self) -> Result<Producer> {
        let producer = self.ports.facade.send(GetProducer).await;
        producer.map_err(|_| self.ports.status.gone())
    }
}
