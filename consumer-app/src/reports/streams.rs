//! What the partition streams report to a health check.

use std::fmt;

/// A stream that has made no progress for [`STALL`](super::STALL) although its partition has
/// records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stuck {
    pub(crate) offset: i64,
    pub(crate) seconds: u64,
    pub(crate) drops: u32,
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offset = self.offset;
        let seconds = self.seconds;
        write!(
            f,
            "its stream has not passed offset {offset} for {seconds} s"
        )?;
        match self.drops {
            0 => f.write_str("; check the task that reads it"),
            1 => f.write_str(", and has been dropped there"),
            drops => write!(f, ", and has been dropped there {drops} times"),
        }
    }
}
