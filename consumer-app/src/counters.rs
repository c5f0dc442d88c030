//! What the polls and the connections record while they run. The health, the metrics and the
//! telemetry read it.

pub(crate) mod application;
pub(crate) mod network;
pub(crate) mod telemetry;
