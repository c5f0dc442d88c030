//! The table and the chart of the rates at a distance, with this client's targets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::VARYING_ROW;
use super::entrant::{Column, Settings};
use super::row::{Row, Target};
use crate::peers::chart::{self, Entry, Panel, Role};
use crate::peers::comparison::{Comparison, Line};
use crate::peers::figures::{median, rounded};
use crate::peers::peer::Program;
use crate::peers::setup::Setup;
use crate::peers::writes::MOST_MEMORY;

pub(super) const CHART: &str = "rates.svg";
pub(super) const TITLE: &str = "Rate and peak memory at a distance, by workload and client";

/// The stored result of one peer process.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Run {
    pub(super) row: Row,
    pub(super) column: Column,
    /// The name and version of the client.
    pub(super) client: String,
    pub(super) records_per_s: f64,
    /// The peak resident memory, in bytes.
    pub(super) max_rss: u64,
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Cell { rate, memory }, unit) = (Cell::of(&[self]), self.row.workload.unit());
        write!(f, "{} {unit}, {memory:.0} MB", rounded(rate))
    }
}

/// The medians of a client's runs in a row.
struct Cell {
    /// In the workload's unit.
    rate: f64,
    /// In MB.
    memory: f64,
}

impl Cell {
    fn of(runs: &[&Run]) -> Self {
        let rate = |run: &&Run| run.row.workload.figure(run.records_per_s);
        Self {
            rate: median(runs.iter().map(rate)),
            memory: median(runs.iter().map(|run| run.max_rss as f64 / 1e6)),
        }
    }
}

pub(super) struct Report<'a> {
    rows: BTreeMap<Row, BTreeMap<Column, Vec<&'a Run>>>,
    clients: BTreeMap<Program, &'a str>,
}

impl<'a> Report<'a> {
    pub(super) fn of(runs: &'a [Run]) -> Self {
        let mut report = Self {
            rows: BTreeMap::new(),
            clients: BTreeMap::new(),
        };
        for run in runs {
            let row = report.rows.entry(run.row).or_default();
            row.entry(run.column).or_default().push(run);
            report.clients.insert(run.column.program, &run.client);
        }
        report
    }

    fn cell(&self, row: Row, column: Column) -> Option<Cell> {
        Some(Cell::of(self.rows.get(&row)?.get(&column)?))
    }

    /// The row's target, and whether it is met; `None` if a figure that it needs was not measured.
    fn target(&self, row: Row) -> Option<(Target, bool)> {
        let (target, settings) = (row.target()?, Settings::Default);
        let cell = |program| self.cell(row, Column { settings, program });
        let rate = |program| Some(cell(program)?.rate);
        let others = self
            .clients
            .keys()
            .copied()
            .filter(|program| *program != Program::Ours);
        let least = match target {
            Target::TimesBest(times) => times * others.filter_map(rate).reduce(f64::max)?,
            Target::TimesJava(times) => times * rate(Program::Java)?,
            Target::Franz(times) => times * rate(Program::Franz)?,
        };
        let ours = cell(Program::Ours)?;
        let is_too_large = matches!(target, Target::Franz(_)) && ours.memory > MOST_MEMORY;
        Some((target, ours.rate >= least && !is_too_large))
    }

    pub(super) fn meets_targets(&self) -> bool {
        let mut targets = self.rows.keys().filter_map(|row| self.target(*row));
        targets.all(|(_, is_met)| is_met)
    }

    fn verdict(&self, row: Row) -> Option<String> {
        let (target, is_met) = self.target(row)?;
        let outcome = if is_met { "met" } else { "**missed**" };
        Some(match target {
            Target::TimesBest(times) => format!("{times} × best: {outcome}"),
            Target::TimesJava(times) => format!("{times} × Java: {outcome}"),
            Target::Franz(times) => {
                format!("{times} × franz-go, {MOST_MEMORY:.0} MB: {outcome}")
            }
        })
    }

    pub(super) fn table(&self, setup: &Setup) -> String {
        self.comparison().whole() + &self.footer(setup)
    }

    pub(super) fn comparison(&self) -> Comparison {
        let columns = BTreeSet::from_iter(self.rows.values().flat_map(BTreeMap::keys).copied());
        let lines = self.rows.keys().map(|row| self.line(*row, &columns));
        Comparison {
            headings: vec!["rate (peak memory in MB)"],
            clients: columns.iter().map(Column::to_string).collect(),
            lines: lines.collect(),
        }
    }

    fn line(&self, row: Row, columns: &BTreeSet<Column>) -> Line {
        let figures = columns.iter().map(|column| match self.cell(row, *column) {
            Some(Cell { rate, memory }) => format!("{} ({memory:.0})", rounded(rate)),
            None => "-".to_owned(),
        });
        Line {
            labels: vec![row.label()],
            figures: figures.collect(),
            target: self.verdict(row),
        }
    }

    pub(super) fn footer(&self, setup: &Setup) -> String {
        let mut text = setup.footer(self.clients.values().copied());
        let other_rows = self.rows.iter().filter(|(row, _)| **row != VARYING_ROW);
        let cells = other_rows.flat_map(|(_, cells)| cells.values());
        match cells.map(Vec::len).max() {
            Some(1) => text += "The figures are from one run.\n",
            Some(rounds) => text += &format!("The figures are medians of {rounds} rounds.\n"),
            None => {}
        }
        text + &self.spread_of_varying_row().unwrap_or_default()
    }

    /// A sentence on this client's runs in that row; `None` unless it has several.
    fn spread_of_varying_row(&self) -> Option<String> {
        let ours = Column {
            settings: Settings::Default,
            program: Program::Ours,
        };
        let runs = self.rows.get(&VARYING_ROW)?.get(&ours)?;
        let mut rates = Vec::from_iter(runs.iter().map(|run| Cell::of(&[run]).rate));
        rates.sort_by(f64::total_cmp);
        let [least, .., most] = rates[..] else {
            return None;
        };
        Some(format!(
            "Producing at 2 ms has the medians of {} rounds after a discarded one; this client's range is {} to {} MB/s.\n",
            rates.len(),
            rounded(least),
            rounded(most)
        ))
    }

    pub(super) fn chart(&self) -> String {
        let entry = |(column, runs): (&Column, &Vec<&Run>)| {
            let Cell { rate, memory } = Cell::of(runs);
            Entry {
                name: format!("{column} ({memory:.0} MB)"),
                value: rate,
                role: match (column.program, column.settings) {
                    (Program::Ours, _) => Role::Ours,
                    (_, Settings::Default | Settings::PollLoop) => Role::Other,
                    (_, Settings::Tuned) => Role::Reference,
                },
            }
        };
        let panels = self.rows.iter().map(|(row, cells)| Panel {
            title: row.label(),
            entries: cells.iter().map(entry).collect(),
        });
        chart::panels(TITLE, &Vec::from_iter(panels), chart::LONG_NAMES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(row: &str, ours: f64) -> [Run; 4] {
        [
            (Program::Ours, Settings::Default, ours),
            (Program::Java, Settings::Default, 2_000.0),
            (Program::Franz, Settings::Default, 1_000.0),
            (Program::Franz, Settings::Tuned, 90_000.0),
        ]
        .map(|(program, settings, records_per_s)| Run {
            row: row.parse().unwrap(),
            column: Column { settings, program },
            client: String::new(),
            records_per_s,
            max_rss: 20_000_000,
        })
    }

    #[test]
    fn targets_follow_the_other_clients_defaults() {
        for (row, least) in [
            ("busy-100ms", 16_000.0),
            ("busy-storage", 16_000.0),
            ("12-100ms", 4_000.0),
            ("200-100ms", 1_800.0),
            ("produce-2ms", 1_000.0),
            ("produce-100ms", 1_200.0),
            ("produce-storage", 1_200.0),
            ("pipeline-2ms", 1_100.0),
            ("pipeline-100ms", 2_000.0),
            ("pipeline-storage", 1_800.0),
            ("exactly-once-2ms", 1_000.0),
            ("exactly-once-100ms", 1_000.0),
        ] {
            let is_met = |ours| Report::of(&runs(row, ours)).meets_targets();
            assert!(is_met(least + 1.0) && !is_met(least - 1.0), "{row}");
        }
    }

    #[test]
    fn a_fast_producer_misses_its_target_with_too_much_memory() {
        let mut runs = runs("produce-100ms", 5_000.0);
        runs[0].max_rss = 98_000_000;
        assert!(!Report::of(&runs).meets_targets());
    }

    #[test]
    fn a_target_without_its_other_client_has_no_verdict() {
        let runs = runs("pipeline-2ms", 1.0);
        assert_eq!(Report::of(&runs[..2]).verdict(runs[0].row), None);
    }

    #[test]
    fn the_footer_gives_the_rounds_of_producing_at_2_ms_apart() -> anyhow::Result<()> {
        let mut all = Vec::from(runs("12-100ms", 3_000.0));
        for ours in [300_000.0, 100_000.0, 200_000.0] {
            all.extend(runs("produce-2ms", ours));
        }
        let footer = Report::of(&all).footer(&Setup::now(true)?);
        let expected = "The figures are from one run.\nProducing at 2 ms has the medians of 3 rounds \
            after a discarded one; this client's range is 103 to 310 MB/s.\n";
        assert!(footer.ends_with(expected), "{footer}");
        Ok(())
    }

    #[test]
    fn the_table_and_the_chart_show_rate_and_memory() -> anyhow::Result<()> {
        let runs = runs("12-100ms", 3_000.0);
        let report = Report::of(&runs);
        let (table, chart) = (report.table(&Setup::now(true)?), report.chart());
        let cells = "| 3.10 (20) | 2.07 (20) | 1.03 (20) | 93.1 (20) | 2 × best: **missed** |";
        assert!(table.contains(cells), "{table}");
        assert!(chart.contains(">franz-go, tuned (20 MB)<") && chart.contains(">93.1<"));
        Ok(())
    }
}
