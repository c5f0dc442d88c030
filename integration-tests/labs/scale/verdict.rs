//! Runs each of the [`LINES`] at a size n and at 10 n, and bounds the ratio of the two counts.

use anyhow::{Result, ensure};
use clap::Args;
use integration_tests::lab::outcome_cell;

use super::lines::{LINES, Line};
use super::measure::measure;
use super::meter::Meter;
use super::selection::Selection;
use super::subject::Task;

/// Checks that counts of instructions, requests and bytes grow no faster than the job. Needs
/// valgrind.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Measures CPU time instead of instructions. That is quicker and needs no valgrind, but it is
    /// noisy.
    #[arg(long)]
    times: bool,
    #[command(flatten)]
    only: Selection,
}

pub(crate) fn run(Arguments { times, only }: &Arguments) -> Result<bool> {
    println!("| line | n | count | at n | at 10 n | ratio | bound | outcome |");
    println!("|---|---|---|--:|--:|--:|--:|---|");
    let mut all_met = true;
    for line in only.of(&LINES, |line| line.name)? {
        let meter = match line.meter {
            Meter::Instructions if *times => Meter::CpuTime,
            meter => meter,
        };
        let (cells, is_met) = match counts(line, meter) {
            Ok((small, large)) => {
                let ratio = large / small;
                let cells = format!("{small:.0} | {large:.0} | {ratio:.1}");
                (cells, ratio <= line.bound)
            }
            Err(error) => {
                eprintln!("{}: {error:#}", line.name);
                ("- | - | -".to_owned(), false)
            }
        };
        let (name, (n, unit), bound) = (line.name, line.n, line.bound);
        let outcome = outcome_cell(is_met);
        println!("| {name} | {n} {unit} | {meter} | {cells} | {bound} | {outcome} |");
        all_met &= is_met;
    }
    if !all_met && !times {
        println!("\nA count of instructions stops soon after it exceeds its bound.");
    }
    Ok(all_met)
}

/// The counts at n and at 10 n. Those of concurrent calls are per call.
fn counts(line: &Line, meter: Meter) -> Result<(f64, f64)> {
    let count = |size, limit: f64| -> Result<f64> {
        let workload = (line.workload)(size);
        let calls = f64::from(workload.concurrent_calls().unwrap_or(1));
        let name = format!("{}-{size}", line.name);
        let amount = measure(
            Task { workload, meter },
            &name,
            (limit * calls).ceil() as u64,
        )?;
        Ok(amount as f64 / calls)
    };
    let small = count(line.n.0, f64::INFINITY)?;
    ensure!(small > 0.0, "nothing was counted");
    Ok((small, count(10 * line.n.0, line.bound * small)?))
}
