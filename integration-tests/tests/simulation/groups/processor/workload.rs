//! The producers: a trickle of small batches, and floods that fill the budgets.

use std::cell::Cell;
use std::str::FromStr;

use consumer_app::{Headers, TopicPartition};
use test_broker::{BatchBuilder, ProducerRecord, TestBroker};
use tokio::time::{Instant, sleep};

use super::{Group, millis, partitions, some_partitions};

/// The header with the index of a record's log, which distinguishes a topic from its successor.
pub(super) const LOG_HEADER: &str = "log";
pub(super) const KEYS: i64 = 5;

/// The limit for a record, and for the values of a batch.
const MAX_BYTES: usize = 1_000_000;

/// The sizes of the records in floods.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sizes {
    /// Up to 16 bytes, so that the overhead per record fills the budget.
    Tiny,
    /// Batches of 100-byte records, and now and then one of 30 KB records.
    Bursts,
    /// Every magnitude from 1 byte to 1 MB.
    Mixed,
    /// From 100 KB to 1 MB.
    Large,
}

impl Sizes {
    pub(super) fn random() -> Self {
        [Self::Tiny, Self::Bursts, Self::Mixed, Self::Large][fastrand::usize(..4)]
    }

    /// The number of batches in a flood.
    const fn flood(self) -> usize {
        match self {
            Self::Tiny | Self::Bursts => 15,
            Self::Mixed => 20,
            Self::Large => 7,
        }
    }

    /// The value sizes of one batch.
    fn batch(self) -> Vec<usize> {
        match self {
            Self::Tiny => (0..40).map(|_| fastrand::usize(1..=16)).collect(),
            Self::Bursts if fastrand::u8(..4) == 0 => vec![30_000; 25],
            Self::Bursts => vec![100; 25],
            Self::Mixed => {
                let size = MAX_BYTES.min(1 << fastrand::u8(0..=20));
                vec![size; fastrand::usize(1..=8).min(MAX_BYTES / size)]
            }
            Self::Large => vec![fastrand::usize(100_000..=MAX_BYTES)],
        }
    }
}

pub(super) struct Workload {
    group: Group,
    broker: TestBroker,
    sizes: Sizes,
    bytes: Cell<u64>,
}

impl Workload {
    pub(super) const fn new(group: Group, broker: TestBroker, sizes: Sizes) -> Self {
        Self {
            group,
            broker,
            sizes,
            bytes: Cell::new(0),
        }
    }

    /// The size of all batches so far, as the broker stores and sends them.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes.get()
    }

    /// Produces until `end`. Some partitions stay idle, so that only a commit can preserve their position.
    pub(super) async fn run(&self, end: Instant) -> turmoil::Result {
        let active = some_partitions();
        let mut floods = [(); 2].map(|()| Some(end - millis(0..8_000)));
        while Instant::now() < end {
            self.trickle(&active[fastrand::usize(..active.len())])?;
            for flood in &mut floods {
                if flood.take_if(|at| *at <= Instant::now()).is_some() {
                    self.flood(&active)?;
                }
            }
            sleep(millis(10..200)).await;
        }
        Ok(())
    }

    pub(super) fn flood(&self, partitions: &[TopicPartition]) -> turmoil::Result {
        for _ in 0..self.sizes.flood() {
            self.produce(
                &partitions[fastrand::usize(..partitions.len())],
                &self.sizes.batch(),
            )?;
        }
        Ok(())
    }

    pub(super) fn trickle(&self, partition: &TopicPartition) -> turmoil::Result {
        self.produce(
            partition,
            &vec![1 << fastrand::u8(..8); fastrand::usize(1..8)],
        )
    }

    pub(super) fn trickle_everywhere(&self) -> turmoil::Result {
        partitions()
            .iter()
            .try_for_each(|partition| self.trickle(partition))
    }

    fn produce(&self, partition: &TopicPartition, sizes: &[usize]) -> turmoil::Result {
        let mut checker = self.group.checker();
        let Some((id, log)) = checker.log(partition) else {
            return Ok(());
        };
        let records = sizes.iter().map(|size| {
            ProducerRecord::new(vec![0_u8; *size])
                .key(fastrand::i64(0..KEYS).to_string())
                .header(LOG_HEADER, id.to_string())
        });
        let batch = records
            .fold(BatchBuilder::new(), BatchBuilder::record)
            .build();
        let first = self
            .broker
            .append(partition.topic(), partition.partition(), &batch)?;
        log.produced(sizes.len());
        let (end, bytes) = (log.end(), batch.len() as u64);
        checker.journal.note(format_args!(
            "{partition} receives {first}..{end}, {bytes} bytes"
        ));
        self.bytes.set(self.bytes.get() + bytes);
        Ok(())
    }
}

/// The value of a decimal header.
pub(super) fn number<T: FromStr>(headers: Headers<'_>, name: &str) -> Option<T> {
    str::from_utf8(headers.last(name)?.value()?)
        .ok()?
        .parse()
        .ok()
}
