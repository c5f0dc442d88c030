//! The tables, in Markdown.

use std::fmt::Write as _;

use crate::figures::Results;
use crate::peer::{FLOOR, PEERS, Program};
use crate::setup::Setup;
use crate::topic::Workload;
use crate::verdict::{Standing, Verdict};

/// The full report: the clients, a table per topic, and the targets.
pub(crate) fn all(
    setup: &Setup,
    results: &Results<'_>,
    verdicts: &[Verdict],
    failures: &[String],
) -> String {
    let mut text = format!(
        "# Results\n\nParentheses hold the range over the rounds. {}\n\n",
        heading(setup, results)
    );
    text += "| peer | client | how it reads |\n|---|---|---|\n";
    for peer in &PEERS {
        if let Some(client) = results.client(peer.name) {
            let _ = writeln!(text, "| {} | {client} | {} |", peer.name, peer.what);
        }
    }
    for topic in results.topics() {
        let _ = write!(text, "\n## {}\n\n", topic.name);
        text += &match topic.workload {
            Workload::Single | Workload::LogEnd => single(results, topic.name),
            _ => large(results, topic.name),
        };
    }
    text += "\n## Targets\n\n";
    for Verdict { reached, what } in verdicts {
        let _ = writeln!(
            text,
            "- {}: {what}",
            if *reached { "reached" } else { "MISSED" }
        );
    }
    for failure in failures {
        let _ = writeln!(text, "- FAILED: {failure}");
    }
    text
}

fn heading(setup: &Setup, results: &Results<'_>) -> String {
    let (load, most) = results.other_load();
    format!(
        "{}, {}, broker and client on this machine. Rounds: {}{}. Medians. Other load, in cores: {load:.2}, at most {most:.2}.",
        setup.date,
        setup.machine,
        results.rounds(),
        if setup.short {
            ", short: a proof that it runs, not a measurement"
        } else {
            ""
        }
    )
}

fn large(results: &Results<'_>, topic: &str) -> String {
    let mut text = "| peer | CPU ns/record | of floor | MB/s | max RSS MB | fetches/pass | fetches/MiB | bytes out/log | broker CPU ns/record |\n\
         |---|--:|--:|--:|--:|--:|--:|--:|--:|\n"
        .to_owned();
    let floor = results.get(topic, FLOOR).map(|floor| floor.cpu_ns.median);
    for (peer, figures) in results.peers(topic) {
        let of_floor = floor.map_or("-".to_owned(), |floor| {
            format!("{:.2}", figures.cpu_ns.median / floor)
        });
        let _ = writeln!(
            text,
            "| {} | {} | {of_floor} | {} | {:.0} | {:.0} | {:.3} | {:.3} | {:.0} |",
            peer.name,
            figures.cpu_ns,
            figures.mb_per_s,
            figures.max_rss,
            figures.fetches,
            figures.fetches_per_mib,
            figures.amplification,
            figures.broker_ns,
        );
    }
    text
}

fn single(results: &Results<'_>, topic: &str) -> String {
    let mut text = "| peer | CPU µs/fetch | records/fetch | fetches/pass | CPU µs/record | max RSS MB | broker CPU µs/record |\n\
         |---|--:|--:|--:|--:|--:|--:|\n"
        .to_owned();
    for (peer, figures) in results.peers(topic) {
        let _ = writeln!(
            text,
            "| {} | {:.1} | {:.2} | {:.0} | {:.1} | {:.0} | {:.1} |",
            peer.name,
            figures.cpu_us_per_fetch,
            figures.records_per_fetch,
            figures.fetches,
            figures.cpu_ns.median / 1e3,
            figures.max_rss,
            figures.broker_ns / 1e3,
        );
    }
    text
}

/// The summary table: CPU time per record and throughput, by peer and topic.
pub(crate) fn summary(setup: &Setup, results: &Results<'_>) -> String {
    let topics: Vec<&str> = results
        .topics()
        .iter()
        .filter(|topic| topic.workload == Workload::Bulk)
        .map(|topic| topic.name)
        .collect();
    let mut text = format!(
        "CPU ns per record of the client's process, and MB/s of keys and values. {}\n\n| | {} |\n|---|{}\n",
        heading(setup, results),
        topics.join(" | "),
        "--:|".repeat(topics.len())
    );
    for peer in &PEERS {
        if peer.large.is_none() || results.client(peer.name).is_none() {
            continue;
        }
        let _ = write!(text, "| {} |", peer.name);
        for topic in &topics {
            match results.get(topic, peer.name) {
                Some(figures) => {
                    let _ = write!(
                        text,
                        " {:.0} · {:.0} |",
                        figures.cpu_ns.median, figures.mb_per_s.median
                    );
                }
                None => text += " - |",
            }
        }
        text += "\n";
    }
    text
}

/// The production suite: a row per topic, with the cheapest variant of each other client.
pub(crate) fn production(setup: &Setup, results: &Results<'_>) -> String {
    let mut text = format!(
        "CPU ns per record of the client's process. {}\n\n\
         | workload | ours | floor | Java | librdkafka | franz-go | krafka | ours / best other | target | ours / floor | result |\n\
         |---|{}---|\n",
        heading(setup, results),
        "--:|".repeat(9)
    );
    for topic in results.topics() {
        let Some(standing) = Standing::of(results, topic) else {
            continue;
        };
        let _ = write!(text, "| `{}` | {:.0} |", topic.name, standing.ns);
        for program in [
            Program::Floor,
            Program::Java,
            Program::Librdkafka,
            Program::Franz,
            Program::Krafka,
        ] {
            let variants = results
                .peers(topic.name)
                .filter(|(peer, _)| peer.program == program);
            let least = variants
                .map(|(_, figures)| figures.cpu_ns.median)
                .reduce(f64::min);
            text += &least.map_or(" - |".to_owned(), |ns| format!(" {ns:.0} |"));
        }
        let result = match topic.target {
            None => "-",
            Some(target) if standing.of_best <= target => "met",
            Some(_) if standing.is_near_floor() => "near floor",
            Some(_) => "**missed**",
        };
        let target = topic.target.map_or("-".to_owned(), |most| most.to_string());
        let _ = writeln!(
            text,
            " {:.2} | {target} | {:.2} | {result} |",
            standing.of_best, standing.of_floor
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn rows_show_the_median_and_range_of_the_runs() {
        let runs = [
            sample::run(1, "100B-none", "floor", 50.0, 1600.0),
            sample::run(1, "100B-none", "ours", 80.0, 1000.0),
            sample::run(2, "100B-none", "ours", 82.0, 900.0),
            sample::run(3, "100B-none", "ours", 75.0, 1100.0),
        ];
        let results = Results::of(&runs);
        let table = large(&results, "100B-none");
        assert!(
            table.contains(
                "| ours | 80 (75-82) | 1.60 | 1000 (900-1100) | 20 | 100 | 1.000 | 1.000 | 100 |\n"
            ),
            "{table}"
        );
        let setup = Setup {
            date: "2026-01-02".to_owned(),
            machine: "a machine".to_owned(),
            short: false,
        };
        let summary = summary(&setup, &results);
        assert!(
            summary.contains(
                "| | 100B-none |\n|---|--:|\n| floor | 50 · 1600 |\n| ours | 80 · 1000 |\n"
            ),
            "{summary}"
        );
        assert!(summary.contains("2026-01-02, a machine"), "{summary}");
        assert!(summary.contains("Rounds: 3."), "{summary}");
    }
}
