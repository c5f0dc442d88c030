//! Counts the instructions and allocations of one fetch at the log end, on all threads of
//! `consumer-app perf`.
//!
//! The broker runs in this process. It gets a record only once the previous one was fetched, so
//! each response has one record, however slowly the client runs. The difference between a long and
//! a short run excludes the start and the close.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use callgrind_profile::{Cost, Profile, Span};
use test_broker::{RequestRecord, TestBroker};
use tokio::time::{sleep, timeout};

pub(crate) const NAME: &str = "log-end/fetch";

const TOPIC: &str = "t";
const PARTITIONS: u64 = 12;
const RECORD_BYTES: usize = 200;
const INTERVAL: Duration = Duration::from_millis(5);
const WARM_UP: u64 = 240;
const FETCHES: u64 = 1_200;
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn count(profiles: &Path, program: &Path) -> Result<Cost> {
    let short = run(profiles, program, "log-end/warm-up", WARM_UP).await?;
    let long = run(profiles, program, NAME, WARM_UP + FETCHES).await?;
    let each = |long: u64, short| (long - short + FETCHES / 2) / FETCHES;
    Ok(Cost {
        instructions: each(long.instructions, short.instructions),
        allocations: each(long.allocations, short.allocations),
    })
}

async fn run(profiles: &Path, program: &Path, name: &str, records: u64) -> Result<Cost> {
    let broker = TestBroker::builder()
        .topic(TOPIC, PARTITIONS as i32)
        .start()
        .await?;
    let profile = Profile::create(profiles, name)?;
    let mut command = profile.command(Span::Whole, program);
    command.args([
        "perf",
        "-b",
        &broker.bootstrap_servers(),
        "-t",
        TOPIC,
        "--records",
        &records.to_string(),
    ]);
    let child = command.stdout(Stdio::null()).spawn();
    let mut child = child.with_context(|| format!("run {command:?}"))?;
    let produced = produce(&broker, records).await;
    if produced.is_err() {
        child.kill()?;
    }
    let status = tokio::task::spawn_blocking(move || child.wait()).await??;
    produced?;
    ensure!(status.success(), "{command:?}: {status}");
    let cost = profile.cost()?;
    ensure!(
        cost.allocations > 0,
        "the profile of {name} has no allocations"
    );
    Ok(cost)
}

async fn produce(broker: &TestBroker, records: u64) -> Result<()> {
    let has_fetch =
        |requests: &[RequestRecord]| requests.iter().any(|request| request.fetch().is_some());
    for record in 0..records {
        let fetching = timeout(PATIENCE, broker.wait_for_requests(has_fetch));
        fetching
            .await
            .context("the client sends no Fetch request")?;
        sleep(INTERVAL).await;
        broker.clear_requests();
        broker.produce(
            TOPIC,
            (record % PARTITIONS) as i32,
            [vec![b'x'; RECORD_BYTES]],
        )?;
    }
    Ok(())
}
