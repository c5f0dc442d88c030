//! Records as the command line prints them. Nothing else goes to the same place: notes, errors and progress are for
//! others to print elsewhere.

mod envelope;
mod json;
mod pack;
mod separator;
mod sink;
mod template;
mod terminal;
#[cfg(test)]
mod tests;

use std::ffi::CStr;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use consumer_app::TimestampType;
pub(crate) use pack::Pack;
pub(crate) use sink::Reader;
pub(crate) use template::Template;
pub(crate) use terminal::{Target, printable};

use sink::Sink;

/// What is printed of the records.
#[derive(Debug, Clone)]
pub(crate) enum Layout {
    Text(Template),
    Json,
    /// kcat's JSON, followed by this separator.
    Envelope(Vec<u8>),
    Count,
}

/// Whose conventions apply where this program's differ from kcat's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Native,
    Kcat,
}

impl Dialect {
    /// Applies to the fields that kcat prints as C strings, which end at a NUL.
    fn string(self, bytes: &[u8]) -> &[u8] {
        match self {
            Self::Native => bytes,
            Self::Kcat => CStr::from_bytes_until_nul(bytes).map_or(bytes, CStr::to_bytes),
        }
    }
}

fn append_integer(number: impl itoa::Integer, output: &mut Vec<u8>) {
    output.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// A header's name and value.
pub(crate) type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// A key or value from the schema registry's decoder.
#[derive(Debug)]
pub(crate) struct Decoded {
    /// JSON text, or an error message for [`Layout::Envelope`].
    pub(crate) json: Result<String, String>,
    pub(crate) schema_id: Option<i32>,
}

impl Decoded {
    fn bytes(&self) -> Option<&[u8]> {
        self.json.as_ref().ok().map(String::as_bytes)
    }
}

/// What to print in place of a record's raw key and value.
#[derive(Debug, Default)]
pub(crate) struct DecodedFields {
    pub(crate) key: Option<Decoded>,
    pub(crate) value: Option<Decoded>,
}

impl DecodedFields {
    pub(crate) const NONE: &Self = &Self {
        key: None,
        value: None,
    };
}

/// A record to print.
#[derive(Debug, Clone)]
pub(crate) struct RecordView<'a, H> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// In ms since the epoch as stored: -1 is none.
    pub(crate) timestamp: i64,
    pub(crate) timestamp_type: TimestampType,
    /// The id of the broker that serves the partition.
    pub(crate) broker: Option<i32>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) decoded: &'a DecodedFields,
    /// Names and values, in their order, repeated names and all.
    pub(crate) headers: H,
}

/// Prints records to an output that may be slow, a pipe, or closed at its other end.
///
/// Records are gathered and written in large pieces; none waits for more than [`LONGEST_WAIT`] provided that
/// [`polled`](Self::polled) is called after each poll and that the next poll takes no longer than
/// [`poll_timeout`](Self::poll_timeout) says. When the reader of a pipe is gone, as after `| head -1`, that is no
/// error: the result tells, and nothing more is written.
#[derive(Debug)]
pub(crate) struct RecordWriter<W> {
    sink: Sink<W>,
    layout: Layout,
    target: Target,
    records: u64,
}

/// The longest that a record waits to be written out.
pub(crate) const LONGEST_WAIT: Duration = Duration::from_millis(100);

impl<W: Write> RecordWriter<W> {
    /// A writer that has written nothing.
    pub(crate) fn new(output: W, layout: Layout, target: Target) -> Self {
        Self {
            sink: Sink::new(output),
            layout,
            target,
            records: 0,
        }
    }

    /// Prints a record, now or later.
    ///
    /// # Errors
    /// The record does not match a pack string, or an [`io::Error`] other than a closed pipe. After the latter, buffered records
    /// are lost.
    pub(crate) fn write<'a, H>(&mut self, record: RecordView<'a, H>) -> anyhow::Result<Reader>
    where
        H: IntoIterator<Item = Header<'a>> + Clone,
    {
        self.records += 1;
        let output = self.sink.buffer();
        let start = output.len();
        match &self.layout {
            Layout::Text(template) => template.append(&record, self.target, output)?,
            Layout::Json => {
                json::append(record, output)?;
                self.target.escape_json(output, start);
                output.push(b'\n');
            }
            Layout::Envelope(separator) => {
                envelope::append(record, output);
                self.target.escape_json(output, start);
                output.extend_from_slice(separator);
            }
            Layout::Count => return Ok(self.sink.reader()),
        }
        Ok(self.sink.appended()?)
    }

    /// To be called after each poll whose records have been printed, an empty one too: writes out what has waited
    /// long enough, and everything when there was nothing new.
    ///
    /// # Errors
    /// As for [`write`](Self::write).
    pub(crate) fn polled(&mut self, now: Instant) -> io::Result<Reader> {
        self.sink.polled(now)
    }

    /// Writes out what waits.
    ///
    /// # Errors
    /// As for [`write`](Self::write).
    pub(crate) fn flush(&mut self) -> io::Result<Reader> {
        self.sink.flush()
    }

    /// How long the next poll may take that would take `wanted` if nothing waited.
    pub(crate) fn poll_timeout(&self, now: Instant, wanted: Duration) -> Duration {
        self.sink
            .longest_wait_left(now)
            .map_or(wanted, |left| wanted.min(left))
    }

    /// How many records were printed, or counted.
    pub(crate) fn records(&self) -> u64 {
        self.records
    }

    /// Writes out what waits, after the number of records where that was asked for. Also to be called when
    /// interrupted.
    ///
    /// # Errors
    /// As for [`write`](Self::write).
    pub(crate) fn finish(&mut self) -> io::Result<Reader> {
        if matches!(self.layout, Layout::Count) {
            writeln!(self.sink.buffer(), "{}", self.records)?;
        }
        self.sink.flush()
    }
}
