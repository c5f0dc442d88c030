//! Formats the results table and checks the targets.

use std::fmt::Write as _;

use integration_tests::lab::{Target, percentile};

use super::PERIOD;
use super::clients::Mode;
use super::measure::{Measured, Plan};

/// The maximum median latency after the producer's acknowledgement, in ms.
const MAX_DELAY_MS: f64 = 2.0;
/// The limit on the CPU use of an idle consumer, as a fraction of one core.
const MAX_IDLE_CPU: f64 = 0.05;

/// A Markdown table, a row per consumer.
pub(crate) fn table(plan: &Plan, measured: &Measured) -> String {
    let mut text = format!(
        "On {}: {} records, one each {:?}; then {:?} without. Delay: from the acknowledgement to the poll that gives the record, ms\n\n",
        measured.place, plan.records, PERIOD, plan.silence,
    );
    text += "| | delay p50 | p90 | p99 | most | requests/s | with no data | CPU of a core | with no data |\n";
    text += "|---|--:|--:|--:|--:|--:|--:|--:|--:|\n";
    let trips = &measured.round_trips;
    // Writing to a `String` cannot fail.
    let _ = writeln!(
        text,
        "| producer, sent to acknowledged | {} | | | | |",
        percentiles(trips)
    );
    for reader in &measured.readers {
        let _ = writeln!(
            text,
            "| {} | {} | {:.1} | {:.1} | {:.1} % | {:.1} % |",
            reader.mode.name(),
            percentiles(&reader.delays),
            reader.requests[0],
            reader.requests[1],
            100.0 * reader.busy_share,
            100.0 * reader.idle_share,
        );
    }
    text
}

fn percentiles(sorted: &[f64]) -> String {
    let shown = [0.5, 0.9, 0.99, 1.0].map(|share| format!("{:.2}", percentile(sorted, share)));
    shown.join(" | ")
}

pub(crate) fn targets(measured: &Measured) -> Vec<Target> {
    let ours = measured.readers.iter().find(|one| one.mode == Mode::Ours);
    let Some(ours) = ours else {
        return Vec::new();
    };
    let median = percentile(&ours.delays, 0.5);
    let share = 100.0 * ours.idle_share;
    vec![
        Target {
            description: format!(
                "half of the records are given within {MAX_DELAY_MS} ms after the producer's round trip: {median:.2} ms"
            ),
            is_met: median <= MAX_DELAY_MS,
        },
        Target {
            description: format!(
                "with no data less than {:.0} % of a core: {share:.1} %",
                100.0 * MAX_IDLE_CPU
            ),
            is_met: ours.idle_share < MAX_IDLE_CPU,
        },
    ]
}
