//! Compares the clients' steady rates behind a proxy that makes the broker distant.

mod bench;
mod entrant;
mod rate;
mod report;
mod row;
mod storage;

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::{Result, ensure};

use crate::peers::Arguments;
use crate::peers::output::{self, Measured};
use crate::peers::programs::Programs;
use crate::peers::setup::Setup;
use bench::Bench;
use entrant::Entrant;
pub(crate) use entrant::Settings;
use report::{CHART, Report, Run};
pub(crate) use row::Row;
use row::{Link, ROWS, Workload};

/// Producing at 2 ms varies most between runs, and any client's first writes to a new broker can be
/// half as fast. So this row has a round that is discarded, and then at least [`VARYING_ROUNDS`].
const VARYING_ROW: Row = Row::new(Workload::Produce, Link::Zone);
const VARYING_ROUNDS: usize = 5;
const DISCARDED_ROUND: usize = 0;

/// Prints the table, and publishes it after a complete run. Returns whether every client succeeded
/// and, unless the run was short, every target was met.
pub(crate) fn compare(arguments: &Arguments, only: &[Row]) -> Result<bool> {
    let is_whole = only.is_empty() && arguments.settings.is_none() && arguments.is_whole();
    let folder = match &arguments.out {
        Some(folder) => folder.clone(),
        None if is_whole => output::published().join("distance"),
        None => output::unpublished().join("distance"),
    };
    let measured = if arguments.render {
        Measured::load(&folder)?
    } else {
        measure(
            arguments,
            if only.is_empty() { &ROWS } else { only },
            &folder,
        )?
    };
    let report = Report::of(&measured.runs);
    print!("{}", report.table(&measured.setup));
    fs::write(folder.join(CHART), report.chart())?;
    eprintln!("written to {}", folder.display());
    ensure!(
        measured.failures.is_empty(),
        "these runs failed:\n{}",
        measured.failures.join("\n")
    );
    if is_whole {
        publish(&measured)?;
    }
    Ok(measured.setup.short || report.meets_targets())
}

/// Writes the blocks of the benchmarks and of the page of targets.
fn publish(measured: &Measured<Run>) -> Result<()> {
    let report = Report::of(&measured.runs);
    output::publish_targets(" --distance", &report.comparison().targets())?;
    let chart = format!("../integration-tests/peers/results/distance/{CHART}");
    let figures = report.comparison().figures();
    let footer = report.footer(&measured.setup);
    let block = format!("![{}]({chart})\n\n{figures}{footer}", report::TITLE);
    output::publish_block(" --distance", &block)
}

fn measure(arguments: &Arguments, rows: &[Row], folder: &Path) -> Result<Measured<Run>> {
    let entrants = Entrant::among(&arguments.peers(), arguments.settings);
    ensure!(
        !entrants.is_empty(),
        "none of these clients takes part: there are {}",
        entrant::NAMES.join(", ")
    );
    let peers = Vec::from_iter(entrants.iter().map(|entrant| entrant.peer));
    let mut bench = Bench::start(Programs::build(&peers)?, rows, arguments.short)?;
    let mut measured = Measured::new(Setup::now(arguments.short)?);
    bench.warm_up(entrants[0], rows)?;
    for round in DISCARDED_ROUND..=arguments.rounds().max(VARYING_ROUNDS) {
        for &row in rows {
            if !rounds_of(row, arguments).contains(&round) {
                continue;
            }
            for &entrant in entrants.iter().filter(|it| it.runs(row.workload)) {
                let what = format!("round {round}, {row}, {}", entrant.column());
                let outcome = bench.run(entrant, row);
                if round == DISCARDED_ROUND
                    && let Ok(run) = &outcome
                {
                    eprintln!("{what}: {run}, discarded");
                    continue;
                }
                measured.add(&what, outcome, Run::to_string);
                measured.save(folder)?;
            }
        }
    }
    Ok(measured)
}

fn rounds_of(row: Row, arguments: &Arguments) -> RangeInclusive<usize> {
    if row == VARYING_ROW && !arguments.short {
        DISCARDED_ROUND..=arguments.rounds().max(VARYING_ROUNDS)
    } else {
        1..=arguments.rounds()
    }
}
