//! Runs a task in a child process. The broker stays in this process, so that its work is not
//! counted.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use callgrind_profile::Profile;
use integration_tests::Program;
use integration_tests::lab::Embedded;
use test_broker::{BatchBuilder, ProducerRecord, ShareGroupConfig, ShareOffsetReset, TestBroker};

use super::client::PATIENCE;
use super::subject::{Message, Task};
use super::workload::{Activity, Backlog, GROUP, Layout, OUTPUT, Spread, Workload, topic};
use crate::Child;

const MESSAGE_INTERVAL: Duration = Duration::from_millis(2);
const PROFILE_INTERVAL: Duration = Duration::from_secs(2);

/// Measures the task, in its meter's unit. A count of instructions ends early once it exceeds
/// `limit`, because a quadratic algorithm could run for hours under valgrind.
pub(crate) fn measure(task: Task, name: &str, limit: u64) -> Result<u64> {
    let broker = match task.workload {
        Workload::Consume(layout, _, activity) => {
            let broker = start_broker(layout)?;
            if let Activity::Drain(backlog) | Activity::Sample { backlog, .. } = activity {
                append(&broker, layout, backlog)?;
            }
            Some(broker)
        }
        Workload::Produce(layout, _) => Some(start_broker(layout)?),
        Workload::Assign(_) | Workload::CreateTopics(_) => None,
    };
    let servers = broker.as_ref().map(|broker| broker.bootstrap_servers());
    let mut command = Child::ScaleSubject(task, servers.unwrap_or_default()).command()?;
    let mut profile = None;
    if let Some(span) = task.meter.span() {
        let profiles = std::env::current_exe()?.with_file_name("scale-profiles");
        let profile = profile.insert(Profile::create(&profiles, name)?);
        let mut profiled = profile.command(span, command.get_program());
        profiled.args(command.get_args());
        command = profiled;
    }
    let mut subject = Program::start(&command, name)?;
    let (started, mut profile_read) = (Instant::now(), Instant::now());
    loop {
        // The status is taken first, because the subject exits right after its last message.
        let status = subject.check();
        for line in subject.lines()? {
            match serde_json::from_str(&line)? {
                Message::Produce => {
                    let broker = broker.as_ref().context("the workload has no broker")?;
                    broker.produce(&topic(0), 0, [vec![b'x'; 100]])?;
                    subject.send("produced")?;
                }
                Message::Done(mut amount) => {
                    subject.close(PATIENCE)?;
                    if let Some(profile) = &profile {
                        amount = profile.cost()?.instructions;
                    }
                    return Ok(amount);
                }
            }
        }
        status?;
        ensure!(started.elapsed() < PATIENCE, "{name} has not finished");
        if let Some(profile) = &profile
            && profile_read.elapsed() >= PROFILE_INTERVAL
        {
            let amount = profile.cost()?.instructions;
            if amount > limit {
                return Ok(amount);
            }
            profile_read = Instant::now();
        }
        thread::sleep(MESSAGE_INTERVAL);
    }
}

fn start_broker(layout: Layout) -> Result<Embedded> {
    let builder = TestBroker::builder().nodes(layout.nodes).request_log(1);
    let broker = Embedded::start(builder.group_initial_rebalance_delay(Duration::ZERO))?;
    for topic in layout.topic_names() {
        broker.create_topic(&topic, layout.partitions)?;
    }
    broker.create_topic(OUTPUT, 4)?;
    let share = ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest);
    broker.configure_share_group(GROUP, share.session_timeout(PATIENCE));
    Ok(broker)
}

fn append(broker: &TestBroker, layout: Layout, backlog: Backlog) -> Result<()> {
    let mut partitions = layout.all_partitions();
    if matches!(backlog.spread, Spread::OnePartition) {
        partitions.truncate(1);
    }
    let record = |n| ProducerRecord::new(vec![b'x'; backlog.value_bytes]).key(format!("k{n}"));
    let firsts = (0..backlog.records).step_by(backlog.per_batch.try_into()?);
    for (first, partition) in firsts.zip(partitions.iter().cycle()) {
        let records = (first..first + backlog.per_batch).map(record);
        let batch = records.fold(BatchBuilder::new(), BatchBuilder::record);
        broker.append(partition.topic(), partition.partition(), &batch.build())?;
    }
    Ok(())
}
