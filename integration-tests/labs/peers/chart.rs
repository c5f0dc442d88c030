//! The charts: panels with a bar per client, and an overview of CPU time with a bar per topic.

use std::fmt::Write as _;

use crate::peers::figures::{Results, rounded};
use crate::peers::peer::{FLOOR, OURS};
use crate::peers::topic::{Topic, Workload};
use crate::peers::verdict::Standing;

const PANEL: f64 = 440.0;
/// The width reserved for the names, left of a panel's bars.
const NAMES: f64 = 150.0;
/// The same for names that include a figure.
pub(crate) const LONG_NAMES: f64 = 185.0;
/// The same in the overview, and the width for a figure and a client's name, right of its longest
/// bar.
const OVERVIEW_MARGINS: (f64, f64) = (230.0, 120.0);
/// The width reserved for the numbers, right of the longest bar.
const NUMBERS: f64 = 60.0;
const LINE: f64 = 20.0;
const TITLE: f64 = 34.0;
const COLUMNS: usize = 2;
/// In the overview, the length of a bar that equals the best other client.
const PARITY: f64 = 240.0;
/// Blue and orange remain distinct for readers who confuse red and green.
const OUR_COLOUR: &str = "#1c6fc4";
const LOSS_COLOUR: &str = "#e8710a";

/// Starts a chart with an opaque background, so that it is legible on light and dark pages.
fn begin(width: f64, height: f64, title: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\" \
         font-family=\"sans-serif\" font-size=\"12\">\n\
         <title>{title}</title>\n\
         <rect width=\"{width}\" height=\"{height}\" fill=\"#ffffff\"/>\n"
    )
}

/// Draws our CPU time relative to the best other client's, for every topic of these results, from
/// the lowest to the highest.
pub(crate) fn overview(suites: &[Results<'_>]) -> String {
    const HEADING: &str =
        "CPU time per record, relative to the best other client (lower is better)";
    let mut rows = Vec::new();
    for results in suites {
        let row = |topic: &Topic| Some((topic.label(), Standing::of(results, topic)?));
        rows.extend(results.topics().into_iter().filter_map(row));
    }
    rows.sort_by(|(_, one), (_, other)| one.of_best.total_cmp(&other.of_best));
    let longest = rows.iter().map(|(_, row)| row.of_best).fold(1.0, f64::max);
    let (left, right) = OVERVIEW_MARGINS;
    let top = TITLE + LINE + 8.0;
    let bottom = top + LINE * rows.len() as f64;
    let width = (left + PARITY * longest + right).ceil();
    let mut svg = begin(width, bottom + TITLE, HEADING);
    text(&mut svg, (width / 2.0, 24.0), "middle", HEADING, true);
    let legend = format!(
        "<tspan fill=\"{OUR_COLOUR}\">■</tspan> this client needs less \
         <tspan fill=\"{LOSS_COLOUR}\" dx=\"16\">■</tspan> this client needs more"
    );
    text(
        &mut svg,
        (width / 2.0, 24.0 + LINE),
        "middle",
        &legend,
        false,
    );
    // The figures form a column beyond the longest bar, so that the reference line crosses none of
    // them.
    let figures = left + PARITY * longest;
    for (line, (name, row)) in rows.iter().enumerate() {
        let is_lost = row.of_best > 1.0;
        let bar = Bar {
            name,
            is_bold: is_lost,
            width: PARITY * row.of_best,
            fill: if is_lost { LOSS_COLOUR } else { OUR_COLOUR },
            figure: format!("{:.2} × {}", row.of_best, row.best.label()),
        };
        bar.draw(&mut svg, (left, top + LINE * line as f64), figures);
    }
    // The line comes after the bars, or those that exceed it would cover it.
    let x = left + PARITY;
    let _ = writeln!(
        svg,
        "<path d=\"M{x} {}V{}\" stroke=\"#202124\" stroke-width=\"2\"/>",
        top - 2.0,
        bottom + 4.0
    );
    text(
        &mut svg,
        (x, bottom + 18.0),
        "middle",
        "the best other client",
        false,
    );
    svg + "</svg>\n"
}

/// Draws the CPU time per record, with a panel for each topic of large batches.
pub(crate) fn svg(results: &Results<'_>) -> String {
    let panel = |topic: &Topic| Panel {
        title: format!("{}: CPU ns per record", topic.label()),
        entries: results
            .peers(topic.name)
            .filter(|(peer, _)| !peer.is_our_variant())
            .map(|(peer, figures)| Entry {
                name: peer.label.to_owned(),
                value: figures.cpu_ns.median,
                role: match peer.name {
                    FLOOR => Role::Reference,
                    OURS => Role::Ours,
                    _ => Role::Other,
                },
            })
            .collect(),
    };
    let topics = results.topics().into_iter();
    let bulk = topics.filter(|topic| topic.workload == Workload::Bulk);
    let title = "CPU time per record, by topic and client";
    panels(title, &Vec::from_iter(bulk.map(panel)), NAMES)
}

/// Bars that share a scale.
pub(crate) struct Panel {
    pub(crate) title: String,
    pub(crate) entries: Vec<Entry>,
}

pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) value: f64,
    pub(crate) role: Role,
}

/// Determines a bar's colour.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Ours,
    Other,
    /// It shows what is possible, like the baseline or a tuned client.
    Reference,
}

/// Draws a grid of panels, each with the width `names` left of its bars.
pub(crate) fn panels(title: &str, panels: &[Panel], names: f64) -> String {
    let bars = |panel: &Panel| panel.entries.len();
    let rows: Vec<f64> = panels
        .chunks(COLUMNS)
        .map(|row| TITLE + LINE * row.iter().map(bars).max().unwrap_or(0) as f64)
        .collect();
    let (width, height) = (PANEL * COLUMNS as f64, rows.iter().sum::<f64>() + LINE);
    let mut svg = begin(width, height, title);
    let mut top = 0.0;
    for (row, height) in panels.chunks(COLUMNS).zip(&rows) {
        for (column, panel) in row.iter().enumerate() {
            panel.draw(&mut svg, (PANEL * column as f64, top), names);
        }
        top += height;
    }
    svg + "</svg>\n"
}

impl Panel {
    fn draw(&self, svg: &mut String, (left, top): (f64, f64), names: f64) {
        let values = self.entries.iter().map(|entry| entry.value);
        let (longest, room) = (values.fold(1.0, f64::max), PANEL - names - NUMBERS);
        let middle = (left + PANEL / 2.0, top + 24.0);
        text(svg, middle, "middle", &self.title, true);
        for (line, entry) in self.entries.iter().enumerate() {
            let bar = Bar {
                name: &entry.name,
                is_bold: entry.role == Role::Ours,
                width: room * entry.value / longest,
                fill: match entry.role {
                    Role::Ours => OUR_COLOUR,
                    Role::Other => "#80868b",
                    Role::Reference => "#d0d4d9",
                },
                figure: rounded(entry.value),
            };
            let corner = (left + names, top + TITLE + LINE * line as f64);
            bar.draw(svg, corner, corner.0 + bar.width);
        }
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
    /// Draws the bar from its top left corner, and its figure to the right of `figure_x`.
    fn draw(&self, svg: &mut String, (x, top): (f64, f64), figure_x: f64) {
        let (width, baseline) = (self.width.max(1.0), top + 13.0);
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
            (figure_x + 6.0, baseline),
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
    use crate::peers::sample;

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
        let bars: Vec<&str> = svg
            .lines()
            .filter(|line| line.contains("<rect x="))
            .collect();
        assert!(
            bars[0].contains(OUR_COLOUR) && bars[1].contains(LOSS_COLOUR),
            "{svg}"
        );
        let parts = [
            "100 B records",
            "one record per fetch",
            "1.50 × Java",
            "<path",
        ];
        let positions = parts.map(|part| svg.find(part).expect(part));
        assert!(positions.is_sorted(), "{svg}");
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
        assert_eq!(widths(&svg), [57.5, 115.0, 230.0]);
        assert_eq!(svg.matches("CPU ns per record</text>").count(), 1);
        assert!(!svg.contains("999"), "{svg}");
    }
}
