//! Building blocks for actix actors: ordered commands, timers, backoff, panic detection and sampled
//! metrics.

mod alarm;
mod backoff;
mod command;
mod cursor;
mod derived;
mod inspect;
mod round_trip;
mod samples;
mod spare;
mod streak;
#[cfg(any(test, feature = "test-util"))]
mod sweep;
#[cfg(any(test, feature = "test-util"))]
pub mod testing;
mod vital;

pub use alarm::Alarm;
#[doc(hidden)]
pub use alarm::earlier;
pub use backoff::{Backoff, Jitter, shared_retry_time};
pub use command::{Command, Commands};
pub use cursor::Cursor;
pub use derived::Derived;
pub use inspect::Inspect;
#[doc(hidden)]
pub use round_trip::RoundTrip;
pub use samples::{Sampled, Samples};
#[doc(hidden)]
pub use spare::Spare;
pub use streak::Streak;
#[cfg(any(test, feature = "test-util"))]
#[doc(hidden)]
pub use sweep::Sweep;
pub use vital::{ActorFailed, Vital};

/// The current time on Tokio's clock, which tests can pause. Shells read it and pass it to their
/// state machines.
#[inline]
pub fn now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}

/// Stops an actor. The consumer sends it to its actors in shutdown order.
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
pub struct Stop;
