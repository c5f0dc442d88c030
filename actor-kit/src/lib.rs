//! Building blocks for actix actors: ordered commands, timers, backoff, panic detection and sampled metrics.

mod alarm;
mod backoff;
mod command;
mod derived;
mod inspect;
mod samples;
#[cfg(any(test, feature = "test-util"))]
pub mod testing;
mod vital;

pub use alarm::Alarm;
pub use backoff::{Backoff, Jitter};
pub use command::{Command, Commands};
pub use derived::Derived;
pub use inspect::Inspect;
pub use samples::{Sampled, Samples};
pub use vital::{ActorFailed, Vital};

/// Stops an actor. The consumer sends it to its actors in shutdown order.
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
pub struct Stop;
