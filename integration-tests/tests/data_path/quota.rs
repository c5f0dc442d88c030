//! `consume --exit-at-end` under a client quota.

use std::fs::read_to_string;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration_tests::kafka::{Cluster, Process, ProduceSpec, Value};

#[test]
fn exit_at_end_prints_every_record_under_a_default_quota() -> Result<()> {
    // Cargo does not build the binaries of another package for a test.
    let program = Path::new(env!("CARGO_BIN_EXE_member")).with_file_name("consumer-app");
    ensure!(
        program.exists(),
        "{} is missing; run `cargo build` first",
        program.display()
    );

    // A window of 4 s in place of 10 s: one response of 400 kB passes, and the next is throttled
    // for about 4 s.
    let kafka = Cluster::builder()
        .property("quota.window.num", "5")
        .start()?;
    let servers = kafka.bootstrap_servers();
    // A default quota applies only to clients that have an id, so this also covers the generated
    // one.
    let quota = format!(
        "--bootstrap-server {servers} --alter --entity-type clients --entity-default --add-config consumer_byte_rate=100000"
    );
    kafka.tool(
        "org.apache.kafka.tools.ConfigCommand",
        &quota.split(' ').collect::<Vec<_>>(),
    )?;
    kafka.create_topic("q", 1, 1, &[])?;
    let produced = kafka.produce(ProduceSpec {
        values: vec![Value::Text(1000)],
        ..ProduceSpec::new("q", 850)
    })?;

    let folder = tempfile::tempdir()?;
    let (out, err) = (folder.path().join("out"), folder.path().join("err"));
    let mut command = Command::new(program);
    command.args([
        "consume", "-b", servers, "-t", "q", "-e", "--output", "count",
    ]);
    let status = Process::spawn(&command, &out, &err)?.wait(Duration::from_secs(120))?;
    let notes = read_to_string(err)?;
    assert!(status.context("consume did not exit")?.success(), "{notes}");
    assert_eq!(
        read_to_string(out)?.trim(),
        produced.all.records.to_string(),
        "{notes}"
    );
    let throttled = kafka.metric_sum(
        1,
        "kafka.network:type=RequestMetrics,name=ThrottleTimeMs,request=FetchConsumer",
        "Max",
    )?;
    assert!(throttled > 0.0, "the quota was not applied");
    Ok(())
}
