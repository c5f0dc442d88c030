//! Tasks share a transactional producer, whose process crashes and restarts. Besides the rules of
//! [`sends`](super::sends), these hold:
//!
//! - A transaction's records appear together or never. They appear if its commit has returned `Ok`,
//!   and do not if it has returned `Aborted` or was never called.
//! - No error is fatal, except for a producer that its successor or its own late InitProducerId has
//!   fenced.
//! - After all of that, the producer can still commit.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use consumer_app::producer::{FatalError, Producer, Transaction, TransactionError};
use futures_util::future::try_join_all;
use tokio::time::{sleep, timeout};

use super::draw::{self, Pace, Rate, one_in};
use super::members::{self, Members, Process};
use super::outputs::{OutputId, Outputs};
use super::sends::Sends;
use super::states::RareState;
use super::wire::Wire;
use super::world::World;

/// What the application knows about the end of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    NotCommitted,
    Unknown,
    Committed,
}

#[derive(Debug)]
struct Attempt {
    records: Vec<OutputId>,
    verdict: Verdict,
}

#[derive(Debug)]
struct Plan {
    tasks: usize,
    /// The most records in a transaction.
    records: usize,
    /// Whether each transaction has that many.
    are_equal: bool,
    pace: Pace,
    /// How often the application aborts a transaction, drops it, or drops the future of its commit.
    abandons: Rate,
}

struct Run {
    world: Arc<World>,
    plan: Plan,
    outputs: Outputs,
    sends: Sends,
    attempts: Mutex<Vec<Attempt>>,
    /// How many producers have been started. Each fences the earlier ones, and may be fenced by
    /// their late requests.
    producers: AtomicUsize,
    /// How many tasks have found no more records to send, and have then committed a probe.
    idle_tasks: AtomicUsize,
}

pub(super) async fn run(world: &Arc<World>) -> Result<()> {
    let outputs = Outputs::create(world);
    let plan = Plan {
        tasks: draw::size(1..=3),
        // A transaction costs as much as dozens of records, so their number is limited.
        records: draw::size(outputs.count.div_ceil(20)..=outputs.count),
        are_equal: one_in(2),
        pace: Pace::draw(outputs.count, world.scale.time / 4),
        abandons: Rate::in_one_run_of(2, 2..=10),
    };
    world.note(format_args!("{plan:?}"));
    let run = Arc::new(Run {
        world: Arc::clone(world),
        plan,
        outputs,
        sends: Sends::default(),
        attempts: Mutex::default(),
        producers: AtomicUsize::new(0),
        idle_tasks: AtomicUsize::new(0),
    });
    let own = Arc::clone(&run);
    let members = Members::start(world, 1, move |process| Arc::clone(&own).serve(process));
    let work = world.until(|| run.idle_tasks.load(Ordering::SeqCst) >= run.plan.tasks);
    (world.faults)
        .during(world, |event| members.on_event(event), work)
        .await;
    members.stop().await?;
    world.transactions_ended().await;
    run.check_results()
}

/// Begins a transaction as the guide does.
pub(super) async fn begin(producer: &Producer) -> Result<Transaction, TransactionError> {
    loop {
        match producer.begin().await {
            Err(TransactionError::Fatal(FatalError::BeginTimedOut { .. })) => {}
            result => return result,
        }
    }
}

impl Run {
    async fn start_producer(&self, wire: &Wire) -> Result<Producer> {
        self.producers.fetch_add(1, Ordering::SeqCst);
        let builder = self.world.settings.producer(wire.builder());
        members::start_producer(&self.world, builder.set("transactional.id", "id")).await
    }

    /// Runs the tasks of a process. If its producer is fenced, it starts another, as a supervisor
    /// would.
    async fn serve(self: Arc<Self>, process: Arc<Process>) -> Result<()> {
        while !process.is_signalled() {
            let producer = self.start_producer(&process.wire).await?;
            let tasks = (0..self.plan.tasks).map(|_| {
                let task = Arc::clone(&self).transact_all(Arc::clone(&process), producer.clone());
                self.world.spawn(task)
            });
            let mut is_fenced = false;
            for result in try_join_all(tasks).await? {
                match result {
                    Ok(()) => {}
                    Err(TransactionError::Fatal(FatalError::Fenced))
                        if self.producers.load(Ordering::SeqCst) > 1
                            || process.wire.may_fence_itself() =>
                    {
                        is_fenced = true;
                    }
                    Err(error) => bail!(error),
                }
            }
            if !is_fenced {
                process.signalled().await;
            }
            // The records that fail at the close belong to transactions, whose verdicts are known.
            drop(producer.close(self.world.settings.request_timeout()).await);
        }
        Ok(())
    }

    async fn transact_all(
        self: Arc<Self>,
        process: Arc<Process>,
        producer: Producer,
    ) -> Result<(), TransactionError> {
        while self.sends.all().len() < self.outputs.count {
            let Some(transaction) = process.unless_signalled(begin(&producer)).await else {
                return Ok(());
            };
            self.transact(transaction?).await?;
            self.world.progress();
        }
        if let Some(result) = process.unless_signalled(self.probe(&producer)).await {
            result?;
            self.idle_tasks.fetch_add(1, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Returns only fatal errors.
    async fn transact(self: &Arc<Self>, transaction: Transaction) -> Result<(), TransactionError> {
        let number = {
            let mut attempts = self.attempts.lock().unwrap();
            attempts.push(Attempt {
                records: Vec::new(),
                verdict: Verdict::NotCommitted,
            });
            attempts.len() - 1
        };
        self.fill(number, &transaction).await;
        let conclude = |verdict| self.attempts.lock().unwrap()[number].verdict = verdict;
        let patience = match self.plan.abandons.occurs() {
            false => Duration::MAX,
            true if one_in(3) => return transaction.abort().await,
            true if one_in(2) => return Ok(()),
            true => (self.world.cluster.round_trip).mul_f64(5.0 * fastrand::f64()),
        };
        conclude(Verdict::Unknown);
        let Ok(result) = timeout(patience, transaction.commit()).await else {
            return Ok(());
        };
        (self.world).note(format_args!("transaction {number}: {result:?}"));
        match result {
            Ok(()) => conclude(Verdict::Committed),
            Err(TransactionError::Aborted(_)) => {
                self.world.reach(RareState::AbortedCommit);
                conclude(Verdict::NotCommitted);
            }
            Err(TransactionError::Unknown) => self.world.reach(RareState::UnknownOutcome),
            Err(fatal) => return Err(fatal),
        }
        Ok(())
    }

    async fn fill(self: &Arc<Self>, number: usize, transaction: &Transaction) {
        let world = &self.world;
        let count = match self.plan.are_equal {
            true => self.plan.records,
            false => fastrand::usize(1..=self.plan.records),
        };
        for _ in 0..count {
            self.plan.pace.step().await;
            let id = self.sends.begin(world);
            self.attempts.lock().unwrap()[number].records.push(id);
            match transaction.enqueue_with_receipt(self.outputs.get(id)).await {
                Ok(receipt) => {
                    self.sends.admitted(world, id);
                    let run = Arc::clone(self);
                    world.spawn(async move { run.sends.ended(&run.world, id, receipt.await) });
                }
                Err(error) => return self.sends.ended(world, id, Err(error)),
            }
        }
    }

    /// Commits an empty record, with as many attempts as it takes.
    async fn probe(&self, producer: &Producer) -> Result<(), TransactionError> {
        loop {
            let transaction = begin(producer).await?;
            let probe = fastrand::choice(Vec::from_iter(self.outputs.probes())).unwrap();
            // The commit returns the cause of a failure.
            drop(transaction.enqueue(probe).await);
            match transaction.commit().await {
                Err(TransactionError::Aborted(_) | TransactionError::Unknown) => {
                    sleep(self.world.scale.time / 100).await;
                }
                result => return result,
            }
        }
    }

    fn check_results(&self) -> Result<()> {
        let places = self.sends.compare(&self.outputs.read_logs(&self.world)?)?;
        for (number, attempt) in self.attempts.lock().unwrap().iter().enumerate() {
            let Attempt { records, verdict } = attempt;
            let visible = records.iter().filter(|id| places.contains_key(id)).count();
            let is_right = match verdict {
                Verdict::NotCommitted => visible == 0,
                Verdict::Unknown => visible == 0 || visible == records.len(),
                Verdict::Committed => visible == records.len(),
            };
            ensure!(
                is_right,
                "transaction {number} is {verdict:?}, and {visible} of its {} records are visible",
                records.len()
            );
        }
        Ok(())
    }
}
