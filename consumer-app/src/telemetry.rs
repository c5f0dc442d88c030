//! Pushes the metrics that a broker requests (KIP-714).
//!
//! The reporter is a task on the actors' thread. It does nothing until one of the consumer's
//! connections has found a broker with the telemetry APIs, and then opens a connection of its own,
//! so that no other request waits behind it. [`machine`] decides which request is next and when,
//! [`payload`] selects the metrics, and [`otlp`] encodes them.
//!
//! It is no actor, because it receives no message but the close, and its panic must not fail the
//! consumer. The counter increments of a rejected push are included in the next one. Those of a
//! push without a response are not, because the broker may have counted them.

mod machine;
mod otlp;
mod payload;
mod reporter;

pub(crate) use self::reporter::start;
