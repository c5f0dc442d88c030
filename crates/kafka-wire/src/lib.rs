//! The Kafka wire protocol: connections, framing, requests and response validation.
//!
//! | module | purpose |
//! |---|---|
//! | [`connect`] | transports: TCP, TLS or a custom [`Connect`](connect::Connect) |
//! | [`frame`] | reading and writing frames |
//! | [`connection`] | an open connection: stream, negotiated versions, correlation ids |
//! | [`sasl`] | authentication |
//! | [`control`] | a client for metadata, offset and group requests |
//! | [`fetch`] | Fetch requests and responses, without an allocation per partition |
//! | [`share`] | ShareFetch and ShareAcknowledge |
//! | [`guard`] | validation before the `kafka-protocol` crate decodes a response |

mod catch_panic;
pub mod connect;
pub mod connection;
pub mod control;
mod cursor;
mod error;
pub mod fetch;
pub mod frame;
pub mod guard;
mod header;
mod malformed;
mod negotiate;
pub mod sasl;
#[cfg(test)]
mod scripted_broker;
pub mod share;

pub use error::WireError;
pub use header::{RequestHeader, TooLong, take_correlation_id};
pub use kafka_types::{Address, AddressError, ErrorCode, Peer};
pub use malformed::{Malformed, Problem};
pub use negotiate::ApiVersionsMap;
