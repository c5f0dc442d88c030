//! Black-box tests of every API, mostly over in-memory connections, with `kafka-protocol` as the
//! client's codec.

mod acls;
mod api_versions;
mod classic_group;
mod client;
mod committed;
mod consumer_group;
mod data;
mod delete_records;
mod described_groups;
mod faults;
mod fetch;
mod hostile;
mod listener;
mod long_poll;
mod measured;
mod metadata;
mod named_twice;
mod nodes;
mod offsets;
mod produce;
mod sasl;
mod share;
mod tcp;
mod topics;
mod transactions;
