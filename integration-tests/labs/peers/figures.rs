//! Aggregates the runs into medians and ranges.

use std::fmt;

use crate::peers::peer::{PEERS, Peer};
use crate::peers::run::Run;
use crate::peers::topic::{TOPICS, Topic};

const MIB: f64 = 1024.0 * 1024.0;

/// The median. For an even count it is the mean of the two middle values, and for no values it is
/// NaN.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let (low, high) = (values.len().saturating_sub(1) / 2, values.len() / 2);
    match (values.get(low), values.get(high)) {
        (Some(low), Some(high)) => f64::midpoint(*low, *high),
        _ => f64::NAN,
    }
}

/// Formats a figure with three significant digits, because further digits differ between any two
/// runs.
pub(crate) fn rounded(value: f64) -> String {
    let scientific = format!("{value:.2e}");
    let exponent = (scientific.split_once('e')).and_then(|(_, text)| text.parse::<i32>().ok());
    let (Some(exponent), Ok(value)) = (exponent, scientific.parse::<f64>()) else {
        return "-".to_owned();
    };
    let decimals = usize::try_from(2 - exponent).unwrap_or(0);
    let mut text = format!("{value:.decimals$}");
    for group in 1..=usize::try_from(exponent / 3).unwrap_or(0) {
        text.insert(text.len() + 1 - 4 * group, ',');
    }
    text
}

/// The median and range of a metric over all runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    least: f64,
    most: f64,
}

impl Spread {
    fn of(runs: &[&Run], figure: impl Fn(&Run) -> f64) -> Self {
        let values: Vec<f64> = runs.iter().map(|run| figure(run)).collect();
        Self::of_values(&values)
    }

    pub(crate) fn of_values(values: &[f64]) -> Self {
        let all = || values.iter().copied();
        Self {
            median: median(all()),
            least: all().fold(f64::INFINITY, f64::min),
            most: all().fold(f64::NEG_INFINITY, f64::max),
        }
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&rounded(self.median))?;
        if self.least < self.most {
            write!(f, " ({}-{})", rounded(self.least), rounded(self.most))?;
        }
        Ok(())
    }
}

/// The aggregated metrics of one peer on one topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Figures {
    /// The client process's CPU time per record, in ns.
    pub(crate) cpu_ns: Spread,
    /// The same for the first pass, which is otherwise a warm-up.
    pub(crate) first_cpu_ns: f64,
    /// The client process's CPU time per fetch request, in µs.
    pub(crate) cpu_us_per_fetch: Spread,
    /// The throughput of keys and values, in 10⁶ bytes per second.
    pub(crate) mb_per_s: Spread,
    /// The peak resident memory, in 10⁶ bytes.
    pub(crate) max_rss: f64,
    pub(crate) fetches: f64,
    /// Fetch requests per MiB of the log.
    pub(crate) fetches_per_mib: f64,
    pub(crate) records_per_fetch: f64,
    /// The record bytes that the broker sent, per byte of its log.
    pub(crate) amplification: f64,
    /// The broker's CPU time per record, in ns.
    pub(crate) broker_ns: f64,
}

impl Figures {
    fn of(runs: &[&Run]) -> Self {
        let spread = |figure: fn(&Run) -> f64| Spread::of(runs, figure);
        Self {
            cpu_ns: spread(Run::cpu_ns),
            first_cpu_ns: spread(Run::first_cpu_ns).median,
            cpu_us_per_fetch: spread(Run::cpu_us_per_fetch),
            mb_per_s: spread(Run::mb_per_s),
            max_rss: spread(Run::max_rss).median,
            fetches: spread(|run| run.fetches).median,
            fetches_per_mib: spread(|run| run.fetches / (run.log / MIB)).median,
            records_per_fetch: spread(|run| run.records() / run.fetches).median,
            amplification: spread(|run| run.bytes_out / run.log).median,
            broker_ns: spread(|run| run.broker_cpu_s * 1e9 / run.records()).median,
        }
    }
}

/// The aggregated metrics of every topic and peer.
pub(crate) struct Results<'a> {
    rows: Vec<(&'static Topic, &'static Peer, Figures)>,
    runs: &'a [Run],
}

impl<'a> Results<'a> {
    pub(crate) fn of(runs: &'a [Run]) -> Self {
        let mut rows = Vec::new();
        for topic in &TOPICS {
            for peer in &PEERS {
                let those = |run: &&Run| run.topic == topic.name && run.peer == peer.name;
                let some: Vec<&Run> = runs.iter().filter(those).collect();
                if !some.is_empty() {
                    rows.push((topic, peer, Figures::of(&some)));
                }
            }
        }
        Self { rows, runs }
    }

    /// The topics that were read.
    pub(crate) fn topics(&self) -> Vec<&'static Topic> {
        let mut topics: Vec<&'static Topic> =
            self.rows.iter().map(|(topic, _, _)| *topic).collect();
        topics.dedup_by_key(|topic| topic.name);
        topics
    }

    /// The peers that read a topic, with their metrics.
    pub(crate) fn peers(&self, topic: &str) -> impl Iterator<Item = (&'static Peer, &Figures)> {
        self.rows
            .iter()
            .filter(move |(of, _, _)| of.name == topic)
            .map(|(_, peer, figures)| (*peer, figures))
    }

    pub(crate) fn get(&self, topic: &str, peer: &str) -> Option<&Figures> {
        let found = self.peers(topic).find(|(of, _)| of.name == peer);
        found.map(|(_, figures)| figures)
    }

    /// The other client with the lowest value of a metric.
    pub(crate) fn best_other(
        &self,
        topic: &str,
        figure: impl Fn(&Figures) -> f64,
    ) -> Option<(&'static str, f64)> {
        self.peers(topic)
            .filter(|(peer, _)| peer.is_other())
            .map(|(peer, figures)| (peer.name, figure(figures)))
            .min_by(|(_, one), (_, other)| one.total_cmp(other))
    }

    /// The name and version of a peer's client.
    pub(crate) fn client(&self, peer: &str) -> Option<&'a str> {
        let run = self.runs.iter().find(|run| run.peer == peer)?;
        run.passes.first().map(|pass| pass.client.as_str())
    }

    /// The median and the maximum background load during the runs, in cores.
    pub(crate) fn other_load(&self) -> (f64, f64) {
        let loads: Vec<&Run> = self.runs.iter().collect();
        let spread = Spread::of(&loads, |run| run.other_load);
        (spread.median, spread.most)
    }

    /// The number of rounds, which is the most runs of one peer on one topic.
    pub(crate) fn rounds(&self) -> usize {
        self.runs.iter().map(|run| run.round).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_have_three_significant_digits() {
        let values = [0.0354, 0.258, 9.996, 88.0, 999.6, 99_967.0, 1_283_211.0];
        let texts = [
            "0.0354",
            "0.258",
            "10.0",
            "88.0",
            "1,000",
            "100,000",
            "1,280,000",
        ];
        assert_eq!(values.map(rounded), texts);
        assert_eq!(rounded(f64::NAN), "-");
    }

    #[test]
    fn median_handles_odd_even_and_empty_input() {
        assert_eq!(median([3.0, 1.0, 2.0].into_iter()), 2.0);
        assert_eq!(median([4.0, 1.0, 2.0, 8.0].into_iter()), 3.0);
        assert_eq!(median([5.0].into_iter()), 5.0);
        assert!(median(std::iter::empty()).is_nan());
    }
}
