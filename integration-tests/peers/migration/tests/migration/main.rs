//! Checks that programs behave the same after a port from rdkafka, which is the oracle.

mod calls;
mod connections;
mod example;
mod gateway;
mod offsets;
mod original;
mod partitioners;
mod ported;
mod services;

use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);
