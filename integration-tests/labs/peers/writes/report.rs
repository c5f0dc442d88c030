//! The table of the producers' figures, with this client's targets.

use std::collections::BTreeMap;

use integration_tests::kafka::Codec;
use integration_tests::lab::outcome_cell;

use super::{Kind, MOST_MEMORY, Measure, ROUND_TRIP, WORKLOADS, Workload};
use crate::peers::comparison::{Comparison, Line};
use crate::peers::figures::{median, rounded};
use crate::peers::peer::Program;
use crate::peers::setup::Setup;

type Row = (&'static Workload, Measure);

fn rows() -> impl Iterator<Item = Row> {
    WORKLOADS.iter().flat_map(|workload| {
        let measures = workload.kind.measures().iter();
        measures.map(move |measure| (workload, *measure))
    })
}

#[derive(Default)]
pub(super) struct Report {
    clients: BTreeMap<Program, String>,
    figures: BTreeMap<(&'static str, Measure, Program), Vec<f64>>,
}

impl Report {
    /// Adds one run's figures, in the order of the workload's measures.
    pub(super) fn add(
        &mut self,
        workload: &Workload,
        program: Program,
        client: String,
        figures: &[f64],
    ) {
        self.clients.insert(program, client);
        for (measure, figure) in workload.kind.measures().iter().zip(figures) {
            let runs = self.figures.entry((workload.name, *measure, program));
            runs.or_default().push(*figure);
        }
    }

    fn figure(&self, (workload, measure): Row, program: Program) -> Option<f64> {
        let runs = self.figures.get(&(workload.name, measure, program))?;
        Some(median(runs.iter().copied()))
    }

    /// This client's bound, and whether it holds; `None` if the row has none, or a figure that it
    /// needs was not measured.
    fn target(&self, row @ (workload, measure): Row) -> Option<(f64, bool)> {
        let (ours, franz) = (
            self.figure(row, Program::Ours)?,
            self.figure(row, Program::Franz),
        );
        let most = match measure {
            Measure::Cpu if workload.kind == Kind::Concurrent => {
                3.0 * self.figure((&WORKLOADS[0], measure), Program::Ours)?
            }
            Measure::Cpu if workload.codec != Codec::None => return None,
            Measure::Cpu if workload.size <= 100 => 0.5 * franz?,
            Measure::Cpu => 0.6 * franz?,
            Measure::Median | Measure::Tail => franz?,
            Measure::DistantMedian => 1.1 * ROUND_TRIP.as_secs_f64() * 1e3,
            Measure::Memory => MOST_MEMORY,
            Measure::Rate => {
                let others = self.clients.keys().filter(|it| **it != Program::Ours);
                let least = match workload.kind {
                    Kind::Cluster => {
                        (others.filter_map(|it| self.figure(row, *it))).reduce(f64::max)?
                    }
                    _ => 1.2 * franz?,
                };
                return Some((least, ours >= least));
            }
        };
        Some((most, ours <= most))
    }

    pub(super) fn meets_targets(&self) -> bool {
        rows()
            .filter_map(|row| self.target(row))
            .all(|(_, is_met)| is_met)
    }

    /// The table of the rows that were measured.
    pub(super) fn comparison(&self) -> Comparison {
        let clients = self.clients.keys().map(|it| it.label().to_owned());
        let is_measured = |line: &Line| line.figures.iter().any(|cell| !cell.is_empty());
        let lines = rows().map(|row| self.line(row)).filter(is_measured);
        Comparison {
            headings: vec!["workload", "figure"],
            clients: clients.collect(),
            lines: lines.collect(),
        }
    }

    fn line(&self, row: Row) -> Line {
        let cell = |program: &Program| self.figure(row, *program).map(rounded).unwrap_or_default();
        let describe = |(bound, is_met)| format!("{}: {}", rounded(bound), outcome_cell(is_met));
        Line {
            labels: labels(row),
            figures: self.clients.keys().map(cell).collect(),
            target: self.target(row).map(describe),
        }
    }

    pub(super) fn footer(&self, setup: &Setup) -> String {
        setup.footer(self.clients.values().map(String::as_str))
    }
}

fn labels((workload, measure): Row) -> Vec<String> {
    let Workload { kind, size, .. } = workload;
    let distance = ROUND_TRIP.as_millis();
    let what = match kind {
        Kind::Enqueue | Kind::Cluster => format!(
            "`enqueue`, {size} B, {}",
            workload.codec_name().replace("none", "uncompressed")
        ),
        Kind::Concurrent => format!("20,000 concurrent sends, {size} B"),
        Kind::Single => "one send at a time".to_owned(),
        Kind::DistantSingle => format!("one send at a time, at {distance} ms"),
        Kind::Distant => format!("`enqueue`, {} kB, at {distance} ms", size / 1000),
        Kind::Outage => "the broker is down".to_owned(),
    };
    let unit = match measure {
        Measure::Cpu => "CPU ns per record",
        Measure::Median => "median in µs",
        Measure::Tail => "p99 in µs",
        Measure::DistantMedian => "median in ms",
        Measure::Rate => "MB/s",
        Measure::Memory => "peak memory in MB",
    };
    vec![what, unit.to_owned()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_follow_franz_go_although_another_client_needs_less() -> anyhow::Result<()> {
        for (name, targets) in [
            ("100B-none", &[Some((50.0, false))][..]),
            ("1KiB-none", &[Some((60.0, false))]),
            ("100B-lz4", &[None]),
            ("1KiB-zstd", &[Some((100.0, false)), None, None]),
            ("single", &[Some((100.0, true)), Some((200.0, true))]),
            (
                "distant",
                &[Some((120.0, false)), Some((MOST_MEMORY, true))],
            ),
        ] {
            let (workload, mut report) = (crate::peers::writes::workload(name)?, Report::default());
            for (program, figures) in [
                (Program::Ours, [80.0, 90.0]),
                (Program::Java, [10.0, 20.0]),
                (Program::Franz, [100.0, 200.0]),
            ] {
                report.add(workload, program, String::new(), &figures);
            }
            let measures = workload.kind.measures().iter();
            assert_eq!(
                Vec::from_iter(measures.map(|measure| report.target((workload, *measure)))),
                targets,
                "{name}"
            );
            assert_eq!(
                report.meets_targets(),
                targets.iter().flatten().all(|(_, is_met)| *is_met)
            );
        }
        Ok(())
    }
}
