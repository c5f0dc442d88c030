//! kacrab's producer, with the settings of the Java peer.

use std::collections::VecDeque;
use std::sync::Arc;

use anyhow::{Result, bail};
use contract::write::{BATCH_BYTES, Input, KEY_BYTES, Style};
use contract::{Arguments, Meter, Tally, crate_version};
use kacrab::producer::{Producer, ProducerRecord};

use crate::CRATE;

/// The most MiB of keys and values that are unacknowledged. `send` never waits: when the default
/// buffer of 32 MiB is full, it moves records to a slower queue without a limit.
const OUTSTANDING_MIB: usize = 24;

pub(crate) async fn run(arguments: &Arguments, style: Style) -> Result<()> {
    let linger = match style {
        Style::Enqueue => "5",
        Style::Single => "0",
        Style::Concurrent => bail!("this peer has no concurrent sends"),
    };
    let own = [
        ("enable.idempotence", "true"),
        ("acks", "all"),
        ("compression.type", arguments.writing.codec.as_str()),
        ("batch.size", &BATCH_BYTES.to_string()),
        ("max.request.size", &(4 << 20).to_string()),
        ("linger.ms", linger),
    ];
    let writer = Writer {
        producer: Producer::from_map(arguments.properties(&own)).await?,
        topic: Arc::from(arguments.topic.as_str()),
        input: Input::read(arguments)?,
        records_per_mib: (1_usize << 20).div_ceil(KEY_BYTES + arguments.writing.size),
    };
    // Without the topic's metadata, records take the slower queue too.
    writer.producer.partitions_for(&arguments.topic).await?;
    for _ in 0..arguments.passes {
        let meter = Meter::begin(arguments)?;
        let mut tally = writer.input.tally();
        if style == Style::Single {
            writer.send_singly(&mut tally).await?;
        } else {
            writer.enqueue().await?;
        }
        meter.end(&crate_version(CRATE)?, &tally)?;
    }
    Ok(writer.producer.close().await?)
}

struct Writer {
    producer: Producer,
    topic: Arc<str>,
    input: Input,
    records_per_mib: usize,
}

impl Writer {
    fn records(&self) -> impl Iterator<Item = ProducerRecord> {
        self.input.records().map(|(key, value)| {
            let record = ProducerRecord::unassigned(Arc::clone(&self.topic));
            record.key(key).value(value)
        })
    }

    async fn send_singly(&self, tally: &mut Tally) -> Result<()> {
        for record in self.records() {
            let stop = tally.stopwatch();
            self.producer.send(record)?.await?;
            stop();
        }
        Ok(())
    }

    async fn enqueue(&self) -> Result<()> {
        let mut one_per_mib = VecDeque::new();
        for (index, record) in self.records().enumerate() {
            let delivery = self.producer.send(record)?;
            if index % self.records_per_mib == 0 {
                one_per_mib.push_back(delivery);
            }
            if one_per_mib.len() > OUTSTANDING_MIB
                && let Some(oldest) = one_per_mib.pop_front()
            {
                oldest.await?;
            }
        }
        Ok(self.producer.flush().await?)
    }
}
