//! Tests the wire layer with `kafka-protocol` as an oracle, and with hostile input under a counting
//! allocator.

mod admin;
mod allocations;
mod fetch_request;
mod fetch_response;
mod frames;
mod guarded;
mod java_fetch;
mod random;
mod responses;
mod share;
mod telemetry;
mod transactions;
