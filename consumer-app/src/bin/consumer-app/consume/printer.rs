//! Prints the records of a poll within the limits of the command line, and tracks the offsets that
//! may be committed.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use anyhow::Context;
use consumer_app::{Consumer, ConsumerHandle, Error, Record, Records, TopicPartition};

use super::ends::Ends;
#[cfg(feature = "schema-registry")]
use super::registry::Decoder;
use super::{Arguments, now};
use crate::output::{DecodedFields, Header, Reader, RecordView, RecordWriter, Target};
use crate::usage::WrongUsage;

/// How long a partition's broker id is reused.
const BROKER_TTL: Duration = Duration::from_secs(1);

pub(super) struct Printer {
    pub(super) writer: RecordWriter<io::Stdout>,
    /// For each partition, the offset after its last printed record, until that is committed.
    pub(super) printed: BTreeMap<TopicPartition, Option<i64>>,
    /// Whether [`print`](Self::print) was cancelled or failed, so that the last poll must not count
    /// as processed.
    pub(super) is_incomplete: bool,
    #[cfg(feature = "schema-registry")]
    pub(super) decoder: Option<Decoder>,
    max_records: u64,
    stop_time: Option<i64>,
    /// Only `-J` prints broker ids.
    brokers: Option<BTreeMap<TopicPartition, (Option<i32>, Instant)>>,
}

impl Printer {
    pub(super) fn new(arguments: &Arguments) -> Result<Self, WrongUsage> {
        let layout = arguments.format.layout(arguments.dialect())?;
        Ok(Self {
            writer: RecordWriter::new(io::stdout(), layout, Target::of_stdout()),
            printed: BTreeMap::new(),
            is_incomplete: false,
            #[cfg(feature = "schema-registry")]
            decoder: None,
            max_records: arguments.max_records().unwrap_or(u64::MAX),
            stop_time: arguments.stop_time(),
            brokers: arguments.format.envelope.then(BTreeMap::new),
        })
    }

    /// Whether `--max-records` is reached.
    pub(super) fn has_all(&self) -> bool {
        self.writer.records() >= self.max_records
    }

    pub(super) async fn print(
        &mut self,
        consumer: &Consumer,
        records: Records,
        mut ends: Option<&mut Ends>,
    ) -> anyhow::Result<Reader> {
        self.is_incomplete = true;
        for records in records.by_partition() {
            let partition = records.topic_partition();
            let end = ends.as_ref().map_or(i64::MAX, |ends| ends.of(partition));
            let broker = self.broker(consumer, partition).await?;
            let next = self.printed.entry(partition.clone()).or_default();
            for record in records.iter() {
                if record.offset() >= end || self.writer.records() >= self.max_records {
                    break;
                }
                if self
                    .stop_time
                    .is_some_and(|stop| record.timestamp() >= stop)
                    && let Some(ends) = &mut ends
                {
                    ends.finish(consumer, partition).await?;
                    break;
                }
                let decoded = DecodedFields::NONE;
                #[cfg(feature = "schema-registry")]
                let decoded = match &self.decoder {
                    Some(decoder) => &decoder.decode(&record, &mut self.writer).await?,
                    None => decoded,
                };
                let written = self.writer.write(view(&record, broker, decoded));
                let context = || format!("{partition} at offset {}", record.offset());
                if written.with_context(context)? == Reader::Gone {
                    return Ok(Reader::Gone);
                }
                *next = Some(record.offset() + 1);
            }
        }
        self.is_incomplete = false;
        Ok(Reader::Listening)
    }

    /// Prints one record of a share group.
    pub(super) async fn print_one(
        &mut self,
        record: &Record<'_>,
        broker: Option<i32>,
    ) -> anyhow::Result<Reader> {
        let decoded = DecodedFields::NONE;
        #[cfg(feature = "schema-registry")]
        let decoded = match &self.decoder {
            Some(decoder) => &decoder.decode(record, &mut self.writer).await?,
            None => decoded,
        };
        let written = self.writer.write(view(record, broker, decoded));
        written
            .with_context(|| format!("{} at offset {}", record.topic_partition(), record.offset()))
    }

    pub(super) async fn broker(
        &mut self,
        consumer: &ConsumerHandle,
        partition: &TopicPartition,
    ) -> Result<Option<i32>, Error> {
        let Some(brokers) = &mut self.brokers else {
            return Ok(None);
        };
        if let Some(&(broker, expiry)) = brokers.get(partition)
            && now() < expiry
        {
            return Ok(broker);
        }
        let broker = consumer.current_broker(partition).await?;
        brokers.insert(partition.clone(), (broker, now() + BROKER_TTL));
        Ok(broker)
    }

    /// Commits what was printed since the last commit, except for revoked partitions. The writer
    /// must be flushed.
    pub(super) async fn commit(&mut self, consumer: &Consumer) -> Result<(), Error> {
        self.printed
            .retain(|partition, next| next.is_some() && consumer.position(partition).is_some());
        if !self.printed.is_empty() {
            let offsets = self
                .printed
                .iter()
                .filter_map(|(partition, next)| Some((partition.clone(), (*next)?)));
            consumer.commit_offsets(offsets).await?;
            self.printed.clear();
        }
        Ok(())
    }
}

fn view<'a>(
    record: &Record<'a>,
    broker: Option<i32>,
    decoded: &'a DecodedFields,
) -> RecordView<'a, impl Iterator<Item = Header<'a>> + Clone + use<'a>> {
    RecordView {
        topic: record.topic(),
        partition: record.partition(),
        offset: record.offset(),
        timestamp: record.timestamp(),
        timestamp_type: record.timestamp_type(),
        broker,
        decoded,
        key: record.key(),
        value: record.value(),
        headers: record
            .headers()
            .iter()
            .map(|header| (header.key(), header.value())),
    }
}
