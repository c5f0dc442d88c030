//! This crate has no code. It is a default member of the workspace, so `cargo run` in a checkout
//! builds its dependencies with the features that `cargo test --workspace` enables. The tests would
//! otherwise compile Tokio, and all that uses it, a second time.
//!
//! No other crate depends on it, so it affects neither an application, nor `cargo install`, nor
//! `cargo build -p consumer-app`.
