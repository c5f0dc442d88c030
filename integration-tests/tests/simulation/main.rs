//! Runs the real actors and the test broker with faults. A run uses one thread and simulated time, and its scenario
//! determines it. See the README of this crate.

mod matrix;
mod seeds;
