//! The values that all other folders share: settings, records and errors.

pub(crate) mod assignment;
pub(crate) mod dead_letter;
pub(crate) mod delivery;
#[cfg(feature = "test-util")]
pub(crate) mod delivery_builder;
pub(crate) mod error;
pub(crate) mod metadata;
pub(crate) mod settings;
pub(crate) mod topics;
pub(crate) mod unwritable_topic;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) use self::assignment::{Assignment, Interrupt, Task};
pub(crate) use self::dead_letter::{
    AnySink, DeadLetter, DeadLetterSink, Destination, Origin, summary,
};
pub(crate) use self::delivery::{Delivery, Input, Received};
pub(crate) use self::error::{
    BadRecordList, BoxError, Failure, Outage, Permanent, ProcessorError, ReplyDropped, Unavailable,
};
pub(crate) use self::metadata::FullMetadata;
pub(crate) use self::settings::{
    CLOSE_TIMEOUT, CONCURRENCY_RULE, EntryPoint, FOREVER, Guarantee, HandlerKind, LOCK_OVERHEAD,
    LastResort, NAMES_SHOWN, Order, RATE_RULE, RECORD_OVERHEAD, RouteSettings, Settings, Stopper,
    is_concurrency, is_rate, rate,
};
pub(crate) use self::topics::Topics;
pub(crate) use self::unwritable_topic::UnwritableTopic;

/// Ignores poisoning, so that the processor can still shut down after a panic.
#[inline]
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
