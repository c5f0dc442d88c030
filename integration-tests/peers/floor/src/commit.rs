//! Synchronous commits of one partition on a second connection, without group membership.

use anyhow::{Result, ensure};
use contract::{Arguments, POLL_RECORDS};

use crate::connection::{Stream, connect, receive};
use crate::protocol::write_commit;

pub(crate) struct Committer<'a> {
    stream: Box<dyn Stream>,
    group: String,
    topic: &'a str,
    commits: u64,
    buffer: Vec<u8>,
}

impl<'a> Committer<'a> {
    pub(crate) fn new(arguments: &'a Arguments, group: String) -> Result<Self> {
        Ok(Self {
            stream: connect(arguments)?,
            group,
            topic: &arguments.topic,
            commits: 0,
            buffer: Vec::new(),
        })
    }

    /// Commits until there has been one commit per [`POLL_RECORDS`] of `records`.
    pub(crate) fn catch_up(&mut self, records: u64, partition: i32, offset: i64) -> Result<()> {
        while self.commits < records / POLL_RECORDS {
            write_commit(&self.group, self.topic, partition, offset, &mut self.buffer);
            self.stream.write_all(&self.buffer)?;
            let response = receive(&mut *self.stream, &mut self.buffer)?;
            let code = response.last_chunk().copied().map(i16::from_be_bytes);
            ensure!(
                code == Some(0),
                "OffsetCommit failed with error code {code:?}"
            );
            self.commits += 1;
        }
        Ok(())
    }
}
