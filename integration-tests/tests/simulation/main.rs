//! Runs the real actors and the test broker with faults. A run uses one thread and simulated time, and one seed or
//! scenario determines it. See the README of this crate.

mod checker;
mod failures;
mod groups;
mod matrix;
mod network;
mod seeds;
mod world;
