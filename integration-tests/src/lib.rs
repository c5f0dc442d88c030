//! Tests against Apache Kafka, simulations and experiments.
//!
//! The library holds shared helpers: [`read_to`] consumes a topic, [`Tally`] compares two readers by count and checksum, and
//! [`Proxy`] and [`Line`] relay traffic between clients and a broker. With the `real-kafka` feature, the `kafka` module starts
//! Apache Kafka and drives it with the Java client. [`lab`] has the measurements and reporting of the benchmark programs.

mod key_order;
mod line;
mod proxy;
mod reading;
mod tally;

#[cfg(feature = "real-kafka")]
pub mod kafka;
pub mod lab;
pub mod pipeline;

pub use key_order::{Call, KeyOrder};
pub use lab::rss;
pub use line::Line;
pub use proxy::Proxy;
pub use reading::{Reading, read_to};
pub use tally::Tally;
