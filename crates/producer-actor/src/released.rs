//! Names and signatures that a release had, and that nothing in this workspace calls. They keep
//! programs for that release compiling.

use crate::Message;

/// Copies records.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Packer {}

impl Packer {
    /// A record with the same contents and destination.
    pub fn copy(&mut self, message: &Message) -> Message {
        message.clone()
    }
}
