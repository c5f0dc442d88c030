//! The charts of CPU time per record: one with a panel per topic and a bar per peer, and an overview with a bar per topic.

use std::fmt::Write as _;

use crate::figures::Results;
use crate::peer::{FLOOR, OURS, Peer, Program};
use crate::topic::{Topic, Workload};
use crate::verdict::Standing;

const PANEL: f64 = 440.0;
/// The width reserved for the names, left of the bars.
const NAMES: f64 = 120.0;
/// The width reserved for the numbers, right of the longest bar.
const NUMBERS: f64 = 60.0;
const LINE: f64 = 20.0;
const TITLE: f64 = 34.0;
const COLUMNS: usize = 2;
/// In the overview, the length of a bar that equals the best other client.
const PARITY: f64 = 360.0;
const OUR_COLOUR: &str = "#d9480f";

/// Starts a chart with an opaque background, so that it is legible on light and dark pages.
fn begin(width: f64, height: f64, title: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\" \
         font-family=\"sans-serif\" font-size=\"12\">\n\
         <title>{title}</title>\n\
         <rect width=\"{width}\" height=\"{height}\" fill=\"#ffffff\"/>\n"
    )
}

/// Draws our CPU time relative to the best other client's, for every topic of these results, from the lowest to the highest.
pub(crate) fn overview(suites: &[Results<'_>]) -> String {
    const HEADING: &str =
        "CPU time per record, relative to the best other client (lower is better)";
    let mut ratios = Vec::new();
    for results in suites {
        let ratio = |topic: &Topic| Some((topic.name, Standing::of(results, topic)?.of_best));
        ratios.extend(results.topics().into_iter().filter_map(ratio));
    }
    ratios.sort_by(|(_, one), (_, other)| one.total_cmp(other));
    let longest = ratios.iter().map(|(_, ratio)| *ratio).fold(1.3, f64::max);
    let bottom = TITLE + LINE * ratios.len() as f64;
    let width = (NAMES + PARITY * longest + NUMBERS).ceil();
    let mut svg = begin(width, bottom + TITLE, HEADING);
    text(&mut svg, (NAMES, 24.0), "start", HEADING, true);
    let x = NAMES + PARITY;
    let _ = writeln!(
        svg,
        "<path d=\"M{x} {TITLE}V{bottom}\" stroke=\"#202124\" stroke-dasharray=\"3\"/>"
    );
    let legend = "1.0: the best other client";
    text(&mut svg, (x, bottom + 16.0), "middle", legend, false);
    for (line, (name, ratio)) in ratios.iter().enumerate() {
        let bar = Bar {
            name,
            is_bold: false,
            width: PARITY * ratio,
            fill: OUR_COLOUR,
            figure: format!("{ratio:.2}"),
        };
        bar.draw(&mut svg, 0.0, TITLE + LINE * line as f64);
    }
    svg + "</svg>\n"
}

pub(crate) fn svg(results: &Results<'_>) -> String {
    let topics: Vec<&Topic> = results
        .topics()
        .into_iter()
        .filter(|topic| topic.workload == Workload::Bulk)
        .collect();
    let bars = |topic: &Topic| {
        results
            .peers(topic.name)
            .filter(|(peer, _)| is_shown(peer))
            .count()
    };
    let rows: Vec<f64> = topics
        .chunks(COLUMNS)
        .map(|row| TITLE + LINE * row.iter().map(|topic| bars(topic)).max().unwrap_or(0) as f64)
        .collect();
    let (width, height) = (PANEL * COLUMNS as f64, rows.iter().sum::<f64>() + LINE);
    let mut svg = begin(width, height, "CPU time per record, by topic and client");
    let mut top = 0.0;
    for (row, height) in topics.chunks(COLUMNS).zip(&rows) {
        for (column, topic) in row.iter().enumerate() {
            panel(&mut svg, results, topic.name, PANEL * column as f64, top);
        }
        top += height;
    }
    svg + "</svg>\n"
}

/// The chart shows every peer except the non-default variants of our consumer.
fn is_shown(peer: &Peer) -> bool {
    peer.program != Program::Ours || peer.name == OURS
}

fn panel(svg: &mut String, results: &Results<'_>, topic: &str, left: f64, top: f64) {
    let shown: Vec<(&Peer, f64)> = results
        .peers(topic)
        .filter(|(peer, _)| is_shown(peer))
        .map(|(peer, figures)| (peer, figures.cpu_ns.median))
        .collect();
    let longest = shown.iter().map(|(_, ns)| *ns).fold(1.0, f64::max);
    let room = PANEL - NAMES - NUMBERS;
    text(
        svg,
        (left + NAMES, top + 24.0),
        "start",
        &format!("{topic}: CPU ns per record"),
        true,
    );
    for (line, (peer, ns)) in shown.iter().enumerate() {
        let bar = Bar {
            name: peer.name,
            is_bold: peer.name == OURS,
            width: room * ns / longest,
            fill: match peer.name {
                FLOOR => "#9aa0a6",
                OURS => OUR_COLOUR,
                _ => "#4c78a8",
            },
            figure: format!("{ns:.0}"),
        };
        bar.draw(svg, left, top + TITLE + LINE * line as f64);
    }
}

/// A bar between its name and its figure.
struct Bar<'a> {
    name: &'a str,
    is_bold: bool,
    width: f64,
    fill: &'a str,
    figure: String,
}

impl Bar<'_> {
    fn draw(&self, svg: &mut String, left: f64, top: f64) {
        let (x, width, baseline) = (left + NAMES, self.width.max(1.0), top + 13.0);
        text(svg, (x - 6.0, baseline), "end", self.name, self.is_bold);
        let _ = writeln!(
            svg,
            "<rect x=\"{x:.1}\" y=\"{:.1}\" width=\"{width:.1}\" height=\"{:.1}\" fill=\"{}\"/>",
            top + 2.0,
            LINE - 5.0,
            self.fill
        );
        text(
            svg,
            (x + width + 4.0, baseline),
            "start",
            &self.figure,
            false,
        );
    }
}

fn text(svg: &mut String, (x, y): (f64, f64), anchor: &str, words: &str, bold: bool) {
    let weight = if bold { " font-weight=\"bold\"" } else { "" };
    let _ = writeln!(
        svg,
        "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\" fill=\"#202124\"{weight}>{words}</text>"
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn widths(svg: &str) -> Vec<f64> {
        let width = |line: &str| {
            line.split_once("width=\"")?
                .1
                .split_once('"')?
                .0
                .parse()
                .ok()
        };
        let bars = svg.lines().filter(|line| line.contains("<rect x="));
        bars.filter_map(width).collect()
    }

    #[test]
    fn the_overview_sorts_the_topics_of_all_suites_by_their_ratio() {
        let suite = |topic, ours| {
            [
                ("floor", 10.0),
                ("ours", ours),
                ("java-classic", 100.0),
                ("krafka", 400.0),
            ]
            .map(|(peer, ns)| sample::run(1, topic, peer, ns, 1.0))
        };
        let (lost, won) = (suite("single", 150.0), suite("100B-none", 25.0));
        let svg = overview(&[Results::of(&lost), Results::of(&won)]);
        assert_eq!(widths(&svg), [PARITY / 4.0, PARITY * 1.5]);
        assert!(svg.find("100B-none") < svg.find("single"), "{svg}");
    }

    #[test]
    fn bar_lengths_are_proportional_to_cpu_time() {
        let runs = [
            sample::run(1, "100B-none", "floor", 50.0, 1.0),
            sample::run(1, "100B-none", "ours", 100.0, 1.0),
            sample::run(1, "100B-none", "ours-8MiB", 999.0, 1.0),
            sample::run(1, "100B-none", "java-classic", 200.0, 1.0),
            sample::run(1, "single", "ours", 999.0, 1.0),
        ];
        let svg = svg(&Results::of(&runs));
        assert_eq!(widths(&svg), [65.0, 130.0, 260.0]);
        assert_eq!(svg.matches("CPU ns per record</text>").count(), 1);
        assert!(!svg.contains("999"), "{svg}");
    }
}
