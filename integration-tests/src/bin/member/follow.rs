//! The member outside any group, for suites that observe a consumer's CPU time, log and output. It
//! runs until it is killed.
//!
//! It prints `records PARTITION FIRST LAST` for each range of consecutive offsets and `error TEXT`
//! for each failed poll.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::Result;
use consumer_app::{ConsumerBuilder, Records, TopicPartition};

/// `pause` is the sleep after each poll.
pub(crate) async fn run(
    builder: ConsumerBuilder,
    partitions: Vec<TopicPartition>,
    pause: Duration,
) -> Result<()> {
    let mut consumer = builder.build().await?;
    consumer.assign(partitions).await?;
    let mut out = io::stdout().lock();
    loop {
        match consumer.poll(Duration::from_secs(1)).await {
            Ok(records) => print(&records, &mut out)?,
            Err(error) => writeln!(out, "error {error}")?,
        }
        out.flush()?;
        tokio::time::sleep(pause).await;
    }
}

fn print(records: &Records, out: &mut impl Write) -> io::Result<()> {
    let mut run: Option<(i32, i64, i64)> = None;
    for record in records {
        run = match run {
            Some((partition, first, last))
                if partition == record.partition() && last + 1 == record.offset() =>
            {
                Some((partition, first, record.offset()))
            }
            former => {
                if let Some((partition, first, last)) = former {
                    writeln!(out, "records {partition} {first} {last}")?;
                }
                Some((record.partition(), record.offset(), record.offset()))
            }
        };
    }
    if let Some((partition, first, last)) = run {
        writeln!(out, "records {partition} {first} {last}")?;
    }
    Ok(())
}
