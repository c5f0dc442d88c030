//! Formats and writes records. Notes, errors and progress go to stderr instead.

mod envelope;
mod json;
mod pack;
pub(crate) mod separator;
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

/// The output format of the records.
#[derive(Debug, Clone)]
pub(crate) enum Layout {
    Text(Template),
    Json,
    /// kcat's JSON, followed by this separator.
    Envelope(Vec<u8>),
    Count,
}

/// Selects this program's conventions or kcat's, where they differ.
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

/// The decoded key and value, which are printed in place of the raw ones.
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
    /// Unix time in milliseconds, or -1 if the record has none.
    pub(crate) timestamp: i64,
    pub(crate) timestamp_type: TimestampType,
    /// The id of the broker that serves the partition.
    pub(crate) broker: Option<i32>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) decoded: &'a DecodedFields,
    /// The headers in their original order, including duplicate names.
    pub(crate) headers: H,
}

/// Prints records to an output that may be slow, a pipe, or closed at its other end.
///
/// The writer buffers records and writes them in large blocks. No record waits longer than
/// [`LONGEST_WAIT`], provided that the caller calls [`polled`](Self::polled) after each poll and
/// limits the next one to [`poll_timeout`](Self::poll_timeout). A closed pipe, as after
/// `| head -1`, is not an error: the methods return [`Reader::Gone`] and write nothing more.
#[derive(Debug)]
pub(crate) struct RecordWriter<W> {
    sink: Sink<W>,
    layout: Layout,
    target: Target,
    records: u64,
}

/// The longest time that a record stays buffered.
pub(crate) const LONGEST_WAIT: Duration = Duration::from_millis(100);

impl<W: Write> RecordWriter<W> {
    /// Creates a writer with an empty buffer.
    pub(crate) fn new(output: W, layout: Layout, target: Target) -> Self {
        Self {
            sink: Sink::new(output),
            layout,
            target,
            records: 0,
        }
    }

    /// Appends a record to the buffer, and writes the buffer if it is full.
    ///
    /// # Errors
    /// The record does not match a pack string, or an [`io::Error`] other than a closed pipe. After
    /// the latter, buffered records are lost.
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

    /// Flushes if the buffered records have waited long enough, or if the poll was empty. Call it
    /// after printing each poll, even an empty one.
    ///
    /// # Errors
    /// As for [`write`](Self::write).
    pub(crate) fn polled(&mut self, now: Instant) -> io::Result<Reader> {
        self.sink.polled(now)
    }

    /// Writes and flushes the buffered records.
    ///
    /// # Errors
    /// As for [`write`](Self::write).
    pub(crate) fn flush(&mut self) -> io::Result<Reader> {
        self.sink.flush()
    }

    /// Shortens the `wanted` poll timeout, so that the buffered records are flushed in time.
    pub(crate) fn poll_timeout(&self, now: Instant, wanted: Duration) -> Duration {
        self.sink
            .longest_wait_left(now)
            .map_or(wanted, |left| wanted.min(left))
    }

    /// How many records were printed, or counted.
    pub(crate) fn records(&self) -> u64 {
        self.records
    }

    /// Prints the count for [`Layout::Count`], and flushes. Call it after an interrupt too.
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
