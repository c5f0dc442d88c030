//! One cell of the fault matrix for the producer's APIs: a pipeline that copies each input to two
//! partitions with different leaders.
//!
//! - The fault fires, and the processor shows the cell's [`Reaction`].
//! - When the fault is over, it commits all inputs without a second handler call. If it has
//!   stopped, a successor does.
//! - Each output is visible once and in order, and no transaction stays open.
//! - The rate of requests is bounded.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use consumer_app::ErrorCode;
use consumer_app::processor::{BoxError, Delivery, Output, ProcessorError, ProcessorHandle};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use super::scenario::{
    COORDINATOR, DEADLINE, LEADER, RECORD_INTERVAL, REQUESTS, Rate, Verdict, configure, inject,
    print_requests, require, start_broker,
};
use super::table::{Activity, Cell, Failure, Frequency, Mode, Reaction, Writes};
use crate::support::produce;

const TICK: Duration = Duration::from_millis(500);

/// The default of `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The leaders of the output partitions.
const LEADERS: [i32; 2] = [LEADER, COORDINATOR];

/// Java retries CONCURRENT_TRANSACTIONS every 20 ms, because markers are usually written within
/// that time.
const CONCURRENT_REQUESTS: Rate = Rate {
    burst: REQUESTS.burst,
    per_second: REQUESTS.per_second + 50,
};

pub(super) async fn check(cell: Cell, writes: Writes, verbose: bool) -> Verdict {
    let version = if writes == Writes::V1 { 1 } else { 2 };
    let broker = start_broker(
        TestBroker::builder()
            .topic("out", 2)
            .transaction_version(version),
        cell,
    );
    for (partition, node) in (0..).zip(LEADERS) {
        broker.move_leader("out", partition, node).unwrap();
    }
    let mut pipeline = Pipeline {
        cell,
        writes,
        broker,
        started: Instant::now(),
        next_record: Instant::now(),
        inputs: 0,
    };
    let verdict = timeout(10 * DEADLINE, pipeline.run()).await;
    if verbose {
        print_requests(cell, &pipeline.broker);
    }
    verdict.unwrap_or_else(|_| Err("the processor did not shut down".to_owned()))
}

struct Pipeline {
    cell: Cell,
    writes: Writes,
    broker: TestBroker,
    started: Instant,
    next_record: Instant,
    inputs: i64,
}

/// A running processor.
struct Instance {
    handle: ProcessorHandle,
    calls: Arc<AtomicI64>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ProcessorError>>,
}

impl Instance {
    async fn stop(self) -> Result<(), ProcessorError> {
        drop(self.stop);
        self.task.await.unwrap()
    }
}

impl Pipeline {
    async fn run(&mut self) -> Verdict {
        let instance = self.start();
        if self.cell.activity != Activity::Starting {
            self.catch_up(&instance).await?;
            require(self.is_committed(), || {
                "nothing was committed before the fault".to_owned()
            })?;
        }
        let fault = inject(&self.broker, self.cell);
        self.provoke();
        // A fault that makes the producer wait or retry outlasts the timeout of its transaction or
        // write.
        let observed = match (self.cell.frequency, self.cell.failure) {
            (Frequency::Permanent, _) if self.writes == Writes::Idempotent => DEADLINE,
            (Frequency::Permanent, Failure::Code(_))
                if self.cell.reaction() == Reaction::Recover =>
            {
                RECORD_INTERVAL
            }
            (Frequency::Permanent, _)
            | (_, Failure::NoResponse | Failure::NoResponseAfterApplying | Failure::LateRequest) => {
                TRANSACTION_TIMEOUT + 2 * TICK
            }
            (Frequency::Once, _) => RECORD_INTERVAL / 2,
        };
        self.next_record = Instant::now();
        let end = Instant::now() + observed;
        while Instant::now() < end && !instance.task.is_finished() {
            if Instant::now() >= self.next_record {
                self.produce();
            }
            self.tick().await?;
        }
        let fault = fault.get().filter(|id| self.broker.fault_hits(**id) > 0);
        self.broker
            .remove_fault(*fault.ok_or("the fault did not fire")?);
        self.catch_up(&instance).await?;

        let (calls, transactions) = (
            instance.calls.load(Ordering::Relaxed),
            instance.handle.metrics().transactions,
        );
        let result = instance.stop().await;
        self.check_reaction(&result, transactions.map_or(0, |totals| totals.aborts))?;
        if result.is_ok() {
            require(calls == self.inputs, || {
                format!("{calls} calls for {} inputs", self.inputs)
            })?;
        } else {
            // An instance that cannot reach its coordinator leaves the abort to it.
            if self.cell.failure == Failure::Authentication {
                sleep(TRANSACTION_TIMEOUT).await;
            }
            let successor = self.start();
            self.catch_up(&successor).await?;
            successor
                .stop()
                .await
                .map_err(|error| format!("the successor stopped: {error}"))?;
        }
        self.check_outputs(result.is_err())
    }

    fn start(&self) -> Instance {
        let mut processor = configure(&self.broker, self.cell)
            .processor(["t"])
            .local()
            .concurrency(1)
            .commit_interval(TICK);
        if self.writes != Writes::Idempotent {
            processor = processor.exactly_once();
        }
        let ((stop, stopped), calls) = (oneshot::channel(), Arc::<AtomicI64>::default());
        let (handle, counter) = (processor.handle(), Arc::clone(&calls));
        let copy = move |record: Delivery| {
            counter.fetch_add(1, Ordering::Relaxed);
            let output = |partition| {
                Output::to("out")
                    .partition(partition)
                    .value(record.offset().to_string())
            };
            std::future::ready(Ok::<_, BoxError>([0, 1].map(output)))
        };
        let task = spawn_local(processor.shutdown_on(stopped).run_transform(copy));
        Instance {
            handle,
            calls,
            stop,
            task,
        }
    }

    /// Makes the next transaction send the cell's request.
    fn provoke(&self) {
        match self.cell.activity {
            Activity::Recovering => {
                let rejection = Fault::error(ResponseError::IllegalGeneration);
                self.broker
                    .inject(rejection.on(ApiKey::TxnOffsetCommit).times(1));
                // In version 2, InitProducerId follows only an abort that has failed.
                let is_v2 = self.cell.mode == Mode::Pipeline(Writes::V2);
                if is_v2 && self.cell.api == ApiKey::InitProducerId {
                    let failure = Fault::error(ResponseError::InvalidTxnState).after_applying();
                    self.broker.inject(failure.on(ApiKey::EndTxn).times(1));
                }
            }
            Activity::Relocating => {
                let id = &self.broker.transactions()[0].transactional_id;
                let other = LEADERS
                    .into_iter()
                    .find(|node| Some(*node) != self.broker.transaction_coordinator(id));
                self.broker
                    .move_transaction_coordinator(id, other.unwrap())
                    .unwrap();
            }
            _ => {}
        }
    }

    fn produce(&mut self) {
        produce(&self.broker, 0, 1);
        self.inputs += 1;
        self.next_record = Instant::now() + RECORD_INTERVAL;
    }

    async fn tick(&self) -> Verdict {
        sleep(TICK).await;
        let rate = match self.cell.failure {
            Failure::Code(ErrorCode::CONCURRENT_TRANSACTIONS) => CONCURRENT_REQUESTS,
            _ => REQUESTS,
        };
        rate.check(
            "requests",
            self.broker.counters().requests,
            self.started.elapsed(),
        )
    }

    /// Produces a record, and waits until it is committed or the processor has stopped.
    async fn catch_up(&mut self, instance: &Instance) -> Verdict {
        self.produce();
        let since = Instant::now();
        while !self.is_committed() && !instance.task.is_finished() {
            require(since.elapsed() < DEADLINE, || {
                format!(
                    "commits did not resume: {:?}",
                    instance.handle.metrics().transactions
                )
            })?;
            self.tick().await?;
        }
        Ok(())
    }

    fn is_committed(&self) -> bool {
        self.broker.committed("g", "t", 0).unwrap().offset == self.inputs
    }

    fn check_reaction(&self, result: &Result<(), ProcessorError>, aborts: u64) -> Verdict {
        let Cell {
            activity,
            failure,
            frequency,
            ..
        } = self.cell;
        let reaction = self.cell.reaction();
        let is_shown = match (reaction, result) {
            (Reaction::Resend, Ok(())) => {
                frequency == Frequency::Permanent
                    || aborts == u64::from(activity == Activity::Recovering)
            }
            (Reaction::Recover | Reaction::RecoverOrStop, Ok(())) => true,
            (Reaction::Stop, Err(error @ ProcessorError::CannotWrite(_)))
            | (Reaction::FailRecord, Err(error @ ProcessorError::RecordFailed { .. }))
            | (Reaction::RecoverOrStop, Err(error)) => failure.is_cause_of(error),
            _ => false,
        };
        require(is_shown, || {
            format!("expected {reaction:?}, found {aborts} aborts and {result:?}")
        })
    }

    fn check_outputs(&self, has_restarted: bool) -> Verdict {
        let transactions = self.broker.transactions();
        require(transactions.iter().all(|id| !id.state.is_open()), || {
            format!("a transaction stays open: {transactions:?}")
        })?;
        let expected = Vec::from_iter((0..self.inputs).map(|offset| offset.to_string()));
        for partition in 0..2 {
            let records = self.broker.partition_records("out", partition).unwrap();
            let mut values: Vec<_> = records
                .iter()
                .map(|record| String::from_utf8_lossy(record.value().unwrap()))
                .collect();
            // Without transactions, a successor writes the interrupted input again, and the next
            // one if that has run ahead.
            if has_restarted && self.writes == Writes::Idempotent {
                if let Some(at) = values.windows(4).position(|run| run[..2] == run[2..]) {
                    values.drain(at..at + 2);
                } else {
                    values.dedup();
                }
            }
            require(values == expected, || {
                format!("out-{partition} has {values:?} for {} inputs", self.inputs)
            })?;
        }
        Ok(())
    }
}
