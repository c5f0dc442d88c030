//! Sends the same request to Kafka and to the test broker, and reports the differences between the
//! responses.

mod compared;
mod connection;
mod fields;
mod group;
mod known;
mod names;
mod pair;
mod records;
mod report;
mod setup;
mod side;
mod transaction;
mod txn_offset_commit;

pub(crate) use compared::Compared;
pub(crate) use connection::{Connection, Received};
pub(crate) use fields::Fields;
pub(crate) use known::{ABSENT, Known};
pub(crate) use names::Names;
pub(crate) use pair::Pair;
pub(crate) use report::{Report, Totals};
pub(crate) use side::Side;
