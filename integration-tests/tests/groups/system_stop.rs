//! An actix service that exits through `System::stop()` while calls are running.
//!
//! No finished record may be repeated, and none may be lost. The group must be empty at each exit,
//! so that the successor waits for no session timeout.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Result, ensure};
use integration_tests::Program;
use integration_tests::kafka::{Key, Partitioning, ProduceSpec};

use super::member::{LIMIT, PROTOCOLS};
use super::shared::KAFKA;

const RECORDS: usize = 4000;
const STOPS: usize = 10;
const RECORDS_PER_RUN: usize = 300;

#[test]
fn ten_stops_repeat_no_finished_record_and_leave_no_member() -> Result<()> {
    for protocol in PROTOCOLS {
        let name = format!("system-stop-{protocol}");
        KAFKA.create_topic(&name, 3, 1, &[])?;
        KAFKA.produce(ProduceSpec {
            keys: vec![Key::Numbered {
                distinct: 50,
                size: 2,
            }],
            partitioning: Partitioning::RoundRobin,
            ..ProduceSpec::new(&name, RECORDS as u64)
        })?;
        let mut finished = BTreeSet::<(i32, i64)>::new();
        for run in 0..=STOPS {
            let records = match run {
                STOPS => RECORDS - finished.len(),
                _ => RECORDS_PER_RUN,
            };
            let mut command = Command::new(env!("CARGO_BIN_EXE_actix-member"));
            command.args([
                KAFKA.bootstrap_servers(),
                &name,
                protocol,
                &records.to_string(),
            ]);
            for record in Program::run(&command, &name, LIMIT)? {
                ensure!(
                    finished.insert(record),
                    "{name}: run {run} repeats {record:?}"
                );
            }
            let members = KAFKA.describe_group(&name)?.members;
            ensure!(members.is_empty(), "{name}: run {run} has not left");
        }
        ensure!(finished.len() == RECORDS, "{name}: records are missing");
    }
    Ok(())
}
