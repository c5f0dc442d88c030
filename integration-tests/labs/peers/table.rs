//! The tables, in Markdown.

use std::fmt::Write as _;

use crate::peers::figures::{Figures, Results, rounded};
use crate::peers::peer::{PEERS, Program};
use crate::peers::setup::Setup;
use crate::peers::topic::{LOG_END, PACED_LOG_END, Topic};
use crate::peers::verdict::Verdict;

/// How much a report contains.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    /// For `results.md`: CPU time, throughput, memory and the missed targets.
    Page,
    /// For the terminal: also the broker's counters and the targets that are met.
    Full,
}

/// A column's heading, and its cell for one peer on one topic.
type Column = (&'static str, fn(&Figures) -> String);

const PAGE_COLUMNS: [Column; 3] = [
    ("CPU ns/record", |of| of.cpu_ns.to_string()),
    ("MB/s", |of| of.mb_per_s.to_string()),
    ("peak RSS, MB", |of| rounded(of.max_rss)),
];

/// The bytes per log byte have a fourth digit, because their limit is 1.005.
const FURTHER_COLUMNS: [Column; 6] = [
    ("CPU µs/fetch", |of| of.cpu_us_per_fetch.to_string()),
    ("fetches/pass", |of| format!("{:.0}", of.fetches)),
    ("fetches/MiB", |of| rounded(of.fetches_per_mib)),
    ("records/fetch", |of| rounded(of.records_per_fetch)),
    ("bytes out/log", |of| format!("{:.3}", of.amplification)),
    ("broker CPU ns/record", |of| rounded(of.broker_ns)),
];

/// The report of a run: the clients, a table per topic, and the targets.
pub(crate) fn report(
    setup: &Setup,
    results: &Results<'_>,
    (verdicts, failures): (&[Verdict], &[String]),
    detail: Detail,
) -> String {
    let mut text = format!(
        "# Results\n\n{}\nParentheses hold the range over the rounds. `--render` prints further columns and all targets from `runs.json`.\n\n",
        conditions(setup, results)
    );
    text += "| name | client | how it reads |\n|---|---|---|\n";
    for peer in &PEERS {
        if let Some(client) = results.client(peer.name) {
            // The crate's version does not identify a build between two releases.
            let is_ours = peer.program == Program::Ours;
            let client = if is_ours {
                peer.program.label()
            } else {
                client
            };
            let _ = writeln!(text, "| {} | {client} | {} |", peer.name, peer.what);
        }
    }
    for topic in results.topics() {
        let table = of_topic(results, topic.name, detail);
        let _ = write!(text, "\n## `{}`: {}\n\n{table}", topic.name, topic.label());
    }
    let met = verdicts.iter().filter(|verdict| verdict.reached).count();
    let _ = write!(
        text,
        "\n## Targets\n\nThis client meets {met} of {} targets.\n\n",
        verdicts.len()
    );
    for Verdict { reached, what } in verdicts {
        if !reached || detail == Detail::Full {
            let _ = writeln!(
                text,
                "- {}: {what}",
                if *reached { "met" } else { "MISSED" }
            );
        }
    }
    for failure in failures {
        let _ = writeln!(text, "- FAILED: {failure}");
    }
    text
}

/// Two lines on the machine and the rounds.
fn conditions(setup: &Setup, results: &Results<'_>) -> String {
    let Setup { date, machine, .. } = setup;
    let rounds = rounds_and_load(setup, results);
    format!("Measured on {date} with {machine}.\n{rounds}")
}

/// How many rounds were measured, and how busy the machine was otherwise.
pub(crate) fn rounds_and_load(setup: &Setup, results: &Results<'_>) -> String {
    let (load, most) = results.other_load();
    let rounds = match results.rounds() {
        _ if setup.short => "The run is a smoke test, not a measurement".to_owned(),
        1 => "The figures come from one round".to_owned(),
        rounds => format!("The figures are medians of {rounds} rounds"),
    };
    format!("{rounds}. Other processes used {load:.2} cores, and at most {most:.2}.")
}

fn of_topic(results: &Results<'_>, topic: &str, detail: Detail) -> String {
    let further = FURTHER_COLUMNS.iter().filter(|_| detail == Detail::Full);
    let columns: Vec<&Column> = PAGE_COLUMNS.iter().chain(further).collect();
    let mut text = head("name", columns.iter().map(|(heading, _)| *heading));
    for (peer, figures) in results.peers(topic) {
        text += &row(peer.name, columns.iter().map(|(_, cell)| cell(figures)));
    }
    text
}

/// CPU ns per record: a row per topic, with the cheapest variant of each other client. The log end
/// has [its own table](log_end).
pub(crate) fn cpu_time(results: &Results<'_>) -> String {
    use Program::{Confluent, Floor, Franz, Java, Kacrab, Krafka, Librdkafka, Ours, Partitionline};
    let mut programs = vec![
        Ours,
        Java,
        Librdkafka,
        Franz,
        Krafka,
        Confluent,
        Kacrab,
        Partitionline,
        Floor,
    ];
    programs.retain(|program| {
        (PEERS.iter()).any(|peer| peer.program == *program && results.client(peer.name).is_some())
    });
    let mut text = head("CPU ns per record", programs.iter().map(|it| it.label()));
    for topic in results.topics() {
        if [LOG_END, PACED_LOG_END].contains(&topic.name) {
            continue;
        }
        let cell =
            |program: &Program| cpu_ns(results, topic, *program).map_or("-".to_owned(), rounded);
        text += &row(&topic.label(), programs.iter().map(cell));
    }
    text
}

/// The log end: a row per peer, in the order of their CPU times with the default settings.
pub(crate) fn log_end(results: &Results<'_>) -> String {
    let columns = [
        "CPU ns per record",
        "the same with a fetch every 5 ms",
        "peak memory in MB",
    ];
    let mut text = head("client", columns);
    let mut peers = Vec::from_iter(results.peers(LOG_END));
    peers.sort_by(|(_, one), (_, other)| one.cpu_ns.median.total_cmp(&other.cpu_ns.median));
    for (peer, figures) in peers {
        let paced = match results.get(PACED_LOG_END, peer.name) {
            Some(paced) => rounded(paced.cpu_ns.median),
            None => "-".to_owned(),
        };
        let cells = [
            rounded(figures.cpu_ns.median),
            paced,
            rounded(figures.max_rss),
        ];
        text += &row(peer.label, cells);
    }
    text
}

/// This client counts with its defaults, and every other client with its cheapest variant.
fn cpu_ns(results: &Results<'_>, topic: &Topic, program: Program) -> Option<f64> {
    (results.peers(topic.name))
        .filter(|(peer, _)| peer.program == program && !peer.is_our_variant())
        .map(|(_, figures)| figures.cpu_ns.median)
        .reduce(f64::min)
}

fn head<'a>(first: &str, others: impl IntoIterator<Item = &'a str>) -> String {
    let others: Vec<String> = others.into_iter().map(str::to_owned).collect();
    let rule = "--:|".repeat(others.len());
    format!("{}|---|{rule}\n", row(first, others))
}

fn row(first: &str, others: impl IntoIterator<Item = String>) -> String {
    let others: Vec<String> = others.into_iter().collect();
    format!("| {first} | {} |\n", others.join(" | "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::sample;

    #[test]
    fn rows_show_the_median_and_range_of_the_runs() {
        let runs = [
            sample::run(1, "100B-none", "ours", 80.0, 1000.0),
            sample::run(2, "100B-none", "ours", 82.0, 900.0),
            sample::run(3, "100B-none", "ours", 75.0, 1100.0),
        ];
        let results = Results::of(&runs);
        let table = of_topic(&results, "100B-none", Detail::Page);
        let row = "| ours | 80.0 (75.0-82.0) | 1,000 (900-1,100) | 20.0 |\n";
        assert!(table.ends_with(row), "{table}");
        let setup = Setup {
            date: "2026-01-02".to_owned(),
            machine: "a machine".to_owned(),
            short: false,
        };
        let conditions = conditions(&setup, &results);
        assert!(
            conditions.contains("2026-01-02 with a machine"),
            "{conditions}"
        );
        assert!(conditions.contains("medians of 3 rounds"), "{conditions}");
    }

    #[test]
    fn the_log_end_shows_our_variants_among_the_other_clients() {
        let runs = [
            (LOG_END, "ours", 900.0),
            (LOG_END, "ours-local", 600.0),
            (LOG_END, "partitionline", 700.0),
            (PACED_LOG_END, "ours", 200.0),
        ]
        .map(|(topic, peer, ns)| sample::run(1, topic, peer, ns, 1.0));
        let table = log_end(&Results::of(&runs));
        let expected = [
            "| this client, spawn_local | 600 | - | 20.0 |",
            "| partitionline | 700 | - | 20.0 |",
            "| this client | 900 | 200 | 20.0 |",
        ];
        assert_eq!(Vec::from_iter(table.lines().skip(2)), expected);
    }

    #[test]
    fn our_defaults_are_compared_with_the_cheapest_variant_of_each_other_client() {
        let runs = [
            ("ours", 500.0),
            ("ours-local", 100.0),
            ("java-classic", 4321.0),
            ("java-async", 9000.0),
        ]
        .map(|(peer, ns)| sample::run(1, "single", peer, ns, 1.0));
        let table = cpu_time(&Results::of(&runs));
        let row = "| one record per fetch | 500 | 4,320 |\n";
        assert!(table.ends_with(row), "{table}");
    }
}
