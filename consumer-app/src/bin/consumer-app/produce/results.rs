//! Reports the result of each record when it arrives, and counts the failures.

use std::fmt;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use consumer_app::producer::{Outcome, Receipt, SendError};
use futures_util::StreamExt;
use futures_util::future::{Join, Ready, join, ready};
use futures_util::stream::FuturesUnordered;

use crate::log;

/// The receipts are outside `buffer.memory`, so an outage with short lines needs a limit on their
/// number.
const MAX_PENDING: usize = 100_000;

/// The place of a record in the input, displayed as `stdin:7`, `FILE:7` or `FILE`.
pub(super) struct Origin {
    pub(super) file: Arc<Path>,
    /// Counts the delimiters, including those of empty records. `None` if the whole file is the
    /// record.
    pub(super) line: Option<u64>,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.display().fmt(f)?;
        self.line.map_or(Ok(()), |line| write!(f, ":{line}"))
    }
}

#[derive(Default)]
pub(super) struct Results {
    pending: FuturesUnordered<Join<Ready<Origin>, Receipt>>,
    prints_offsets: bool,
    not_written: u64,
    unknown: u64,
    first: Option<SendError>,
}

impl Results {
    pub(super) fn new(prints_offsets: bool) -> Self {
        Self {
            prints_offsets,
            ..Self::default()
        }
    }

    /// Adds an admitted record, and waits while too many have no result.
    pub(super) async fn push(&mut self, origin: Origin, receipt: Receipt) {
        self.pending.push(join(ready(origin), receipt));
        if self.pending.len() >= MAX_PENDING {
            self.report_next().await;
        }
    }

    /// Awaits `work`, and reports the results that arrive meanwhile.
    pub(super) async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                Some(()) = self.report_next() => {}
                done = &mut work => return done,
            }
        }
    }

    /// Returns `None` if no record is pending.
    async fn report_next(&mut self) -> Option<()> {
        match self.pending.next().await? {
            (origin, Ok(written)) if self.prints_offsets => {
                let partition = written.partition;
                let offset = match written.offset {
                    Some(offset) => format!(" at offset {offset}"),
                    None => String::new(),
                };
                log::note(format_args!(
                    "{origin}: written to partition {partition}{offset}"
                ));
            }
            (_, Ok(_)) => {}
            (origin, Err(error)) => self.fail(&origin, error),
        }
        Some(())
    }

    pub(super) fn fail(&mut self, origin: &Origin, error: SendError) {
        log::note(format_args!("{origin}: {error}"));
        match error.outcome() {
            Outcome::NotWritten => self.not_written += 1,
            Outcome::Unknown => self.unknown += 1,
        }
        self.first.get_or_insert(error);
    }

    /// Reports the remaining results. The error has both counts, and the reason why the input ended
    /// or else the first failure.
    pub(super) async fn finish(mut self, read: anyhow::Result<()>) -> anyhow::Result<()> {
        while self.report_next().await.is_some() {}
        match read.err().or(self.first.map(Into::into)) {
            Some(error) => Err(error.context(format!(
                "records not written: {}; with an unknown outcome: {}",
                self.not_written, self.unknown
            ))),
            None => Ok(()),
        }
    }
}
