//! `produce`: writes delimited input or whole files to a topic, as `kcat -P` does.

mod results;

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use clap::Args;
use consumer_app::producer::{Output, Producer, Receipt, SendError, SendErrorKind};
use tokio::sync::mpsc;

use self::results::{Origin, Results};
use crate::connect::{CommandSettings, Connection, start_error};
use crate::interrupt::Interrupt;
use crate::output::Dialect;
use crate::output::separator::unescape;
use crate::usage::WrongUsage;

/// No broker accepts more by default, so reading stops there.
const MAX_RECORD_BYTES: usize = 100_000_000;
/// How long the remaining records get after a signal.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// With `max.block.ms=0`, a full buffer rejects a record without any wait.
const FULL_BACKOFF: Duration = Duration::from_millis(5);

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// Use kcat's default partitioner, which hashes keys with CRC-32, instead of Java's, and kcat's
    /// format for -T.
    #[arg(short = 'P')]
    kcat: bool,
    /// The topic. The broker may create it, unless allow.auto.create.topics is false.
    #[arg(short, long)]
    topic: String,
    /// Write to this partition; -1 lets the key choose.
    #[arg(short, long, default_value_t = -1, allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-1..))]
    partition: i32,
    /// The text that ends each record. Empty records are skipped.
    #[arg(
        short = 'D',
        long,
        value_name = "TEXT",
        default_value = r"\n",
        allow_hyphen_values = true
    )]
    delimiter: OsString,
    /// The text between a record's key and its value.
    #[arg(short = 'K', long, value_name = "TEXT", allow_hyphen_values = true)]
    key_delimiter: Option<OsString>,
    /// The key of the records that have none of their own.
    #[arg(short, long, allow_hyphen_values = true)]
    key: Option<OsString>,
    /// Add a header to each record; may be repeated. Without "=", its value is null.
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    headers: Vec<String>,
    /// With -K, write an empty key or value as null.
    #[arg(short = 'Z', long)]
    null_if_empty: bool,
    /// The compression codec.
    #[arg(short = 'z', long, value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: Option<String>,
    /// Split the files into records, like stdin.
    #[arg(short, long)]
    lines: bool,
    /// Stop after this many records.
    #[arg(short, long, value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Copy each line of the input to stdout. With -P, the delimiters are left out, as by kcat.
    #[arg(short = 'T', long)]
    tee: bool,
    /// Print no notes or warnings, and only a summary of the failed records.
    #[arg(short, long)]
    pub(super) quiet: bool,
    /// If given twice, print the partition and offset of each record, except in a transaction.
    #[arg(short, long, action = clap::ArgAction::Count)]
    verbose: u8,
    /// Accepted for kcat, as are -u and -E: the command always exits at the end of the input,
    /// flushes stdout, and outlasts an outage.
    #[arg(short = 'e', short_aliases = ['u', 'E'], action = clap::ArgAction::Count)]
    _implied: u8,
    /// Write each file as one record, instead of reading stdin.
    files: Vec<PathBuf>,
}

/// Whether a line without a subcommand has the option `-P`, which may also be the value of another
/// option.
pub(super) fn is_selected(words: &[OsString]) -> bool {
    let command = Arguments::augment_args(
        clap::Command::new("produce").arg(clap::arg!(--"log-format" <FORMAT>)),
    );
    let matches = command
        .ignore_errors(true)
        .disable_help_flag(true)
        .try_get_matches_from(words);
    matches.is_ok_and(|matches| matches.get_one("kcat") == Some(&true))
}

/// Turns the input into records.
struct Source {
    template: Output,
    delimiter: Vec<u8>,
    key_delimiter: Option<Vec<u8>>,
    null_if_empty: bool,
    splits_files: bool,
    files: Vec<PathBuf>,
}

/// A record, and its place in the input.
struct Line {
    text: Bytes,
    output: Output,
    origin: Origin,
}

type Sink = mpsc::Sender<anyhow::Result<Line>>;

/// The records that remain to be written.
struct Input {
    lines: mpsc::Receiver<anyhow::Result<Line>>,
    remaining: u64,
    /// With `-T`, the text that follows each line on stdout.
    tee: Option<Vec<u8>>,
}

impl Input {
    /// A read of stdin cannot be cancelled, so its thread is never joined.
    fn start(source: Source, arguments: &Arguments) -> io::Result<Self> {
        let tee = arguments.tee.then(|| match arguments.kcat {
            true => Vec::new(),
            false => source.delimiter.clone(),
        });
        let (sink, lines) = mpsc::channel(16);
        let read = move || {
            source
                .read(&sink)
                .map_err(|error| sink.blocking_send(Err(error)).is_ok())
        };
        std::thread::Builder::new()
            .name("input".to_owned())
            .spawn(read)?;
        Ok(Self {
            lines,
            remaining: arguments.count.unwrap_or(u64::MAX),
            tee,
        })
    }

    async fn next(&mut self) -> anyhow::Result<Option<Line>> {
        if self.remaining == 0 {
            return Ok(None);
        }
        self.remaining -= 1;
        let line = self.lines.recv().await.transpose()?;
        // kcat copies no file that is a single record.
        if let (Some(line), Some(end)) = (&line, &self.tee)
            && line.origin.line.is_some()
        {
            let mut stdout = io::stdout().lock();
            match stdout
                .write_all(&[&line.text[..], end].concat())
                .and_then(|()| stdout.flush())
            {
                // The records matter more than their copy, so `| head` does not end the input.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.tee = None,
                copied => copied.context("cannot write to stdout, so the input ends there")?,
            }
        }
        Ok(line)
    }
}

fn delimiter(option: &str, text: &OsString) -> Result<Vec<u8>, WrongUsage> {
    let bytes = unescape(text.as_encoded_bytes(), Dialect::Native)
        .map_err(|error| WrongUsage(format!("{option}: {error}")))?;
    Some(bytes)
        .filter(|bytes| !bytes.is_empty())
        .ok_or_else(|| WrongUsage(format!("{option} must not be empty")))
}

impl Source {
    fn new(arguments: &Arguments) -> Result<Self, WrongUsage> {
        let mut template =
            arguments
                .headers
                .iter()
                .fold(
                    Output::to(&arguments.topic),
                    |output, header| match header.split_once('=') {
                        Some((name, value)) => output.header(name, value.to_owned()),
                        None => output.null_header(header),
                    },
                );
        if let Some(key) = &arguments.key {
            template = template.key(key.as_encoded_bytes().to_vec());
        }
        if arguments.partition >= 0 {
            template = template.partition(arguments.partition);
        }
        Ok(Self {
            template,
            delimiter: delimiter("-D", &arguments.delimiter)?,
            key_delimiter: arguments
                .key_delimiter
                .as_ref()
                .map(|text| delimiter("-K", text))
                .transpose()?,
            null_if_empty: arguments.null_if_empty,
            splits_files: arguments.lines,
            files: arguments.files.clone(),
        })
    }

    fn read(&self, sink: &Sink) -> anyhow::Result<()> {
        if self.files.is_empty() {
            return self
                .split(
                    Path::new("stdin"),
                    io::stdin().lock(),
                    Some(&self.delimiter),
                    sink,
                )
                .map(drop)
                .context("cannot read stdin");
        }
        for path in &self.files {
            let read = || {
                self.split(
                    path,
                    BufReader::new(File::open(path)?),
                    self.splits_files.then_some(&self.delimiter),
                    sink,
                )
            };
            if read()
                .with_context(|| format!("cannot read {path:?}, so the input ends there"))?
                .is_break()
            {
                break;
            }
        }
        Ok(())
    }

    /// Breaks when the sink needs no more records.
    fn split(
        &self,
        name: &Path,
        mut input: impl BufRead,
        delimiter: Option<&[u8]>,
        sink: &Sink,
    ) -> anyhow::Result<ControlFlow<()>> {
        let file = Arc::from(name);
        let mut record = Vec::new();
        let mut number = 0;
        loop {
            let mut limited = input
                .by_ref()
                .take((MAX_RECORD_BYTES + 1 - record.len()) as u64);
            let bytes_read = match delimiter.and_then(<[u8]>::last) {
                Some(last) => limited.read_until(*last, &mut record)?,
                None => limited.read_to_end(&mut record)?,
            };
            let is_at_end = bytes_read == 0;
            ensure!(
                record.len() <= MAX_RECORD_BYTES,
                "a record exceeds {MAX_RECORD_BYTES} bytes; check the delimiter"
            );
            match delimiter.and_then(|delimiter| record.strip_suffix(delimiter)) {
                Some(rest) => record.truncate(rest.len()),
                None if is_at_end => {}
                None => continue,
            }
            let bytes = Bytes::from(std::mem::take(&mut record));
            number += 1;
            if !bytes.is_empty() {
                let line = Line {
                    text: bytes.clone(),
                    output: self.output(bytes, delimiter.and(self.key_delimiter.as_deref())),
                    origin: Origin {
                        file: Arc::clone(&file),
                        line: delimiter.and(Some(number)),
                    },
                };
                if sink.blocking_send(Ok(line)).is_err() {
                    return Ok(ControlFlow::Break(()));
                }
            }
            if is_at_end {
                return Ok(ControlFlow::Continue(()));
            }
        }
    }

    fn output(&self, mut bytes: Bytes, key_delimiter: Option<&[u8]>) -> Output {
        let mut output = self.template.clone();
        if let Some(delimiter) = key_delimiter
            && let Some(at) = bytes
                .windows(delimiter.len())
                .position(|window| window == delimiter)
        {
            if at > 0 || !self.null_if_empty {
                output = output.key(bytes.slice(..at));
            }
            bytes = bytes.slice(at + delimiter.len()..);
        }
        if bytes.is_empty() && self.null_if_empty {
            output
        } else {
            output.value(bytes)
        }
    }
}

pub(super) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let source = Source::new(&arguments)?;
    let mut settings = CommandSettings {
        keeps_group: true,
        ..CommandSettings::default()
    };
    settings.defaults.extend(
        arguments
            .kcat
            .then_some(("partitioner", "consistent_random")),
    );
    settings.overrides.extend(
        arguments
            .compression
            .as_deref()
            .map(|codec| ("compression.type", codec)),
    );
    let builder = arguments.connection.builder(&settings)?;
    let id = builder.settings().transactional_id();
    let is_transactional = id.is_some_and(|id| !id.is_empty());
    let producer = builder.build_producer().await.map_err(start_error)?;
    let mut interrupt = Interrupt::listen()?;
    let input = Input::start(source, &arguments)?;
    if is_transactional {
        let committed = transact(&producer, input, interrupt).await;
        // The close waits for the abort of a transaction that has failed.
        drop(producer.close(CLOSE_TIMEOUT).await);
        return committed;
    }
    let mut results = Results::new(arguments.verbose > 1);
    let read = tokio::select! {
        read = write(&producer, input, &mut results) => read,
        () = interrupt.wait() => Err(anyhow!("interrupted by a signal")),
    };
    // The receipts have the failures that `close` counts.
    drop(results.during(producer.close(CLOSE_TIMEOUT)).await);
    results.finish(read).await
}

/// Commits at the end of the input. A signal aborts the transaction, unless its commit has begun.
async fn transact(
    producer: &Producer,
    mut input: Input,
    mut interrupt: Interrupt,
) -> anyhow::Result<()> {
    let fill = async {
        let transaction = producer.begin().await?;
        while let Some(Line { output, origin, .. }) = input.next().await? {
            match transaction.enqueue(output).await {
                Err(error) if error.kind() == SendErrorKind::Invalid => {
                    return Err(WrongUsage::new(error).into());
                }
                // An earlier record has failed, and the commit returns the cause.
                Err(error) if error.kind() == SendErrorKind::Rejected => break,
                admitted => admitted.with_context(|| origin.to_string())?,
            };
        }
        Ok(transaction)
    };
    let filled = tokio::select! {
        filled = fill => filled,
        () = interrupt.wait() => Err(anyhow!("interrupted by a signal")),
    };
    Ok(filled.context("no record was committed")?.commit().await?)
}

/// A record that fails costs no other. An unreadable input ends the writing, and is the error.
async fn write(producer: &Producer, mut input: Input, results: &mut Results) -> anyhow::Result<()> {
    let read = async {
        while let Some(Line { output, origin, .. }) = results.during(input.next()).await? {
            match results.during(enqueue(producer, output)).await {
                Ok(receipt) => results.push(origin, receipt).await,
                // The topic comes from the command line, so every record would fail.
                Err(error) if error.kind() == SendErrorKind::Invalid => {
                    return Err(WrongUsage::new(error).into());
                }
                Err(error) => results.fail(&origin, error),
            }
        }
        Ok(())
    }
    .await;
    drop(results.during(producer.flush()).await);
    read
}

/// Waits for room beyond `max.block.ms`. Room appears at the latest when the buffered records time
/// out.
async fn enqueue(producer: &Producer, mut output: Output) -> Result<Receipt, SendError> {
    loop {
        match producer.enqueue(output).await {
            Err(error) if error.kind() == SendErrorKind::Full => {
                output = error.clone().into_output().ok_or(error)?;
                tokio::time::sleep(FULL_BACKOFF).await;
            }
            admitted => return admitted,
        }
    }
}
