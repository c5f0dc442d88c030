//! The checkers of the delivered records, and the journal of all events.

pub(crate) mod group;
pub(crate) mod journal;
pub(crate) mod order;
mod owners;

use self::journal::Journal;

/// The part of a group's checker that does not depend on how its members consume.
pub(crate) trait Checker {
    fn journal(&mut self) -> &mut Journal;

    /// A member has ended. If it closed `is_graceful`, its listener must have released all its partitions.
    fn ended(&mut self, member: &str, is_graceful: bool);
}
