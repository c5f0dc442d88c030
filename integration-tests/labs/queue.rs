//! Measures a share group on three brokers where its scheduling matters: beside a slow leader, with
//! many partitions of large records, and behind an aborted transaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use consumer_app::processor::{BoxError, Delivery, ProcessorError};
use consumer_app::{Consumer, ConsumerBuilder};
use integration_tests::kafka::{
    Cluster, Jars, Outcome, Partitioning, ProduceSpec, Transactions, Value,
};
use integration_tests::lab::{FULL_JIT, Target, median, print_targets};
use integration_tests::{Line, Program};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const NODES: [i32; 3] = [1, 2, 3];
/// The listener on which `SLOW_NODE` responds `DELAY` later.
const SLOW_LISTENER: &str = "SLOW";
const SLOW_NODE: i32 = 3;
const DELAY: Duration = Duration::from_millis(400);

const BACKLOG: &str = "backlog";
const BACKLOG_RECORDS: u64 = 30_000;
const CALL_TIME: Duration = Duration::from_millis(20);
const WARMUP: Duration = Duration::from_secs(2);
const WINDOW: Duration = Duration::from_secs(5);

const WIDE: &str = "wide";
const WIDE_PARTITIONS: usize = 48;
const WIDE_RECORD_BYTES: u32 = 100_000;

const ABORTED_RECORDS: u64 = 1_000;

/// The time that each step may take.
const PATIENCE: Duration = Duration::from_secs(180);

/// Measures a share group on three brokers. It takes about three minutes, writes 1 GB, and needs an
/// otherwise idle machine.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Runs a smoke test, with one round and fewer large records. It requires no target.
    #[arg(long)]
    short: bool,
    /// How often each workload runs; the medians are reported.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
}

/// The rates are in records per second.
#[derive(Debug)]
struct Round {
    without_delay: f64,
    with_delay: f64,
    poll_loop: f64,
    java_poll_loop: f64,
    aborted_seconds: f64,
}

pub(crate) fn run(arguments: &Arguments) -> Result<bool> {
    let bench = Bench::start(if arguments.short { 2_400 } else { 9_600 })?;
    // Round 0 warms up the brokers.
    let numbers = match arguments.short {
        true => 1..=1,
        false => 0..=arguments.rounds,
    };
    let mut rounds = Vec::new();
    for number in numbers {
        let round = bench.round(number)?;
        eprintln!("round {number}: {round:.2?}");
        if number > 0 {
            rounds.push(round);
        }
    }
    Ok(print_targets(&targets(&rounds)) || arguments.short)
}

fn targets(rounds: &[Round]) -> [Target; 3] {
    let figure = |of: fn(&Round) -> f64| median(rounds.iter().map(of));
    let without_delay = figure(|round| round.without_delay);
    let with_delay = figure(|round| round.with_delay);
    let ours = figure(|round| round.poll_loop);
    let java = figure(|round| round.java_poll_loop);
    let aborted = figure(|round| round.aborted_seconds);
    [
        Target {
            description: format!(
                "with 16 calls of {CALL_TIME:?}, a leader's delay of {DELAY:?} leaves over half of the rate: {with_delay:.0} of {without_delay:.0} records/s"
            ),
            is_met: with_delay > without_delay / 2.0,
        },
        Target {
            description: format!(
                "a poll loop on {WIDE_PARTITIONS} partitions of 100 kB records has 80 % of Java's rate: {ours:.0} against {java:.0} records/s"
            ),
            is_met: ours >= 0.8 * java,
        },
        Target {
            description: format!(
                "the processor passes {ABORTED_RECORDS} aborted records within 3 s: {aborted:.2} s"
            ),
            is_met: aborted <= 3.0,
        },
    ]
}

struct Bench {
    kafka: Cluster,
    runtime: Runtime,
    /// The bootstrap address through which `SLOW_NODE` is slow.
    slow_servers: String,
    wide_records: u64,
    _line: Line,
}

impl Bench {
    fn start(wide_records: u64) -> Result<Self> {
        let line = Line::with_delay(DELAY / 2)?;
        let kafka = Cluster::builder()
            .nodes(NODES.len())
            .short_share_timeouts()
            .jvm_option(FULL_JIT)
            .jvm_option("-Xmx1g")
            .listener(SLOW_LISTENER, "PLAINTEXT")
            .advertised(SLOW_NODE, SLOW_LISTENER, &line.address().to_string())
            .start()?;
        let listener = |node| {
            let address = kafka.listener_address(node, SLOW_LISTENER)?;
            address.context("a broker lacks the listener")
        };
        line.connect_to(listener(SLOW_NODE)?);
        let bench = Self {
            slow_servers: listener(1)?.to_string(),
            kafka,
            runtime: Runtime::new()?,
            wide_records,
            _line: line,
        };
        bench.create_topic(BACKLOG, 2 * NODES.len())?;
        bench.produce(ProduceSpec {
            linger_ms: 500,
            ..ProduceSpec::new(BACKLOG, BACKLOG_RECORDS)
        })?;
        bench.create_topic(WIDE, WIDE_PARTITIONS)?;
        bench.produce(ProduceSpec {
            values: vec![Value::Random(WIDE_RECORD_BYTES)],
            ..ProduceSpec::new(WIDE, wide_records)
        })?;
        Ok(bench)
    }

    /// The brokers lead the partitions in turn.
    fn create_topic(&self, topic: &str, partitions: usize) -> Result<()> {
        let replicas = Vec::from_iter(NODES.chunks(1).cycle().take(partitions));
        Ok(self.kafka.create_topic_on(topic, &replicas, &[])?)
    }

    fn produce(&self, spec: ProduceSpec) -> Result<()> {
        let spec = ProduceSpec {
            partitioning: Partitioning::RoundRobin,
            ..spec
        };
        self.kafka.produce(spec.surviving_new_leaders())?;
        Ok(())
    }

    fn round(&self, number: u8) -> Result<Round> {
        let name = |workload: &str| format!("{workload}-{number}");
        let servers = self.kafka.bootstrap_servers();
        Ok(Round {
            without_delay: self.backlog_rate(servers, &name("near"))?,
            with_delay: self.backlog_rate(&self.slow_servers, &name("slow"))?,
            poll_loop: self.poll_loop_rate(&name("loop"))?,
            java_poll_loop: self.java_rate(&name("java"))?,
            aborted_seconds: self.time_behind_abort(&name("aborted"))?,
        })
    }

    fn start_at_earliest(&self, group: &str) -> Result<()> {
        let earliest = [("share.auto.offset.reset", Some("earliest"))];
        Ok(self.kafka.alter_group_configs(group, &earliest)?)
    }

    fn member(&self, servers: &str, group: &str) -> Result<ConsumerBuilder> {
        self.start_at_earliest(group)?;
        Ok(Consumer::builder()
            .bootstrap_servers(servers)
            .group_id(group))
    }

    fn backlog_rate(&self, servers: &str, group: &str) -> Result<f64> {
        let member = self.member(servers, group)?;
        let worker = Worker::start(&self.runtime, member, BACKLOG, CALL_TIME);
        worker.await_calls(1)?;
        sleep(WARMUP);
        let (start, before) = (Instant::now(), worker.calls());
        sleep(WINDOW);
        let rate = f64::from(worker.calls() - before) / start.elapsed().as_secs_f64();
        worker.stop(&self.runtime)?;
        Ok(rate)
    }

    /// The first quarter is not measured, because Java has fetched ahead when its first poll
    /// returns.
    fn poll_loop_rate(&self, group: &str) -> Result<f64> {
        let member = self.member(self.kafka.bootstrap_servers(), group)?;
        let records = usize::try_from(self.wide_records)?;
        let read = async {
            let mut consumer = member.build_share().await?;
            consumer.subscribe([WIDE]).await?;
            let mut count = 0;
            while count < records / 4 {
                count += consumer.poll(Duration::from_secs(1)).await?.len();
            }
            let (start, unmeasured) = (Instant::now(), count);
            while count < records {
                count += consumer.poll(Duration::from_secs(1)).await?.len();
            }
            let rate = (count - unmeasured) as f64 / start.elapsed().as_secs_f64();
            consumer.close(PATIENCE).await?;
            Ok(rate)
        };
        let limited = async { tokio::time::timeout(PATIENCE, read).await };
        (self.runtime.block_on(limited)).context("the poll loop has not read all records")?
    }

    /// A first pass in the same JVM warms it up.
    fn java_rate(&self, group: &str) -> Result<f64> {
        let groups = [format!("{group}-warmup"), group.to_owned()];
        for group in &groups {
            self.start_at_earliest(group)?;
        }
        let mut command = Jars::fetch()?.java();
        command.args([FULL_JIT, "-Xmx1g", "ShareLab"]);
        command.args([self.kafka.bootstrap_servers(), WIDE]);
        command.arg(self.wide_records.to_string()).args(groups);
        let rates: Vec<f64> = Program::run(&command, "java", PATIENCE)?;
        rates.last().copied().context("Java has printed no rate")
    }

    /// Returns the seconds from the abort to the call for the next record. The processor is idle
    /// before, and so are the other two leaders.
    fn time_behind_abort(&self, name: &str) -> Result<f64> {
        let kafka = &self.kafka;
        kafka.alter_group_configs(name, &[("share.isolation.level", Some("read_committed"))])?;
        self.create_topic(name, NODES.len())?;
        self.produce(ProduceSpec::new(name, NODES.len() as u64))?;
        let member = self.member(kafka.bootstrap_servers(), name)?;
        let worker = Worker::start(&self.runtime, member, name, Duration::ZERO);
        let earlier = u32::try_from(NODES.len())?;
        worker.await_calls(earlier)?;

        let to_first = |records| ProduceSpec {
            partitioning: Partitioning::Fixed(0),
            ..ProduceSpec::new(name, records)
        };
        let transaction = Transactions {
            id: name.to_owned(),
            records_each: ABORTED_RECORDS,
            outcomes: vec![Outcome::Abort],
            leave_open: true,
        };
        kafka.produce(ProduceSpec {
            transactions: Some(transaction),
            linger_ms: 100,
            ..to_first(ABORTED_RECORDS)
        })?;
        kafka.produce(to_first(1))?;
        ensure!(worker.calls() == earlier, "an open transaction was passed");
        let start = Instant::now();
        kafka.end_transaction(name, Outcome::Abort)?;
        worker.await_calls(earlier + 1)?;
        let seconds = start.elapsed().as_secs_f64();
        let calls = worker.stop(&self.runtime)?;
        ensure!(calls == earlier + 1, "aborted records were delivered");
        Ok(seconds)
    }
}

/// A share processor with the default settings, which counts its finished calls.
struct Worker {
    calls: Arc<AtomicU32>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ProcessorError>>,
}

impl Worker {
    fn start(runtime: &Runtime, member: ConsumerBuilder, topic: &str, call_time: Duration) -> Self {
        let calls = Arc::new(AtomicU32::new(0));
        let (stop, stopped) = oneshot::channel();
        let counter = Arc::clone(&calls);
        let handler = move |_: Delivery| {
            let counter = Arc::clone(&counter);
            async move {
                tokio::time::sleep(call_time).await;
                counter.fetch_add(1, Ordering::Relaxed);
                Ok::<(), BoxError>(())
            }
        };
        let processor = member.processor([topic.to_owned()]).share_group();
        let task = runtime.spawn(processor.shutdown_on(stopped).run(handler));
        Self { calls, stop, task }
    }

    fn calls(&self) -> u32 {
        self.calls.load(Ordering::Relaxed)
    }

    fn await_calls(&self, count: u32) -> Result<()> {
        let start = Instant::now();
        while self.calls() < count {
            ensure!(!self.task.is_finished(), "the processor has stopped");
            ensure!(start.elapsed() < PATIENCE, "call {count} has not ended");
            sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Returns the number of all calls.
    fn stop(self, runtime: &Runtime) -> Result<u32> {
        drop(self.stop);
        runtime.block_on(self.task)??;
        Ok(self.calls.load(Ordering::Relaxed))
    }
}
