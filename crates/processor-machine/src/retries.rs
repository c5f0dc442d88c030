//! What is known about failed records, and the order of their retries.

mod due;
mod record;

pub(crate) use self::due::{DueRetries, Rank, Ranks};
pub(crate) use self::record::{Attempts, FailedRecord};
