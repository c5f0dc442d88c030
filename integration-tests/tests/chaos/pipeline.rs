//! Runs an exactly-once pipeline in member processes while inputs keep arriving. The suites
//! `older_brokers` and `other_brokers` use it too.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use integration_tests::kafka::{Cluster, Key, Offset, ProduceSpec, Value};
use integration_tests::pipeline::{DEAD_LETTERS, OUTPUTS, check_outputs};
use integration_tests::{Client, Member};

/// The name of the input topic and of the group.
pub(crate) const ORDERS: &str = "orders";
pub(crate) const INPUT_PARTITIONS: i32 = 6;
/// The broker setting that aborts a transaction soon after its timeout. The default takes up to
/// 10 s.
pub(crate) const PROMPT_ABORTS: (&str, &str) = (
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    "500",
);
/// A freeze of this length exceeds the transaction timeout (3 s) and the session timeout (6 s).
pub(crate) const FREEZE: Duration = Duration::from_secs(8);
const LIMIT: Duration = Duration::from_secs(120);
const INPUT_INTERVAL: Duration = Duration::from_micros(700);
const CODECS: [&str; 5] = ["none", "lz4", "zstd", "gzip", "snappy"];

/// The cluster and the settings of a run.
pub(crate) struct Pipeline<'a> {
    pub(crate) kafka: &'a Cluster,
    pub(crate) bootstrap_servers: &'a str,
    pub(crate) replicas: i16,
    /// `group.protocol`.
    pub(crate) protocol: &'a str,
    /// The directory for the members' output and logs.
    pub(crate) folder: &'a Path,
}

impl Pipeline<'_> {
    /// Produces inputs while `faults` starts and disturbs the members. Then lets them finish, and
    /// checks the outputs.
    pub(crate) fn run(&self, faults: impl FnOnce(&mut Members) -> Result<()>) -> Result<()> {
        self.create_topics()?;
        let (inputs, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
        let mut members = self.members(&inputs);
        thread::scope(|scope| {
            let producer = scope.spawn(|| self.produce(&inputs, &is_over));
            let outcome = faults(&mut members);
            is_over.store(true, Ordering::Relaxed);
            let produced = producer.join();
            produced
                .map_err(|_| anyhow!("the producer panicked"))?
                .and(outcome)
        })?;
        members.finish()?;
        check_outputs(self.kafka, ORDERS)
    }

    pub(crate) fn create_topics(&self) -> Result<()> {
        let topics = [ORDERS, OUTPUTS[0], OUTPUTS[1], DEAD_LETTERS];
        let in_sync = self.replicas.min(2).to_string();
        for (topic, partitions) in topics.into_iter().zip([INPUT_PARTITIONS, 5, 3, 2]) {
            let configs = [("min.insync.replicas", in_sync.as_str())];
            self.kafka
                .create_topic(topic, partitions, self.replicas, &configs)?;
        }
        Ok(())
    }

    /// Returns empty slots. `inputs` counts the inputs produced so far.
    pub(crate) fn members<'a>(&'a self, inputs: &'a AtomicU64) -> Members<'a> {
        Members {
            pipeline: self,
            inputs,
            settings: Vec::new(),
            running: BTreeMap::new(),
            started: 0,
        }
    }

    fn produce(&self, inputs: &AtomicU64, is_over: &AtomicBool) -> Result<()> {
        let spec = ProduceSpec {
            keys: vec![Key::Numbered {
                distinct: 1_000,
                size: 7,
            }],
            values: vec![Value::Empty],
            linger_ms: 50,
            ..ProduceSpec::new(ORDERS, 4_000).surviving_new_leaders()
        };
        while !is_over.load(Ordering::Relaxed) {
            self.kafka.produce_paced(spec.clone(), INPUT_INTERVAL)?;
            inputs.fetch_add(spec.records, Ordering::Relaxed);
        }
        Ok(())
    }

    /// The partition and first offset of each partition's oldest open transaction.
    fn open_transactions(&self, topic: &str) -> Result<Vec<(i32, i64)>> {
        let ends = self.kafka.end_offsets(topic)?;
        let stable = self.kafka.list_offsets(topic, Offset::LatestStable)?;
        let mut open = Vec::new();
        for (partition, end) in ends {
            let stable = stable[&partition].context("no last stable offset")?;
            open.extend((stable < end).then_some((partition, stable)));
        }
        Ok(open)
    }
}

/// The member processes, by slot. In a classic group, those in odd slots are static members.
pub(crate) struct Members<'a> {
    pipeline: &'a Pipeline<'a>,
    inputs: &'a AtomicU64,
    settings: Vec<&'static str>,
    running: BTreeMap<u8, Member>,
    started: usize,
}

impl Members<'_> {
    /// Sets further arguments for the members that start from now on.
    pub(crate) fn configure(&mut self, settings: impl IntoIterator<Item = &'static str>) {
        self.settings = settings.into_iter().collect();
    }

    /// Starts a member, after sending SIGKILL to the slot's previous one.
    pub(crate) fn start(&mut self, slot: u8) -> Result<()> {
        self.check()?;
        self.running.remove(&slot);
        self.started += 1;
        let Pipeline {
            bootstrap_servers,
            protocol,
            folder,
            ..
        } = *self.pipeline;
        let mut command = Member::command(bootstrap_servers, ORDERS, ORDERS)?;
        command
            .arg("pipeline=exactly-once")
            .args(["transaction.timeout.ms=3000", "request.timeout.ms=5000"])
            .args(&self.settings)
            .arg(format!("group.protocol={protocol}"))
            .arg(format!(
                "compression.type={}",
                CODECS[self.started % CODECS.len()]
            ));
        if protocol == "classic" {
            command.args(["session.timeout.ms=6000", "heartbeat.interval.ms=500"]);
        }
        // Under the consumer protocol, the broker rejects the instance id of a killed member until
        // its session has expired.
        if protocol == "classic" && slot % 2 == 1 {
            command.arg(format!("group.instance.id={slot}"));
        }
        let name = format!("member-{}-slot-{slot}", self.started);
        let member = Member::spawn(&command, Client::Ours, folder, &name)?;
        self.running.insert(slot, member);
        Ok(())
    }

    /// Sends SIGTERM, and requires a successful exit.
    pub(crate) fn stop(&mut self, slot: u8) -> Result<()> {
        self.check()?;
        self.take(slot)?.stop(LIMIT)
    }

    pub(crate) fn stop_all(&mut self) -> Result<()> {
        while let Some(&slot) = self.running.keys().next() {
            self.stop(slot)?;
        }
        Ok(())
    }

    /// Sends SIGKILL, and requires that the member dies of it.
    pub(crate) fn kill(&mut self, slot: u8) -> Result<()> {
        self.check()?;
        self.take(slot)?.kill()
    }

    /// Empties a slot, and returns its member.
    pub(crate) fn take(&mut self, slot: u8) -> Result<Member> {
        self.running.remove(&slot).context("an empty slot")
    }

    /// Waits until all members have exited by themselves, and requires that they succeeded.
    pub(crate) fn await_success(&mut self) -> Result<()> {
        while let Some((_, mut member)) = self.running.pop_first() {
            member.await_exit(LIMIT, &[0])?;
        }
        Ok(())
    }

    /// Freezes a member at a moment when a transaction is open and makes no progress.
    pub(crate) fn freeze_in_transaction(&mut self, slot: u8) -> Result<()> {
        let (pipeline, begin) = (self.pipeline, Instant::now());
        loop {
            self.member(slot)?.signal("STOP")?;
            let open = pipeline.open_transactions(OUTPUTS[0])?;
            if !open.is_empty() {
                // A commit that was already sent completes in this time.
                sleep(Duration::from_millis(700));
                let still_open = pipeline.open_transactions(OUTPUTS[0])?;
                if open.iter().any(|one| still_open.contains(one)) {
                    return Ok(());
                }
            }
            self.member(slot)?.signal("CONT")?;
            ensure!(begin.elapsed() < LIMIT, "slot {slot} opens no transaction");
            sleep(Duration::from_millis(fastrand::u64(..100)));
        }
    }

    /// Lets a frozen member continue, and waits until it has recovered.
    pub(crate) fn thaw(&mut self, slot: u8) -> Result<()> {
        self.member(slot)?.signal("CONT")?;
        // Two reports may stem from before the freeze: an unprinted commit, and one whose response
        // was unread.
        (0..3).try_for_each(|_| self.await_commit(&[slot]).map(drop))
    }

    /// Waits until a member in one of `slots` commits, and returns the slots of those that did.
    pub(crate) fn await_commit(&mut self, slots: &[u8]) -> Result<Vec<u8>> {
        // A member prints a line whenever it has committed, so this discards the earlier commits.
        for &slot in slots {
            self.member(slot)?.lines()?;
        }
        let begin = Instant::now();
        loop {
            sleep(Duration::from_millis(300));
            self.check()?;
            let mut committing = Vec::new();
            for &slot in slots {
                if !self.member(slot)?.lines()?.is_empty() {
                    committing.push(slot);
                }
            }
            if !committing.is_empty() {
                return Ok(committing);
            }
            ensure!(begin.elapsed() < LIMIT, "no commit in the slots {slots:?}");
        }
    }

    /// The number of inputs produced so far.
    pub(crate) fn inputs(&self) -> u64 {
        self.inputs.load(Ordering::Relaxed)
    }

    fn member(&mut self, slot: u8) -> Result<&mut Member> {
        self.running.get_mut(&slot).context("an empty slot")
    }

    /// Fails if a member has stopped by itself, for example because it took a timeout for fencing.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.running
            .values_mut()
            .try_for_each(|member| member.check())
    }

    /// Waits until all inputs are committed, stops the members, and waits until no transaction is
    /// open.
    pub(crate) fn finish(mut self) -> Result<()> {
        let (pipeline, begin) = (self.pipeline, Instant::now());
        let ends = pipeline.kafka.end_offsets(ORDERS)?;
        loop {
            self.check()?;
            let committed = pipeline.kafka.committed(ORDERS)?;
            let committed = committed.iter().map(|one| (one.partition, one.offset));
            let committed: BTreeMap<_, _> = committed.collect();
            if committed == ends {
                break;
            }
            ensure!(
                begin.elapsed() < LIMIT,
                "committed {committed:?} of {ends:?}"
            );
            sleep(Duration::from_millis(300));
        }
        self.stop_all()?;
        // The transaction of a killed member stays open until its timeout.
        let begin = Instant::now();
        let mut topics = vec![OUTPUTS[0], OUTPUTS[1], DEAD_LETTERS];
        // kfake keeps committed offsets outside any topic.
        if pipeline.kafka.kfake_log().is_none() {
            topics.push("__consumer_offsets");
        }
        for topic in topics {
            while let open @ [_, ..] = pipeline.open_transactions(topic)?.as_slice() {
                if begin.elapsed() > LIMIT {
                    bail!("transactions stay open in {topic}: {open:?}");
                }
                sleep(Duration::from_millis(300));
            }
        }
        println!("{} inputs, {} members", self.inputs(), self.started);
        Ok(())
    }
}
