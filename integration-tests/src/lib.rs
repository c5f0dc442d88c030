//! Tests against Apache Kafka, simulations and experiments.
//!
//! The library holds shared helpers: [`read_to`] consumes a topic, [`Tally`] compares two readers by count and checksum, and
//! [`Proxy`] and [`Line`] relay traffic between clients and a broker. With the `real-kafka` feature, the `kafka` module starts
//! Apache Kafka and drives it with the Java client.

mod key_order;
mod line;
mod proxy;
mod reading;
mod resident;
mod tally;

#[cfg(feature = "real-kafka")]
pub mod kafka;

pub use key_order::{Call, KeyOrder};
pub use line::Line;
pub use proxy::Proxy;
pub use reading::{Reading, read_to};
pub use resident::rss;
pub use tally::Tally;
