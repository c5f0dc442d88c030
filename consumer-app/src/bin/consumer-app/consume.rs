//! `consume`: prints the records of topics.
//!
//! Its poll loop decides which errors the command survives, such as a `--from` offset that is out
//! of range.

mod arguments;
mod begin;
mod ends;
mod format;
mod printer;
#[cfg(feature = "schema-registry")]
mod registry;
mod share;
mod silence;
mod starts;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use actor_kit::now;
use anyhow::bail;
use consumer_app::error::PartitionError;
use consumer_app::{Consumer, ConsumerHandle, Error, TopicPartition};
use tracing::warn;

pub(super) use self::arguments::Arguments;
use self::ends::Ends;
use self::printer::Printer;
use self::silence::{Silence, Stage};
use self::starts::SeekOnAssignment;
use super::interrupt::Interrupt;
use super::output::{Dialect, Reader};
use super::start_from::StartFrom;
use super::throttle::Throttle;
use super::{connect, log, stdout, unreachable};

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::cli::consume";

/// The poll timeout while no output is buffered.
const POLL: Duration = Duration::from_millis(500);
/// The timeout for closing the consumer.
const CLOSE: Duration = Duration::from_secs(5);

/// Why the printing ended, other than by a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// A limit was reached, such as `--max-records` or `--exit-at-end`.
    Done,
    /// Ctrl-C or SIGTERM was received.
    Interrupted,
    /// The reader of stdout has closed the pipe.
    ReaderGone,
}

pub(super) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut interrupt = Interrupt::listen()?;
    if let Some(note) = arguments.start().and_then(StartFrom::note) {
        log::note(note);
    }
    let mut printer = Printer::new(&arguments)?;
    if arguments.share_group.is_some() {
        return share::run(&arguments, printer, interrupt).await;
    }
    let listener = SeekOnAssignment::if_needed(&arguments);
    let mut builder = arguments
        .connection
        .builder(&arguments.command_settings()?)?;
    if let Some(listener) = &listener {
        builder = builder.rebalance_listener(listener.clone());
    }
    let mut consumer = connect::build(builder).await?;
    let _inspector = arguments.inspect.start(&consumer)?;
    #[cfg(feature = "schema-registry")]
    {
        printer.decoder = registry::Decoder::if_needed(&arguments.format, consumer.config())?;
    }
    let handle = consumer.handle();
    let end = tokio::select! {
        biased;
        () = interrupt.wait() => Ok(End::Interrupted),
        () = stdout::closed() => Ok(End::ReaderGone),
        end = follow(&mut consumer, &arguments, listener.as_ref(), &mut printer) => end,
        error = unreachable::after(arguments.max_idle(), &handle) => Err(error),
    };
    let end = finish(&consumer, &arguments, &mut printer, end).await;
    let closed = match end {
        Ok(End::Done | End::Interrupted) if !printer.is_incomplete => consumer.close(CLOSE).await,
        // The last poll may not have been printed, so it must not be committed.
        _ => ConsumerHandle::close(&consumer, CLOSE).await,
    };
    let end = end?;
    closed?;
    let config = handle.config();
    let commits = config.enable_auto_commit() || arguments.commits_printed(config);
    match end {
        End::Interrupted if arguments.is_bounded() => bail!("interrupted before the end"),
        End::ReaderGone if commits => log::note(
            "stdout was closed, so unread records may have been committed; \
             limit the records with --max-records, not with head",
        ),
        End::Done | End::Interrupted | End::ReaderGone => {}
    }
    Ok(())
}

/// Flushes the output and commits it.
async fn finish(
    consumer: &Consumer,
    arguments: &Arguments,
    printer: &mut Printer,
    end: anyhow::Result<End>,
) -> anyhow::Result<End> {
    // After a failed write the buffered records are lost, so they must not be committed.
    if end.as_ref().is_err_and(|error| error.is::<io::Error>()) {
        return end;
    }
    // In every other case the buffered records are printed.
    if printer.writer.finish()? == Reader::Gone {
        return end.and(Ok(End::ReaderGone));
    }
    if arguments.commits_printed(consumer.config()) {
        printer.commit(consumer).await?;
    }
    end
}

/// Polls and prints until a limit is reached. Cancel-safe.
async fn follow(
    consumer: &mut Consumer,
    arguments: &Arguments,
    listener: Option<&SeekOnAssignment>,
    printer: &mut Printer,
) -> anyhow::Result<End> {
    let mut silence = Silence::new(now());
    let mut throttle = Throttle::default();
    let mut ends = begin::begin(consumer, arguments, listener, &mut silence).await?;
    let max_idle = arguments.max_idle();
    let mut idle_since = now();
    // In a group, the next poll marks this one as processed.
    let flushes_each_poll = arguments.format.unbuffered || consumer.config().group_id().is_some();
    loop {
        if printer.has_all() {
            return Ok(End::Done);
        }
        if let Some(ends) = &ends
            && ends.are_reached(consumer).await?
        {
            return Ok(End::Done);
        }
        // The timeout is at least 1 ms, so that the poll has time to take records from the buffer.
        let timeout = printer
            .writer
            .poll_timeout(now(), POLL)
            .min(max_idle.saturating_sub(now() - idle_since))
            .max(Duration::from_millis(1));
        let records = match consumer.poll(timeout).await {
            Ok(records) => records,
            Err(error) => {
                recover(consumer, arguments, error).await?;
                continue;
            }
        };
        let has_records = !records.is_empty();
        if has_records {
            silence.reset(now());
        } else if now() - idle_since >= max_idle {
            log::note(format_args!("no record for {max_idle:?} (--timeout-ms)"));
            return Ok(End::Done);
        } else if now() >= silence.next_check() {
            silence.set_throttled(throttle.is_active(consumer).await?);
            if let Some(why) = silence.check(now(), || Stage::of(consumer)) {
                log::note(why);
            }
        }
        let eofs = if arguments.exit_at_end {
            records.partition_eofs().to_vec()
        } else {
            Vec::new()
        };
        let moved = ends.iter().flat_map(|_| records.next_offsets());
        let moved: BTreeMap<_, _> = moved
            .map(|(partition, next)| (partition, next.offset))
            .collect();
        let written = printer.print(consumer, records, ends.as_mut()).await?;
        let polled = if flushes_each_poll {
            printer.writer.flush()?
        } else {
            printer.writer.polled(now())?
        };
        if has_records {
            // Time spent on a slow pipe is not idle time.
            idle_since = now();
        }
        if written == Reader::Gone || polled == Reader::Gone {
            return Ok(End::ReaderGone);
        }
        if let Some(ends) = &mut ends
            && !printer.has_all()
        {
            if arguments.commits_printed(consumer.config()) {
                commit_poll(consumer, printer, ends, &moved).await;
            }
            ends.polled(consumer, &moved, &eofs).await?;
        }
    }
}

/// Commits a fully printed poll with its trailing transaction markers, so that no lag remains.
async fn commit_poll(
    consumer: &Consumer,
    printer: &mut Printer,
    ends: &Ends,
    moved: &BTreeMap<TopicPartition, i64>,
) {
    let within = moved.iter().filter(|(name, next)| **next <= ends.of(name));
    printer
        .printed
        .extend(within.map(|(name, next)| (name.clone(), Some(*next))));
    if let Err(error) = printer.commit(consumer).await {
        warn!(target: LOG, %error, "commit failed; retrying after the next poll");
    }
}

/// Recovers from an unexpected partition error or an out-of-range `--from` offset, and returns any
/// other error.
async fn recover(consumer: &Consumer, arguments: &Arguments, error: Error) -> anyhow::Result<()> {
    match error {
        Error::Partition(PartitionError::UnexpectedError { .. }) => {
            warn!(target: LOG, %error, "cannot read the partition; retrying");
            Ok(())
        }
        Error::Partition(PartitionError::OffsetOutOfRange { partition, offset })
            if arguments.dialect() == Dialect::Native
                && matches!(arguments.start(), Some(StartFrom::Offset(_))) =>
        {
            let begin = consumer.seek_to_beginning(&partition).await?;
            if offset < begin {
                log::note(format_args!(
                    "{partition}: offset {offset} no longer exists; reading from its beginning, {begin}"
                ));
                return Ok(());
            }
            let end = consumer.seek_to_end(&partition).await?;
            log::note(format_args!(
                "{partition}: offset {offset} does not exist yet; reading from its end, {end}"
            ));
            Ok(())
        }
        error => Err(error.into()),
    }
}
