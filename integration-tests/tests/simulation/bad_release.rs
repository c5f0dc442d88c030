//! With `give_up_when_full`, a processor outlasts a release that fails for a fifth of the keys, at
//! the sizes of a deployment.
//!
//! - In each minute, at least 90 % of the good records that were written have their effect.
//! - No good record becomes a dead letter.
//! - The bad release restarts once, and is then rolled back. In the end each record has exactly one
//!   effect or one letter.
//!
//! A run takes two simulated hours, or `MINUTES`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Output, ProcessorError};
use consumer_app::testing::{self, Link, TestBroker};
use test_broker::ProducerRecord;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, interval, sleep};

const PARTITIONS: usize = 12;
const RECORDS_PER_SECOND: usize = 3_000;
const WRITES_PER_SECOND: usize = 10;
const RECORD_BYTES: usize = 1_000;
const CALL_TIME: Duration = Duration::from_millis(10);
const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Guarantee {
    /// A record's effect is its successful call.
    AtLeastOnce,
    /// A record's effect is its committed output.
    ExactlyOnce,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    Bad,
    Corrected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Good,
    /// The bad release fails for its key.
    Bad,
    Finished,
}

#[derive(Default)]
struct Ledger {
    /// By the id with which each value begins.
    records: Vec<State>,
    good_written: usize,
    effects: usize,
    letters: usize,
    good_letters: usize,
    repeats: usize,
}

impl Ledger {
    fn finish(&mut self, id: usize) -> State {
        let state = std::mem::replace(&mut self.records[id], State::Finished);
        if state == State::Finished {
            self.repeats += 1;
        }
        state
    }

    fn add_effect(&mut self, id: usize) {
        self.effects += 1;
        self.finish(id);
    }

    fn add_letter(&mut self, id: usize) {
        self.letters += 1;
        if self.finish(id) == State::Good {
            self.good_letters += 1;
        }
    }

    fn unfinished(&self) -> usize {
        self.records.len() + self.repeats - self.effects - self.letters
    }
}

fn id_of(value: &[u8]) -> usize {
    usize::from_be_bytes(*value.first_chunk().unwrap())
}

struct Service {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ProcessorError>>,
}

impl Service {
    async fn stop(self) {
        drop(self.stop);
        self.task.await.unwrap().unwrap();
    }
}

#[derive(Clone)]
struct Incident {
    broker: TestBroker,
    ledger: Arc<Mutex<Ledger>>,
    guarantee: Guarantee,
    keys: usize,
}

impl Incident {
    fn new(guarantee: Guarantee, keys: usize) -> Self {
        let broker = TestBroker::builder()
            .topic("in", PARTITIONS as i32)
            .topic("out", 1)
            .topic("letters", 1)
            .request_log(0)
            .start_in_memory()
            .unwrap();
        broker.set_link(Link::default().round_trip(Duration::from_millis(2)));
        Self {
            broker,
            ledger: Arc::default(),
            guarantee,
            keys,
        }
    }

    /// The README's service, with `give_up_when_full`.
    fn deploy(&self, release: Release) -> Service {
        let (stop, stopped) = oneshot::channel();
        let processor = testing::builder(&self.broker)
            .group_id("g")
            .processor(["in"])
            .local()
            .concurrency(64)
            .handler_timeout(10 * SECOND)
            .retry_for(3_600 * SECOND)
            .give_up_when_full()
            .dead_letter_topic("letters")
            .shutdown_on(stopped);
        let (ledger, guarantee) = (Arc::clone(&self.ledger), self.guarantee);
        let handler = move |record: Delivery| {
            let ledger = Arc::clone(&ledger);
            async move {
                sleep(CALL_TIME).await;
                let (id, mut ledger) = (id_of(record.value().unwrap()), ledger.lock().unwrap());
                if release == Release::Bad && ledger.records[id] == State::Bad {
                    return Err(BoxError::from("the currency is unknown"));
                }
                if let Guarantee::AtLeastOnce = guarantee {
                    ledger.add_effect(id);
                }
                Ok(id)
            }
        };
        let task = match guarantee {
            Guarantee::AtLeastOnce => spawn_local(processor.run(move |record| {
                let call = handler(record);
                async move { call.await.map(drop) }
            })),
            Guarantee::ExactlyOnce => {
                spawn_local(processor.exactly_once().run_transform(move |record| {
                    let call = handler(record);
                    let output = |id: usize| [Output::to("out").value(id.to_be_bytes().to_vec())];
                    async move { call.await.map(output) }
                }))
            }
        };
        Service { stop, task }
    }

    async fn write_inputs(self) {
        let mut ticks = interval(SECOND / WRITES_PER_SECOND as u32);
        loop {
            ticks.tick().await;
            let mut ledger = self.ledger.lock().unwrap();
            let mut batches = vec![Vec::new(); PARTITIONS];
            for _ in 0..RECORDS_PER_SECOND / WRITES_PER_SECOND {
                let key = fastrand::usize(..self.keys);
                let mut value = ledger.records.len().to_be_bytes().to_vec();
                value.resize(RECORD_BYTES, 0);
                batches[key % PARTITIONS].push(ProducerRecord::new(value).key(key.to_string()));
                if key.is_multiple_of(5) {
                    ledger.records.push(State::Bad);
                } else {
                    ledger.records.push(State::Good);
                    ledger.good_written += 1;
                }
            }
            for (partition, batch) in (0..).zip(batches) {
                self.broker.produce("in", partition, batch).unwrap();
            }
        }
    }

    /// Counts the new outputs and letters. It deletes those and the committed inputs, which would
    /// take 25 GB.
    fn collect(&self) {
        let mut ledger = self.ledger.lock().unwrap();
        self.take("out", |id| ledger.add_effect(id));
        self.take("letters", |id| ledger.add_letter(id));
        for (name, commit) in self.broker.committed_offsets("g") {
            let (partition, offset) = (name.partition(), commit.offset);
            self.broker.delete_records("in", partition, offset).unwrap();
        }
    }

    fn take(&self, topic: &str, mut count: impl FnMut(usize)) {
        let records = self.broker.records(topic).unwrap();
        for record in &records {
            count(id_of(record.value().unwrap()));
        }
        if let Some(last) = records.last() {
            let end = last.offset() + 1;
            self.broker.delete_records(topic, 0, end).unwrap();
        }
    }

    /// The effects of the next minute, as a percentage of its good records.
    async fn watch_minute(&self) -> usize {
        let totals = || {
            self.collect();
            let ledger = self.ledger.lock().unwrap();
            (ledger.effects, ledger.good_written)
        };
        let (effects_before, written_before) = totals();
        sleep(60 * SECOND).await;
        let (effects, written) = totals();
        100 * (effects - effects_before) / (written - written_before)
    }
}

fn outlast(guarantee: Guarantee, keys: usize) {
    let minutes: usize = std::env::var("MINUTES").map_or(120, |text| text.parse().unwrap());
    fastrand::seed(1);
    testing::run(async {
        let incident = Incident::new(guarantee, keys);
        let traffic = spawn_local(incident.clone().write_inputs());
        let mut service = incident.deploy(Release::Bad);
        let mut lowest = usize::MAX;
        for minute in 0..minutes {
            if minute == minutes / 2 {
                service.stop().await;
                service = incident.deploy(Release::Bad);
            }
            lowest = lowest.min(incident.watch_minute().await);
            assert!(lowest >= 90, "minute {minute} has {lowest} % of the rate");
        }
        service.stop().await;
        traffic.abort();

        let service = incident.deploy(Release::Corrected);
        let deadline = Instant::now() + 600 * SECOND;
        while incident.ledger.lock().unwrap().unfinished() > 0 && Instant::now() < deadline {
            sleep(10 * SECOND).await;
            incident.collect();
        }
        service.stop().await;
        incident.collect();

        let ledger = incident.ledger.lock().unwrap();
        println!(
            "{guarantee:?} with {keys} keys: {} effects and {} letters; the slowest minute has {lowest} % of the rate",
            ledger.effects, ledger.letters
        );
        assert!(ledger.letters > 0, "no partition has filled");
        assert_eq!(ledger.unfinished(), 0, "records are lost");
        assert_eq!(ledger.good_letters, 0, "good records are given up");
        assert_eq!(ledger.repeats, 0, "records are repeated");
    });
}

#[test]
#[ignore = "long; .ci/full bad-release runs it"]
fn good_records_keep_their_rate_with_10_000_keys() {
    outlast(Guarantee::AtLeastOnce, 10_000);
}

#[test]
#[ignore = "long; .ci/full bad-release runs it"]
fn good_records_keep_their_rate_with_a_million_keys() {
    outlast(Guarantee::AtLeastOnce, 1_000_000);
}

#[test]
#[ignore = "long; .ci/full bad-release runs it"]
fn exactly_once_keeps_its_rate_with_10_000_keys() {
    outlast(Guarantee::ExactlyOnce, 10_000);
}

#[test]
#[ignore = "long; .ci/full bad-release runs it"]
fn exactly_once_keeps_its_rate_with_a_million_keys() {
    outlast(Guarantee::ExactlyOnce, 1_000_000);
}
