//! Runs the real actors and the test broker with faults. Most runs use one thread and simulated
//! time, so that their scenario or seed determines them. See the README of this crate.

mod bad_release;
mod matrix;
mod random;
mod seeds;
mod watchdog;
