//! Runs the real actors and the test broker on a simulated network with faults. A run uses one thread and simulated
//! time, and one seed determines it. See the README of this crate.

mod checker;
mod failures;

mod groups;
mod network;
mod seeds;
mod world;
