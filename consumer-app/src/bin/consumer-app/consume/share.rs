//! `consume --share-group`: a record is accepted only after it has been flushed to the output.

use std::io;
use std::time::Duration;

use anyhow::bail;
use consumer_app::ShareConsumer;
use consumer_app::share::{AcknowledgeType, ShareRecords};
use tokio::time::sleep;

use super::printer::Printer;
use super::{Arguments, CLOSE, End, POLL, now};
use crate::interrupt::Interrupt;
use crate::output::Reader;
use crate::{connect, log, stdout, unreachable};

/// How long the command may be silent before it suggests a reason.
const FIRST_RECORD_WAIT: Duration = Duration::from_secs(5);

/// How long the current poll may continue after a signal. Cancelling it would waste the delivery
/// attempts of its records.
const INTERRUPT_WAIT: Duration = Duration::from_secs(2);

pub(super) async fn run(
    arguments: &Arguments,
    printer: Printer,
    interrupt: Interrupt,
) -> anyhow::Result<()> {
    let consumer = connect::build_share(
        arguments
            .connection
            .builder(&arguments.command_settings()?)?
            .renew_share_locks(),
    )
    .await?;
    let handle = consumer.handle();
    let _inspector = arguments.inspect.start(&handle)?;
    let mut run = Run {
        consumer,
        printer,
        records: ShareRecords::default(),
        printed: 0,
    };
    #[cfg(feature = "schema-registry")]
    {
        run.printer.decoder =
            super::registry::Decoder::if_needed(&arguments.format, handle.config())?;
    }
    let overdue = async {
        interrupt.clone().wait().await;
        sleep(INTERRUPT_WAIT).await;
    };
    let mut end = tokio::select! {
        biased;
        () = overdue => Ok(End::Interrupted),
        () = stdout::closed() => Ok(End::ReaderGone),
        end = run.follow(arguments, &interrupt) => end,
        error = unreachable::after(arguments.max_idle(), &handle) => Err(error),
    };
    // After a failed write, nothing shows how much of the last poll was printed.
    if !end.as_ref().is_err_and(|error| error.is::<io::Error>()) {
        end = run
            .accept_printed()
            .and_then(|_| Ok(run.printer.writer.finish()?))
            .and(end);
    }
    let closed = run.consumer.close(CLOSE).await;
    if end? == End::Interrupted && arguments.is_bounded() {
        bail!("interrupted before the end");
    }
    Ok(closed?)
}

struct Run {
    consumer: ShareConsumer,
    printer: Printer,
    /// The last poll, until it is acknowledged.
    records: ShareRecords,
    printed: usize,
}

impl Run {
    /// Polls and prints until a limit is reached. Cancel-safe.
    async fn follow(
        &mut self,
        arguments: &Arguments,
        interrupt: &Interrupt,
    ) -> anyhow::Result<End> {
        let handle = self.consumer.handle();
        for topic in arguments.topics() {
            handle.partitions_for(topic).await?;
        }
        self.consumer.subscribe(arguments.topics()).await?;
        let max_idle = arguments.max_idle();
        let mut idle_since = now();
        let mut hint_after = Some(FIRST_RECORD_WAIT.min(max_idle));
        while !self.printer.has_all() {
            if interrupt.is_set() {
                return Ok(End::Interrupted);
            }
            let left = arguments.max_records().unwrap_or(u64::MAX) - self.printer.writer.records();
            let timeout = POLL.min(max_idle.saturating_sub(now() - idle_since));
            self.records = self
                .consumer
                .poll_at_most(left.try_into().unwrap_or(usize::MAX), timeout)
                .await?;
            if self.records.is_empty() {
                let idle = now() - idle_since;
                if hint_after.is_some_and(|after| idle >= after) {
                    hint_after = None;
                    log::note(
                        "no record yet; a new share group starts at the end of the log, unless its share.auto.offset.reset is earliest",
                    );
                }
                if idle >= max_idle {
                    log::note(format_args!("no record for {max_idle:?} (--timeout-ms)"));
                    break;
                }
                continue;
            }
            for record in &self.records {
                let broker = self
                    .printer
                    .broker(&handle, record.topic_partition())
                    .await?;
                if self.printer.print_one(&record, broker).await? == Reader::Gone {
                    return Ok(End::ReaderGone);
                }
                self.printed += 1;
            }
            if self.accept_printed()? == Reader::Gone {
                return Ok(End::ReaderGone);
            }
            idle_since = now();
            hint_after = None;
        }
        self.consumer.commit().await?.into_result()?;
        Ok(End::Done)
    }

    fn accept_printed(&mut self) -> anyhow::Result<Reader> {
        let records = std::mem::take(&mut self.records);
        let printed = std::mem::take(&mut self.printed);
        let reader = self.printer.writer.flush()?;
        if reader == Reader::Listening {
            for record in records.iter().take(printed) {
                self.consumer
                    .acknowledge(&record, AcknowledgeType::Accept)?;
            }
        }
        Ok(reader)
    }
}
