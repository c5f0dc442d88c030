//! Restarts and reads the PostgreSQL server that `with-postgres` has started.

use std::env;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration_tests::lab::Target;

use super::clients::Order;
use crate::soak::clock::Clock;

/// Each mode of `pg_ctl stop`, with the seconds until the start. `immediate` is a crash, which
/// needs recovery. Both outages outlast a record's five attempts, and the longer one also the 30 s
/// after which a record counts as stuck.
const OUTAGES: [(&str, u64); 2] = [("fast", 10), ("immediate", 40)];

pub(super) struct Database {
    url: String,
    pg_ctl: String,
}

impl Database {
    pub(super) fn from_env() -> Result<Self> {
        let read = |name| env::var(name).context("the service needs PostgreSQL; run .ci/soak");
        Ok(Self {
            url: read("DATABASE_URL")?,
            pg_ctl: read("TEST_PG_CTL")?,
        })
    }

    /// Causes an outage after each `interval`, until the run is over. The server is running
    /// afterwards.
    pub(super) fn disturb(&self, interval: Duration, clock: Clock) -> Result<Target> {
        let mut counts = [0; OUTAGES.len()];
        let kinds = OUTAGES.into_iter().enumerate().cycle();
        for (index, (mode, seconds)) in kinds.take_while(|_| clock.wait(interval)) {
            output(Command::new(&self.pg_ctl).args(["stop", "--mode", mode]))?;
            clock.log(&format!("PostgreSQL is stopped ({mode})"));
            clock.wait(Duration::from_secs(seconds));
            output(Command::new(&self.pg_ctl).arg("start"))?;
            clock.log("PostgreSQL has started");
            counts[index] += 1;
        }
        let [stops, crashes] = counts;
        Ok(Target {
            is_met: stops > 0 && crashes > 0,
            description: format!("PostgreSQL restarted after {stops} stops and {crashes} crashes"),
        })
    }

    pub(super) fn rows(&self) -> Result<Vec<Order>> {
        let query = "SELECT row_to_json(orders) FROM orders";
        let rows = output(Command::new("psql").args(["-XAtd", &self.url, "-c", query]))?;
        rows.lines()
            .map(|row| Ok(serde_json::from_str(row)?))
            .collect()
    }
}

fn output(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("run {command:?}"))?;
    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} has failed: {log}");
    Ok(String::from_utf8(output.stdout)?)
}
