//! Collects and reports the differences that a subject's cases found.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Result, ensure};
use kafka_protocol::messages::ApiKey;

use super::fields::{Difference, Fields};
use super::known::{ABSENT, Known};

/// The most cases reported per subject; `SHOWN_FIELDS` limits the fields per case. The first few
/// usually reveal the cause.
const SHOWN_CASES: usize = 30;
const SHOWN_FIELDS: usize = 6;

/// The counts of compared response pairs, by API.
#[derive(Clone, Debug, Default)]
pub(crate) struct Totals(BTreeMap<String, Counts>);

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    pairs: usize,
    /// Pairs with only known differences.
    known: usize,
    /// Pairs with an unexpected difference.
    unexpected: usize,
}

/// The results of one subject's cases.
#[derive(Debug)]
pub(crate) struct Report {
    subject: &'static str,
    /// The subject's known differences, each with the number of fields that matched it.
    known: Vec<(&'static Known, usize)>,
    /// The description of each unexpected difference, and the versions in which it occurred.
    unexpected: Vec<(String, Vec<i16>)>,
    totals: Totals,
    /// Whether every case is printed, with Kafka's response.
    verbose: bool,
}

impl Report {
    pub(crate) fn new(subject: &'static str, known: &'static [Known], verbose: bool) -> Self {
        let known = known.iter().filter(|known| known.subject == subject);
        Self {
            subject,
            known: known.map(|known| (known, 0)).collect(),
            unexpected: Vec::new(),
            totals: Totals::default(),
            verbose,
        }
    }

    pub(crate) fn add(
        &mut self,
        api: ApiKey,
        case: &str,
        version: i16,
        real: &Fields,
        ours: &Fields,
    ) {
        if self.verbose {
            println!(
                "{}: {api:?} v{version}: {case}: {}",
                self.subject,
                real.line()
            );
        }
        let mut unexpected = Vec::new();
        let mut is_known = false;
        for difference in real.differences(ours) {
            let mut known = self.known.iter_mut();
            match known.find(|(known, _)| known.is(case, version, &difference)) {
                Some((_, times)) => {
                    *times += 1;
                    is_known = true;
                }
                None => unexpected.push(difference),
            }
        }
        let counts = self.totals.0.entry(format!("{api:?}")).or_default();
        counts.pairs += 1;
        counts.unexpected += usize::from(!unexpected.is_empty());
        counts.known += usize::from(is_known && unexpected.is_empty());
        if !unexpected.is_empty() {
            let text = described(api, case, &unexpected);
            let mut before = self.unexpected.iter_mut();
            match before.find(|(other, _)| *other == text) {
                Some((_, versions)) => versions.push(version),
                None => self.unexpected.push((text, vec![version])),
            }
        }
    }

    /// Reports a case that requests a short wait although Kafka responds at once. On a slow
    /// machine, that response would look like an expired wait.
    pub(crate) fn wait_too_short(&mut self, case: &str, version: i16) {
        let text = format!("{case}: Kafka responds at once, so the case must request a long wait");
        self.unexpected.push((text, vec![version]));
    }

    pub(crate) fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Fails if there is an unexpected difference, or if a known difference did not occur.
    pub(crate) fn verdict(&self) -> Result<()> {
        let gone = self.known.iter().filter(|(_, times)| *times == 0);
        let gone = gone.map(|(known, _)| {
            format!(
                "no longer different, take it off the list: {} {} ({})",
                known.case, known.field, known.reason
            )
        });
        let different = self.unexpected.iter();
        let different =
            different.map(|(text, versions)| format!("versions {versions:?} of {text}"));
        let all: Vec<String> = gone.chain(different).collect();
        let shown = all.get(..SHOWN_CASES).unwrap_or(&all);
        ensure!(
            all.is_empty(),
            "{} things are not as expected; the first {}:\n{}",
            all.len(),
            shown.len(),
            shown.join("\n")
        );
        Ok(())
    }
}

fn described(api: ApiKey, case: &str, differences: &[Difference]) -> String {
    let shown = |value: &Option<String>| value.clone().unwrap_or(ABSENT.to_owned());
    let mut text = format!("{api:?}: {case}: {} fields differ", differences.len());
    for difference in differences.iter().take(SHOWN_FIELDS) {
        let (real, ours) = (shown(&difference.real), shown(&difference.ours));
        text += &format!(
            "\n    {}: Kafka {real}, test broker {ours}",
            difference.path
        );
    }
    text
}

impl Totals {
    pub(crate) fn merge(&mut self, other: &Self) {
        for (api, counts) in &other.0 {
            let sum = self.0.entry(api.clone()).or_default();
            sum.pairs += counts.pairs;
            sum.known += counts.known;
            sum.unexpected += counts.unexpected;
        }
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut row = |api: &str, pairs: &str, known: &str, unexpected: &str| {
            writeln!(f, "{api:<24}{pairs:>8}{known:>20}{unexpected:>20}")
        };
        row("", "pairs", "known differences", "unexpected")?;
        let mut sum = Counts::default();
        let counted = |c: &Counts| [c.pairs, c.known, c.unexpected].map(|n| n.to_string());
        for (api, counts) in &self.0 {
            let [pairs, known, unexpected] = counted(counts);
            row(api, &pairs, &known, &unexpected)?;
            sum.pairs += counts.pairs;
            sum.known += counts.known;
            sum.unexpected += counts.unexpected;
        }
        let [pairs, known, unexpected] = counted(&sum);
        row("all", &pairs, &known, &unexpected)
    }
}
