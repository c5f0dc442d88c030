//! Pushes the metrics that a broker requests (KIP-714).
//!
//! The reporter is a task on the actors' thread. It does nothing until one of the consumer's connections has found a
//! broker with the telemetry APIs, and then opens a connection of its own, so that no other request waits behind it.
//! [`machine`] decides which request is next and when, [`payload`] selects the metrics, and [`otlp`] encodes them.

mod machine;
mod otlp;
mod payload;
mod reporter;

pub(crate) use self::reporter::Reporter;
use crate::handle::ConsumerHandle;

impl ConsumerHandle {
    /// The id under which the brokers know this consumer's telemetry (KIP-714), in the form that Kafka's tools take;
    /// Java's `clientInstanceId`. It is `None` until a broker has assigned one, and always with
    /// `enable.metrics.push=false` or in a cluster without a telemetry plugin.
    ///
    /// ```
    /// # fn example(consumer: &consumer_app::Consumer) {
    /// if let Some(id) = consumer.client_instance_id() {
    ///     println!("to select this consumer, match client_instance_id={id}");
    /// }
    /// # }
    /// ```
    pub fn client_instance_id(&self) -> Option<&str> {
        self.ports.telemetry.instance_id.get().map(String::as_str)
    }
}
