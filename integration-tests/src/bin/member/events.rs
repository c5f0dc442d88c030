//! The event file of a group.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;

/// Lines of `EVENT PID PARTITION [OFFSET [DETAIL]]`. All members append to one file, which orders
/// their events without a clock.
#[derive(Clone)]
pub(crate) struct Events(Arc<File>);

impl Events {
    pub(crate) fn open(path: &str) -> io::Result<Self> {
        let file = File::options().append(true).create(true).open(path)?;
        Ok(Self(Arc::new(file)))
    }

    pub(crate) fn append(&self, event: &str, subject: &str) {
        let line = format!("{event} {} {subject}", std::process::id());
        // SIGKILL can cut a write at a page boundary, which 64-byte lines never cross.
        let written = (&*self.0).write_all(format!("{line:63}\n").as_bytes());
        written.expect("the event file is writable");
    }
}
