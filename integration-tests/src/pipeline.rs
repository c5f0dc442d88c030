//! An exactly-once pipeline for tests: the results that it derives from each input, and that its
//! tests expect.

#[cfg(feature = "real-kafka")]
mod handler;
#[cfg(feature = "real-kafka")]
mod outputs;

#[cfg(feature = "real-kafka")]
pub use handler::{processor, transform};
#[cfg(feature = "real-kafka")]
pub use outputs::check_outputs;

/// The two output topics.
pub const OUTPUTS: [&str; 2] = ["charges", "receipts"];
/// The dead-letter topic.
pub const DEAD_LETTERS: &str = "declined";

/// Whether the input at this offset fails permanently.
pub fn is_poison(offset: i64) -> bool {
    offset % 499 == 13
}

/// The index and topic of each output of the input at this offset. There are 0 to 3.
pub fn outputs_of(offset: i64) -> impl Iterator<Item = (i64, &'static str)> {
    let count = if is_poison(offset) { 0 } else { offset % 4 };
    (0..count).zip(OUTPUTS.into_iter().cycle())
}
