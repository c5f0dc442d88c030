//! The Fetch requests that a compacted log takes, with small and large polls.
//!
//! A consumer that mistakes a gap between two offsets for a change of position discards its buffer,
//! and fetches the same records again. Small polls make that worse, because more of them end at a
//! gap.

use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::testing::test_broker::NodeCounters;
use consumer_app::testing::{self, Link, TestBroker, builder};

use crate::cluster::{POLL_TIMEOUT, TOPIC, VALUE, simulate, start_consumer};
use crate::table::{self, kib};

const MAX_POLL_RECORDS: [usize; 2] = [1, 500];
const RECORDS: usize = 20_000;
const RECORDS_PER_BATCH: usize = 20;
const KEYS: u32 = 10_000;
const ROUND_TRIP: Duration = Duration::from_millis(2);

struct Measured {
    max_poll_records: usize,
    offsets: Vec<i64>,
    polls: usize,
    broker: NodeCounters,
}

impl Measured {
    fn row(&self) -> [String; 6] {
        let gaps = self.offsets.windows(2).filter(|pair| pair[1] > pair[0] + 1);
        [
            self.max_poll_records.to_string(),
            self.offsets.len().to_string(),
            gaps.count().to_string(),
            self.polls.to_string(),
            self.broker.fetch_requests.to_string(),
            kib(self.broker.record_bytes_sent),
        ]
    }
}

pub(crate) fn report() -> Result<()> {
    println!(
        "\nCOMPACTION GAPS\n\n\
         The application reads what compaction has left of {RECORDS} records with random keys."
    );
    let mut rows = Vec::new();
    for max_poll_records in MAX_POLL_RECORDS {
        rows.push(simulate(measure(max_poll_records))?.row());
    }
    table::print(
        [
            "max.poll.records",
            "records",
            "gaps",
            "polls",
            "Fetch requests",
            "fetched KiB",
        ],
        rows,
    );
    println!(
        "If a poll that ends at a gap caused another fetch, the first row would have far more requests."
    );
    Ok(())
}

async fn measure(max_poll_records: usize) -> Result<Measured> {
    let broker = testing::broker(TOPIC, 1);
    broker.set_link(Link::default().round_trip(ROUND_TRIP));
    let remaining = write_compacted_log(&broker)?;
    let settings = builder(&broker).set("max.poll.records", &max_poll_records.to_string());
    let mut consumer = start_consumer(settings, TOPIC, 1).await?;

    let mut offsets = Vec::new();
    let mut polls = 0;
    while offsets.len() < remaining.len() {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        ensure!(
            !records.is_empty(),
            "the consumer stalled after {} records",
            offsets.len()
        );
        offsets.extend(records.iter().map(|record| record.offset()));
        polls += 1;
    }
    ensure!(
        offsets == remaining,
        "the delivered offsets differ from those in the log"
    );
    Ok(Measured {
        max_poll_records,
        offsets,
        polls,
        broker: broker.counters(),
    })
}

/// Returns the offsets that remain.
fn write_compacted_log(broker: &TestBroker) -> Result<Vec<i64>> {
    let mut keys = fastrand::Rng::with_seed(1);
    for _ in 0..RECORDS / RECORDS_PER_BATCH {
        let batch = (0..RECORDS_PER_BATCH).map(|_| (keys.u32(..KEYS).to_string(), VALUE));
        broker.produce(TOPIC, 0, batch)?;
    }
    broker.compact(TOPIC, 0)?;
    let log = broker.records(TOPIC)?;
    Ok(log.iter().map(|record| record.offset()).collect())
}
