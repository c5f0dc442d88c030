//! Compares the clients' steady rates behind a proxy that makes the broker distant.

mod bench;
mod entrant;
mod rate;
mod report;
mod row;
mod storage;

use std::fs;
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

/// This client's rate in this row varies threefold between runs. The benchmarks page therefore
/// gives its median and range over nine rounds, in a table of its own.
const VARYING_ROW: Row = Row::new(Workload::Produce, Link::Zone);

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
        publish(&measured, &folder)?;
    }
    Ok(measured.setup.short || report.meets_targets())
}

/// Writes the chart, and the blocks of the benchmarks and of the page of targets.
fn publish(measured: &Measured<Run>, folder: &Path) -> Result<()> {
    let mut report = Report::of(&measured.runs);
    output::publish_targets(" --distance", &report.comparison().targets())?;
    report.omit(VARYING_ROW);
    fs::write(folder.join(CHART), report.chart())?;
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
    for round in 1..=arguments.rounds() {
        for &row in rows {
            for &entrant in entrants.iter().filter(|it| it.runs(row.workload)) {
                let what = format!("round {round}, {row}, {}", entrant.column());
                measured.add(&what, bench.run(entrant, row), Run::to_string);
                measured.save(folder)?;
            }
        }
    }
    Ok(measured)
}
