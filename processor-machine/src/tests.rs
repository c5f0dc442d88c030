//! The pure parts, against simple models. Each failure names its seed.

mod commit_metadata;
mod growth;
mod scheduler;
mod stuck_keys;
mod tracker;
