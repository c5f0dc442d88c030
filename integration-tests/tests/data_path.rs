//! Compares the records that our consumer reads from Apache Kafka with those that the producer
//! wrote and the Java consumer reads. Also counts the requests and bytes that this takes.

#![expect(
    clippy::disallowed_methods,
    reason = "simulates a slow application by blocking its thread, which runs no actor"
)]

mod data_path {
    pub(crate) mod bytes;
    pub(crate) mod codecs;
    pub(crate) mod fairness;
    pub(crate) mod gaps;
    pub(crate) mod labs;
    pub(crate) mod offsets;
    pub(crate) mod overlap;
    pub(crate) mod quota;
    pub(crate) mod records;
    pub(crate) mod shared;
    pub(crate) mod transactions;
}

/// The brokers for the modules that the `other_brokers` suite runs too.
fn cluster() -> integration_tests::kafka::Builder {
    integration_tests::kafka::Cluster::builder()
}
