//! Tests against Apache Kafka, the simulation and the benchmarks.
//!
//! The library holds shared helpers: [`read_to`] consumes a topic, [`Tally`] compares two readers
//! by count and checksum, and [`Line`] relays traffic between clients and a broker. With the
//! `real-kafka` feature, the `kafka` module starts Apache Kafka and drives it with the Java client,
//! and `Program` runs a client in a child process. `Member` is such a client in a group, and
//! `faults` disturbs a cluster. [`lab`] has the brokers, measurements and reporting of the labs.

mod key_order;
mod line;
#[cfg(feature = "real-kafka")]
mod member;
#[cfg(feature = "lab")]
mod program;
mod reading;
mod tally;

#[cfg(feature = "real-kafka")]
pub mod faults;
#[cfg(feature = "lab")]
pub mod kafka;
pub mod lab;
pub mod pipeline;

pub use key_order::{Call, KeyOrder};
pub use lab::rss;
pub use line::{Line, Writes};
#[cfg(feature = "real-kafka")]
pub use member::{Client, Member};
#[cfg(feature = "lab")]
pub use program::{Lines, Program};
pub use reading::{Reading, read_to};
pub use tally::Tally;
