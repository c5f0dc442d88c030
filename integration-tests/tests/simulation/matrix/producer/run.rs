//! Sends numbered records through a scenario's faults, and notes what the application and the
//! broker have seen.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use consumer_app::producer::{
    FatalError, FlushError, Output, Producer, Receipt, SendError, Transaction, TransactionError,
    Written,
};
use consumer_app::{ConsumerBuilder, testing};
use futures_util::future::join_all;
use test_broker::{ApiKey, TestBroker};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};

use super::axes::{
    Acks, Caller, Cluster, Connection, Ending, InFlight, Linger, Neighbour, Placement, Scenario,
    Sizes, Tasks, Validity,
};
use super::faults;
use crate::matrix::world::{SECOND, millis};

pub(super) const MAIN: &str = "main";
/// No fault concerns this topic or its leader.
pub(super) const CALM: &str = "calm";
pub(super) const ID: &str = "id";
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_millis(300);
/// A time in microseconds, which the broker rejects as a timestamp.
const FAR_AHEAD: i64 = 1_700_000_000_000_000;
pub(super) const RECORDS: usize = 96;
/// The transaction during whose commit `Ending::CloseDuringCommit` closes the producer.
pub(super) const CLOSED_COMMIT: usize = 3;
const PER_TRANSACTION: usize = 6;

/// One attempt to send a record. Its index is in the record's header.
#[derive(Debug)]
pub(super) struct Send {
    pub(super) topic: &'static str,
    /// The size of its value, each byte of which is its index.
    pub(super) size: Option<usize>,
    pub(super) has_invalid_timestamp: bool,
    pub(super) called: Duration,
    /// The time, and its position among all admissions.
    pub(super) admitted: Option<(Duration, usize)>,
    pub(super) result: Option<(Duration, Result<Written, SendError>)>,
    pub(super) transaction: Option<usize>,
    /// The offset of the poll loop's input.
    pub(super) input: Option<i64>,
}

/// A record that a `read_committed` consumer sees.
#[derive(Debug)]
pub(super) struct Logged {
    pub(super) send: usize,
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) is_unchanged: bool,
}

pub(super) struct History {
    pub(super) scenario: Scenario,
    pub(super) sends: Vec<Send>,
    /// The result of each commit; `None` for a transaction that was aborted or dropped.
    pub(super) transactions: Vec<Option<Result<(), TransactionError>>>,
    /// When each commit has returned, and whether it has succeeded.
    pub(super) commits: Vec<(Duration, bool)>,
    /// One for each topic, including deleted ones.
    pub(super) logs: Vec<Vec<Logged>>,
    pub(super) committed_input: i64,
    /// Whether a transaction still holds back readers, long after its timeout.
    pub(super) has_open_transaction: bool,
    /// When the last request that a fault can have hit has ended.
    pub(super) calm_since: Duration,
    /// How many requests have met a reset or dropped connection.
    pub(super) connection_hits: u64,
    pub(super) closed: Option<Duration>,
    /// When the final flush or close has returned, and its result.
    pub(super) flushed: Option<(Duration, Result<(), FlushError>)>,
    pub(super) held_after_flush: u64,
    /// The times of the health checks that have named no problem.
    pub(super) healthy: Vec<Duration>,
}

pub(super) struct Run {
    pub(super) scenario: Scenario,
    pub(super) broker: TestBroker,
    start: Instant,
    admissions: Cell<usize>,
    history: RefCell<History>,
}

pub(super) fn create_main(broker: &TestBroker, scenario: Scenario, partitions: i32) {
    broker
        .create_topic_with(
            MAIN,
            partitions,
            [("max.message.bytes", &*scenario.topic_limit().to_string())],
        )
        .unwrap();
}

fn cluster(scenario: Scenario) -> TestBroker {
    let mut builder = TestBroker::builder()
        .nodes(3)
        .request_log(0)
        .topic(CALM, 1)
        .topic("in", 1)
        .transaction_version(1 + i16::from(scenario.cluster == Cluster::Current));
    if scenario.cluster == Cluster::Old {
        builder = builder
            .transaction_partition_verification(false)
            .api_versions(ApiKey::Produce, 3..=8)
            .api_versions(ApiKey::Metadata, 0..=9)
            .api_versions(ApiKey::Fetch, 4..=12);
    }
    let broker = builder.start_in_memory().unwrap();
    create_main(&broker, scenario, 3);
    broker.produce("in", 0, ["input"; RECORDS / 2]).unwrap();
    broker.move_transaction_coordinator(ID, 1).unwrap();
    broker.move_coordinator("g", 1).unwrap();
    broker.set_link(test_broker::Link::default().round_trip(scenario.round_trip()));
    broker
}

/// Begins a transaction as the guide does; `None` after a fatal error.
async fn begin(producer: &Producer) -> Option<Transaction> {
    loop {
        match producer.begin().await {
            Err(TransactionError::Fatal(FatalError::BeginTimedOut { .. })) => {}
            result => return result.ok(),
        }
    }
}

impl Run {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(super) fn place_leaders(&self) {
        for (topic, partition) in [(CALM, 0), ("in", 0), (MAIN, 0), (MAIN, 1), (MAIN, 2)] {
            // The last node may be down.
            drop(self.broker.move_leader(topic, partition, partition + 1));
        }
    }

    fn builder(&self) -> ConsumerBuilder {
        let time = REQUEST_TIMEOUT.as_millis().to_string();
        testing::builder(&self.broker)
            .set("request.timeout.ms", &time)
            .set("socket.connection.setup.timeout.ms", &time)
            .set("metadata.max.age.ms", "4000")
    }

    pub(super) fn start_producer(&self) -> Producer {
        let scenario = self.scenario;
        let builder = match scenario.connection {
            Connection::Dropped => self.builder().set("request.timeout.ms", "30000"),
            Connection::Stable | Connection::Reset => self.builder(),
        };
        let builder = match scenario.acks {
            Acks::All => builder,
            Acks::Leader => builder.set("acks", "1").set("allow.leader.acks", "true"),
        };
        builder
            .set("compression.type", &format!("{:?}", scenario.codec))
            .set(
                "queue.buffering.max.kbytes",
                &(scenario.memory_bytes() >> 10).to_string(),
            )
            .set(
                "linger.ms",
                if scenario.linger == Linger::Long {
                    "150"
                } else {
                    "0"
                },
            )
            .set(
                "delivery.timeout.ms",
                &scenario.delivery_timeout().as_millis().to_string(),
            )
            .set(
                "max.in.flight",
                if scenario.in_flight == InFlight::One {
                    "1"
                } else {
                    "5"
                },
            )
            .set("max.block.ms", "3000")
            .set(
                "max.request.size",
                &(scenario.topic_limit() + 15_000).to_string(),
            )
            .set("transaction.timeout.ms", "6000")
            .set(
                "transactional.id",
                if scenario.is_transactional() { ID } else { "" },
            )
            .spawn_producer_local()
            .unwrap()
    }

    pub(super) fn read_log(&self, topic: &str) {
        let (mut history, mut log) = (self.history.borrow_mut(), Vec::new());
        for (partition, records) in (0..).map_while(|partition| {
            Some((
                partition,
                self.broker.partition_records(topic, partition).ok()?,
            ))
        }) {
            let offsets = self.broker.offsets(topic, partition).unwrap();
            history.has_open_transaction |= offsets.last_stable_offset < offsets.log_end_offset;
            for record in records {
                let send =
                    crate::matrix::traffic::id_of(record.headers().iter().next().unwrap().value());
                let is_unchanged = record.value().map(|value| value.to_vec())
                    == history.sends[send].size.map(|size| vec![send as u8; size]);
                log.push(Logged {
                    send,
                    partition,
                    offset: record.offset(),
                    is_unchanged,
                });
            }
        }
        history.logs.push(log);
    }

    fn output(&self, topic: &'static str) -> (usize, Output) {
        let sends = &mut self.history.borrow_mut().sends;
        let index = sends.len();
        let size = match (self.scenario.sizes, index % 19) {
            _ if topic == CALM => Some(10),
            (Sizes::Mixed, 3) => None,
            (Sizes::Mixed, 7) => Some(self.scenario.topic_limit() + 1),
            (Sizes::Mixed, 9) => Some(50_000),
            (Sizes::Large, _) => Some(9_000),
            (Sizes::Growing, _) if index.is_multiple_of(4) => Some(101_000 + 500 * index),
            (Sizes::Small | Sizes::Mixed | Sizes::Growing, rest) => Some(rest),
        };
        // The gap between the invalid records lets some transactions commit.
        let has_invalid_timestamp = self.scenario.validity == Validity::ManyInvalid
            && topic == MAIN
            && matches!(index % 19, 1 | 2 | 4 | 6);
        sends.push(Send {
            topic,
            size,
            has_invalid_timestamp,
            called: self.now(),
            admitted: None,
            result: None,
            transaction: None,
            input: None,
        });
        let output = Output::to(topic).header("index", index.to_be_bytes().to_vec());
        let output = match has_invalid_timestamp {
            true => output.timestamp(FAR_AHEAD),
            false => output,
        };
        let output = size
            .into_iter()
            .fold(output, |output, size| output.value(vec![index as u8; size]));
        (
            index,
            match self.scenario.placement {
                Placement::Keyed => output.key(index.to_string()),
                Placement::Explicit if topic == MAIN => {
                    output.partition(fastrand::i32(0..4).min(2))
                }
                Placement::Keyless | Placement::Explicit => output,
            },
        )
    }

    fn admitted(&self, index: usize) {
        self.history.borrow_mut().sends[index].admitted = Some((
            self.now(),
            self.admissions.replace(self.admissions.get() + 1),
        ));
    }

    fn resolved(&self, index: usize, result: Result<Written, SendError>) {
        self.history.borrow_mut().sends[index].result = Some((self.now(), result));
    }

    async fn send(self: &Rc<Self>, producer: &Producer, topic: &'static str, caller: Caller) {
        let (index, output) = self.output(topic);
        let admission: Result<Receipt, SendError> = match caller {
            Caller::TryEnqueue => producer.try_enqueue(output),
            Caller::Forgetful => match timeout(millis(0..200), producer.enqueue(output)).await {
                Ok(admission) => admission,
                Err(_) => return,
            },
            _ => producer.enqueue(output).await,
        };
        let receipt = match admission {
            Ok(receipt) => receipt,
            Err(error) => return self.resolved(index, Err(error)),
        };
        self.admitted(index);
        let run = Rc::clone(self);
        let result = async move { run.resolved(index, receipt.await) };
        match caller {
            _ if caller.drops_receipts() => {}
            Caller::Send => result.await,
            _ => drop(spawn_local(result)),
        }
    }

    /// Returns whether the producer can continue.
    async fn transact(
        &self,
        producer: &Producer,
        transaction: Transaction,
        inputs: Vec<Option<i64>>,
    ) -> bool {
        let number = self.history.borrow().transactions.len();
        self.history.borrow_mut().transactions.push(None);
        for input in inputs {
            let (index, output) = self.output(MAIN);
            self.history.borrow_mut().sends[index].transaction = Some(number);
            self.history.borrow_mut().sends[index].input = input;
            if transaction.enqueue(output).await.is_ok() {
                self.admitted(index);
            }
            sleep(millis(0..60)).await;
        }
        let result = match number % 6 {
            2 => transaction.abort().await,
            5 => Ok(()),
            _ => {
                let close = async {
                    if self.scenario.ending == Ending::CloseDuringCommit && number == CLOSED_COMMIT
                    {
                        self.close_during_commit(producer).await;
                    }
                };
                let (result, ()) = tokio::join!(biased; transaction.commit(), close);
                self.history.borrow_mut().transactions[number] = Some(result.clone());
                self.history
                    .borrow_mut()
                    .commits
                    .push((self.now(), result.is_ok()));
                result
            }
        };
        !matches!(result, Err(TransactionError::Fatal(_)))
    }

    async fn close_during_commit(&self, producer: &Producer) {
        if fastrand::bool() {
            // A commit takes up to five round trips.
            sleep(self.scenario.round_trip().mul_f64(5.0 * fastrand::f64())).await;
        }
        self.history.borrow_mut().closed = Some(self.now());
        let result = producer.close(200 * SECOND).await;
        self.history.borrow_mut().flushed = Some((self.now(), result));
    }

    async fn copy(&self, producer: &Producer) {
        let builder = self
            .builder()
            .group_id("g")
            .set("enable.auto.commit", "false")
            .set("max.poll.records", &PER_TRANSACTION.to_string());
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["in"]).await.unwrap();
        let committed = || Some(self.broker.committed("g", "in", 0)?.offset);
        while committed() < Some(RECORDS as i64 / 2) {
            let records = consumer.poll(5 * SECOND).await.unwrap();
            let Some(mut transaction) = begin(producer).await else {
                return;
            };
            transaction.add_inputs(&consumer, &records);
            if !self
                .transact(
                    producer,
                    transaction,
                    records.iter().map(|record| Some(record.offset())).collect(),
                )
                .await
            {
                return;
            }
            sleep(self.scenario.fault_time() / 20).await;
        }
    }

    /// Most records meet the start of the faults in quick succession, and the others are spread
    /// over their length.
    async fn task(self: &Rc<Self>, producer: &Producer, tasks: usize) {
        let (scenario, count) = (self.scenario, RECORDS / tasks);
        match scenario.caller {
            Caller::PollLoop => self.copy(producer).await,
            Caller::Transactions => {
                for _ in 0..count / PER_TRANSACTION {
                    let Some(transaction) = begin(producer).await else {
                        return;
                    };
                    self.transact(producer, transaction, vec![None; PER_TRANSACTION])
                        .await;
                }
            }
            caller => {
                for sent in 0..count {
                    self.send(producer, MAIN, caller).await;
                    sleep(match 3 * sent < 2 * count {
                        true => millis(0..70) * tasks as u32,
                        false => scenario.fault_time() * 3 / count as u32,
                    })
                    .await;
                }
            }
        }
    }

    async fn observe(self: &Rc<Self>, producer: &Producer) {
        loop {
            if !self.scenario.is_transactional() && self.scenario.neighbour == Neighbour::CalmTopic
            {
                self.send(producer, CALM, Caller::TryEnqueue).await;
            }
            sleep(2 * SECOND).await;
            if producer.health().await.problems.is_empty() {
                self.history.borrow_mut().healthy.push(self.now());
            }
        }
    }

    async fn direct(self: &Rc<Self>) {
        let (scenario, producer) = (self.scenario, self.start_producer());
        let tasks = if scenario.tasks == Tasks::One { 1 } else { 16 };
        let report = |result| self.history.borrow_mut().flushed = Some((self.now(), result));
        let faults = async {
            let inflicted = join_all(scenario.faults().map(|fault| faults::inflict(self, fault)));
            let (.., hits) = tokio::join!(biased; faults::refuse_ids(self), inflicted, faults::disturb_connection(self));
            self.history.borrow_mut().connection_hits = hits;
            self.history.borrow_mut().calm_since = self.now() + REQUEST_TIMEOUT;
        };
        let application = async move {
            let early_close = async {
                if scenario.ending == Ending::CloseDuringFaults {
                    sleep(millis(1_000..2_500)).await;
                    self.history.borrow_mut().closed = Some(self.now());
                    report(producer.close(CLOSE_TIMEOUT).await);
                }
            };
            let work = async {
                tokio::join!(
                    join_all((0..tasks).map(|_| self.task(&producer, tasks))),
                    early_close
                );
            };
            tokio::select! { biased; () = work => {} () = self.observe(&producer) => {} }
            if scenario.caller == Caller::SharedHandle {
                // This flush ends first, and must not take the failures from the final one.
                spawn_local(producer.flush());
            }
            match scenario.ending {
                Ending::Flush => {
                    report(producer.flush().await);
                    sleep(scenario.fault_time() + 3 * REQUEST_TIMEOUT).await;
                    let metrics = producer.metrics().await.unwrap();
                    self.history.borrow_mut().held_after_flush =
                        metrics.buffer_total_bytes - metrics.buffer_available_bytes;
                }
                Ending::Close => report(producer.close(200 * SECOND).await),
                Ending::Drop | Ending::CloseDuringFaults | Ending::CloseDuringCommit => {}
            }
        };
        timeout(900 * SECOND, async {
            tokio::join!(biased; faults, application)
        })
        .await
        .expect("G1: the application hangs");
        // Late requests land, and open transactions time out.
        sleep(100 * SECOND).await;
        [MAIN, CALM]
            .into_iter()
            .for_each(|topic| self.read_log(topic));
        self.history.borrow_mut().committed_input = self
            .broker
            .committed("g", "in", 0)
            .map_or(0, |found| found.offset);
    }
}

pub(super) fn run(scenario: Scenario) -> History {
    let run = testing::run(async {
        fastrand::seed(scenario.seed);
        let history = History {
            scenario,
            sends: Vec::new(),
            transactions: Vec::new(),
            commits: Vec::new(),
            logs: Vec::new(),
            committed_input: 0,
            has_open_transaction: false,
            calm_since: Duration::ZERO,
            connection_hits: 0,
            closed: None,
            flushed: None,
            held_after_flush: 0,
            healthy: Vec::new(),
        };
        let run = Rc::new(Run {
            scenario,
            broker: cluster(scenario),
            start: Instant::now(),
            admissions: Cell::new(0),
            history: RefCell::new(history),
        });
        run.place_leaders();
        run.direct().await;
        assert_eq!(run.broker.counters().reused_sequences, 0, "{scenario}");
        run
    });
    Rc::into_inner(run).unwrap().history.into_inner()
}
